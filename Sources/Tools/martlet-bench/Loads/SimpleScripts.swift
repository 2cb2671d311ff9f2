package import Environment
package import EtcdMessages
package import Primitives

/// Puts random or consecutive keys.
package struct PutScript: LoadScript {
    private let keys: KeySpace
    private let isSequential: Bool
    private var entropy: SeededEntropy
    private var number: Int
    private let step: Int

    /// - Parameter connection: Consecutive keys are divided among all connections.
    package init(keys: KeySpace, isSequential: Bool, entropy: SeededEntropy, connection: Int = 0, of count: Int = 1) {
        (number, step) = (connection % keys.keyCount, count)
        self.keys = keys
        self.isSequential = isSequential
        self.entropy = entropy
    }

    package mutating func next(client: Int) -> LoadCall {
        var request = PutRequest()
        request.key = isSequential ? keys.key(number) : keys.randomKey(&entropy)
        request.value = keys.value(&entropy)
        number = (number + step) % keys.keyCount
        return LoadCall(kind: "put", path: EtcdPath.put, message: request)
    }
}

/// Reads random single keys.
package struct RangeScript: LoadScript {
    private let keys: KeySpace
    private let isSerializable: Bool
    private var entropy: SeededEntropy

    package init(keys: KeySpace, isSerializable: Bool, entropy: SeededEntropy) {
        self.keys = keys
        self.isSerializable = isSerializable
        self.entropy = entropy
    }

    package mutating func next(client: Int) -> LoadCall {
        var request = RangeRequest()
        request.key = keys.randomKey(&entropy)
        request.serializable = isSerializable
        return LoadCall(kind: "range", path: EtcdPath.range, message: request)
    }
}

/// Lists all keys in pages at a single revision, like Kubernetes.
package struct ListScript: LoadScript {
    private struct Page {
        var key: Bytes
        var revision: Int64
    }

    private let keys: KeySpace
    private let limit: Int64
    private let isSerializable: Bool
    /// Next page of each client; nil at the start of a list.
    private var pages: [Page?]

    package init(keys: KeySpace, limit: Int64, isSerializable: Bool, clientCount: Int) {
        self.keys = keys
        self.limit = limit
        self.isSerializable = isSerializable
        pages = Array(repeating: nil, count: clientCount)
    }

    package mutating func next(client: Int) -> LoadCall {
        var request = RangeRequest()
        request.key = pages[client]?.key ?? keys.prefix
        request.rangeEnd = keys.rangeEnd
        request.limit = limit
        request.revision = pages[client]?.revision ?? 0
        request.serializable = isSerializable
        return LoadCall(kind: "list", path: EtcdPath.range, message: request)
    }

    package mutating func handleResponse(client: Int, message: Bytes) {
        pages[client] = nil
        guard let response = try? RangeResponse(decoding: message), response.more, let last = response.kvs.last else {
            return
        }
        pages[client] = Page(key: last.key + [0], revision: response.header?.revision ?? 0)
    }
}

/// Puts a key in a transaction if it exists, and otherwise reads it.
package struct TxnScript: LoadScript {
    private let keys: KeySpace
    private var entropy: SeededEntropy

    package init(keys: KeySpace, entropy: SeededEntropy) {
        self.keys = keys
        self.entropy = entropy
    }

    package mutating func next(client: Int) -> LoadCall {
        let key = keys.randomKey(&entropy)
        let request = TxnRequest.optimistic(
            key: key, expectedRevision: 0, comparison: .greater, then: .put(key, value: keys.value(&entropy)))
        return LoadCall(kind: "txn", path: EtcdPath.txn, message: request)
    }
}

/// Creates and revokes leases: it grants a lease, attaches a key, queries the time to live and revokes the lease, which
/// deletes the key. Optionally, it only grants leases and keeps them.
package struct LeaseScript: LoadScript {
    private enum Step {
        case grant
        case put(Int64)
        case timeToLive(Int64)
        case revoke(Int64)
    }

    private let keys: KeySpace
    private let grantsOnly: Bool
    /// Number of the connection, which ensures that connections use different keys.
    private let connection: Int
    private var steps: [Step]

    package init(keys: KeySpace, grantsOnly: Bool, connection: Int, clientCount: Int) {
        self.keys = keys
        self.grantsOnly = grantsOnly
        self.connection = connection
        steps = Array(repeating: .grant, count: clientCount)
    }

    package mutating func next(client: Int) -> LoadCall {
        switch steps[client] {
        case .grant:
            var request = LeaseGrantRequest()
            request.ttl = grantsOnly ? 86_400 : 60
            return LoadCall(kind: "lease grant", path: EtcdPath.leaseGrant, message: request)
        case .put(let lease):
            var request = PutRequest()
            request.key = keys.key(connection * steps.count + client)
            request.lease = lease
            steps[client] = .timeToLive(lease)
            return LoadCall(kind: "put", path: EtcdPath.put, message: request)
        case .timeToLive(let lease):
            var request = LeaseTimeToLiveRequest()
            request.id = lease
            request.keys = true
            steps[client] = .revoke(lease)
            return LoadCall(kind: "lease time to live", path: EtcdPath.leaseTimeToLive, message: request)
        case .revoke(let lease):
            var request = LeaseRevokeRequest()
            request.id = lease
            steps[client] = .grant
            return LoadCall(kind: "lease revoke", path: EtcdPath.leaseRevoke, message: request)
        }
    }

    package mutating func handleResponse(client: Int, message: Bytes) {
        guard !grantsOnly, case .grant = steps[client], let response = try? LeaseGrantResponse(decoding: message),
            response.id != 0
        else { return }
        steps[client] = .put(response.id)
    }
}

/// The typical transaction of Kubernetes: changes a key if it has not been modified since it was read, and otherwise
/// reads it.
extension TxnRequest {
    /// The operation that is performed if the comparison succeeds.
    package enum Change {
        case put(Bytes, value: Bytes, lease: Int64 = 0)
        case delete(Bytes)
    }

    /// Returns an optimistic transaction for a key.
    ///
    /// - Parameters:
    ///   - expectedRevision: Revision that is compared with the key's mod revision. For a key that does not exist, the
    ///     mod revision is 0.
    ///   - comparison: Operator of the comparison.
    package static func optimistic(
        key: Bytes, expectedRevision: Int64, comparison: CompareResult = .equal, then change: Change
    ) -> TxnRequest {
        var compare = Compare()
        compare.key = key
        compare.target = .mod
        compare.result = comparison
        compare.targetUnion = .modRevision(expectedRevision)
        var operation = RequestOp()
        switch change {
        case .put(let key, let value, let lease):
            var put = PutRequest()
            put.key = key
            put.value = value
            put.lease = lease
            operation.request = .put(put)
        case .delete(let key):
            var delete = DeleteRangeRequest()
            delete.key = key
            operation.request = .deleteRange(delete)
        }
        var range = RangeRequest()
        range.key = key
        var otherwise = RequestOp()
        otherwise.request = .range(range)
        var request = TxnRequest()
        request.compare = [compare]
        request.success = [operation]
        request.failure = [otherwise]
        return request
    }
}

/// The keys and values of a workload: numbered keys of equal size, and incompressible values.
package struct KeySpace: Sendable {
    package let prefix: Bytes
    package let keyCount: Int
    /// Size of a key, in bytes. Keys are longer if their number needs more digits.
    package let keyByteCount: Int
    package let valueByteCount: Int
    private let pool: Bytes

    package init(prefix: String = "bench/", keyCount: Int, keyByteCount: Int, valueByteCount: Int, seed: UInt64) {
        self.prefix = Bytes(text: prefix)
        self.keyCount = max(1, keyCount)
        self.keyByteCount = keyByteCount
        self.valueByteCount = valueByteCount
        var entropy = SeededEntropy(seed: seed)
        pool = (0..<(valueByteCount + 4096)).map { _ in UInt8(truncatingIfNeeded: entropy.next()) }
    }

    /// Returns the key with this number, padded with zeros.
    package func key(_ number: Int) -> Bytes {
        let digits = Bytes(text: String(number))
        let filling = max(0, keyByteCount - prefix.count - digits.count)
        return prefix + Bytes(repeating: UInt8(ascii: "0"), count: filling) + digits
    }

    /// Returns a random key.
    package func randomKey(_ entropy: inout SeededEntropy) -> Bytes {
        key(Int.random(in: 0..<keyCount, using: &entropy))
    }

    /// Returns a value: a random section of a fixed sequence of random bytes.
    package func value(_ entropy: inout SeededEntropy) -> Bytes {
        let start = Int.random(in: 0..<4096, using: &entropy)
        return Bytes(pool[start..<start + valueByteCount])
    }

    /// Exclusive end of the range that contains all keys.
    package var rangeEnd: Bytes { prefix.prefixRangeEnd }
}

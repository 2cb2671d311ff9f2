package import Environment
internal import EtcdMessages
package import Primitives

/// The requests of a busy Kubernetes API server: reads of single objects, paginated lists, counts, and changes of
/// objects that compare the last known revision. `WatchLoad` can add watches.
package struct KubernetesScript: LoadScript {
    /// The last known revision of each object on this connection; 0 if the object does not exist.
    private var revisions: [Int64]
    private let keys: KeySpace
    private var entropy: SeededEntropy
    /// The pending change of each client. Its response updates `revisions`.
    private var changed: [(object: Int, isDeletion: Bool)?]

    package init(keys: KeySpace, clientCount: Int, entropy: SeededEntropy) {
        self.keys = keys
        self.entropy = entropy
        revisions = Array(repeating: 0, count: keys.keyCount)
        changed = Array(repeating: nil, count: clientCount)
    }

    package mutating func next(client: Int) -> LoadCall {
        changed[client] = nil
        let object = Int.random(in: 0..<keys.keyCount, using: &entropy)
        switch Int.random(in: 0..<100, using: &entropy) {
        case 0..<30: return get(object)
        case 30..<40: return list(from: object)
        case 40..<42: return count()
        case 42..<50: return delete(object, client)
        default: return write(object, client)
        }
    }

    package mutating func handleResponse(client: Int, message: Bytes) {
        guard let change = changed[client], let response = try? TxnResponse(decoding: message) else { return }
        if response.succeeded {
            revisions[change.object] = change.isDeletion ? 0 : response.header?.revision ?? 0
        } else if case .range(let range)? = response.responses.first?.response {
            revisions[change.object] = range.kvs.first?.modRevision ?? 0
        }
    }

    private func get(_ object: Int) -> LoadCall {
        var request = RangeRequest()
        request.key = keys.key(object)
        return LoadCall(kind: "get", path: EtcdPath.range, message: request)
    }

    private func list(from object: Int) -> LoadCall {
        var request = RangeRequest()
        request.key = keys.key(object)
        request.rangeEnd = keys.rangeEnd
        request.limit = 500
        return LoadCall(kind: "list", path: EtcdPath.range, message: request)
    }

    private func count() -> LoadCall {
        var request = RangeRequest()
        request.key = keys.prefix
        request.rangeEnd = keys.rangeEnd
        request.countOnly = true
        return LoadCall(kind: "count", path: EtcdPath.range, message: request)
    }

    private mutating func write(_ object: Int, _ client: Int) -> LoadCall {
        changed[client] = (object, false)
        let request = TxnRequest.optimistic(
            key: keys.key(object), expectedRevision: revisions[object],
            then: .put(keys.key(object), value: keys.value(&entropy)))
        return LoadCall(kind: revisions[object] == 0 ? "create" : "update", path: EtcdPath.txn, message: request)
    }

    private mutating func delete(_ object: Int, _ client: Int) -> LoadCall {
        guard revisions[object] != 0 else { return write(object, client) }
        changed[client] = (object, true)
        let request = TxnRequest.optimistic(
            key: keys.key(object), expectedRevision: revisions[object], then: .delete(keys.key(object)))
        return LoadCall(kind: "delete", path: EtcdPath.txn, message: request)
    }
}

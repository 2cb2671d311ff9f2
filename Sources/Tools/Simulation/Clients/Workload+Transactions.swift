internal import Environment
internal import EtcdMessages
internal import Primitives

/// Transactions with all kinds of comparisons, puts, deletions, ranges at current and past revisions, and nested
/// transactions.
extension Workload {
    /// Returns a transaction in which at least one branch writes, so that it is appended to the log.
    mutating func transaction(_ model: KeyValueModel) -> WorkloadRequest {
        // Each key is written at most once. Duplicate writes would be rejected before the transaction reaches the log.
        var keys = (0..<settings.keyCount).map { Self.key($0) }.shuffled(using: &entropy)
        var request = transaction(model, &keys, depth: 0)
        if !request.hasWrites {
            request.success.append(operation(.put(put(of: keys.popLast() ?? Self.key(0), model))))
        }
        return .txn(request)
    }

    /// Returns a linearizable transaction whose branches contain only ranges at the current revision.
    mutating func readOnlyTransaction(_ model: KeyValueModel) -> TxnRequest {
        var request = TxnRequest()
        for _ in 0..<entropy.below(3) { request.compare.append(comparison(model)) }
        for _ in 0..<1 + entropy.below(4) { request.success.append(currentRange(model)) }
        for _ in 0..<entropy.below(4) { request.failure.append(currentRange(model)) }
        return request
    }

    /// Returns a list of all keys, or a transaction with many such lists, which may also write.
    mutating func lists(_ model: KeyValueModel) -> WorkloadRequest {
        var range = RangeRequest()
        (range.key, range.rangeEnd) = ([0], [0])
        if entropy.below(3) == 0 { return .range(range) }
        // The index cannot estimate the size of a range with a filter.
        range.minModRevision = Int64(entropy.below(2))
        if entropy.below(4) == 0 { range.sortTarget = .value }
        var request = TxnRequest()
        request.success = Array(repeating: operation(.range(range)), count: 1 + entropy.below(12))
        if entropy.below(2) == 0 { request.success.append(operation(.put(put(of: key(), model)))) }
        return .txn(request)
    }

    private mutating func currentRange(_ model: KeyValueModel) -> RequestOp {
        var range = range(model)
        range.revision = 0
        range.serializable = false
        return operation(.range(range))
    }

    private mutating func transaction(_ model: KeyValueModel, _ keys: inout [Bytes], depth: Int) -> TxnRequest {
        var request = TxnRequest()
        for _ in 0..<entropy.below(3) { request.compare.append(comparison(model)) }
        for _ in 0..<1 + entropy.below(4) { request.success.append(operation(model, &keys, depth: depth)) }
        for _ in 0..<entropy.below(4) { request.failure.append(operation(model, &keys, depth: depth)) }
        return request
    }

    private func operation(_ request: RequestOp.Request) -> RequestOp {
        var operation = RequestOp()
        operation.request = request
        return operation
    }

    private mutating func operation(_ model: KeyValueModel, _ keys: inout [Bytes], depth: Int) -> RequestOp {
        switch entropy.below(10) {
        case 0..<4:
            guard let key = keys.popLast() else { break }
            return operation(.put(put(of: key, model)))
        case 4, 5:
            guard let key = keys.popLast() else { break }
            var deletion = DeleteRangeRequest()
            deletion.key = key
            deletion.prevKv = entropy.below(2) == 0
            return operation(.deleteRange(deletion))
        case 6 where depth < 3: return operation(.txn(transaction(model, &keys, depth: depth + 1)))
        default: break
        }
        var range = range(model)
        range.serializable = false
        return operation(.range(range))
    }

    private mutating func put(of key: Bytes, _ model: KeyValueModel) -> PutRequest {
        var put = PutRequest()
        put.key = key
        put.value = value()
        put.prevKv = entropy.below(2) == 0
        if settings.mix.leases > 0, entropy.below(4) == 0 { put.lease = leaseID(model).rawValue }
        return put
    }

    /// Returns a comparison that is usually true or narrowly false.
    private mutating func comparison(_ model: KeyValueModel) -> Compare {
        var compare = Compare()
        compare.key = key()
        if entropy.below(6) == 0 { compare.rangeEnd = entropy.below(3) == 0 ? [0] : rangeEnd(after: compare.key) }
        let record = model.records(compare.key, [], at: model.revision).first ?? KeyValue()
        compare.result = [.equal, .equal, .equal, .greater, .less, .notEqual][entropy.below(6)]
        let difference = Int64([0, 0, 0, 1, -1][entropy.below(5)])
        switch entropy.below(5) {
        case 0: (compare.target, compare.targetUnion) = (.version, .version(record.version + difference))
        case 1: (compare.target, compare.targetUnion) = (.create, .createRevision(record.createRevision + difference))
        case 2: (compare.target, compare.targetUnion) = (.mod, .modRevision(record.modRevision + difference))
        case 3: (compare.target, compare.targetUnion) = (.lease, .lease(record.lease + difference))
        default: (compare.target, compare.targetUnion) = (.value, .value(record.value + (difference == 0 ? [] : [1])))
        }
        return compare
    }
}

extension TxnRequest {
    /// True if a branch of this transaction, or of a nested one, puts or deletes.
    var hasWrites: Bool {
        (success + failure).contains { operation in
            switch operation.request {
            case .put, .deleteRange: true
            case .txn(let nested): nested.hasWrites
            case .range, nil: false
            }
        }
    }
}

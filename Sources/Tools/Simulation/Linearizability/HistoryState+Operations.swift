internal import EtcdMessages
internal import Primitives

/// The effects and responses of the operations, as in etcd v3.6 (`server/etcdserver/txn`). They are implemented
/// independently of the server's code, so that the two can be compared.
extension HistoryState {
    /// Applies an operation and compares its response with the expected one. After an error, the caller must roll back
    /// the state.
    ///
    /// Ranges that specify a revision are skipped, because they are checked at that revision (`HistoryIndex`).
    ///
    /// - Returns: True if keys changed, which creates a new revision.
    mutating func apply(
        _ request: HistoryOperation.Request, expecting response: HistoryOperation.Response?
    ) throws(Mismatch) -> Bool {
        let start = journal.count
        switch (request, response) {
        case (.put(let request), .put(let response)): try put(request, response)
        case (.put(let request), nil): try put(request, nil)
        case (.deleteRange(let request), .deleteRange(let response)): try deleteRange(request, response)
        case (.deleteRange(let request), nil): try deleteRange(request, nil)
        case (.range(let request), .range(let response)):
            if request.revision <= 0 { try check(request, response) }
        case (.txn(let request), .txn(let response)): try txn(request, response)
        case (.txn(let request), nil): try txn(request, nil)
        case (.leaseRevoke(let request), .leaseRevoke), (.leaseRevoke(let request), nil):
            for record in records(ofLease: request.id) { write(record.key, nil) }
        case (.compact, .compact), (.compact, nil), (.range, nil): break
        default: throw Mismatch("the response belongs to another kind of request")
        }
        guard journal.count > start else { return false }
        advance()
        return true
    }

    private mutating func put(_ request: PutRequest, _ response: PutResponse?) throws(Mismatch) {
        let previous = record(request.key)
        if request.ignoreValue || request.ignoreLease, previous == nil {
            throw Mismatch("put of the missing key \(request.key.text) with ignore_value or ignore_lease")
        }
        if let response, response.prevKv != (request.prevKv ? previous : nil) {
            throw Mismatch("prev_kv is \(Self.text(response.prevKv)) instead of \(Self.text(previous))")
        }
        var next = KeyValue()
        next.key = request.key
        next.value = request.ignoreValue ? previous?.value ?? [] : request.value
        next.lease = request.ignoreLease ? previous?.lease ?? 0 : request.lease
        next.createRevision = previous?.createRevision ?? revision + 1
        next.modRevision = revision + 1
        next.version = (previous?.version ?? 0) + 1
        write(request.key, next)
    }

    private mutating func deleteRange(
        _ request: DeleteRangeRequest, _ response: DeleteRangeResponse?
    ) throws(Mismatch) {
        let deleted = records(request.key, request.rangeEnd)
        if let response {
            guard response.deleted == Int64(deleted.count) else {
                throw Mismatch("\(response.deleted) keys were deleted instead of \(deleted.count)")
            }
            guard response.prevKvs == (request.prevKv ? deleted : []) else {
                throw Mismatch("prev_kvs are \(Self.text(response.prevKvs)) instead of \(Self.text(deleted))")
            }
        }
        for record in deleted { write(record.key, nil) }
    }

    /// Compares the response to a range with the current state. The revision in the request is ignored.
    func check(_ request: RangeRequest, _ response: RangeResponse) throws(Mismatch) {
        let all = records(request.key, request.rangeEnd)
        guard response.count == Int64(all.count) else {
            throw Mismatch("the count is \(response.count) instead of \(all.count)")
        }
        let (selected, more) = request.selection(of: all)
        let expected = request.keysOnly ? selected.map(\.withoutValue) : selected
        let actual = request.keysOnly ? response.kvs.map(\.withoutValue) : response.kvs
        guard actual == expected else {
            throw Mismatch("it contains \(Self.text(actual)) instead of \(Self.text(expected))")
        }
        guard response.more == more else {
            throw Mismatch("more is \(response.more), with \(all.count) keys and a limit of \(request.limit)")
        }
    }

    // MARK: Transactions

    private mutating func txn(_ request: TxnRequest, _ response: TxnResponse?) throws(Mismatch) {
        // All comparisons are evaluated before any operation is executed.
        var decisions: [Bool] = []
        decide(request, into: &decisions)
        var rest = decisions[...]
        try txn(request, response, &rest)
    }

    private func decide(_ request: TxnRequest, into decisions: inout [Bool]) {
        let succeeds = request.compare.allSatisfy { holds($0) }
        decisions.append(succeeds)
        for operation in succeeds ? request.success : request.failure {
            if case .txn(let nested) = operation.request { decide(nested, into: &decisions) }
        }
    }

    private mutating func txn(
        _ request: TxnRequest, _ response: TxnResponse?, _ decisions: inout ArraySlice<Bool>
    ) throws(Mismatch) {
        let succeeds = decisions.popFirst() ?? false
        let operations = succeeds ? request.success : request.failure
        if let response {
            guard response.succeeded == succeeds else { throw Mismatch("its comparisons were \(!succeeds)") }
            guard response.responses.count == operations.count else {
                throw Mismatch("\(response.responses.count) responses to \(operations.count) operations")
            }
        }
        for (position, operation) in operations.enumerated() {
            try apply(
                operation.request, response?.responses[position].response, hasResponse: response != nil, &decisions)
        }
    }

    private mutating func apply(
        _ request: RequestOp.Request?, _ response: ResponseOp.Response?, hasResponse: Bool,
        _ decisions: inout ArraySlice<Bool>
    ) throws(Mismatch) {
        switch (request, response) {
        case (.put(let request), .put(let response)): try put(request, response)
        case (.deleteRange(let request), .deleteRange(let response)): try deleteRange(request, response)
        case (.range(let request), .range(let response)):
            if request.revision <= 0 { try check(request, response) }
        case (.txn(let request), .txn(let response)): try txn(request, response, &decisions)
        case (.put(let request), nil) where !hasResponse: try put(request, nil)
        case (.deleteRange(let request), nil) where !hasResponse: try deleteRange(request, nil)
        case (.range, nil) where !hasResponse: break
        case (.txn(let request), nil) where !hasResponse: try txn(request, nil, &decisions)
        default: throw Mismatch("a response belongs to another operation of the transaction")
        }
    }

    /// Returns whether a comparison holds for every key in its range. If the range contains no key, a record with zero
    /// fields is compared instead; comparisons of the value then fail.
    private func holds(_ compare: Compare) -> Bool {
        let all = records(compare.key, compare.rangeEnd)
        guard !all.isEmpty else { return compare.target != .value && compare.holds(for: KeyValue()) }
        return all.allSatisfy { compare.holds(for: $0) }
    }

    private static func text(_ record: KeyValue?) -> String {
        guard let record else { return "nothing" }
        return "\(record.key.text)=\(record.value.text.prefix(40)) (mod \(record.modRevision), "
            + "create \(record.createRevision), version \(record.version), lease \(record.lease))"
    }

    private static func text(_ records: [KeyValue]) -> String {
        "[" + records.prefix(20).map { text($0) }.joined(separator: ", ") + (records.count > 20 ? ", ..." : "") + "]"
    }
}

extension KeyValue {
    /// The record as contained in a keys-only range. The lease is also removed, because 3.7 omits it and 3.6 does not.
    fileprivate var withoutValue: KeyValue {
        var record = self
        record.value = []
        record.lease = 0
        return record
    }
}

extension Compare {
    /// Returns whether the comparison holds. GREATER means that the stored field is greater than the given one.
    fileprivate func holds(for record: KeyValue) -> Bool {
        let order: Int
        switch (target, targetUnion) {
        case (.value, .value(let value)): order = record.value.compare(value)
        case (.value, _): order = record.value.compare([])
        case (.version, .version(let number)): order = Self.order(record.version, number)
        case (.version, _): order = Self.order(record.version, 0)
        case (.create, .createRevision(let number)): order = Self.order(record.createRevision, number)
        case (.create, _): order = Self.order(record.createRevision, 0)
        case (.mod, .modRevision(let number)): order = Self.order(record.modRevision, number)
        case (.mod, _): order = Self.order(record.modRevision, 0)
        case (.lease, .lease(let number)): order = Self.order(record.lease, number)
        case (.lease, _): order = Self.order(record.lease, 0)
        default: order = 0
        }
        return switch result {
        case .equal: order == 0
        case .greater: order > 0
        case .less: order < 0
        case .notEqual: order != 0
        default: true
        }
    }

    private static func order(_ left: Int64, _ right: Int64) -> Int {
        left < right ? -1 : left > right ? 1 : 0
    }
}

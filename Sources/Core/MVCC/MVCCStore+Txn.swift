package import EtcdMessages
package import Primitives

/// Transactions (etcd v3.6 `server/etcdserver/txn/txn.go`). Execution has three phases:
///
/// 1. Evaluate all compares, including those of nested transactions on the chosen branch, against the state before the
///    transaction.
/// 2. Check all operations on the chosen branches against the same state.
/// 3. Execute the operations.
extension MVCCStore {
    /// Executes a transaction.
    ///
    /// - Parameter records: The limit for the ranges and the previous records in the response. Ranges that are skipped
    ///   are still checked.
    /// - Throws: The errors of `put`, `FutureRev` or `Compacted`, without writing anything; `responseOmitted` after all
    ///   writes.
    package func txn(_ request: TxnRequest, leases: some LeaseAttachments, records: RecordAllowance = .bytes(.max))
        throws(MVCCError) -> EncodedResponse
    {
        let start = counts.beginTransaction()
        let path = try decide(request)
        if Canary.applyDependsOnRequester.isChosen, case .unwanted = records, !path.succeeded {
            return EncodedResponse(revision: currentRevision, body: [])
        }
        let mustSimulate = try checkOperations(request, path, leases: leases)
        // etcd counts the check phase and the execution phase as separate transactions.
        counts.endTransaction(begunAt: start)
        let writeStart = counts.beginTransaction()
        defer { counts.endTransaction(begunAt: writeStart) }
        if mustSimulate {
            var scratch = index
            try simulate(request, path, on: &scratch)
        }
        var transaction = beginWrite(records: records)
        let body = try execute(request, path, in: &transaction, leases: leases)
        return try end(transaction, body: body.joined())
    }

    /// Checks a transaction without executing it, if it may have an error that etcd handles incorrectly. Before 3.7, a
    /// member ignores invalid ranges unless it sends the response. Every release crashes on the error that `simulate`
    /// finds.
    ///
    /// - Throws: The errors of `txn`.
    package func checkBeforeProposal(_ request: TxnRequest, leases: some LeaseAttachments) throws(MVCCError) {
        guard hasDisputedOperation(request) else { return }
        let countsBefore = counts
        defer { counts = countsBefore }
        let path = try decide(request)
        guard try checkOperations(request, path, leases: leases) else { return }
        var scratch = index
        try simulate(request, path, on: &scratch)
    }

    private func hasDisputedOperation(_ request: TxnRequest) -> Bool {
        func isDisputed(_ operation: RequestOp) -> Bool {
            switch operation.request {
            case .range(let range): (try? checkWithinTxn(range)) == nil
            case .put(let put): put.ignoreValue || put.ignoreLease
            case .txn(let nested): hasDisputedOperation(nested)
            case .deleteRange, nil: false
            }
        }
        return request.success.contains(where: isDisputed) || request.failure.contains(where: isDisputed)
    }

    /// Visits the operations that a transaction would execute now. The metrics do not count its compares.
    func previewOperations(of request: TxnRequest, _ visit: (RequestOp.Request) -> Void) throws(MVCCError) {
        let countsBefore = counts
        defer { counts = countsBefore }
        try visitOperations(request, try decide(request)) { visit($0) }
    }

    /// Returns the deletions that a transaction would execute now.
    package func deletions(of request: TxnRequest) throws(MVCCError) -> [DeleteRangeRequest] {
        var deletions: [DeleteRangeRequest] = []
        try previewOperations(of: request) { if case .deleteRange(let deletion) = $0 { deletions.append(deletion) } }
        return deletions
    }

    // MARK: Compares

    /// Evaluates the compares of a transaction of any depth. Returns a request with the same effect in the current
    /// state.
    package func chosenOperations(of txn: FlatTxn) throws(MVCCError) -> TxnRequest {
        try txn.chosenOperations(where: allHold)
    }

    private func allHold(_ compares: [Compare]) throws(MVCCError) -> Bool {
        for compare in compares where try !holds(compare) { return false }
        return true
    }

    private func decide(_ request: TxnRequest) throws(MVCCError) -> TxnPath {
        let succeeded = try allHold(request.compare)
        var path = TxnPath(succeeded: succeeded)
        for operation in request.operations(succeeded: succeeded) {
            if case .txn(let nested) = operation.request { path.nested.append(try decide(nested)) }
        }
        return path
    }

    private func holds(_ compare: Compare) throws(MVCCError) -> Bool {
        counts.rangeCount &+= 1
        try reverifyRecord(of: compare)
        var cursor = CompareCursor(compare)
        var budget = RemainingBudget(.unbounded, bodyByteCount: 0)
        guard let holds = try advance(&cursor, &budget) else { unreachable("an unbounded budget is spent") }
        return holds
    }

    /// Verifies the record that decides a compare of one key. For each key of a range, this would take several times as
    /// long as the compare.
    private func reverifyRecord(of compare: Compare) throws(MVCCError) {
        guard compare.target == .value || compare.target == .lease, compare.rangeEnd.isEmpty,
            let entry = index.find(compare.key), entry.isLive, compare.readsRecord(of: entry)
        else { return }
        try reverify(entry.newest)
    }

    // MARK: Checks

    /// Calls `visit` for each operation on the chosen branches, including those of nested transactions, in execution
    /// order.
    private func visitOperations(
        _ request: TxnRequest, _ path: TxnPath, _ visit: (RequestOp.Request) throws(MVCCError) -> Void
    ) throws(MVCCError) {
        var nested = path.nested[...]
        for operation in request.operations(succeeded: path.succeeded) {
            guard let operation = operation.request else { continue }
            if case .txn(let inner) = operation {
                try visitOperations(inner, nested.removeFirst(), visit)
            } else {
                try visit(operation)
            }
        }
    }

    /// Checks the operations of a transaction in their order (etcd v3.6 `server/etcdserver/txn/txn.go`, `checkTxn`).
    ///
    /// - Returns: True if a put that keeps the value or lease of its key follows a deletion; `simulate` must then check
    ///   it.
    private func checkOperations(
        _ request: TxnRequest, _ path: TxnPath, leases: some LeaseAttachments
    ) throws(MVCCError) -> Bool {
        var hasDeletion = false
        var mustSimulate = false
        try visitOperations(request, path) { (operation) throws(MVCCError) in
            switch operation {
            case .put(let put):
                if settings.checksLeaseBeforeKey { try checkLease(of: put, leases) }
                try checkPresence(of: put)
                try checkLease(of: put, leases)
                if hasDeletion && (put.ignoreValue || put.ignoreLease) { mustSimulate = true }
            case .deleteRange: hasDeletion = true
            case .range(let range): try checkWithinTxn(range)
            case .txn: break
            }
        }
        return mustSimulate
    }

    private func checkWithinTxn(_ request: RangeRequest) throws(MVCCError) {
        try request.checkWithinTxn(current: currentRevision, compacted: compactedRevision)
    }

    /// Executes the writes of a transaction on a copy of the index. This finds a put that keeps the value or lease of a
    /// key that the same transaction deleted before. etcd 3.6.14 panics in this case; this store rejects the
    /// transaction before it writes anything.
    private func simulate(_ request: TxnRequest, _ path: TxnPath, on scratch: inout KeyIndex) throws(MVCCError) {
        var nested = path.nested[...]
        for operation in request.operations(succeeded: path.succeeded) {
            switch operation.request {
            case .put(let put):
                if put.ignoreValue || put.ignoreLease {
                    guard let entry = scratch.find(put.key), entry.isLive else { throw .etcd(.keyNotFound) }
                }
                scratch.append(Self.simulatedPut, to: put.key, createRevision: 0, version: 0)
            case .deleteRange(let delete):
                let range = KeyRange(key: delete.key, rangeEnd: delete.rangeEnd)
                var deletedKeys: [Bytes] = []
                scratch.visit(from: range.lower, to: range.upper) { (leaf, position) throws(Never) in
                    if leaf.entries[position].isLive { deletedKeys.append(leaf.keys[position]) }
                    return true
                }
                for key in deletedKeys {
                    scratch.append(Self.simulatedDeletion, to: key, createRevision: 0, version: 0)
                }
            case .txn(let inner): try simulate(inner, nested.removeFirst(), on: &scratch)
            case .range, nil: break
            }
        }
    }

    private static let simulatedPut = KeyChange(.zero, isTombstone: false, hasLease: false)
    private static let simulatedDeletion = KeyChange(.zero, isTombstone: true, hasLease: false)

    // MARK: Execution

    /// Executes the operations on the chosen branches.
    ///
    /// - Returns: The encoded `TxnResponse` without its header.
    private func execute(
        _ request: TxnRequest, _ path: TxnPath, in transaction: inout WriteTransaction, leases: some LeaseAttachments
    ) throws(MVCCError) -> SplicedBytes {
        var body = SplicedBytes(Self.beginTxnBody(succeeded: path.succeeded))
        var nested = path.nested[...]
        for operation in request.operations(succeeded: path.succeeded) {
            switch operation.request {
            case .range(let range):
                // `checkWithinTxn` has found every error of a range.
                let response = try self.range(range, current: transaction.currentRevision, &transaction.records)
                Self.appendResponse(1, revision: transaction.currentRevision, body: SplicedBytes(response), to: &body)
            case .put(let put):
                let response = try self.put(put, in: &transaction, leases: leases)
                Self.appendResponse(2, revision: transaction.currentRevision, body: SplicedBytes(response), to: &body)
            case .deleteRange(let delete):
                let response = try deleteRange(delete, in: &transaction, leases: leases)
                Self.appendResponse(3, revision: transaction.currentRevision, body: SplicedBytes(response), to: &body)
            case .txn(let inner):
                let response = try execute(inner, nested.removeFirst(), in: &transaction, leases: leases)
                Self.appendResponse(4, revision: 0, body: response, to: &body)
            case nil:
                body.copied.appendField(3, contentByteCount: 0)
            }
        }
        return body
    }

    static func beginTxnBody(succeeded: Bool) -> Bytes {
        var body: Bytes = []
        if succeeded { body.appendField(2, varint: 1) }
        return body
    }

    /// Appends a `ResponseOp` to the body of a `TxnResponse`. The header of the inner response contains only a
    /// revision; the header of a nested transaction is present but empty.
    ///
    /// - Parameter kind: The field number of the response in `ResponseOp`.
    static func appendResponse(_ kind: UInt8, revision: Int64, body content: SplicedBytes, to body: inout SplicedBytes)
    {
        let headerCount = revision == 0 ? 0 : ProtoSize.field(3, varint: UInt64(bitPattern: revision))
        let responseCount = ProtoSize.field(1, contentByteCount: headerCount) + content.count
        body.copied.appendField(3, contentByteCount: ProtoSize.field(Int(kind), contentByteCount: responseCount))
        body.copied.appendField(kind, contentByteCount: responseCount)
        body.copied.appendField(1, contentByteCount: headerCount)
        if revision != 0 { body.copied.appendField(3, varint: UInt64(bitPattern: revision)) }
        body.append(content)
    }
}

/// The branch that a transaction takes, and the paths of the transactions nested in that branch, in the order of their
/// operations.
struct TxnPath {
    let succeeded: Bool
    var nested: [TxnPath] = []
}

extension TxnRequest {
    /// Returns the operations of the chosen branch.
    func operations(succeeded: Bool) -> [RequestOp] { succeeded ? success : failure }

    /// True if any operation can return more than one record.
    package var listsRecords: Bool {
        func lists(_ operation: RequestOp) -> Bool {
            switch operation.request {
            case .range(let range): !range.rangeEnd.isEmpty
            case .deleteRange(let deletion): deletion.prevKv && !deletion.rangeEnd.isEmpty
            case .txn(let nested): nested.listsRecords
            case .put, nil: false
            }
        }
        return success.contains(where: lists) || failure.contains(where: lists)
    }

    /// The deletions of ranges in both branches, including nested ones.
    package var rangeDeletions: [DeleteRangeRequest] {
        var deletions: [DeleteRangeRequest] = []
        func add(_ operations: [RequestOp]) {
            for operation in operations {
                switch operation.request {
                case .deleteRange(let deletion) where !deletion.rangeEnd.isEmpty: deletions.append(deletion)
                case .txn(let nested):
                    add(nested.success)
                    add(nested.failure)
                default: break
                }
            }
        }
        add(success)
        add(failure)
        return deletions
    }

    /// Memory in bytes of the compares and operations, including nested ones, without their keys and values.
    package var structureByteCount: Int {
        func sum(_ operations: [RequestOp]) -> Int {
            operations.reduce(operations.count * MemoryLayout<RequestOp>.stride) { total, operation in
                if case .txn(let nested) = operation.request { total + nested.structureByteCount } else { total }
            }
        }
        return compare.count * MemoryLayout<Compare>.stride + sum(success) + sum(failure)
    }

    /// Returns the bytes of the stored records that the larger branch writes again with `ignore_value`.
    ///
    /// - Parameter recordByteCount: Returns the length of a key's record.
    package func rewrittenByteCount(_ recordByteCount: (Bytes) -> Int) -> Int {
        func add(_ total: Int, _ operation: RequestOp) -> Int {
            switch operation.request {
            case .put(let put) where put.ignoreValue: total + recordByteCount(put.key)
            case .txn(let nested): total + nested.rewrittenByteCount(recordByteCount)
            default: total
            }
        }
        return max(success.reduce(0, add), failure.reduce(0, add))
    }
}

extension RangeRequest {
    var hasFilter: Bool {
        minModRevision != 0 || maxModRevision != 0 || minCreateRevision != 0 || maxCreateRevision != 0
    }

    /// Checks the revision of a range within a transaction. Unlike a standalone range, it is rejected if its revision
    /// is negative and below the compacted one.
    func checkWithinTxn(current: Int64, compacted: Int64) throws(MVCCError) {
        guard revision != 0 else { return }
        guard revision <= current else { throw .etcd(.futureRev) }
        guard revision >= compacted else { throw .etcd(.compacted) }
    }
}

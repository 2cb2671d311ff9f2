package import EtcdMessages
package import Primitives
package import Store

/// A read-only transaction in progress. It advances in slices like a range, but all slices must see the same state: the
/// first one reads the store, and the others a `PinnedTxn`.
package struct TxnCursor: ~Copyable, Sendable {
    fileprivate enum Phase {
        case comparing
        /// Reads the ranges of the chosen branch.
        case reading([RangeRequest])
        case done
    }

    fileprivate let request: TxnRequest
    fileprivate let revision: Int64
    fileprivate let compactedRevision: Int64
    fileprivate var phase = Phase.comparing
    /// Number of the phase's compares or ranges that are complete.
    fileprivate var completedCount = 0
    /// The compare or the range that a slice has interrupted.
    fileprivate var compare: CompareCursor?
    fileprivate var range: RangeCursor?
    /// The encoded `TxnResponse` with the complete ranges, without its header.
    package fileprivate(set) var body = SplicedBytes()
    private var succeeded = false
    /// Number of complete compares and ranges of both phases.
    fileprivate var lookupCount: UInt64 = 0

    /// The response; nil if the transaction is not complete.
    package var response: EncodedResponse? { isDone ? EncodedResponse(revision: revision, body: body.joined()) : nil }

    /// The response without its ranges.
    package var outline: EncodedResponse {
        EncodedResponse(revision: revision, body: MVCCStore.beginTxnBody(succeeded: succeeded))
    }

    package var isDone: Bool {
        if case .done = phase { true } else { false }
    }

    /// Length in bytes of the response so far.
    package var bodyByteCount: Int {
        switch range {
        case .some(let range): body.count + range.bodyByteCount
        case .none: body.count
        }
    }
    /// Memory in bytes of the response so far, and of the keys that are collected for sorting.
    package var memoryByteCount: Int {
        switch range {
        case .some(let range): body.memoryByteCount + range.memoryByteCount
        case .none: body.memoryByteCount
        }
    }

    fileprivate init(request: TxnRequest, revision: Int64, compactedRevision: Int64) {
        self.request = request
        self.revision = revision
        self.compactedRevision = compactedRevision
    }

    /// Checks the ranges of a branch, and continues with the first one.
    fileprivate mutating func choose(succeeded: Bool) throws(MVCCError) {
        var ranges: [RangeRequest] = []
        for case .range(let range)? in request.operations(succeeded: succeeded).map(\.request) {
            try range.checkWithinTxn(current: revision, compacted: compactedRevision)
            ranges.append(range)
        }
        self.succeeded = succeeded
        body.copied = MVCCStore.beginTxnBody(succeeded: succeeded)
        completedCount = 0
        phase = ranges.isEmpty ? .done : .reading(ranges)
    }

    /// Counts a complete compare or range. Even an empty range uses some of the budget.
    fileprivate mutating func completeLookup(_ budget: inout RemainingBudget) {
        completedCount += 1
        lookupCount += 1
        budget.countKey()
    }
}

/// A read-only transaction on a snapshot of the records and the index. Later writes and compactions do not affect it.
///
/// `@unchecked Sendable`: it moves to a reader thread for each step and back to the loop with the result, so only one
/// thread uses it at a time.
package final class PinnedTxn: RangeSource, @unchecked Sendable {
    package private(set) var cursor: TxnCursor
    let index: KeyIndex
    let settings: MVCCSettings
    /// The view that must be released to the store afterwards.
    package let records: RecordReader
    package var lender = RecordLender()

    fileprivate init(_ cursor: consuming TxnCursor, index: KeyIndex, records: RecordReader, settings: MVCCSettings) {
        self.cursor = cursor
        self.index = index
        self.records = records
        self.settings = settings
    }

    /// Executes one slice. Returns true if the transaction is complete.
    ///
    /// - Throws: `FutureRev` or `Compacted`.
    package func step(budget: RangeBudget) throws(MVCCError) -> Bool {
        cursor.range?.reserveRemainingBytes(for: budget)
        return try advance(&cursor, budget: budget)
    }

    func withValue<Result>(bucketKey: Bytes, _ visit: (RawSpan) -> Result) throws(StoreError) -> Result? {
        try records.withRecord(key: bucketKey, visit)
    }

    func lend(_ record: RawSpan, of change: KeyChange, to cursor: inout RangeCursor) -> Bool {
        lender.lend(record, of: change, in: records, to: &cursor)
    }
}

/// Transactions that contain only ranges (etcd v3.6 `server/etcdserver/txn/txn.go`).
extension MVCCStore {
    /// Starts a read-only transaction, and executes its first slice. If it has no response then, pin it before the next
    /// write, or drop it.
    ///
    /// - Throws: `FutureRev` or `Compacted`.
    package func openTxn(_ request: TxnRequest, budget: RangeBudget) throws(MVCCError) -> TxnCursor {
        assertAlways(RequestChecks.isReadOnly(request), "the transaction is read-only")
        var cursor = TxnCursor(request: request, revision: currentRevision, compactedRevision: compactedRevision)
        do throws(MVCCError) {
            if try advance(&cursor, budget: budget) { count(cursor) }
        } catch {
            count(cursor)
            throw error
        }
        return cursor
    }

    /// Continues a transaction on a snapshot of the records and the index. Release the result with `release`.
    package func pin(_ cursor: consuming TxnCursor) -> PinnedTxn {
        assertAlways(
            cursor.revision == currentRevision && cursor.compactedRevision == compactedRevision,
            "a transaction is pinned in the state of its first slice")
        return PinnedTxn(cursor, index: index, records: store.openRecordReader(), settings: settings)
    }

    package func release(_ txn: PinnedTxn) {
        count(txn.cursor)
        store.release(txn.records)
    }

    /// Adds a transaction to the metrics. `release` does this, too.
    package func count(_ cursor: borrowing TxnCursor) {
        let start = counts.beginTransaction()
        counts.rangeCount &+= cursor.lookupCount
        counts.endTransaction(begunAt: start)
    }
}

extension RangeSource {
    /// Executes one slice of a transaction, whose compares and ranges share the budget. Returns true if it is complete.
    fileprivate func advance(_ cursor: inout TxnCursor, budget: RangeBudget) throws(MVCCError) -> Bool {
        var budget = RemainingBudget(budget, bodyByteCount: cursor.range?.bodyByteCount ?? 0)
        repeat {
            switch cursor.phase {
            case .comparing: try compare(&cursor, &budget)
            case .reading(let ranges): try read(ranges, &cursor, &budget)
            case .done: break
            }
            if cursor.isDone { return true }
        } while cursor.compare == nil && cursor.range == nil && !budget.isSpent(bodyByteCount: 0)
        return false
    }

    /// Continues the current compare, or chooses the branch.
    private func compare(_ cursor: inout TxnCursor, _ budget: inout RemainingBudget) throws(MVCCError) {
        let compares = cursor.request.compare
        guard cursor.completedCount < compares.count else { return try cursor.choose(succeeded: true) }
        var compare = cursor.compare.take() ?? CompareCursor(compares[cursor.completedCount])
        guard let holds = try advance(&compare, &budget) else {
            cursor.compare = compare
            return
        }
        cursor.completeLookup(&budget)
        if !holds { try cursor.choose(succeeded: false) }
    }

    /// Continues the current range.
    private func read(
        _ ranges: [RangeRequest], _ cursor: inout TxnCursor, _ budget: inout RemainingBudget
    ) throws(MVCCError) {
        let (request, revision) = (ranges[cursor.completedCount], cursor.revision)
        var range = cursor.range.take() ?? open(request, current: revision, oneOf: ranges.count)
        guard try advance(&range, &budget) else {
            cursor.range = consume range
            return
        }
        MVCCStore.appendResponse(1, revision: revision, body: range.body, to: &cursor.body)
        budget.spend(byteCount: range.body.count)
        cursor.completeLookup(&budget)
        if cursor.completedCount == ranges.count { cursor.phase = .done }
    }
}

package import EtcdMessages
internal import Primitives
internal import Store

/// Range reads (etcd v3.6 `server/etcdserver/txn/range.go`, `server/storage/mvcc/kvstore_txn.go`).
extension MVCCStore {
    /// Maximum number of index entries to examine for the count of a range at a past revision, which takes about as long
    /// as a slice. Beyond it, the read counts the keys in its slices.
    private static let countBudget = 32 * 1024

    /// Starts a range read at the requested revision, or at the current one if the request has none.
    ///
    /// - Throws: `FutureRev` or `Compacted`.
    package func openRange(_ request: RangeRequest) throws(MVCCError) -> RangeCursor {
        try openRange(request, current: currentRevision)
    }

    /// Starts a range read at the requested revision, or at `current` if the request has none.
    ///
    /// - Parameter current: The newest visible revision. Within a transaction that has written, this is the
    ///   transaction's own revision.
    func openRange(_ request: RangeRequest, current: Int64) throws(MVCCError) -> RangeCursor {
        counts.rangeCount &+= 1
        guard request.revision <= current else { throw .etcd(.futureRev) }
        let revision = request.revision <= 0 ? current : request.revision
        guard revision >= compactedRevision else { throw .etcd(.compacted) }
        var totalCount: Int64?
        // A single key needs no separate count: the read itself counts it.
        if !request.rangeEnd.isEmpty {
            let range = KeyRange(request)
            totalCount = index.liveCount(from: range.lower, to: range.upper, at: revision, budget: Self.countBudget).map
            { Int64($0) }
        }
        return RangeCursor(request, revision: revision, headerRevision: current, totalCount: totalCount)
    }

    /// Executes one slice of a range read.
    ///
    /// etcd checks the revision only when a range starts. Here, a compaction can exceed the revision between two
    /// slices; the range then fails.
    ///
    /// - Returns: True if the range is complete; `cursor.response` then has the response.
    /// - Throws: `Compacted`.
    package func step(_ cursor: inout RangeCursor, budget: RangeBudget) throws(MVCCError) -> Bool {
        guard cursor.revision >= compactedRevision else { throw .etcd(.compacted) }
        return try advance(&cursor, budget: budget)
    }

    /// Executes a complete range read within a transaction.
    func range(_ request: RangeRequest, current: Int64) throws(MVCCError) -> EncodedResponse {
        var cursor = try openRange(request, current: current)
        while !(try step(&cursor, budget: .unbounded)) {}
        return cursor.response
    }

    /// Continues a range on a snapshot of the records and the index. Release the result with `release`.
    ///
    /// - Precondition: There was no compaction since the last slice.
    package func pin(_ cursor: consuming RangeCursor) -> PinnedRange {
        assertAlways(cursor.revision >= compactedRevision, "a pinned range can read its revision")
        return PinnedRange(cursor, index: index, records: store.openRecordReader(), settings: settings)
    }

    package func release(_ range: PinnedRange) { store.release(range.records) }
}

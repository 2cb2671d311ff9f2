package import EtcdMessages
internal import Primitives
internal import Store

/// Range reads (etcd v3.6 `server/etcdserver/txn/range.go`, `server/storage/mvcc/kvstore_txn.go`).
extension MVCCStore {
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
        guard request.revision <= 0 || request.revision >= compactedRevision else { throw .etcd(.compacted) }
        return open(request, current: current)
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

    /// Executes a complete range read within a transaction, and returns the body of its response.
    func range(_ request: RangeRequest, current: Int64, _ records: inout RecordAllowance) throws(MVCCError) -> Bytes {
        guard case .bytes(let byteCount) = records else { return [] }
        var cursor = try openRange(request, current: current)
        let isDone = try step(&cursor, budget: RangeBudget(byteCount: byteCount, keyCount: .max))
        if !isDone { records = .exceeded }
        return records.spend(cursor.bodyByteCount) ? cursor.response.body : []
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

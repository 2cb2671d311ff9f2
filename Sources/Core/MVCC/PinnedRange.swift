package import EtcdMessages
internal import Primitives
package import Store

/// A range read on a snapshot of the records and the index. Later writes and compactions do not affect it.
///
/// `@unchecked Sendable`: it moves to a reader thread for each step and back to the loop with the result, so only one
/// thread uses it at a time.
package final class PinnedRange: RangeSource, @unchecked Sendable {
    package var cursor: RangeCursor
    private(set) var index: KeyIndex
    /// False from `dropIndex` until the range receives an index again.
    package private(set) var hasIndex = true
    /// The view that must be released to the store afterwards.
    package let records: RecordReader
    let settings: MVCCSettings
    package var lender = RecordLender()

    init(_ cursor: consuming RangeCursor, index: KeyIndex, records: RecordReader, settings: MVCCSettings) {
        self.cursor = cursor
        self.index = index
        self.records = records
        self.settings = settings
    }

    /// Executes one slice. Returns true if the range is complete; `cursor.response` then has the response.
    package func step(budget: RangeBudget) throws(MVCCError) -> Bool {
        assertAlways(hasIndex, "a range continues with an index")
        return try advance(&cursor, budget: budget)
    }

    /// Releases the snapshot of the index. The range can continue only if `MVCCStore.renewIndex` provides another.
    package func dropIndex() {
        index = KeyIndex()
        hasIndex = false
    }

    fileprivate func setIndex(_ current: KeyIndex) {
        index = current
        hasIndex = true
    }

    func withValue<Result>(bucketKey: Bytes, _ visit: (RawSpan) -> Result) throws(StoreError) -> Result? {
        try records.withRecord(key: bucketKey, visit)
    }

    func lend(_ record: RawSpan, of change: KeyChange, to cursor: inout RangeCursor) -> Bool {
        lender.lend(record, of: change, in: records, to: &cursor)
    }
}

/// Lends the long records of a pinned view to a response, which is then valid only until the view is released.
package struct RecordLender {
    private static let pageByteCount = 4096

    /// Minimum length in bytes of a lent record.
    package var minByteCount = Int.max
    /// Sum of some lent bytes, which keeps the compiler from removing the accesses.
    package private(set) var touchedSum: UInt8 = 0

    /// Returns false if the record must be copied.
    mutating func lend(
        _ record: RawSpan, of change: KeyChange, in records: RecordReader, to cursor: inout RangeCursor
    ) -> Bool {
        guard record.byteCount >= minByteCount, !cursor.request.keysOnly else { return false }
        records.keepRecord(key: change.bucketKey)
        unsafe record.withUnsafeBytes { bytes in
            // Accesses each page, so that this thread waits for the disk instead of the thread that sends the response.
            for offset in stride(from: bytes.count - 1, through: 0, by: -Self.pageByteCount) {
                unsafe touchedSum &+= bytes[offset]
            }
            unsafe cursor.append(lent: bytes)
        }
        return true
    }
}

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
        try beginRange(at: request.revision, current: current)
        return open(request, current: current)
    }

    private func beginRange(at revision: Int64, current: Int64) throws(MVCCError) {
        counts.rangeCount &+= 1
        guard revision <= current else { throw .etcd(.futureRev) }
        guard revision <= 0 || revision >= compactedRevision else { throw .etcd(.compacted) }
    }

    /// Executes a range that reads the record of one key. This is the most frequent read, and it needs no cursor.
    ///
    /// - Returns: The response, whose body is empty if the key does not exist; nil for any other range.
    /// - Throws: `FutureRev` or `Compacted`.
    package func lookUp(_ request: RangeRequest) throws(MVCCError) -> EncodedResponse? {
        guard request.rangeEnd.isEmpty, !request.countOnly, !request.keysOnly, !request.hasFilter else { return nil }
        try beginRange(at: request.revision, current: currentRevision)
        var body = Bytes()
        let isCurrent = request.revision <= 0 || Canary.lookUpsIgnoreHistory.isChosen
        if let change = index.find(request.key)?.live(at: isCurrent ? currentRevision : request.revision) {
            try withRecord(change) { record in
                body.reserveCapacity(record.byteCount + RangeCursor.framingByteCount)
                body.appendField(2, contentByteCount: record.byteCount)
                body.append(contentsOf: record)
            }
            body.appendField(4, varint: 1)
        }
        return EncodedResponse(revision: currentRevision, body: body)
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
        while try !step(&cursor, budget: .slice) {
            let sortCost = RecordAllowance.cost(ofCandidates: cursor.candidates.memoryByteCount)
            guard cursor.bodyByteCount + sortCost <= byteCount else {
                records = .exceeded
                return []
            }
        }
        return records.spend(cursor.bodyByteCount) ? cursor.response.body : []
    }

    /// Continues a range on a snapshot of the records and the index. Release the result with `release`.
    ///
    /// - Precondition: There was no compaction since the last slice.
    package func pin(_ cursor: consuming RangeCursor) -> PinnedRange {
        assertAlways(cursor.revision >= compactedRevision, "a pinned range can read its revision")
        return PinnedRange(cursor, index: index, records: store.openRecordReader(), settings: settings)
    }

    /// Gives a pinned range a snapshot of the current index, unless a compaction has passed its revision. An old
    /// snapshot keeps each leaf that has changed since, up to a copy of the whole index.
    package func renewIndex(of range: PinnedRange) {
        guard range.cursor.revision >= compactedRevision || Canary.rangesUseCompactedIndex.isChosen else {
            return reached(.mvccPinnedRangeCompacted)
        }
        range.setIndex(index)
    }

    package func release(_ range: PinnedRange) { store.release(range.records) }
}

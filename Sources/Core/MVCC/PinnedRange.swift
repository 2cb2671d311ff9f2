internal import EtcdMessages
internal import Primitives
package import Store

/// A range read on a snapshot of the records and the index. Later writes and compactions do not affect it.
///
/// `@unchecked Sendable`: it moves to a reader thread for each step and back to the loop with the result, so only one
/// thread uses it at a time.
package final class PinnedRange: RangeSource, @unchecked Sendable {
    package var cursor: RangeCursor
    let index: KeyIndex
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
        cursor.reserveRemainingBytes()
        return try advance(&cursor, budget: budget)
    }

    func withValue<Result>(bucketKey: Bytes, _ visit: (RawSpan) -> Result) throws(StoreError) -> Result? {
        try records.withRecord(key: bucketKey, visit)
    }

    func lend(_ record: RawSpan, to cursor: inout RangeCursor) -> Bool { lender.lend(record, to: &cursor) }
}

/// Lends the long records of a pinned view to a response, which is then valid only until the view is released.
package struct RecordLender {
    private static let pageByteCount = 4096

    /// Minimum length in bytes of a lent record.
    package var minByteCount = Int.max
    /// Sum of some lent bytes, which keeps the compiler from removing the accesses.
    package private(set) var touchedSum: UInt8 = 0

    /// Returns false if the record must be copied.
    mutating func lend(_ record: RawSpan, to cursor: inout RangeCursor) -> Bool {
        guard record.byteCount >= minByteCount, !cursor.request.keysOnly else { return false }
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

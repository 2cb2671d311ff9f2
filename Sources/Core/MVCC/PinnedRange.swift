internal import Primitives
internal import Store

/// A range read on a snapshot of the records and the index. Later writes and compactions do not affect it.
///
/// `@unchecked Sendable`: it moves to a reader thread for each step and back to the loop with the result, so only one
/// thread uses it at a time.
package final class PinnedRange: RangeSource, @unchecked Sendable {
    package private(set) var cursor: RangeCursor
    let index: KeyIndex
    let records: RecordReader
    let settings: MVCCSettings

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
}

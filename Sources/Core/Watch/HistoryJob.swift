package import MVCC
internal import Primitives

/// Searches a long part of the history for the keys of some watchers, on any thread.
package struct HistoryJob: Sendable {
    /// The changes that a job has found. They fit into one slice.
    package struct Outcome: Sendable {
        var changes: [(head: KeyEvent.Head, record: Bytes)] = []
        /// The last revision that was searched.
        var end: Int64
    }

    /// Watched keys. The upper bound is exclusive; nil if there is none.
    typealias KeyRange = (lower: Bytes, upper: Bytes?)

    let history: PinnedHistory
    /// The first revision to search.
    let start: Int64
    let ranges: [KeyRange]
    let settings: WatchSettings

    /// - Throws: `.store` if a record cannot be read.
    package func run() throws(MVCCError) -> Outcome {
        let lowers = ranges.map(\.lower).sorted { $0.precedes($1) }
        let uppers = ranges.compactMap(\.upper).sorted { $0.precedes($1) }
        var outcome = Outcome(end: history.revision)
        var read = WatchSlice(settings, count: settings.jobSliceCount)
        var found = WatchSlice(settings)
        var revision = start - 1
        try history.scan(from: start) { head, record in
            if head.revision.main != revision, read.isSpent || found.isSpent {
                outcome.end = head.revision.main - 1
                return false
            }
            revision = head.revision.main
            read.countRecord(byteCount: record.byteCount)
            let matchCount = Self.count(lowers, through: head.key) - Self.count(uppers, through: head.key)
            guard matchCount > 0 else { return true }
            found.countRecord(byteCount: record.byteCount)
            found.matchCount += matchCount
            outcome.changes.append((head, Bytes(copying: record)))
            return true
        }
        return outcome
    }

    /// Returns the number of sorted bounds that do not follow a key.
    private static func count(_ bounds: [Bytes], through key: Bytes) -> Int {
        var (low, high) = (0, bounds.count)
        while low < high {
            let middle = (low + high) / 2
            if key.precedes(bounds[middle]) { high = middle } else { low = middle + 1 }
        }
        return low
    }
}

internal import Logging
internal import MVCC
internal import Node
internal import Replica

/// Reports the progress and the rate of long-running work to the log at regular intervals.
struct WorkProgress {
    private let name: String
    private let unit: String
    private let start: UInt64
    private var lastReport: UInt64

    /// Time in nanoseconds between two reports, and before the first.
    static let interval: UInt64 = 2_000_000_000

    /// Starts the measurement.
    ///
    /// - Parameters:
    ///   - name: Name of the work in the log.
    ///   - unit: Unit of the work, for the name of the rate's field.
    ///   - now: Monotonic time in nanoseconds.
    init(_ name: String, unit: String, now: UInt64) {
        self.name = name
        self.unit = unit
        start = now
        lastReport = now
    }

    /// Returns the fields of a log line, or nil if the interval has not passed yet.
    ///
    /// - Parameters:
    ///   - done: Number of finished units.
    ///   - total: Total number of units, or 0 if unknown.
    mutating func fields(done: Int, of total: Int, now: UInt64) -> Logger.Metadata? {
        let percent = total > 0 ? min(100, Int(Double(done) / Double(total) * 100)) : 0
        return fields(done: done, percent: percent, now: now)
    }

    /// Returns the same fields for work whose percentage does not follow from the number of units.
    mutating func fields(done: Int, percent: Int, now: UInt64) -> Logger.Metadata? {
        guard now >= lastReport &+ Self.interval else { return nil }
        lastReport = now
        let seconds = Double(now - start) / 1e9
        return [
            "work": "\(name)", "percent": .stringConvertible(percent),
            "\(unit)-per-second": .stringConvertible(Int(Double(done) / seconds)),
            "took": "\(took(now: now))",
        ]
    }

    /// Returns the time since the start in Go's format.
    func took(now: UInt64) -> String { GoText.duration(Int64(clamping: now - start)) }
}

/// Logs the progress of long compactions, and the end of every compaction (etcd v3.6
/// `server/storage/mvcc/kvstore_compaction.go`).
struct CompactionLog {
    private var running: (revision: Int64, first: Int64, progress: WorkProgress)?
    private let logger: Logger

    init(logger: Logger) {
        self.logger = logger
    }

    /// Logs the progress since the last call. Must be called in each iteration of the loop.
    mutating func update(_ replica: Replica) {
        let (now, current) = (replica.now, replica.compactionProgress)
        if let done = running, current?.revision != done.revision {
            finished(done.revision, done.progress, replica.status)
            running = nil
        }
        guard let current else { return }
        var work =
            running ?? (current.revision, current.position, WorkProgress("compaction", unit: "revisions", now: now))
        let done = Int(clamping: current.position - work.first)
        let total = Int(clamping: current.revision - work.first)
        if let fields = work.progress.fields(done: done, of: total, now: now) {
            logger.info("work in progress", metadata: fields)
        }
        running = work
    }

    private func finished(_ revision: Int64, _ progress: WorkProgress, _ status: NodeStatus) {
        logger.info(
            "finished scheduled compaction",
            metadata: [
                "compact-revision": .stringConvertible(revision), "took": "\(progress.took(now: status.now))",
                "current-db-size-bytes": .stringConvertible(status.sizeByteCount),
                "current-db-size-in-use-bytes": .stringConvertible(status.sizeInUseByteCount),
            ])
    }
}

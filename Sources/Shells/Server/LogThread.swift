internal import Environment
internal import Logging
internal import Node
internal import Platform
internal import Primitives
internal import RaftStorage
internal import Replica

/// The thread that owns the write-ahead log: it writes and syncs batches, and saves snapshots.
struct LogThread {
    private let worker: Worker<LogJob>

    init(writer: WALWriter, disk: any Disk, mailbox: LoopMailbox, clock: any Clock, logger: Logger) {
        let executor = LogExecutor(writer: writer, logger: logger)
        worker = Worker(name: "log") {
            { job, isIdle in
                let result = job.run(disk: disk, writer: executor.writer) { clock.monotonicNanoseconds() }
                executor.report(job, result)
                mailbox.put(.completed(result))
                if case .failed = result { return }
                // Preallocating a segment takes time, so do it only while no job waits.
                if isIdle { executor.prepareNextSegment() }
            }
        }
    }

    func submit(_ job: LogJob) { worker.submit(job) }

    /// Waits until all submitted jobs are done.
    func stop() { worker.stop() }
}

/// The state of the log's thread.
private final class LogExecutor: @unchecked Sendable {
    // Unchecked because of the variables, which only the log's thread accesses after the initialization.
    let writer: WALWriter
    private let logger: Logger
    /// The last segment after which no segment could be preallocated.
    private var unprepared: SegmentName?

    init(writer: WALWriter, logger: Logger) {
        self.writer = writer
        self.logger = logger
    }

    func report(_ job: LogJob, _ result: JobResult) {
        switch (job, result) {
        case (_, .logWritten(_, let timing)): warnIfSlow(timing.syncNanoseconds)
        case (.snapshotRecord(let record), .snapshotRecorded(let timing)):
            let index = record.index.rawValue
            logger.info("saved snapshot to disk", metadata: ["snapshot-index": .stringConvertible(index)])
            warnIfSlow(timing.recordNanoseconds)
        default: break
        }
    }

    /// Logs a slow sync as etcd does (v3.6 `server/storage/wal/wal.go`, `warnSyncDuration`).
    private func warnIfSlow(_ syncNanoseconds: UInt64) {
        let expected: UInt64 = 1_000_000_000
        guard syncNanoseconds > expected else { return }
        logger.warning(
            "slow fdatasync",
            metadata: [
                "took": "\(GoText.duration(Int64(clamping: syncNanoseconds)))",
                "expected-duration": "\(GoText.duration(Int64(expected)))",
            ])
    }

    /// Preallocates the next segment, unless this failed before with the same last segment. A failure, such as a full
    /// disk, is not fatal: the current segment still has room, and space may become available before it is full.
    func prepareNextSegment() {
        guard writer.needsPreparation, unprepared != writer.lastSegment else { return }
        do throws(WALError) {
            try writer.prepareNextSegment()
        } catch {
            unprepared = writer.lastSegment
            logger.warning("failed to preallocate the next WAL segment", metadata: ["error": "\(error)"])
        }
    }
}

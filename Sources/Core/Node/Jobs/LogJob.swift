package import Environment
package import EtcdMessages
package import Primitives
package import Raft
package import RaftStorage

/// A write to the log, for the log thread.
package enum LogJob: Sendable {
    case batch(LogBatch)
    case snapshotRecord(SnapshotRecordJob)

    /// Writes and syncs. After a failure, the log must no longer be used (ordering rule 5).
    ///
    /// - Parameter stopwatch: Returns nanoseconds since an arbitrary start.
    package func run(disk: any Disk, writer: WALWriter, stopwatch: () -> UInt64 = { 0 }) -> JobResult {
        do throws(NodeError) {
            switch self {
            case .batch(let batch):
                return .logWritten(through: batch.lastIndex, try batch.write(to: writer, stopwatch: stopwatch))
            case .snapshotRecord(let job):
                return .snapshotRecorded(try job.run(disk: disk, writer: writer, stopwatch: stopwatch))
            }
        } catch {
            return .failed(error)
        }
    }
}

/// One write to the log: everything proposed since the last write, with a single sync.
package struct LogBatch: Sendable {
    package let entries: [RaftEntry]
    package let hardState: HardState?
    /// Identifies the entries and the state that are durable once this batch is synced.
    package let mark: SyncMark
    /// A snapshot from the leader. Its record is written before the batch, and its file replaces the store after the
    /// batch is synced.
    var installation: SnapshotInstallation?
    /// Index of the last entry of the log once this batch is written.
    package var lastIndex: LogIndex { mark.lastIndex }

    fileprivate func write(to writer: WALWriter, stopwatch: () -> UInt64) throws(NodeError) -> LogTiming {
        let start = stopwatch()
        try installation?.writeRecord(to: writer)
        var timing = LogTiming()
        do throws(WALError) {
            try writer.append(state: hardState, entries: entries)
            let written = stopwatch()
            try writer.sync()
            timing.writeNanoseconds = written &- start
            timing.syncNanoseconds = stopwatch() &- written
            timing.writtenByteCount = writer.writtenByteCount
        } catch {
            throw .log(error)
        }
        try installation?.replaceStoreFile(writer)
        return timing
    }
}

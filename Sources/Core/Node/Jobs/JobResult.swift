package import Environment
package import EtcdMessages
package import MVCC
package import Primitives
package import Store
package import Watch

/// The result of a job, for `Node.complete`. Large contents are stored indirectly.
package enum JobResult: Sendable {
    /// A batch with this last entry is in the log and synced.
    case logWritten(through: LogIndex, LogTiming)
    /// A snapshot record is in the log and synced.
    indirect case snapshotRecorded(SnapshotTiming)
    /// Changes are committed to the backend.
    indirect case committed(BoltCommitter.Outcome, CommitTiming)
    /// Slices of a range or a read-only transaction were read, or have failed with this error.
    indirect case rangeRead(RangeJob, MVCCError?)
    indirect case rangeChunkRead(RangeJob, MVCCError?)
    indirect case txnRead(TxnJob, MVCCError?)
    /// The transport has converted or released a large message.
    case charge(ResponseBudget.ChargeID, ResponseCharge.Event)
    /// Past events were searched for watches.
    indirect case historyRead(HistoryJob, Result<HistoryJob.Outcome, MVCCError>)
    /// Records were searched for a compaction.
    indirect case compactionRead(CompactionScan, Result<CompactionBatch, MVCCError>)
    indirect case prefixesRead(RequestToken, EncodedResponse)
    indirect case leaseListSorted(RequestToken, EncodedResponse)
    /// A hash was computed, in this time in nanoseconds.
    indirect case hashed(HashJob, Result<EncodedResponse, EtcdError>, nanoseconds: UInt64)
    /// A chunk of a client's snapshot was read.
    indirect case snapshotRead(RequestToken, Result<SnapshotChunk, EtcdError>)
    /// A password was hashed.
    indirect case passwordHashed(UInt64, PasswordJob.Outcome)
    /// A snapshot from the leader was opened or rejected.
    indirect case snapshotPrepared(PreparedSnapshot)
    /// The key index was saved, or not because of this error.
    indirect case indexSaved(DiskError?)
    indirect case backedUp(BackupJob, BackupJob.Outcome)
    /// Resources were released.
    case disposed
    /// The job failed. The member stops, because the job cannot be retried safely (ordering rule 5).
    indirect case failed(NodeError)
}

/// Timings of one write to the log.
package struct LogTiming: Sendable {
    /// Time of the write, and time of the following sync.
    package var writeNanoseconds: UInt64 = 0
    package var syncNanoseconds: UInt64 = 0
    /// Bytes written to the log since the start.
    package var writtenByteCount: UInt64 = 0

    package init() {}
}

/// Timings of recording a snapshot.
package struct SnapshotTiming: Sendable {
    /// Time to encode the contents.
    package var encodingNanoseconds: UInt64
    /// Time to write and sync the `.snap` file.
    package var fileNanoseconds: UInt64
    /// Time to write the record to the log and sync it.
    package var recordNanoseconds: UInt64
    /// Bytes written to the log since the start.
    package var writtenByteCount: UInt64
}

/// Timings of a commit to the backend.
package struct CommitTiming: Sendable {
    /// Time to build the changed pages.
    package var planNanoseconds: UInt64 = 0
    /// Time to write and sync the pages.
    package var writeNanoseconds: UInt64 = 0
}

/// Durations of jobs, for metrics.
package struct JobTimings {
    /// Writes of log batches, and syncs after these writes and after snapshot records.
    package private(set) var logWrites = Histogram(.exponential(start: 0.001, factor: 2, count: 14))
    package private(set) var logSyncs = Histogram(.exponential(start: 0.001, factor: 2, count: 14))
    package private(set) var logByteCount: UInt64 = 0

    /// Commits to the backend: building the pages, writing and syncing them, and the total.
    package private(set) var commitPlans = Histogram(.exponential(start: 0.001, factor: 2, count: 14))
    package private(set) var commitWrites = Histogram(.exponential(start: 0.001, factor: 2, count: 14))
    package private(set) var commits = Histogram(.exponential(start: 0.001, factor: 2, count: 14))

    /// Snapshot files (`.snap`): encoding, writing and syncing, and the total.
    package private(set) var snapshotEncodings = Histogram(.exponential(start: 0.001, factor: 2, count: 14))
    package private(set) var snapshotFiles = Histogram(.exponential(start: 0.001, factor: 2, count: 14))
    package private(set) var snapshots = Histogram(.exponential(start: 0.001, factor: 2, count: 14))

    /// Hashes of the whole store, and of the keys at a revision.
    package private(set) var hashes = Histogram(.exponential(start: 0.01, factor: 2, count: 15))
    package private(set) var revisionHashes = Histogram(.exponential(start: 0.01, factor: 2, count: 15))

    mutating func record(_ result: JobResult) {
        switch result {
        case .logWritten(_, let timing):
            logWrites.observe(nanoseconds: timing.writeNanoseconds)
            logSyncs.observe(nanoseconds: timing.syncNanoseconds)
            logByteCount = timing.writtenByteCount
        case .snapshotRecorded(let timing):
            snapshotEncodings.observe(nanoseconds: timing.encodingNanoseconds)
            snapshotFiles.observe(nanoseconds: timing.fileNanoseconds)
            snapshots.observe(nanoseconds: timing.encodingNanoseconds &+ timing.fileNanoseconds)
            logSyncs.observe(nanoseconds: timing.recordNanoseconds)
            logByteCount = timing.writtenByteCount
        case .committed(_, let timing):
            commitPlans.observe(nanoseconds: timing.planNanoseconds)
            commitWrites.observe(nanoseconds: timing.writeNanoseconds)
            commits.observe(nanoseconds: timing.planNanoseconds &+ timing.writeNanoseconds)
        case .hashed(let job, _, let nanoseconds):
            switch job.kind {
            case .backend: hashes.observe(nanoseconds: nanoseconds)
            case .keys: revisionHashes.observe(nanoseconds: nanoseconds)
            }
        default: break
        }
    }
}

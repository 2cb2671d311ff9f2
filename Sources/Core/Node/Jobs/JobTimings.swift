package import Metrics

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

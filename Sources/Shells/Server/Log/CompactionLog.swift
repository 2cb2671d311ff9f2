internal import Logging
internal import MVCC
internal import Node
internal import Replica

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

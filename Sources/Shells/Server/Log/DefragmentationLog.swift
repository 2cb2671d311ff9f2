internal import Logging
internal import Node
internal import Store

/// Logs the start, the progress and the end of defragmentations with the size of the backend, in etcd's words (etcd
/// v3.6 `server/storage/backend/backend.go`).
struct DefragmentationLog {
    private var running: (sizes: StoreSizes, progress: WorkProgress)?
    private let logger: Logger

    init(logger: Logger) {
        self.logger = logger
    }

    /// Logs the progress that the node reports. The first report is the start, and the last one has 100 percent.
    mutating func note(_ progress: DefragmentationReport, of status: NodeStatus) {
        guard var work = running else {
            let sizes = StoreSizes(of: status)
            running = (sizes, WorkProgress("defragmentation", unit: "bytes", now: status.now))
            logger.info("defragmenting", metadata: fields(sizes, status))
            return
        }
        if progress.percent == 100 {
            finished(work.sizes, took: progress.nanoseconds, status)
            running = nil
            return
        }
        if let fields = work.progress.fields(done: progress.byteCount, percent: progress.percent, now: status.now) {
            logger.info("work in progress", metadata: fields)
        }
        running = work
    }

    private func fields(_ sizes: StoreSizes, _ status: NodeStatus) -> Logger.Metadata {
        var fields = sizes.fields
        fields["path"] = "\(status.settings.storePath)"
        return fields
    }

    private func finished(_ before: StoreSizes, took nanoseconds: UInt64, _ status: NodeStatus) {
        let sizes = StoreSizes(of: status)
        var fields = fields(sizes, status)
        fields["current-db-size-bytes-diff"] = .stringConvertible(sizes.byteCount - before.byteCount)
        fields["current-db-size-in-use-bytes-diff"] = .stringConvertible(sizes.inUseByteCount - before.inUseByteCount)
        fields["took"] = "\(GoText.duration(Int64(clamping: nanoseconds)))"
        logger.info("finished defragmenting directory", metadata: fields)
    }
}

internal import ClientAPI
internal import EtcdMessages
internal import Logging
internal import Node
internal import Primitives
internal import Store

/// Logs events of the node with etcd's messages and fields.
struct EventLog {
    private let logger: Logger
    private var defragmentationLog: DefragmentationLog
    private let userLog: UserLog

    init(logger: Logger) {
        self.logger = logger
        defragmentationLog = DefragmentationLog(logger: logger)
        userLog = UserLog(logger: logger)
    }

    /// Logs an event.
    ///
    /// - Parameter services: The services, which describe the requests of calls in progress.
    mutating func write(_ event: NodeEvent, of status: NodeStatus, _ services: EtcdServices) {
        switch event {
        case .slowRequest(let request):
            logger.warning("apply request took too long", metadata: fields(of: request, status.measurements, services))
        case .entrySkipped(let index, let error):
            logger.error(
                "skipped a log entry; the data of this member may differ from that of the others",
                metadata: ["entry-index": .stringConvertible(index.rawValue), "error": "\(error.message)"])
        case .startedCompactionCheck:
            logger.info(
                "starting compact hash check",
                metadata: [
                    "local-member-id": "\(status.memberID)",
                    "timeout": "\(GoText.duration(Int64(clamping: status.settings.requestTimeoutNanoseconds)))",
                ])
        case .finishedCompactionCheck(let count):
            logger.info(
                "finished compaction hash check", metadata: ["number-of-hashes-checked": .stringConvertible(count)])
        case .userChange(let change): userLog.write(change)
        case .invalidPassword(let user): logger.info("invalid password", metadata: ["user-name": "\(user.text)"])
        case .invalidTokens(let count):
            logger.warning("invalid auth token", metadata: ["count": .stringConvertible(count)])
        case .defragmentation(let report): defragmentationLog.note(report, of: status)
        case .snapshotRejected(let reason):
            logger.warning("rejected a snapshot from the leader", metadata: ["reason": "\(reason)"])
        case .indexNotSaved(let reason):
            logger.warning("failed to save the key index", metadata: ["error": "\(reason)"])
        case .spaceIsLow:
            logger.warning("the database is close to its quota", metadata: StoreSizes(of: status).fields)
        case .compactedForSpace(let revision):
            logger.warning(
                "compacted the history because space is low",
                metadata: ["compact-revision": .stringConvertible(revision)])
        case .disarmedNoSpace: logger.info("cleared the NOSPACE alarm", metadata: StoreSizes(of: status).fields)
        case .backupFailed(let reason): logger.warning("backup failed", metadata: ["error": "\(reason)"])
        case .backupStarted(let revision):
            logger.info("saved a backup snapshot", metadata: ["revision": .stringConvertible(revision)])
        case .snapshotInstalled(let index):
            logger.info("applied snapshot", metadata: ["snapshot-index": .stringConvertible(index.rawValue)])
        case .skippedDefragmentation:
            let threshold = status.settings.bootstrapDefragmentationByteCount
            var fields = StoreSizes(of: status).fields
            fields["bootstrap-defrag-threshold-bytes"] = .stringConvertible(threshold)
            fields["bootstrap-defrag-threshold"] = "\(GoText.size(threshold))"
            logger.info("Skipping defragmentation", metadata: fields)
        }
    }

    /// Returns the fields of etcd v3.6 `server/etcdserver/txn/util.go`, `warnOfExpensiveGenericRequest`.
    private func fields(
        of slow: SlowRequest, _ measurements: NodeMeasurements, _ services: EtcdServices
    ) -> Logger.Metadata {
        let (prefix, request, isRange) =
            switch slow.request {
            case .entry(let data): ("", RequestText.text(ofEntry: data), false)
            case .range(let token): ("read-only range ", services.requestText(of: token), true)
            }
        var fields: Logger.Metadata = [
            "took": "\(GoText.duration(Int64(clamping: slow.nanoseconds)))",
            "expected-duration": "\(GoText.duration(Int64(clamping: measurements.slowApplyNanoseconds)))",
            "prefix": "\(prefix)", "request": "\(request)", "response": "",
        ]
        switch slow.response {
        case .success(let response):
            // etcd's size includes the response header, in which only the revision is set at this point.
            var header = ResponseHeader()
            header.revision = response.revision
            let size = "size:\(response.byteCount + header.encodedByteCount + 2)"
            fields["response"] = "\(isRange ? "range_response_count:\(response.keyCount) " : "")\(size)"
        case .failure(let error): fields["error"] = "\(error.message)"
        }
        return fields
    }
}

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

/// Sizes of the backend for the log, with etcd's fields (etcd v3.6 `server/storage/backend/backend.go`).
struct StoreSizes {
    let byteCount: Int
    /// Size without free pages.
    let inUseByteCount: Int

    init(of status: NodeStatus) {
        byteCount = status.sizeByteCount
        inUseByteCount = status.sizeInUseByteCount
    }

    var fields: Logger.Metadata {
        [
            "current-db-size-bytes": .stringConvertible(byteCount), "current-db-size": "\(GoText.size(byteCount))",
            "current-db-size-in-use-bytes": .stringConvertible(inUseByteCount),
            "current-db-size-in-use": "\(GoText.size(inUseByteCount))",
        ]
    }
}

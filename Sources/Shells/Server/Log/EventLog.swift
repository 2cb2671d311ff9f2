internal import ClientAPI
internal import EtcdMessages
internal import Logging
internal import Node
internal import Primitives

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

internal import Apply
internal import Logging
internal import Node
internal import Primitives
internal import Replica

/// Logs changes of members and versions, in etcd's words (etcd v3.6 `server/etcdserver/api/membership/cluster.go`,
/// `server/etcdserver/version/monitor.go`).
struct ClusterLog {
    /// The state at the last call.
    private struct State {
        var changeCount: UInt64
        var members: [ClusterMember]
        var version: EtcdVersion?
        var schema: EtcdVersion
    }

    private var last: State?
    private let logger: Logger

    init(logger: Logger) {
        self.logger = logger
    }

    /// Logs the changes since the last call. Must be called in each iteration of the loop. The first call logs nothing.
    mutating func update(_ replica: Replica) {
        if let last, last.changeCount == replica.clusterChangeCount { return }
        let status = replica.status
        let state = State(
            changeCount: replica.clusterChangeCount, members: status.members, version: status.clusterVersion,
            schema: status.schemaVersion)
        defer { last = state }
        guard let last else { return }
        let own: Logger.Metadata = ["cluster-id": "\(status.clusterID)", "local-member-id": "\(status.memberID)"]
        for line in Self.lines(from: last.members, to: state.members) {
            logger.info("\(line.message)", metadata: own.merging(line.fields) { $1 })
        }
        logVersions(from: last, to: state, status, own)
    }

    private func logVersions(from last: State, to state: State, _ status: NodeStatus, _ own: Logger.Metadata) {
        if let version = state.version, version != last.version {
            if let before = last.version {
                let fields: Logger.Metadata = ["from": "\(Self.short(before))", "to": "\(Self.short(version))"]
                logger.info("updated cluster version", metadata: own.merging(fields) { $1 })
            } else {
                let fields: Logger.Metadata = ["cluster-version": "\(Self.short(version))"]
                logger.info("set initial cluster version", metadata: own.merging(fields) { $1 })
            }
        }
        guard state.schema != last.schema else { return }
        logger.info("updated storage version", metadata: ["new-storage-version": "\(state.schema)"])
        if status.downgrade.isEnabled, status.downgrade.targetVersion.text == state.schema.description {
            logger.info("The server is ready to downgrade", metadata: ["target-version": "\(state.schema)"])
        }
    }

    private static func short(_ version: EtcdVersion) -> String { "\(version.major).\(version.minor)" }

    /// Returns a log line for each member that was added, removed, promoted or got new peer URLs. Published names and
    /// client URLs are not logged.
    static func lines(
        from old: [ClusterMember], to new: [ClusterMember]
    ) -> [(message: String, fields: Logger.Metadata)] {
        var lines: [(message: String, fields: Logger.Metadata)] = []
        for member in old where !new.contains(where: { $0.id == member.id }) {
            lines.append(
                (
                    "removed member",
                    ["removed-remote-peer-id": "\(member.id)", "removed-remote-peer-urls": urls(member)]
                ))
        }
        for member in new {
            guard let before = old.first(where: { $0.id == member.id }) else {
                lines.append(
                    (
                        "added member",
                        [
                            "added-peer-id": "\(member.id)", "added-peer-peer-urls": urls(member),
                            "added-peer-is-learner": "\(member.isLearner)",
                        ]
                    ))
                continue
            }
            if before.isLearner, !member.isLearner {
                lines.append(("promote member", ["promoted-member-id": "\(member.id)"]))
            }
            if before.peerURLs != member.peerURLs {
                lines.append(
                    (
                        "updated member",
                        ["updated-remote-peer-id": "\(member.id)", "updated-remote-peer-urls": urls(member)]
                    ))
            }
        }
        return lines
    }

    private static func urls(_ member: ClusterMember) -> Logger.MetadataValue {
        .array(member.peerURLs.map { .string($0.text) })
    }
}

internal import Apply
package import EtcdMessages
package import HTTPMessages
package import Node
package import Primitives

/// The core as used by the monitoring API: `Node`, or a replacement in tests. Used only on the thread of the core's
/// loop.
package protocol MonitoredMember: AnyObject {
    var versions: VersionReport { get }
    /// Types of the active alarms of all members.
    var activeAlarms: [AlarmType] { get }
    var hasLeader: Bool { get }
    /// Whether this member is a learner, which has no vote.
    var isLearner: Bool { get }
    /// State of Raft, for `/debug/vars`.
    var raftStatus: JSONValue { get }
    /// Performs the cheapest possible read, of the empty key, which cannot exist. It shows whether reads work. The
    /// result arrives asynchronously with the token.
    func probe(isSerializable: Bool, _ token: RequestToken)
}

extension Node: MonitoredMember {
    package var versions: VersionReport {
        VersionReport(
            server: etcdVersion, cluster: applier.cluster.version, storage: applier.cluster.schemaVersion)
    }

    package var activeAlarms: [AlarmType] { applier.alarms.alarms.map(\.alarm) }

    package var raftStatus: JSONValue { RaftReport.status(raft) }

    package func probe(isSerializable: Bool, _ token: RequestToken) {
        var request = RangeRequest()
        request.keysOnly = true
        request.limit = 1
        request.serializable = isSerializable
        reads.range(request, token)
    }
}

internal import Apply
internal import EtcdMessages
package import Primitives
internal import Raft

/// Another member, with the information needed to communicate with it.
package struct Peer: Hashable, Sendable {
    package let id: MemberID
    /// The member's peer URLs as stored in the cluster. They may be malformed.
    package let peerURLs: [Bytes]
    package let isLearner: Bool

    package init(id: MemberID, peerURLs: [Bytes], isLearner: Bool = false) {
        self.id = id
        self.peerURLs = peerURLs
        self.isLearner = isLearner
    }
}

/// The other members and the connections to them.
package final class Peers: Component {
    private let state: NodeState
    /// Start times of the connections, in nanoseconds of the monotonic clock (etcd v3.6
    /// `server/etcdserver/cluster_util.go`).
    private var connectionStarts: [MemberID: UInt64] = [:]
    /// Times of the last heartbeats that this member sent as the leader, in nanoseconds of the monotonic clock.
    private var heartbeatTimes: [MemberID: UInt64] = [:]
    /// Time at which this member stops because it was removed from the cluster; nil if it was not.
    private var removalDeadline: UInt64?

    /// Time between the removal of this member and its shutdown, in nanoseconds.
    private static let removalDelay: UInt64 = 1_000_000_000

    init(_ state: NodeState) {
        self.state = state
    }

    // MARK: Members

    /// All other members that this member knows.
    var all: [Peer] {
        knownMembers.filter { $0.id != state.memberID }.map { member in
            Peer(id: member.id, peerURLs: member.peerURLs, isLearner: member.isLearner)
        }
    }

    /// All known members. While joining, this is the member list fetched from the cluster, until the entry that adds
    /// this member is applied: earlier entries describe past states of the cluster.
    private var knownMembers: [ClusterMember] {
        let cluster = state.applier.cluster
        guard case .join(_, let joined) = state.settings.clusterStart, cluster.member(state.memberID) == nil,
            !cluster.isRemoved(state.memberID)
        else { return cluster.members }
        return joined
    }

    /// Updates the connections after the members or their URLs have changed.
    func membersChanged() {
        state.isLearner = state.applier.cluster.member(state.memberID)?.isLearner ?? false
        let peers = all
        connectionStarts = connectionStarts.filter { connection in peers.contains { $0.id == connection.key } }
        state.emit(.peersChanged(peers))
        if removalDeadline == nil, state.applier.cluster.isRemoved(state.memberID) {
            removalDeadline = state.now + Self.removalDelay
        }
    }

    func storeReplaced() { membersChanged() }

    var nextDeadline: UInt64 { removalDeadline ?? .max }

    /// Stops a removed member after a delay, so that the other members receive its responses to their entries (etcd
    /// v3.6 `server/etcdserver/server.go`, `stopWithDelay`).
    func tick() {
        if let removalDeadline, state.now >= removalDeadline { state.stop(.removed) }
    }

    // MARK: Connections

    /// Records that a member is reachable: a connection was established, or it accepted a message.
    package func connected(_ id: MemberID) {
        if connectionStarts[id] == nil { connectionStarts[id] = state.now }
    }

    /// Records that the connection to a member was lost or could not be established.
    package func disconnected(_ id: MemberID) {
        connectionStarts[id] = nil
    }

    /// Reports to Raft that a message could not be sent to a member.
    package func unreachable(_ id: MemberID) {
        state.raft.reportUnreachable(id)
    }

    /// Stops this member because another one reports that it was removed from the cluster.
    package func reportedRemoval() {
        state.stop(.removed)
    }

    var connectionCount: Int { connectionStarts.count }

    /// Returns the time since which a member has been connected, in nanoseconds of the monotonic clock; nil if it is
    /// not connected.
    func connectionStart(of id: MemberID) -> UInt64? { connectionStarts[id] }

    /// Returns whether a member has been connected continuously since `time`.
    func isConnected(_ id: MemberID, since time: UInt64) -> Bool {
        connectionStarts[id].map { $0 <= time } ?? false
    }

    /// The voter with the longest connection; nil if none is connected.
    var longestConnectedVoter: MemberID? {
        all.filter { !$0.isLearner }
            .compactMap { peer in connectionStarts[peer.id].map { (start: $0, id: peer.id) } }
            .min { ($0.start, $0.id) < ($1.start, $1.id) }?.id
    }

    // MARK: Messages

    /// Sends messages that do not depend on unsynced state. Counts late heartbeats, which indicate an overloaded CPU or
    /// disk of the leader (etcd v3.6 `pkg/contention/contention.go`).
    func send(_ messages: [RaftMessage]) {
        for message in messages where message.type == .heartbeat {
            let id = MemberID(message.to)
            if let last = heartbeatTimes[id], state.now - last > 2 * state.settings.heartbeatIntervalNanoseconds {
                state.measurements.lateHeartbeatCount &+= 1
            }
            heartbeatTimes[id] = state.now
        }
        state.emit(.send(messages))
    }

    func leaderChanged() { heartbeatTimes = [:] }
}

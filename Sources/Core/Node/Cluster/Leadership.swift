internal import Apply
internal import EtcdMessages
package import Primitives
internal import Raft

/// The current leader, and leadership transfers (etcd v3.6 `server/etcdserver/server.go`, `updateLeadership`,
/// `MoveLeader`, `TryTransferLeadershipOnShutdown`).
package final class Leadership: Component {
    /// A leadership transfer in progress, requested by a client or by this member before its shutdown.
    private struct Transfer {
        var target: MemberID
        /// The client's request; nil if this member requested the transfer.
        var token: RequestToken?
        /// Deadline, in nanoseconds of the monotonic clock.
        var deadline: UInt64
    }

    private let state: NodeState
    private let peers: Peers
    /// The leader and term of the last call of `update`.
    private var leader = MemberID.none
    private var term = Term.zero
    /// Time at which this member last became the leader, in nanoseconds of the monotonic clock; nil if it never did.
    private var electionTime: UInt64?
    private var transfers: [Transfer] = []

    init(_ state: NodeState, peers: Peers) {
        self.state = state
        self.peers = peers
    }

    /// Returns whether there is a new leader, or a new term of the same leader, since the last call.
    func update() -> Bool {
        if state.raft.leader == leader && state.raft.term == term { return false }
        state.measurements.saw(leader: state.raft.leader)
        leader = state.raft.leader
        term = state.raft.term
        if state.isLeader { electionTime = state.now }
        return leader != .none
    }

    // MARK: Transfers

    /// Transfers the leadership to another member. The client receives a response once that member is the leader.
    package func move(to id: MemberID, _ token: RequestToken) {
        guard state.isLeader else { return state.reject(token, .notLeader) }
        guard let member = state.applier.cluster.member(id), !member.isLearner else {
            return state.reject(token, .badLeaderTransferee)
        }
        guard id != state.memberID else { return state.respond(token, .success(.withoutHeader)) }
        transfer(to: id, token)
    }

    /// Transfers the leadership before a shutdown to the voter with the longest connection, so that the cluster needs
    /// no election. Does nothing on a follower.
    package func transferBeforeShutdown() {
        if state.isLeader, let id = peers.longestConnectedVoter { transfer(to: id, nil) }
    }

    /// Whether a leadership transfer is in progress. It succeeds or fails within the request timeout.
    package var isTransferring: Bool { !transfers.isEmpty }

    private func transfer(to id: MemberID, _ token: RequestToken?) {
        transfers.append(Transfer(target: id, token: token, deadline: state.requestDeadline))
        state.raft.transferLeadership(to: id)
    }

    /// Completes the transfers to the current leader.
    func leaderChanged() {
        for transfer in transfers where transfer.target == leader {
            if let token = transfer.token { state.respond(token, .success(.withoutHeader)) }
        }
        transfers.removeAll { $0.target == leader }
    }

    var nextDeadline: UInt64 { transfers.first?.deadline ?? .max }

    func tick() {
        guard let first = transfers.first, first.deadline <= state.now else { return }
        for transfer in transfers where transfer.deadline <= state.now {
            if let token = transfer.token { state.reject(token, .timeoutLeaderTransfer) }
        }
        transfers.removeAll { $0.deadline <= state.now }
    }

    // MARK: Timeouts

    /// Returns the most likely reason why a request timed out (etcd v3.6 `server/etcdserver/server.go`,
    /// `parseProposeCtxErr`).
    ///
    /// - Parameter start: Time of the request, in nanoseconds of the monotonic clock.
    func timeoutError(since start: UInt64) -> EtcdError {
        if let electionTime, start < electionTime,
            electionTime - start < 2 * state.settings.electionTimeoutNanoseconds
        {
            return .timeoutDueToLeaderFail
        }
        switch state.raft.leader {
        case .none: return .timeoutDueToLeaderFail
        case state.memberID: return isConnectedToQuorum(since: start) ? .timeout : .timeoutDueToConnectionLost
        case let leader: return peers.isConnected(leader, since: start) ? .timeout : .timeoutDueToConnectionLost
        }
    }

    private func isConnectedToQuorum(since time: UInt64) -> Bool {
        let peers = peers.all
        let count = 1 + peers.filter { self.peers.isConnected($0.id, since: time) }.count
        return count >= (peers.count + 1) / 2 + 1
    }
}

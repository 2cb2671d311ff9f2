package import EtcdMessages
package import Primitives

/// A membership change requested by a client and proposed as a log entry (etcd v3.6 `server/etcdserver/server.go`,
/// `AddMember` and related functions).
package enum MemberChange: Equatable, Sendable {
    case add(ClusterMember)
    case remove(MemberID)
    /// etcd before 3.5.31 and 3.6.12 takes the role from the update, and would reject the promotion of a learner
    /// without it.
    case update(MemberID, peerURLs: [Bytes], isLearner: Bool = false)
    /// Promotes a learner to a voter.
    case promote(MemberID)

    /// The change in Raft's format, without a change ID.
    package var confChange: ConfChange {
        var change = ConfChange()
        switch self {
        case .add(let member):
            change.type = member.isLearner ? .addLearnerNode : .addNode
            change.nodeID = member.id.rawValue
            change.context = member.json.encoded()
        case .remove(let id):
            change.type = .removeNode
            change.nodeID = id.rawValue
        case .update(let id, let peerURLs, let isLearner):
            change.type = .updateNode
            change.nodeID = id.rawValue
            change.context = ClusterMember(id: id, peerURLs: peerURLs, isLearner: isLearner).json.encoded()
        case .promote(let id):
            change.type = .addNode
            change.nodeID = id.rawValue
            change.context = ConfChangeContext(member: ClusterMember(id: id, peerURLs: []), isPromote: true).encoded()
        }
        return change
    }
}

/// The reachability of other members from this member. It is used to validate membership changes.
package struct MemberReach: Equatable, Sendable {
    /// This member.
    package var own: MemberID
    /// Other members that have been connected for at least 5 s and therefore count as healthy.
    package var steady: [MemberID]
    /// All other members with a connection.
    package var connected: [MemberID]
    /// Whether the learner to be promoted has at least 90 % of the leader's log. Also true if the member is not a
    /// learner.
    package var isLearnerInSync: Bool

    package init(own: MemberID, steady: [MemberID] = [], connected: [MemberID] = [], isLearnerInSync: Bool = true) {
        self.own = own
        self.steady = steady
        self.connected = connected
        self.isLearnerInSync = isLearnerInSync
    }

    fileprivate func isSteady(_ id: MemberID) -> Bool { id == own || steady.contains(id) }
}

/// Checks on the member that receives the request, before it proposes a change. The validity of the change is checked
/// again when it is applied, with the same result on all members. The quorum checks are only a precaution and are not
/// repeated.
extension Cluster {
    /// Throws an error if the change is invalid or would leave the cluster without a working quorum.
    ///
    /// - Parameter isStrict: The value of `--strict-reconfig-check`.
    package func check(_ change: MemberChange, isStrict: Bool, _ reach: MemberReach) throws(EtcdError) {
        try checkQuorum(for: change, isStrict: isStrict, reach)
        try check(change.confChange)
        if case .update(_, let peerURLs, _) = change, members.count > 1 {
            // etcd does not validate these URLs, but an invalid URL crashes all other etcd members.
            _ = try PeerURL.list(peerURLs)
        }
    }

    /// Throws an error if the change would leave the cluster without a working quorum. Every member can check this, not
    /// only the leader.
    package func checkQuorum(for change: MemberChange, isStrict: Bool, _ reach: MemberReach) throws(EtcdError) {
        switch change {
        case .add(let member):
            if isStrict { try checkQuorum(adding: member, reach) }
        case .remove(let id):
            // Without the strict check, etcd crashes when the last voter is removed.
            if isStrict || voters.map(\.id) == [id] { try checkQuorum(removing: id, reach) }
        case .update: break
        case .promote(let id):
            // As in etcd, a later check ensures that the member is a learner.
            guard member(id) != nil else { throw .memberNotFound }
            guard reach.isLearnerInSync else { throw .learnerNotReady }
            if isStrict { try checkPromotionQuorum() }
        }
    }

    private var voters: [ClusterMember] { members.filter { !$0.isLearner } }

    /// Checks the quorum before a member is added:
    ///
    /// - If the new member is a voter, the started voters must be a quorum of the new set of voters (etcd v3.6
    ///   `server/etcdserver/api/membership/cluster.go`, `IsReadyToAddVotingMember`).
    /// - The healthy voters must be a quorum even if the new member never starts. This also applies to a learner, which
    ///   may be promoted later (etcd v3.6.14 `server/etcdserver/cluster_util.go`,
    ///   `isConnectedToQuorumAfterAddingNewMemberSince`).
    private func checkQuorum(adding member: ClusterMember, _ reach: MemberReach) throws(EtcdError) {
        let voters = voters
        let quorum = (voters.count + 1) / 2 + 1
        // A cluster with one voter could otherwise never grow.
        guard voters.count != 1 else {
            if !member.isLearner, !voters.contains(where: \.isStarted) { throw .memberNotEnoughStarted }
            return
        }
        if !member.isLearner, voters.count(where: \.isStarted) < quorum { throw .memberNotEnoughStarted }
        guard voters.count(where: { reach.isSteady($0.id) }) >= quorum else { throw .unhealthy }
    }

    /// Checks the quorum before a member is removed (`IsReadyToRemoveVotingMember`, `mayRemoveMember`). The last voter
    /// cannot be removed.
    private func checkQuorum(removing id: MemberID, _ reach: MemberReach) throws(EtcdError) {
        // Learners can always be removed.
        if member(id)?.isLearner == true { return }
        let rest = voters.filter { $0.id != id }
        guard rest.count(where: \.isStarted) >= rest.count / 2 + 1 else { throw .memberNotEnoughStarted }
        // Removing an unreachable voter does not reduce the number of healthy voters.
        guard id == reach.own || reach.connected.contains(id) else { return }
        let steadyCount = voters.count(where: { reach.isSteady($0.id) })
        guard steadyCount - 1 >= 1 + (voters.count - 1) / 2 else { throw .unhealthy }
    }

    /// Checks the quorum before a learner is promoted. The learner counts as started (`IsReadyToPromoteMember`).
    private func checkPromotionQuorum() throws(EtcdError) {
        let startedCount = voters.count(where: \.isStarted) + 1
        guard startedCount >= (voters.count + 1) / 2 + 1 else { throw .memberNotEnoughStarted }
    }
}

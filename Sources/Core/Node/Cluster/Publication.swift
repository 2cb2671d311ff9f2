internal import Apply
internal import EtcdMessages
internal import Primitives

/// Publishes the member's name and client URLs to the cluster at each start, before the member serves clients (etcd
/// v3.6 `server/etcdserver/server.go`, `publishV3`).
final class Publication: Component {
    private enum Stage {
        /// The attributes must be proposed once there is a leader.
        case unpublished
        /// The attributes are proposed, but not yet applied.
        case proposed
        /// The attributes are applied. A cluster version may still be missing.
        case published
        /// The member serves clients.
        case complete
    }

    private let state: NodeState
    private let proposals: Proposals
    private let versions: ClusterVersions
    private var stage = Stage.unpublished

    init(_ state: NodeState, proposals: Proposals, versions: ClusterVersions) {
        self.state = state
        self.proposals = proposals
        self.versions = versions
    }

    private var attributes: MembershipAttributes {
        var attributes = MembershipAttributes()
        attributes.name = Bytes(text: state.settings.name)
        attributes.clientURLs = state.settings.clientURLs.map { Bytes(text: $0) }
        return attributes
    }

    /// Proposes the member's attributes until they are applied. The member has then caught up with the cluster, too,
    /// and reports that it is ready. It also waits for a cluster version, which the leader sets: without one, etcd
    /// rejects all calls with `NotCapable`.
    func step() {
        switch stage {
        case .unpublished:
            // A leader must first have applied an entry of its own term, so that it knows all committed entries.
            guard state.hasLeader, !state.isLeader || state.hasAppliedEntryOfTerm else { return }
            stage = .proposed
            var request = ClusterMemberAttrSetRequest()
            request.memberID = state.memberID.rawValue
            request.memberAttributes = attributes
            proposals.propose(Proposal(.clusterMemberAttrSet, request)) { [unowned self] result in
                guard stage == .proposed else { return }
                if case .success = result { stage = .published } else { stage = .unpublished }
            }
        case .published:
            guard state.applier.cluster.version != nil, !versions.mustSetVersion else { return }
            stage = .complete
            versions.postponeCheck()
            state.emit(.ready)
        case .proposed, .complete: break
        }
    }

    /// Publishes the attributes again. The previous leader may have dropped them: a member that joins a single-member
    /// cluster often receives heartbeats from a leader that has just lost its quorum. Publishing twice is harmless.
    func leaderChanged() {
        if stage == .proposed { stage = .unpublished }
    }

    /// Completes the publication if an installed snapshot already contains the attributes. Their entry is then never
    /// applied here, and clients would not be served until the proposal times out.
    func storeReplaced() {
        guard stage == .proposed, let member = state.applier.cluster.member(state.memberID),
            member.name == attributes.name, member.clientURLs == attributes.clientURLs
        else { return }
        stage = .published
    }
}

package import EtcdMessages
package import Primitives

/// Recovery of Raft's configuration from the log.
///
/// The configuration is stored twice: in the log, as the newest snapshot record and the changes after it, and in the
/// store, as `confState` in the `meta` bucket. The log is authoritative. `etcdutl snapshot restore` writes the new
/// members to the log and to the `members` bucket but leaves the old cluster's `confState` in the store, and etcd
/// replaces it only with the next change of the members (etcd v3.6 `etcdutl/snapshot/v3_snapshot.go`,
/// `server/storage/hooks.go`).
extension Cluster {
    /// Returns Raft's configuration after the entries that the store already contains.
    ///
    /// The log says which roles the members have. Who is a member is taken from the store, because the log also
    /// contains changes that were rejected when they were applied. A removed member never comes back, so removals need
    /// no attention.
    ///
    /// - Parameters:
    ///   - snapshot: configuration of the snapshot record from which the log was read; empty at the beginning of the
    ///     log.
    ///   - changes: membership changes between the snapshot and the last entry in the store.
    package func configuration(after snapshot: ConfState, _ changes: [ConfChange]) -> ConfState {
        var state = snapshot
        state.learners += lateLearners.map(\.rawValue).filter {
            !snapshot.voters.contains($0) && !snapshot.learners.contains($0)
        }
        // etcd derives an ID from the URLs and the time in seconds, so a rejected and an accepted addition can share
        // it.
        let addedVoters = Set(changes.filter { $0.type == .addNode && !isPromotion($0) }.map(\.nodeID))
        let ambiguous = addedVoters.intersection(changes.filter { $0.type == .addLearnerNode }.map(\.nodeID))
        for change in changes where [.addNode, .addLearnerNode].contains(change.type) {
            let id = change.nodeID
            if isPromotion(change) {
                guard state.learners.contains(id) else { continue }
                state.learners.removeAll { $0 == id }
                state.voters.append(id)
            } else if !state.voters.contains(id), !state.learners.contains(id) {
                let isVoter =
                    ambiguous.contains(id) ? member(MemberID(id))?.isLearner == false : change.type == .addNode
                if isVoter { state.voters.append(id) } else { state.learners.append(id) }
            }
        }
        state.voters = state.voters.filter { member(MemberID($0)) != nil }.sorted()
        state.learners = state.learners.filter { member(MemberID($0)) != nil }.sorted()
        return state
    }

    private func isPromotion(_ change: ConfChange) -> Bool {
        (try? ConfChangeContext(decoding: change.context ?? []))?.isPromote ?? false
    }

    /// Replaces Raft's configuration, and gives a vote to members that are learners in the store only (etcd issue
    /// 19557).
    ///
    /// - Returns: the members that were corrected.
    package func correctConfiguration(_ state: ConfState) -> [ClusterMember] {
        if state != confState { setConfState(state) }
        let promoted = members.filter { $0.isLearner && state.voters.contains($0.id.rawValue) }
        for var member in promoted {
            member.isLearner = false
            put(member)
        }
        return promoted
    }
}

/// Reduction of the cluster to one member (etcd v3.6 `server/etcdserver/bootstrap.go`, `createConfigChangeEnts`).
extension Cluster {
    /// Returns the changes that leave `own` as the only member. Their order ensures that there is always a voter: the
    /// member is added or promoted first if necessary, then all others are removed.
    ///
    /// - Parameter peerURLs: Peer URLs of the member, used if the cluster does not contain it.
    package func changesToBeAlone(_ own: MemberID, peerURLs: [Bytes]) -> [ConfChange] {
        var changes: [MemberChange] = []
        switch member(own) {
        case nil: changes.append(.add(ClusterMember(id: own, peerURLs: peerURLs)))
        case .some(let member): if member.isLearner { changes.append(.promote(own)) }
        }
        changes += members.filter { $0.id != own }.map { .remove($0.id) }
        return changes.map(\.confChange)
    }

    /// Whether the member is the only one, both in the member list and in Raft's configuration.
    package func isAlone(_ own: MemberID) -> Bool {
        members.map(\.id) == [own] && confState.voters == [own.rawValue] && confState.learners.isEmpty
            && confState.votersOutgoing.isEmpty && confState.learnersNext.isEmpty
    }
}

/// The members of a cluster from a source other than the records in the store: the v2 store, which etcd up to version
/// 3.5 uses. These versions never read the member records in the store, and the records are often wrong: etcd 3.5.1
/// does not update names and promotions there when it applies them from the log (etcd issue 19557).
package struct MembershipImage: Equatable, Sendable {
    package var members: [ClusterMember]
    package var removed: [MemberID]
    /// The cluster version, on which all members have agreed; nil until they have.
    package var version: EtcdVersion?
    /// Raft's configuration.
    package var confState: ConfState

    package init(
        members: [ClusterMember] = [], removed: [MemberID] = [], version: EtcdVersion? = nil,
        confState: ConfState = ConfState()
    ) {
        self.members = members
        self.removed = removed
        self.version = version
        self.confState = confState
    }
}

extension Cluster {
    /// Replaces members, removed members, cluster version and Raft configuration with those of an image.
    package func replace(by image: MembershipImage) {
        for member in members where !image.members.contains(where: { $0.id == member.id }) { forget(member.id) }
        for id in removedMembers where !image.removed.contains(id) { forgetRemoval(of: id) }
        for id in image.removed { remove(id) }
        for var member in image.members {
            // The image contains no name for a member that has not published its attributes yet. The store may contain
            // one, because the names of the initial members are known.
            if member.name.isEmpty { member.name = self.member(member.id)?.name ?? [] }
            put(member)
        }
        replaceVersion(by: image.version)
        setConfState(image.confState)
    }

    /// Returns whether the store's members or version may have changed after an image. Outdated records can look the
    /// same.
    ///
    /// - Parameter owner: The member that has written the store and the image.
    package func mayBeNewer(than image: MembershipImage, of owner: MemberID) -> Bool {
        // A configuration without its owner is that of the cluster before a restore. Any change would have replaced it.
        if confState.voters.contains(owner.rawValue), !confState.hasSameMembers(as: image.confState) { return true }
        if version != nil, version != image.version { return true }
        return image.members.contains { known in
            guard let stored = member(known.id) else { return false }
            return stored.peerURLs != known.peerURLs
                || !stored.clientURLs.isEmpty && stored.clientURLs != known.clientURLs
        }
    }
}

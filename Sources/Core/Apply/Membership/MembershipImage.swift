package import EtcdMessages
package import Primitives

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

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

    /// Returns an image after further entries, which are unknown except that this store has applied them.
    ///
    /// - Returns: The image unchanged if the store's configuration cannot follow from it. After a restore, the store has the
    ///   configuration of the old cluster until the next change.
    package func advanced(_ earlier: MembershipImage) -> MembershipImage {
        let ids = (confState.voters + confState.learners).sorted().map { MemberID($0) }
        let remaining = earlier.members.filter { ids.contains($0.id) }
        guard earlier.members.allSatisfy({ ids.contains($0.id) || isRemoved($0.id) }) else { return earlier }
        // A release that does not update the records also omits the client URLs of started members.
        let isOutdated = remaining.contains { !$0.clientURLs.isEmpty && member($0.id)?.clientURLs ?? [] == [] }
        let records = isOutdated ? remaining + members : members + remaining
        var image = MembershipImage(version: version ?? earlier.version, confState: confState)
        for id in ids {
            guard var member = records.first(where: { $0.id == id }) else { return earlier }
            member.isLearner = confState.learners.contains(id.rawValue)
            image.members.append(member)
        }
        image.removed = Set(earlier.removed).union(removedMembers).filter { !ids.contains($0) }.sorted()
        return image
    }
}

internal import Apply
internal import EtcdMessages
internal import Primitives
internal import RaftStorage
internal import Store

/// Members as etcd 3.5 determines them. The same way works for a store whose members are those of another cluster.
extension NodeOpening {
    /// Replaces the members in the store by those of the version 2 store in the last snapshot, changed by the entries
    /// after it (`MembershipImage`). Returns messages for the operator.
    func recoverMembers(_ log: OpenLog, _ applier: Applier) throws(NodeError) -> [String] {
        let cluster = applier.cluster
        var image = MembershipImage()
        if log.snapshot.index > 0 {
            guard let snapshot = try loadSnapshot(log.snapshot), let found = try MembershipImage(snapshot, settings)
            else {
                return [
                    "there is no readable .snap file of the snapshot at \(log.snapshot.index): using the members in the store, "
                        + "which may be out of date"
                ]
            }
            image = found
            // `etcdctl snapshot restore` writes no version; in a store of etcd 3.6 or later it is up to date.
            if cluster.storageVersion != nil { image.version = image.version ?? cluster.version }
        }
        let before = cluster.members
        cluster.replace(by: image)
        let entries = log.entries.prefix { $0.index <= store.appliedIndex.rawValue }
        do throws(ApplyError) {
            for entry in entries { try applier.applyMembershipAgain(entry) }
        } catch {
            throw .apply(error)
        }
        let notes = PromotionNotes.lines(stored: before, snapshot: image.members, entries: entries)
        return cluster.members == before
            ? notes : ["the members in the store were out of date; using those in the log"] + notes
    }
}

extension MembershipImage {
    /// Reads the members in a snapshot of etcd 3.6 or earlier; nil if they are unreadable.
    ///
    /// - Throws: `clientV2Data`.
    init?(_ snapshot: RaftSnapshot, _ settings: NodeSettings) throws(NodeError) {
        guard let membership = try? V2StoreMembership(decoding: snapshot.data ?? []) else { return nil }
        if membership.hasClientData, !settings.ignoresV2Data { throw .clientV2Data }
        self.init(
            members: membership.members.map { member in
                ClusterMember(
                    id: member.id, name: member.name, peerURLs: member.peerURLs, clientURLs: member.clientURLs,
                    isLearner: member.isLearner)
            },
            removed: membership.removed, version: membership.clusterVersion.flatMap { EtcdVersion($0.text) },
            confState: snapshot.metadata.confState)
    }
}

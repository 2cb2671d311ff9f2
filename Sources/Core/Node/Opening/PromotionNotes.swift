internal import Apply
internal import EtcdMessages
internal import Primitives

/// Log lines about promoted learners that are still learners in the store, as etcd 3.5.1 to 3.5.19 leave them (etcd
/// issue 19557). The messages are those of etcd 3.6, which repairs the store in the same two cases.
enum PromotionNotes {
    /// - Parameters:
    ///   - stored: the members in the store.
    ///   - snapshot: the members in the last `.snap` file.
    ///   - entries: the entries after the snapshot that the store holds.
    static func lines(
        stored: [ClusterMember], snapshot: [ClusterMember], entries: ArraySlice<RaftEntry>
    ) -> [String] {
        let learners = Set(stored.filter(\.isLearner).map(\.id))
        let synced = snapshot.filter { !$0.isLearner && learners.contains($0.id) }
        return synced.map { "Syncing member in v3store: \($0.id)" }
            + entries.compactMap(promotedMember).map { id in
                learners.contains(id)
                    ? "Forcibly apply member promotion request: \(id)" : "ignore already promoted member: \(id)"
            }
    }

    private static func promotedMember(_ entry: RaftEntry) -> MemberID? {
        guard entry.type == .confChange, let change = try? ConfChange(decoding: entry.data ?? []),
            let context = try? ConfChangeContext(decoding: change.context ?? []), context.isPromote
        else { return nil }
        return MemberID(change.nodeID)
    }
}

internal import Apply
internal import EtcdMessages
internal import Primitives
internal import Raft
internal import RaftStorage
internal import Store

/// Membership facts that are stored twice: in the log and in the store. The log is authoritative.
///
/// | fact | in the log | in the store | stale after |
/// |---|---|---|---|
/// | Raft configuration | snapshot record, later changes | `meta/confState` | `etcdutl snapshot restore` |
/// | members | `.snap` file, later changes | `members`, `members_removed` | etcd 3.5; `etcdctl snapshot restore` 3.4 |
/// | term of the last applied entry | entry or snapshot record | `meta/term` | `etcdctl snapshot restore` 3.4 |
extension NodeOpening {
    /// Corrects the store where it contradicts the log. Returns messages for the operator.
    func recoverMembership(_ log: OpenLog, _ applier: Applier) throws(NodeError) -> [String] {
        let cluster = applier.cluster
        var notes = recoverTerm(log)
        let snapshot = try configuration(of: log.snapshot)
        let changes = log.entries.prefix { $0.index <= store.appliedIndex.rawValue }.compactMap { ConfChange($0) }
        func hasOtherMembers(_ snapshot: ConfState) -> Bool {
            let state = cluster.configuration(after: snapshot, changes)
            return state.voters.isEmpty || !state.consists(of: cluster.members)
        }
        // etcd 3.5 does not read the members in the store, and does not keep them up to date.
        if store.appliedIndex > .zero, cluster.storageVersion == nil || snapshot.map(hasOtherMembers) ?? false {
            notes += try recoverMembers(log, applier)
        }
        if let snapshot {
            let state = cluster.configuration(after: snapshot, changes)
            if !state.voters.isEmpty { notes += correct(cluster, state) }
        }
        changes.forEach(cluster.noteIfDisputed)
        try commitCorrections()
        return notes
    }

    /// Writes the corrections to the store's file. A snapshot may be scheduled at once, and its record takes these
    /// facts from the file (ordering rule 11).
    private func commitCorrections() throws(NodeError) {
        guard store.appliedIndex > .zero else { return }
        do throws(BoltError) {
            try store.commitChanges()
        } catch {
            throw NodeError(error)
        }
    }

    private func correct(_ cluster: Cluster, _ state: ConfState) -> [String] {
        let old = cluster.confState
        var notes = cluster.correctConfiguration(state).map { member in
            "Syncing member in v3store: \(member.id)"
        }
        if !state.hasSameMembers(as: old) {
            notes.append(
                "the Raft configuration in the store was out of date (\(old.summary)), as after a restore from a snapshot; "
                    + "using the configuration in the log (\(state.summary))")
        }
        return notes
    }

    private func recoverTerm(_ log: OpenLog) -> [String] {
        guard let term = log.term(at: store.appliedIndex), term != store.appliedTerm else { return [] }
        let old = store.appliedTerm
        store.correctAppliedTerm(term)
        return [
            "the last entry in the store, \(store.appliedIndex), had term \(old); using term \(term) of the log"
        ]
    }

    /// Returns the configuration in a snapshot record, or in its `.snap` file if etcd 3.4 wrote the record; nil if
    /// there is neither.
    private func configuration(of record: WALSnapshot) throws(NodeError) -> ConfState? {
        if record.index == 0 { return ConfState() }
        if let state = record.confState, !state.voters.isEmpty { return state }
        return try loadSnapshot(record)?.metadata.confState
    }

    /// Returns the `.snap` file of a snapshot record; nil if there is no readable one.
    func loadSnapshot(_ record: WALSnapshot) throws(NodeError) -> RaftSnapshot? {
        do throws(SnapshotError) {
            return try SnapshotDirectory(disk: disk, path: settings.snapDirectory).loadNewest(matching: [record])
        } catch {
            throw .snapshot(error)
        }
    }

    /// Returns a message if the member cannot vote. A member that is joining has no configuration yet.
    func voteNotes(_ id: MemberID, _ state: ConfState) -> [String] {
        if state.voters.isEmpty || state.voters.contains(id.rawValue) { return [] }
        if state.hasMember(id) { return ["member \(id) is a learner: it has no vote"] }
        return [
            "member \(id) is not in the Raft configuration (\(state.summary)): it has no vote and cannot elect a leader; "
                + "it was removed from the cluster, or its data directory belongs to another cluster"
        ]
    }
}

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
        // The store may have accepted a learner whose rejected addition precedes the snapshot.
        for member in before where member.isLearner { cluster.noteIfDisputed(MemberChange.add(member).confChange) }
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

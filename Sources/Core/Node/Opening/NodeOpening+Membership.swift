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
        try commitCorrections()
        return notes
    }

    /// Writes the corrections to the store's file. A snapshot may be scheduled at once, and its record takes these
    /// facts from the file (ordering rule 11).
    private func commitCorrections() throws(NodeError) {
        guard store.appliedIndex > .zero else { return }
        store.freeze()
        guard var committer = store.beginCommit(syncedIndex: store.appliedIndex) else { return }
        do throws(BoltError) {
            store.finishCommit(try committer.run())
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

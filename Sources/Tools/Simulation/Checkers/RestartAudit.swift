internal import Apply
internal import EtcdMessages
internal import Node
internal import Primitives
internal import Raft
internal import SimulatedPlatform
internal import Store

/// The state that was durable when a member stopped. Its next start must find it.
struct DurableMemory {
    /// Entries up to this index are contained in the store.
    var base = LogIndex.zero
    /// Terms of the synced log entries after `base`, by index.
    var terms: [UInt64: UInt64] = [:]
    /// The last applied index that was committed to the backend file.
    var storeIndex = LogIndex.zero
    var term = Term.zero
    /// The member's vote in `term`; `.none` if it did not vote or its vote is not known.
    var vote = MemberID.none
}

/// Checks the data directory of a member that has just started, using independent readers. It must satisfy ordering
/// rule 7 and contain the state that was durable before.
enum RestartAudit {
    /// - Parameters:
    ///   - member: The started member. It must not have run a job yet.
    ///   - before: The state that was durable before; nil if it is not known.
    static func check(
        _ member: SimulatedMember, _ settings: NodeSettings, before: DurableMemory? = nil
    ) throws(SimulationFailure) {
        let disk = member.disk
        guard let file = disk.writtenContents(of: settings.storePath) else {
            throw SimulationFailure("a member started without a store's file")
        }
        let store = try StoreFileAudit(file.bytes, byteCount: file.byteCount)
        let log = try LogAudit(disk, directory: settings.logDirectory)
        let node = member.node
        guard store.appliedIndex == node.store.committedIndex.rawValue else {
            throw SimulationFailure(
                "the backend contains entry \(store.appliedIndex), but the member reports \(node.store.committedIndex)")
        }
        let start = log.validSnapshots.last { $0.index <= store.appliedIndex } ?? WALSnapshot()
        try checkOrder(store, log, start)
        // Entries applied after the snapshot may already be missing in memory.
        let (first, earlierFile) = (node.state.raft.log.compactedIndex.rawValue, member.storeBeforeStart.take())
        guard first >= start.index || mayHaveCommitted(past: start, from: earlierFile, settings) else {
            throw SimulationFailure("the log is read from \(first), its snapshot is at \(start.index)")
        }
        if let before { try check(node, against: before) }
    }

    /// Returns whether the start itself may have moved the store past a snapshot. Only a small backend is committed
    /// during a start.
    private static func mayHaveCommitted(
        past snapshot: WALSnapshot, from earlierFile: SimulatedDisk.KeptContents?, _ settings: NodeSettings
    ) -> Bool {
        guard settings.commitByteCount < NodeSettings(dataDirectory: "").commitByteCount else { return false }
        let earlier = earlierFile.map(\.bytes).flatMap { try? StoreFileAudit($0, byteCount: $0.count) }
        return earlier?.appliedIndex ?? 0 < snapshot.index
    }

    /// Checks rule 7: snapshot index <= `consistent_index` of the backend file <= last durable entry, with no missing
    /// entry in between.
    private static func checkOrder(
        _ store: StoreFileAudit, _ log: LogAudit, _ start: WALSnapshot
    ) throws(SimulationFailure) {
        let last = max(log.lastIndex, start.index)
        guard store.appliedIndex <= last else {
            throw SimulationFailure(
                "rule 7: the store's file is of entry \(store.appliedIndex), the log ends at \(last)")
        }
        guard log.hardState.commit <= last else {
            throw SimulationFailure("rule 7: \(log.hardState.commit) is committed, the log ends at \(last)")
        }
        guard log.lastIndex <= start.index || log.firstIndex <= start.index + 1 else {
            throw SimulationFailure(
                "rule 7: the log has entries from \(log.firstIndex) on, its snapshot is at \(start.index), "
                    + "the store's file at \(store.appliedIndex)")
        }
        // After damage, the store can be older than the last snapshot, if the log still has the entries.
        if let newest = log.validSnapshots.last, newest.index > store.appliedIndex, newest.index > log.lastIndex {
            throw SimulationFailure(
                "rule 7: the snapshot is at \(newest.index), the store's file at \(store.appliedIndex)")
        }
    }

    /// Checks that no synced state was lost.
    private static func check(_ node: Node, against before: DurableMemory) throws(SimulationFailure) {
        let id = node.memberID
        guard node.store.committedIndex >= before.storeIndex else {
            throw SimulationFailure(
                "\(id): the store's file went back from \(before.storeIndex) to \(node.store.committedIndex)")
        }
        let term = node.state.raft.term
        guard term >= before.term else {
            throw SimulationFailure("\(id) went back from term \(before.term) to \(term)")
        }
        if term == before.term, before.vote != .none, node.state.raft.vote != before.vote {
            throw SimulationFailure("\(id) forgot its vote for \(before.vote) in term \(term)")
        }
        let log = node.state.raft.log
        guard let last = before.terms.keys.max() else { return }
        guard max(log.lastIndex, log.compactedIndex) >= LogIndex(last) else {
            throw SimulationFailure("\(id) had synced up to entry \(last), and has them up to \(log.lastIndex)")
        }
        let first = max(log.compactedIndex, before.base)
        guard first < LogIndex(last) else { return }
        for entry in log.entries(after: first, through: LogIndex(last))
        where before.terms[entry.index] != entry.term {
            throw SimulationFailure(
                "\(id) had synced entry \(entry.index) of term \(before.terms[entry.index] ?? 0), and has \(entry.term)"
            )
        }
    }
}

/// Compares two parts of the replicated state between members after the same entry: Raft's configuration and the
/// checkpointed TTLs of leases. They are not stored as keys and are easily lost in a restart.
struct RestartChecker {
    /// Hash of the state after an entry, and the first member that had it.
    private var known: [LogIndex: (hash: UInt64, member: MemberID)] = [:]
    /// The last checked index of each member.
    private var looked: [(member: MemberID, index: LogIndex)] = []

    /// Compares a member with the first member that was checked at the same applied index.
    mutating func check(_ node: Node) throws(SimulationFailure) {
        // While a received snapshot is being installed, Raft's log starts after the applied index.
        let index = node.state.raft.log.appliedIndex
        guard index >= node.state.raft.log.compactedIndex else { return }
        guard look(at: node.memberID, index) else { return }
        let hash = Self.hash(of: node)
        guard let first = known[index] else {
            known[index] = (hash, node.memberID)
            return
        }
        guard first.hash == hash else {
            throw SimulationFailure(
                "after \(index) \(node.memberID) has another configuration or other checkpoints of leases than \(first.member): "
                    + "\(node.state.raft.configuration)")
        }
    }

    /// Ensures that a restarted member is checked even if its applied index has not changed.
    mutating func started(_ member: MemberID) {
        looked.removeAll { $0.member == member }
    }

    /// Returns whether a member must be checked at this index. A linear search is sufficient: there are only a few
    /// members.
    private mutating func look(at member: MemberID, _ index: LogIndex) -> Bool {
        guard let position = looked.firstIndex(where: { $0.member == member }) else {
            looked.append((member, index))
            return true
        }
        defer { looked[position].index = index }
        return looked[position].index != index
    }

    private static func hash(of node: Node) -> UInt64 {
        var hash = TraceHash()
        let configuration = node.state.raft.configuration
        for members in [
            configuration.voters, configuration.learners, configuration.votersOutgoing, configuration.learnersNext,
        ] {
            hash.mix(members.count)
            for member in members.sorted() { hash.mix(member) }
        }
        let leases = node.applier.leases
        for id in leases.leaseIDs {
            hash.mix(UInt64(bitPattern: id.rawValue))
            hash.mix(UInt64(bitPattern: leases.lease(id)?.checkpointedTTLSeconds ?? 0))
        }
        return hash.value
    }
}

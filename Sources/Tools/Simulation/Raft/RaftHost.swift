package import EtcdMessages
package import Primitives
package import Raft

/// A member of a Raft-only cluster: Raft, its host and a disk that loses unsynced data in a crash.
///
/// Writing and syncing, applying, installing a snapshot and saving the store are separate calls, so that the caller
/// decides their order. Messages that depend on unsynced data are held back until the sync, as `RaftEffects` requires.
package final class RaftHost {
    /// The output of one Raft round that must be written to disk.
    package struct Batch {
        package var entries: [RaftEntry]
        package var hardState: HardState?
        package var snapshot: RaftSnapshotMetadata?
        package var mark: SyncMark
        package var messages: [RaftMessage]
    }

    /// Output that has not been checked yet.
    struct News {
        var written: [RaftEntry] = []
        /// Committed entries, with the configuration whose quorum has them.
        var committed: [(entries: [RaftEntry], configuration: ConfState)] = []
        /// Adopted configurations, with the index of the entry that created each.
        var configurations: [(index: LogIndex, configuration: ConfState)] = []
    }

    package let id: MemberID
    package let settings: RaftSettings
    package private(set) var raft: Raft
    package private(set) var disk: RaftHostDisk
    package private(set) var isDown = false
    package private(set) var store: RaftHostStore
    /// Unsynced batches, oldest first.
    package private(set) var batches: [Batch] = []
    package private(set) var toApply: [RaftEntry] = []
    package private(set) var toInstall: RaftSnapshotMetadata?
    /// Messages that may be sent now.
    package var outbox: [RaftMessage] = []
    package var readStates: [ReadState] = []
    package var snapshotRequests: [MemberID] = []
    var news = News()
    private var unsyncedState: HardState?
    /// Numbers of installed snapshots and of adopted joint configurations.
    package private(set) var counts = (installs: 0, joints: 0)

    package init(_ id: MemberID, disk: RaftHostDisk, settings: RaftSettings) {
        self.id = id
        self.settings = settings
        self.disk = disk
        store = self.disk.store
        raft = Self.open(id, self.disk, &store, settings)
    }

    /// Starts Raft with the state of the disk. Like the real host, this first applies all entries known to be
    /// committed.
    private static func open(
        _ id: MemberID, _ disk: RaftHostDisk, _ store: inout RaftHostStore, _ settings: RaftSettings
    ) -> Raft {
        store = disk.store
        let committed = max(LogIndex(disk.hardState.commit), store.index)
        var log = RaftLog(
            entries: disk.entries, compactedIndex: disk.start.index, compactedTerm: disk.start.term,
            committedIndex: committed, appliedIndex: store.index)
        for entry in Array(log.entries(after: log.appliedIndex, through: committed)) { _ = store.apply(entry) }
        log.markApplied(through: committed)
        return Raft(
            id: id, hardState: disk.hardState, configuration: store.configuration, log: log, settings: settings)
    }

    /// Discards the output that has not been checked.
    package func forgetNews() { news = News() }

    /// All entries in the member's log.
    var allEntries: ArraySlice<RaftEntry> {
        raft.log.entries(after: raft.log.compactedIndex, through: raft.log.lastIndex)
    }

    // MARK: Events

    /// Executes a Raft call and collects its effects.
    package func does<Result>(_ event: (inout Raft) throws -> Result) rethrows -> Result {
        defer { takeEffects() }
        return try event(&raft)
    }

    private func takeEffects() {
        raft.resumeApplying()
        guard raft.hasEffects || raft.log.committedIndex.rawValue != raft.savedHardState.commit else { return }
        let round = raft.takeEffects()
        outbox += round.messages
        if let state = round.hardState { unsyncedState = state }
        if round.mustSync {
            batches.append(
                Batch(
                    entries: round.entries, hardState: unsyncedState, snapshot: round.snapshot, mark: round.mark,
                    messages: round.messagesAfterSync))
            unsyncedState = nil
        } else if batches.isEmpty {
            outbox += round.messagesAfterSync
        } else {
            batches[batches.count - 1].messages += round.messagesAfterSync
        }
        if let snapshot = round.snapshot {
            toApply = []
            toInstall = snapshot
        }
        toApply += round.committedEntries
        news.written += round.entries
        if !round.committedEntries.isEmpty { news.committed.append((round.committedEntries, raft.configuration)) }
        readStates += round.readStates
        snapshotRequests += round.snapshotRequests
    }

    /// Completes the sync of the oldest batch.
    package func sync() {
        guard !batches.isEmpty else { return }
        let batch = batches.removeFirst()
        disk.write(batch)
        outbox += batch.messages
        does { $0.synced(batch.mark) }
    }

    /// Applies up to `number` committed entries.
    package func apply(_ number: Int = .max) {
        let entries = toApply.prefix(number)
        toApply.removeFirst(entries.count)
        for entry in entries {
            let configuration = store.apply(entry)
            does { raft in
                raft.applied(through: LogIndex(entry.index))
                if let configuration { raft.adopt(configuration) }
            }
            guard let configuration else { continue }
            news.configurations.append((LogIndex(entry.index), configuration))
            if !configuration.votersOutgoing.isEmpty { counts.joints += 1 }
        }
    }

    /// Completes the installation of a received snapshot in the store.
    package func install() {
        guard let snapshot = toInstall else { return }
        toInstall = nil
        counts.installs += 1
        store = RaftHostStore(
            index: LogIndex(snapshot.index), term: Term(snapshot.term), configuration: snapshot.confState)
        news.configurations.append((store.index, store.configuration))
        does { raft in
            raft.snapshotInstalled(index: LogIndex(snapshot.index))
            raft.adopt(snapshot.confState)
        }
    }

    /// Persists the store if ordering rule 3 allows it: all its entries must be synced and committed.
    package func saveStore() {
        guard store.index <= min(raft.log.syncedIndex, raft.log.committedIndex), store.index >= disk.start.index else {
            return
        }
        disk.store = store
    }

    /// Removes log entries that the persisted store contains.
    package func compact(through index: LogIndex) {
        guard batches.allSatisfy({ $0.snapshot == nil }) else { return }
        raft.compactLog(through: min(index, disk.store.index, raft.log.appliedIndex))
        guard raft.log.compactedIndex > disk.start.index else { return }
        guard let term = disk.term(at: raft.log.compactedIndex) else { return }
        disk.entries.removeFirst(Int(raft.log.compactedIndex.rawValue - disk.start.index.rawValue))
        disk.start = (raft.log.compactedIndex, term)
    }

    /// Returns a snapshot message for a peer, with the current state of the store.
    package func snapshotMessage(to peer: MemberID) -> RaftMessage {
        var message = RaftMessage()
        message.type = .snap
        message.to = peer.rawValue
        message.from = id.rawValue
        message.term = raft.term.rawValue
        var snapshot = RaftSnapshot()
        snapshot.metadata.index = store.index.rawValue
        snapshot.metadata.term = store.term.rawValue
        snapshot.metadata.confState = store.configuration
        message.snapshot = snapshot
        return message
    }

    /// Crashes the member. Of the unsynced batches, the first `batchCount` survive, and the first `entryCount` entries
    /// of the next one.
    package func crash(keeping batchCount: Int = 0, entriesOfNext entryCount: Int = 0) {
        for batch in batches.prefix(batchCount) { disk.write(batch) }
        if entryCount > 0, var next = batches.dropFirst(batchCount).first, next.snapshot == nil {
            next.entries = Array(next.entries.prefix(entryCount))
            next.hardState = nil
            disk.write(next)
        }
        isDown = true
        (batches, toApply, toInstall) = ([], [], nil)
        (outbox, readStates, snapshotRequests) = ([], [], [])
        (news, unsyncedState) = (News(), nil)
    }

    package func restart() {
        isDown = false
        raft = Self.open(id, disk, &store, settings)
        does { _ in }
    }
}

/// The applied state of a Raft-only member. It consists only of the position in the log and the configuration: the data
/// itself would be the same on all members, because the checks ensure that all apply the same entries.
package struct RaftHostStore: Equatable {
    package var index = LogIndex.zero
    package var term = Term.zero
    package var configuration = ConfState()

    /// Applies an entry. Returns the resulting configuration if the entry is a configuration change; otherwise nil.
    mutating func apply(_ entry: RaftEntry) -> ConfState? {
        index = LogIndex(entry.index)
        term = Term(entry.term)
        guard entry.type != .normal, let change = ConfChangeV2(type: entry.type, data: entry.data) else { return nil }
        if let next = try? configuration.applying(change) { configuration = next }
        return configuration
    }
}

/// The durable state of a Raft-only member.
package struct RaftHostDisk {
    package var hardState = HardState()
    /// The log entries after `start`.
    package var entries: [RaftEntry] = []
    package var start = (index: LogIndex.zero, term: Term.zero)
    package var store = RaftHostStore()

    package init() {}

    package var lastIndex: LogIndex { LogIndex(start.index.rawValue + UInt64(entries.count)) }

    package func term(at index: LogIndex) -> Term? {
        if index == start.index { return start.term }
        guard index > start.index, index <= lastIndex else { return nil }
        return Term(entries[Int(index.rawValue - start.index.rawValue) - 1].term)
    }

    /// Returns the disk of a member of a new cluster. As in etcd, the log starts with one committed configuration
    /// change per voter.
    package static func bootstrapped(voters: [UInt64]) -> RaftHostDisk {
        var disk = RaftHostDisk()
        for voter in voters {
            var change = ConfChange()
            change.nodeID = voter
            var entry = RaftEntry()
            entry.index = disk.lastIndex.rawValue + 1
            entry.term = 1
            entry.type = .confChange
            entry.data = change.encoded()
            disk.entries.append(entry)
        }
        disk.hardState.term = 1
        disk.hardState.commit = UInt64(voters.count)
        return disk
    }

    mutating func write(_ batch: RaftHost.Batch) {
        if let snapshot = batch.snapshot {
            start = (LogIndex(snapshot.index), Term(snapshot.term))
            entries = []
            store = RaftHostStore(index: start.index, term: start.term, configuration: snapshot.confState)
        }
        for entry in batch.entries where entry.index > start.index.rawValue {
            let kept = Int(entry.index - start.index.rawValue - 1)
            if kept < entries.count { entries.removeLast(entries.count - kept) }
            entries.append(entry)
        }
        if let state = batch.hardState { hardState = state }
    }
}

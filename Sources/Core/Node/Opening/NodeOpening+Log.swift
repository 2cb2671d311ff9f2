internal import Apply
internal import EtcdMessages
internal import Primitives
internal import Raft
internal import RaftStorage
internal import Store

/// An open log, with its contents for Raft.
struct OpenLog {
    var metadata: WALMetadata
    var writer: WALWriter
    /// The snapshot record from which the log was read; index 0 for the start of the log.
    var snapshot: WALSnapshot
    var hardState: HardState
    /// Entries after the snapshot.
    var entries: [RaftEntry]
    /// Whether the log was created by this start.
    var isNew = false
    /// Whether the log begins with a restored snapshot, whose data is only in the store.
    var beginsWithRestoredSnapshot = false
    /// The incomplete write that was removed from the end of the log; nil if there was none.
    var truncation: WALTruncation?
    /// Whether the log ends with changes of `--force-new-cluster` that lack their state record.
    var endsWithInterruptedForce = false
    /// Whether the log has an uncommitted entry of an earlier term in place of the store's last one.
    var contradictsStore = false

    var lastIndex: UInt64 { snapshot.index + UInt64(entries.count) }

    /// Entries that are known to be committed.
    var committedEntries: ArraySlice<RaftEntry> {
        entries.prefix(Int(clamping: hardState.commit > snapshot.index ? hardState.commit - snapshot.index : 0))
    }

    /// Entries that may not be committed.
    var uncommittedEntries: ArraySlice<RaftEntry> { entries[committedEntries.endIndex...] }

    /// Term of an entry or of the snapshot; nil for any other index.
    func term(at index: LogIndex) -> Term? {
        if index.rawValue == snapshot.index { return Term(snapshot.term) }
        guard index.rawValue > snapshot.index, index.rawValue <= lastIndex else { return nil }
        return Term(entries[Int(index.rawValue - snapshot.index) - 1].term)
    }
}

/// Creates the log, or opens the existing one.
extension NodeOpening {
    func openLog() throws(NodeError) -> OpenLog {
        do throws(WALError) {
            if try WALReader.exists(disk: disk, directory: settings.logDirectory) {
                return try continueLog()
            }
        } catch {
            throw .log(error)
        }
        guard store.appliedIndex == .zero else {
            throw .inconsistent("there is a backend file, but no WAL in \(settings.logDirectory)")
        }
        let beginning = try beginning
        do throws(WALError) {
            return try createLog(beginning)
        } catch {
            throw .log(error)
        }
    }

    /// The metadata of a new log, and the first entries of a new cluster. A member that joins a cluster starts without
    /// entries.
    private struct Beginning {
        var metadata = WALMetadata()
        var bootstrap: ClusterBootstrap?
    }

    private var beginning: Beginning {
        get throws(NodeError) {
            var beginning = Beginning()
            let member: ClusterMember?
            switch settings.clusterStart {
            case .newCluster(let members):
                let bootstrap = bootstrap(members)
                member = bootstrap.members.first { $0.name == Bytes(text: settings.name) }
                beginning.metadata.clusterID = bootstrap.clusterID.rawValue
                beginning.bootstrap = bootstrap
            case .join(let clusterID, let members):
                member = members.first { $0.name == Bytes(text: settings.name) }
                beginning.metadata.clusterID = clusterID.rawValue
            }
            guard let member else {
                throw .inconsistent(
                    "couldn't find local name \"\(settings.name)\" in the initial cluster configuration")
            }
            beginning.metadata.nodeID = member.id.rawValue
            return beginning
        }
    }

    private func bootstrap(_ members: [InitialMember]) -> ClusterBootstrap {
        let alone = InitialMember(name: settings.name, peerURLs: settings.peerURLs)
        return ClusterBootstrap(members: members.isEmpty ? [alone] : members, clusterToken: settings.clusterToken)
    }

    private func createLog(_ beginning: Beginning) throws(WALError) -> OpenLog {
        let writer = try WALWriter.create(
            disk: disk, directory: settings.logDirectory, metadata: beginning.metadata, settings: settings.logSettings)
        let log = OpenLog(
            metadata: beginning.metadata, writer: writer, snapshot: WALSnapshot(), hardState: HardState(), entries: [],
            isNew: true)
        guard let bootstrap = beginning.bootstrap else { return log }
        return try write(bootstrap, to: log)
    }

    private func continueLog() throws(WALError) -> OpenLog {
        let directory = settings.logDirectory
        let snapshot = try InterruptedInstallation.start(
            of: WALReader.validSnapshots(disk: disk, directory: directory), storeIndex: store.appliedIndex)
        let contents = try WALReader.readToAppend(disk: disk, directory: directory, from: snapshot)
        let writer = try WALWriter.open(continuing: contents, disk: disk, settings: settings.logSettings)
        let log = OpenLog(
            metadata: contents.metadata, writer: writer, snapshot: snapshot ?? WALSnapshot(),
            hardState: contents.hardState, entries: contents.entries,
            beginsWithRestoredSnapshot: contents.beginsWithRestoredSnapshot, truncation: contents.truncation,
            endsWithInterruptedForce: contents.endsWithInterruptedForce,
            contradictsStore: contents.contradicts(appliedIndex: store.appliedIndex, term: store.appliedTerm))
        // A crash right after the creation of the log may have left it without its first entries. The log of a member
        // that joined is also empty until the leader sends entries, but its ids differ from those computed from the
        // flags, or `--initial-cluster-state` says `existing`.
        guard log.entries.isEmpty, log.snapshot.index == 0, log.hardState == HardState(), store.appliedIndex == .zero,
            let beginning = try? beginning, beginning.metadata == log.metadata, let bootstrap = beginning.bootstrap
        else { return log }
        reached(.nodeFirstEntriesLost)
        return try write(bootstrap, to: log)
    }

    /// Writes the first entries of a new cluster, which are committed from the start.
    private func write(_ bootstrap: ClusterBootstrap, to log: OpenLog) throws(WALError) -> OpenLog {
        var log = log
        log.entries = bootstrap.entries
        log.hardState.term = ClusterBootstrap.term.rawValue
        log.hardState.commit = UInt64(log.entries.count)
        try log.writer.append(state: log.hardState, entries: log.entries)
        try log.writer.sync()
        return log
    }

    /// Throws an error if the log and the store contradict each other (ordering rule 7).
    func check(_ log: OpenLog) throws(NodeError) {
        let (start, last) = (log.snapshot.index, log.lastIndex)
        let applied = store.appliedIndex.rawValue
        guard start <= applied else {
            throw .inconsistent(
                "the store contains entries up to \(applied), but the log starts after its snapshot at \(start)")
        }
        guard applied > 0 || !log.beginsWithRestoredSnapshot else {
            throw .inconsistent("the store is empty or missing, but a snapshot was restored into it; restore it again")
        }
        guard applied <= last, log.hardState.commit <= last else {
            throw .inconsistent(
                "the log ends at \(last), but \(applied) entries are applied and \(log.hardState.commit) are committed")
        }
        guard !log.contradictsStore else {
            throw .inconsistent("the log has lost its end: its entry \(applied) is not the one that was applied")
        }
        guard !log.endsWithInterruptedForce || settings.forcesNewCluster else {
            throw .inconsistent(
                "a start with --force-new-cluster was interrupted; repeat it, or replace this member in its cluster")
        }
    }

    /// Returns the log for Raft, after all entries that are known to be committed have been applied.
    func raftLog(_ log: OpenLog) -> RaftLog {
        // A new commit index alone is not synced, so the store may know a later one than the log.
        if store.appliedIndex > LogIndex(log.hardState.commit) { reached(.nodeCommitLost) }
        return RaftLog(
            entries: log.entries, compactedIndex: LogIndex(log.snapshot.index),
            compactedTerm: Term(log.snapshot.term),
            committedIndex: max(store.appliedIndex, LogIndex(log.hardState.commit)), appliedIndex: store.appliedIndex)
    }
}

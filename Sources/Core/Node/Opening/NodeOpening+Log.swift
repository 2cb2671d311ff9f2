package import Apply
internal import EtcdMessages
package import Primitives
internal import Raft
package import RaftStorage
package import Store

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
    /// The incomplete write that was removed from the end of the log; nil if there was none.
    var truncation: WALTruncation?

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

/// A reason why a readable log cannot continue a database (ordering rule 7). A start, a check and a repair use the
/// same rules.
package enum LogMismatch: Equatable, CustomStringConvertible {
    case startsLater(applied: LogIndex, snapshot: LogIndex)
    case restoredDataMissing
    case noMemberID
    /// The database knows none of the log's members.
    case otherCluster
    case endsEarlier(last: LogIndex, applied: LogIndex, committed: LogIndex)
    /// The log has an uncommitted entry of an earlier term in place of the last applied one. It has lost the records
    /// that replaced this entry.
    case outdatedEntry(LogIndex)
    /// The log ends with changes of `--force-new-cluster` that lack their state record.
    case interruptedForce

    /// Compares a log with a database.
    ///
    /// - Parameter cluster: The members in the database; nil if they cannot be read.
    package static func all(in log: WALContents, store: Store, cluster: Cluster?) -> [LogMismatch] {
        let (applied, term) = (store.appliedIndex, store.appliedTerm)
        let (start, committed, last) = (LogIndex(log.start.index), LogIndex(log.hardState.commit), log.lastIndex)
        guard log.metadata.nodeID != 0 else { return [.noMemberID] }
        var found: [LogMismatch] = []
        // A restore by etcd 3.4 keeps the old members until the first start, and etcd 3.5 does not update them.
        let isUnused = applied == start && last == start
        if applied > .zero, !isUnused, let cluster, cluster.storageVersion != nil, isForeign(log, to: cluster) {
            found.append(.otherCluster)
        }
        if start > applied { found.append(.startsLater(applied: applied, snapshot: start)) }
        if applied == .zero, log.beginsWithRestoredSnapshot { found.append(.restoredDataMissing) }
        if max(applied, committed) > last {
            found.append(.endsEarlier(last: last, applied: applied, committed: committed))
        }
        // etcd 3.4 does not update the term in the database. After a restore, it is even that of another cluster.
        let hasCurrentTerm = cluster?.version.map { $0 >= .etcd35 } ?? true
        if hasCurrentTerm, applied > max(start, committed), applied <= last,
            log.entries[Int(applied.rawValue - start.rawValue) - 1].term < term.rawValue
        {
            found.append(.outdatedEntry(applied))
        }
        if log.interruptedForceIndex != nil { found.append(.interruptedForce) }
        return found
    }

    private static func isForeign(_ log: WALContents, to cluster: Cluster) -> Bool {
        func isKnown(_ number: UInt64) -> Bool {
            let id = MemberID(number)
            return cluster.member(id) != nil || cluster.isRemoved(id) || cluster.confState.hasMember(id)
        }
        guard !isKnown(log.metadata.nodeID) else { return false }
        // A member that is joining may not have applied its own addition yet.
        let others = (log.start.confState?.voters ?? []) + log.entries.compactMap { ConfChange($0)?.nodeID }
        return !others.contains(where: isKnown)
    }

    package var description: String {
        switch self {
        case .startsLater(let applied, let snapshot):
            "the database contains the entries up to \(applied), but the log starts after its snapshot at \(snapshot)"
        case .restoredDataMissing: "the database is empty, but a snapshot was restored into it; restore it again"
        case .noMemberID: "the log has no member ID"
        case .otherCluster: "the database and the log belong to different clusters; use 'snapshot restore' for a backup"
        case .endsEarlier(let last, let applied, let committed):
            "the log ends at entry \(last), but \(applied) entries are applied and \(committed) are committed"
        case .outdatedEntry(let index): "the log has lost its end: its entry \(index) is not the one that was applied"
        case .interruptedForce:
            "a start with --force-new-cluster was interrupted; repeat it, or replace this member in its cluster"
        }
    }
}

/// Creates the log, or opens the existing one.
extension NodeOpening {
    func openLog(beside cluster: Cluster) throws(NodeError) -> OpenLog {
        let defaultDirectory = NodeSettings(dataDirectory: settings.dataDirectory).logDirectory
        if try Node.hasLog(disk: disk, settings: settings) {
            let contents = try readLog(beside: cluster)
            do throws(WALError) { return try continueLog(contents) } catch { throw .log(error) }
        }
        let hasOtherLog: Bool
        do throws(WALError) {
            hasOtherLog = try WALReader.exists(disk: disk, directory: defaultDirectory)
        } catch {
            throw .log(error)
        }
        // After a repair, all data can be in that log. A member that joins receives the data from its leader.
        if hasOtherLog, case .newCluster = settings.clusterStart {
            throw .inconsistent(
                "there is no WAL in \(settings.logDirectory), but one in \(defaultDirectory); "
                    + "move its files, or start without --wal-dir")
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

    /// Reads the log. Throws an error if it contradicts the store (ordering rule 7).
    private func readLog(beside cluster: Cluster) throws(NodeError) -> WALContents {
        let directory = settings.logDirectory
        let contents: WALContents
        do throws(WALError) {
            let snapshot = try InterruptedInstallation.start(
                of: WALReader.validSnapshots(disk: disk, directory: directory), storeIndex: store.appliedIndex)
            contents = try WALReader.readToAppend(disk: disk, directory: directory, from: snapshot)
        } catch {
            throw .log(error)
        }
        let mismatch = LogMismatch.all(in: contents, store: store, cluster: cluster)
            .first { $0 != .interruptedForce || !settings.forcesNewCluster }
        if let mismatch { throw .inconsistent(mismatch.description) }
        return contents
    }

    /// Opens the log for writing, which erases everything after its last readable record.
    private func continueLog(_ contents: WALContents) throws(WALError) -> OpenLog {
        let writer = try WALWriter.open(continuing: contents, disk: disk, settings: settings.logSettings)
        let log = OpenLog(
            metadata: contents.metadata, writer: writer, snapshot: contents.start, hardState: contents.hardState,
            entries: contents.entries, truncation: contents.truncation)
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

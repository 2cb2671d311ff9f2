internal import Apply
internal import Environment
internal import EtcdMessages
package import Primitives
internal import Raft
package import RaftStorage
package import Store

/// The steps to record a snapshot in the log, for snapshots of this member and of the leader.
///
/// ```
/// store synced   .snap saved   record synced   older segments released
///      1 ────────────> 2 ────────────> 3 ────────────> 4
/// ```
/// Each step requires the previous one (ordering rule 6; etcd v3.7 `server/storage/storage.go`). For a snapshot from
/// the leader, step 1 comes between 3 and 4: its file is synced first under a temporary name, and replaces the store's
/// file at that point.
struct SnapshotRecord: Sendable {
    var contents: SnapshotContents
    private let disk: any Disk
    private let settings: NodeSettings

    private var directory: SnapshotDirectory { SnapshotDirectory(disk: disk, path: settings.snapDirectory) }

    init(_ contents: SnapshotContents, disk: any Disk, settings: NodeSettings) {
        self.contents = contents
        self.disk = disk
        self.settings = settings
    }

    /// Executes step 2.
    ///
    /// - Parameter snapshot: The encoded contents.
    func saveFile(_ snapshot: RaftSnapshot) throws(NodeError) {
        try onSnapshots { () throws(SnapshotError) in try directory.save(snapshot) }
    }

    /// Executes step 3. The record is durable when this method returns.
    func write(to writer: WALWriter) throws(NodeError) {
        do throws(WALError) {
            try writer.saveSnapshot(contents.record)
        } catch {
            throw .log(error)
        }
    }

    /// Executes step 4: removes the log segments and `.snap` files that are no longer needed, except for the number
    /// that the settings keep. No other method removes log segments.
    func release(_ writer: WALWriter) throws(NodeError) {
        do throws(WALError) {
            writer.releaseSegments(through: contents.index)
            try writer.purge(keeping: settings.maxWALCount)
        } catch {
            throw .log(error)
        }
        try onSnapshots { () throws(SnapshotError) in try directory.purge(keeping: settings.maxSnapshotCount) }
    }

    /// Renames the file from the leader so that the next start finds it.
    func renameDatabase(_ path: String) throws(NodeError) {
        try onSnapshots { () throws(SnapshotError) in try directory.takeDatabase(path, of: contents.index) }
    }

    /// Replaces the store's file with the one from the leader, and its page checksums, which are stored for `path`.
    func replaceDatabase(receivedAs path: String) throws(NodeError) {
        try onSnapshots { () throws(SnapshotError) in
            try directory.moveDatabase(
                of: contents.index, at: settings.storePath, checksums: Store.checksumsPath(of: path))
        }
    }

    /// Removes the files of earlier snapshots from the leader that were not installed. None of them is open.
    func removeOlderDatabases() throws(NodeError) {
        try onSnapshots { () throws(SnapshotError) in try directory.removeDatabases(before: contents.index) }
    }

    private func onSnapshots(_ body: () throws(SnapshotError) -> Void) throws(NodeError) {
        do throws(SnapshotError) {
            try body()
        } catch {
            throw .snapshot(error)
        }
    }
}

extension SnapshotContents {
    /// Reads the contents of a snapshot from a view of the store's file: its index, term, configuration and members
    /// (ordering rule 11).
    package init(_ view: StoreView) throws(StoreError) {
        let cluster = try ClusterRecords(view)
        self.init(
            index: LogIndex(try view.number(.meta, key: MetaKey.consistentIndex)),
            term: Term(try view.number(.meta, key: MetaKey.term)), confState: cluster.confState,
            membership: V2StoreMembership(members: cluster.members, removed: cluster.removed, version: cluster.version))
    }
}

extension V2StoreMembership {
    init(members: [ClusterMember], removed: some Sequence<MemberID>, version: EtcdVersion?) {
        self.init(
            members: members.map { member in
                V2StoreMember(
                    id: member.id, peerURLs: member.peerURLs, isLearner: member.isLearner, name: member.name,
                    clientURLs: member.clientURLs)
            }, removed: removed.sorted(), clusterVersion: version.map { Bytes(text: $0.description) })
    }
}

/// Writes a snapshot record to the log, and releases older segments.
///
/// The record is created from a view of the store's file. A start from this record therefore finds all of its contents
/// in the file (ordering rules 6 and 11).
package struct SnapshotRecordJob: Sendable {
    private let contents: SnapshotContents
    /// State with a commit index that includes the snapshot. Without it, a reader of the log considers the record
    /// invalid.
    private let hardState: HardState
    private let settings: NodeSettings

    /// Index of the last entry in the file.
    package var index: LogIndex { contents.index }

    init(view: StoreView, hardState: HardState, settings: NodeSettings) throws(NodeError) {
        do throws(StoreError) {
            contents = try SnapshotContents(view)
        } catch {
            throw .store(error)
        }
        self.hardState = hardState
        self.settings = settings
        assertAlways(hardState.commit >= contents.index.rawValue, "the file contains only committed entries")
    }

    /// Writes the record.
    ///
    /// - Parameter stopwatch: Returns nanoseconds since an arbitrary start.
    func run(
        disk: any Disk, writer: WALWriter, stopwatch: () -> UInt64
    ) throws(NodeError) -> SnapshotTiming {
        let record = SnapshotRecord(contents, disk: disk, settings: settings)
        let start = stopwatch()
        let snapshot = contents.raftSnapshot
        let encoded = stopwatch()
        try record.saveFile(snapshot)
        let saved = stopwatch()
        do throws(WALError) {
            if !Canary.snapshotWithoutState.isChosen { try writer.append(state: hardState, entries: []) }
        } catch {
            throw .log(error)
        }
        try record.write(to: writer)
        let recorded = stopwatch()
        try record.release(writer)
        return SnapshotTiming(
            encodingNanoseconds: encoded &- start, fileNanoseconds: saved &- encoded,
            recordNanoseconds: recorded &- saved, writtenByteCount: writer.writtenByteCount)
    }
}

/// Records snapshots in the log, so that older segments can be removed and a start replays few entries.
final class SnapshotRecords: Component {
    private let state: NodeState
    /// Index of the newest snapshot record that is in the log or being written to it.
    private(set) var lastIndex: LogIndex
    /// Whether a record is being written.
    private(set) var isWriting = false
    /// Index of an entry that requires a snapshot at once (`ApplyOutcome.forcesSnapshot`).
    var forcedIndex: LogIndex?
    /// Size in bytes of the entries that were applied since the last record or the start, and the index of the entry
    /// with which it has reached `NodeSettings.snapshotByteCount`.
    private var appliedByteCount = 0
    private var fullIndex: LogIndex?

    init(_ state: NodeState, lastIndex: LogIndex, forcedIndex: LogIndex?) {
        self.state = state
        self.lastIndex = lastIndex
        self.forcedIndex = forcedIndex
    }

    var isForced: Bool { forcedIndex != nil }

    /// Counts an applied entry.
    func applied(_ entry: RaftEntry) {
        appliedByteCount += entry.data?.count ?? 0
        guard fullIndex == nil, appliedByteCount >= state.settings.snapshotByteCount else { return }
        reached(.snapshotRecordedForSize)
        fullIndex = LogIndex(entry.index)
    }

    /// Handles a record that has been written and synced.
    func written() {
        isWriting = false
        writeIfNeeded()
    }

    /// Records a snapshot if enough entries were committed to the backend since the last one.
    ///
    /// Its index, term, configuration and members are read from the file (ordering rule 11), which is synced before the
    /// record (rule 6).
    func writeIfNeeded() {
        // After the record of a snapshot from the leader, a record with an earlier index would be wrong.
        guard !isWriting, !state.raft.isInstalling, isNeeded else { return }
        let store = state.store
        let isAhead = Canary.snapshotAheadOfStore.isChosen && store.appliedIndex <= state.raft.log.syncedIndex
        let view = isAhead ? store.view() : store.committedView()
        defer { store.release(view) }
        do throws(NodeError) {
            // Raft's newest state may refer to entries that are not written yet.
            let hardState = state.log.hardState(committing: isAhead ? store.appliedIndex : store.committedIndex)
            let job = try SnapshotRecordJob(view: view, hardState: hardState, settings: state.settings)
            assertAlways(job.index <= state.raft.log.appliedIndex, "the file contains only applied entries")
            recorded(isAhead ? store.committedIndex : job.index)
            isWriting = true
            state.emit(.log(.snapshotRecord(job)))
        } catch {
            state.stop(error)
        }
    }

    private var isNeeded: Bool {
        if let forcedIndex, state.store.committedIndex >= forcedIndex { return true }
        if let fullIndex, state.store.committedIndex >= fullIndex { return true }
        return state.store.committedIndex.rawValue - lastIndex.rawValue >= state.settings.snapshotEntryCount
    }

    private func recorded(_ index: LogIndex) {
        (lastIndex, appliedByteCount, fullIndex) = (index, 0, nil)
        if let forced = forcedIndex, forced <= index { forcedIndex = nil }
    }

    /// The record of the installed snapshot is in the log.
    func storeReplaced() { recorded(state.store.committedIndex) }
}

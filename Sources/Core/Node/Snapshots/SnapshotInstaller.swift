internal import Apply
package import Environment
package import EtcdMessages
package import MVCC
internal import Primitives
internal import Raft
internal import RaftStorage
internal import Store

/// Installs a snapshot from the leader, whose log no longer contains the entries that this member needs (etcd v3.6
/// `server/etcdserver/server.go`, `applySnapshot`).
///
/// ```
/// received ─> InstallJob ─> prepared ─> Raft accepts ─> LogJob ─> recorded ─> store replaced
///  file synced  opened by    rejected?    log reset      record,     after the running commit
///               another thread                           rename
/// ```
/// All slow steps precede the call to Raft. Until then, the member keeps its state and responds to heartbeats. Only one
/// snapshot is installed at a time.
package final class SnapshotInstaller: Component {
    private indirect enum Stage {
        case idle
        /// Another thread verifies and opens the file. Raft does not know the snapshot yet.
        case preparing(SnapshotPreparation)
        /// The file is open, but its last entries can have changed the members (`lacksMemberChanges`). The leader's
        /// next append may contain these entries. The deadline is in nanoseconds of the monotonic clock.
        case awaitingEntries(SnapshotPreparation, PreparedSnapshot.Opened, deadline: UInt64)
        /// Raft has accepted the snapshot. Its log starts after it, and no entries are applied until the store is
        /// replaced.
        case accepted(PreparedSnapshot.Opened, path: String)
        /// The snapshot record is being written.
        case recording(PreparedSnapshot.Opened, path: String)
        /// The snapshot is durable. It waits for a commit of the old store to end.
        case recorded(PreparedSnapshot.Opened)
    }

    private let state: NodeState
    private let clock: RaftClock
    private var stage = Stage.idle
    /// The newest snapshot that arrived during the installation.
    private var next: SnapshotPreparation?

    init(_ state: NodeState, clock: RaftClock) {
        self.state = state
        self.clock = clock
    }

    /// Whether a snapshot is being installed.
    package var isInstalling: Bool { if case .idle = stage { false } else { true } }

    // MARK: Events

    /// Handles a received snapshot: a `MsgSnap` and the synced file of the store. This member now owns the file.
    package func received(_ message: RaftMessage, databasePath: String) {
        // The same snapshot arrived again. The existing file was kept (`ReceivedDatabase`) and is in use.
        guard !state.isStopped, !uses(databasePath) else { return }
        let preparation = SnapshotPreparation(message: message, path: databasePath, settings: state.settings)
        guard clock.isRunning else { return discard(preparation) }
        guard preparation.index > state.raft.log.committedIndex, message.term >= state.raft.term.rawValue else {
            // The snapshot contains nothing new. Raft's response informs the leader.
            reached(.nodeSnapshotOutdated)
            state.raft.step(message)
            return discard(preparation)
        }
        if !isInstalling {
            stage = .preparing(preparation)
            state.emit(.install(.prepare(preparation)))
            return
        }
        // Keep only the newest snapshot that waits.
        reached(.nodeSnapshotQueued)
        if let next, next.index > preparation.index { return discard(preparation) }
        if let next { discard(next) }
        next = preparation
    }

    /// Handles a snapshot that was opened or rejected.
    func prepared(_ prepared: PreparedSnapshot) {
        guard !state.isStopped else { return }
        guard case .preparing = stage else { unreachable("no snapshot is being prepared") }
        let preparation = prepared.preparation
        switch prepared.result {
        case .failure(let error): reject(preparation, nil, "\(error)")
        // In the same log, a later state never has a lower revision.
        case .success(let opened) where opened.applier.mvcc.currentRevision < state.mvcc.currentRevision:
            reject(preparation, opened, "the revision would decrease")
        case .success(let opened) where opened.lacksMemberChanges:
            let deadline = state.now + 2 * state.settings.electionTimeoutNanoseconds
            stage = .awaitingEntries(preparation, opened, deadline: deadline)
        case .success(let opened): offer(preparation, opened)
        }
    }

    var nextDeadline: UInt64 { if case .awaitingEntries(_, _, let deadline) = stage { deadline } else { .max } }

    func tick() {
        guard case .awaitingEntries(let preparation, let opened, let deadline) = stage, state.now >= deadline else {
            return
        }
        reject(
            preparation, opened,
            "no append contained the entries up to \(opened.record.contents.index), where the file ends")
    }

    private func reject(_ preparation: SnapshotPreparation, _ opened: PreparedSnapshot.Opened?, _ reason: String) {
        stage = .idle
        discard(preparation, opened)
        state.emit(.event(.snapshotRejected(reason)))
        prepareNext()
    }

    /// Handles the sync of the batch with the snapshot. The snapshot's file is now in place.
    func recorded() {
        guard case .recording(let opened, _) = stage else { unreachable("no snapshot is being recorded") }
        stage = .recorded(opened)
    }

    // MARK: Raft

    /// Handles an append that starts after the snapshot that is being opened, and returns whether the message is one.
    /// Raft's rejection would only make the leader send another snapshot.
    func intercept(_ message: RaftMessage) -> Bool {
        guard message.type == .app, message.index > state.raft.log.lastIndex.rawValue else { return false }
        switch stage {
        case .preparing: break
        case .awaitingEntries(let preparation, let opened, _): complete(preparation, opened, with: message)
        case .idle, .accepted, .recording, .recorded: return false
        }
        return true
    }

    /// Continues with a snapshot if an append contains all entries between its message and the end of its file.
    private func complete(
        _ preparation: SnapshotPreparation, _ opened: PreparedSnapshot.Opened, with append: RaftMessage
    ) {
        let contents = opened.record.contents
        let entries = Array(
            append.entries.filter { $0.index > preparation.index.rawValue && $0.index <= contents.index.rawValue })
        guard append.index <= preparation.index.rawValue, let last = entries.last,
            last.index == contents.index.rawValue,
            last.term == contents.term.rawValue
        else { return }
        var opened = opened
        do throws(NodeError) {
            try opened.applyMemberChanges(in: entries)
        } catch {
            return reject(preparation, opened, "\(error)")
        }
        offer(preparation, opened)
    }

    /// Installs an opened snapshot, unless Raft no longer needs it.
    private func offer(_ announced: SnapshotPreparation, _ opened: PreparedSnapshot.Opened) {
        let preparation = announced.advanced(to: opened.record.contents)
        stage = .idle
        if isAccepted(preparation) {
            stage = .accepted(opened, path: preparation.path)
        } else {
            reached(.nodeSnapshotNotNeeded)
            discard(preparation, opened)
            prepareNext()
        }
    }

    /// Passes a snapshot to Raft. Returns false if Raft no longer needs it.
    private func isAccepted(_ preparation: SnapshotPreparation) -> Bool {
        guard preparation.index > state.raft.log.committedIndex else { return false }
        state.raft.step(preparation.message)
        return state.raft.log.compactedIndex == preparation.index
    }

    /// Returns the snapshot to write with the next batch, after Raft has accepted it.
    func installation(of metadata: RaftSnapshotMetadata) -> SnapshotInstallation {
        guard case .accepted(let opened, let path) = stage else {
            unreachable("Raft only accepts snapshots from this component")
        }
        let installation = SnapshotInstallation(record: opened.record, path: path)
        assertAlways(installation.index.rawValue == metadata.index, "Raft accepted this snapshot")
        stage = .recording(opened, path: path)
        return installation
    }

    // MARK: Store

    /// Replaces the store with that of a recorded snapshot. If a commit of the old store is in progress, waits for its
    /// end: the old file is no longer used, but the store thread still writes to it. No other method replaces the
    /// store.
    ///
    /// - Returns: Whether the store was replaced. `Node` then notifies all components.
    func replaceStore() -> Bool {
        guard case .recorded(let opened) = stage else { return false }
        if state.store.isCommitting {
            reached(.nodeInstallationWaitsForCommit)
            return false
        }
        stage = .idle
        let old = state.applier
        opened.applier.store.wasRenamed(to: state.settings.storePath)
        opened.applier.replace(old)
        state.applier = opened.applier
        state.raft.snapshotInstalled(index: opened.record.contents.index)
        state.emit(.install(.dispose(StoreDisposal(applier: old))))
        state.emit(.event(.snapshotInstalled(opened.record.contents.index)))
        return true
    }

    func storeReplaced() {
        prepareNext()
    }

    /// Closes the store of an unfinished installation, at the end of the process.
    func close() {
        switch stage {
        case .idle, .preparing: break
        case .awaitingEntries(_, let opened, _), .accepted(let opened, _), .recording(let opened, _),
            .recorded(let opened):
            opened.applier.store.close()
        }
    }

    // MARK: Files

    /// Returns whether a pending snapshot uses the file at a path.
    private func uses(_ path: String) -> Bool {
        if next?.path == path { return true }
        switch stage {
        case .idle, .recorded: return false
        case .preparing(let preparation), .awaitingEntries(let preparation, _, _): return preparation.path == path
        case .accepted(_, let current), .recording(_, let current): return current == path
        }
    }

    private func prepareNext() {
        guard !isInstalling, let preparation = next.take() else { return }
        received(preparation.message, databasePath: preparation.path)
    }

    /// Removes the file of a snapshot that is not installed.
    private func discard(_ preparation: SnapshotPreparation, _ opened: PreparedSnapshot.Opened? = nil) {
        // The file of an accepted snapshot receives the name of its last entry, which can differ from that in its
        // message.
        switch stage {
        case .accepted(let current, _), .recording(let current, _):
            if current.record.contents.index == preparation.index { return }
        case .idle, .preparing, .awaitingEntries, .recorded: break
        }
        let disposal = StoreDisposal(
            applier: opened?.applier, stores: opened.map { [$0.applier.store] } ?? [], paths: [preparation.path])
        state.emit(.install(.dispose(disposal)))
    }
}

/// Writes an accepted snapshot from the leader to disk. The log thread executes these steps before and after the batch
/// with the state that commits the snapshot.
///
/// ```
///   received file    X.snap.db           .snap    record of X    batch: commit >= X       db
///     synced ──────── renamed ────────── saved ──── synced ──────── synced ──────── renamed ──> segments released
///                                                 '- valid only -'
///                                                   with this
/// ```
/// `InterruptedInstallation` handles an interruption between these steps at the next start.
final class SnapshotInstallation: Sendable {
    let record: SnapshotRecord
    /// Path of the received file.
    let path: String

    init(record: SnapshotRecord, path: String) {
        self.record = record
        self.path = path
    }

    /// Index of the last entry in the file.
    var index: LogIndex { record.contents.index }

    /// Executes the steps before the batch.
    func writeRecord(to writer: WALWriter) throws(NodeError) {
        try record.renameDatabase(path)
        try record.saveFile(record.contents.raftSnapshot)
        try record.write(to: writer)
    }

    /// Executes the steps after the batch.
    func replaceStoreFile(_ writer: WALWriter) throws(NodeError) {
        try record.replaceDatabase(receivedAs: path)
        try record.removeOlderDatabases()
        try record.release(writer)
    }
}

/// Long operations on the files next to the database, mostly to install a snapshot from the leader.
///
/// The jobs must run in order: a disposal may remove a file whose name is used again by a later snapshot.
package enum InstallJob: Sendable {
    case prepare(SnapshotPreparation)
    case dispose(StoreDisposal)
    case saveIndex(IndexFile, storePath: String)

    /// Runs the job, on any thread but the loop's.
    package func run(disk: any Disk) -> JobResult {
        switch self {
        case .prepare(let preparation): return .snapshotPrepared(preparation.run(disk: disk))
        case .dispose(let disposal):
            disposal.run(disk: disk)
            return .disposed
        case .saveIndex(let file, let storePath):
            do throws(DiskError) {
                try file.write(disk: disk, storePath: storePath)
                return .indexSaved(nil)
            } catch {
                return .indexSaved(error)
            }
        }
    }
}

/// Releases unused resources that take long to release: files of gigabytes, and memory for millions of keys.
///
/// Unchecked because stores belong to one thread at a time. The loop thread keeps no reference to them.
package struct StoreDisposal: @unchecked Sendable {
    /// Held only to release its memory with this value, which has the last reference.
    private let applier: Applier?
    private let stores: [Store]
    private let paths: [String]

    /// - Parameters:
    ///   - stores: Stores to close.
    ///   - paths: Files to remove together with their page checksums, if they exist.
    init(applier: Applier? = nil, stores: [Store] = [], paths: [String] = []) {
        self.applier = applier
        self.stores = stores
        self.paths = paths
    }

    /// Closes the stores and removes the files. A file that cannot be removed is harmless, and is removed at the next
    /// start.
    fileprivate func run(disk: any Disk) {
        for store in stores { store.close() }
        for path in paths {
            try? disk.remove(path)
            try? disk.remove(Store.checksumsPath(of: path))
        }
    }
}

internal import EtcdMessages
internal import MVCC
internal import Primitives
internal import Raft
internal import Store

/// Settings of continuous backups (docs/backups.md).
package struct BackupSettings: Sendable {
    /// `--backup-dir`, absolute.
    package var directory: String
    /// `--backup-command`: a program that receives each file; empty for none.
    package var command = ""
    /// `--backup-interval`: time between two files with entries.
    package var intervalNanoseconds: UInt64 = 10_000_000_000
    /// `--backup-snapshot-interval`.
    package var snapshotIntervalSeconds: Int64 = 6 * 3600
    /// `--backup-retention`: age of the oldest state that can be restored.
    package var retentionSeconds: Int64 = 48 * 3600

    package init(directory: String) {
        self.directory = directory
    }
}

/// Collects the applied entries, and starts one `BackupJob` at a time.
///
/// Unlike the segments of the WAL, these entries are all committed, and have a time. After a gap, for example because
/// of a snapshot from the leader, a new series starts.
package final class BackupScheduler: Component {
    /// Size in bytes of the collected entries that starts a job early, and at which they are dropped because jobs fail
    /// or are slow.
    private static let jobByteCount = 16 << 20
    private static let maxByteCount = 256 << 20

    package let settings: BackupSettings
    private let state: NodeState
    private let backend: Backend
    /// The entries that are not saved yet, without gaps.
    private var entries: [ArchivedEntry] = []
    private var byteCount = 0
    /// The next snapshot: the freezes that must be committed first, and the state at the last of them.
    private var waiting: (freezeCount: Int, manifest: BackupManifest)?
    private var isRunning = false
    private var needsSnapshot = false
    private var hasFailed = false
    private var isFinishing = false
    /// Time of the next job, in nanoseconds of the monotonic clock.
    private var nextJob: UInt64 = 0
    /// Unix times in seconds of the newest saved and delivered state, and of its snapshot; 0 if there was none since
    /// the start.
    package private(set) var successUnixSeconds: Int64 = 0
    package private(set) var snapshotUnixSeconds: Int64 = 0
    package private(set) var savedRevision: Int64 = 0
    package private(set) var failureCount = 0

    init(_ state: NodeState, backend: Backend, settings: BackupSettings) {
        self.state = state
        self.backend = backend
        self.settings = settings
        // These entries can continue the series of the previous process. Their effects are unknown, which revision 0
        // indicates.
        let log = state.raft.log
        for entry in log.entries(after: log.compactedIndex, through: log.appliedIndex) {
            add(entry, revision: 0, checksum: 0)
        }
    }

    func applied(_ entry: RaftEntry, hasChanges: Bool) {
        add(entry, revision: state.mvcc.currentRevision, checksum: hasChanges ? state.mvcc.lastChangesChecksum : 0)
    }

    private func add(_ entry: RaftEntry, revision: Int64, checksum: UInt32) {
        if byteCount > Self.maxByteCount { dropEntries() }
        var archived = ArchivedEntry()
        (archived.entry, archived.revision, archived.checksum) = (entry, revision, checksum)
        archived.unixNanoseconds = state.unixNanoseconds
        entries.append(archived)
        byteCount += archived.memoryByteCount
        if byteCount > Self.jobByteCount, !hasFailed { nextJob = 0 }
    }

    private func dropEntries() { (entries, byteCount, waiting) = ([], 0, nil) }

    func storeReplaced() { dropEntries() }

    /// Saves the remaining entries before a shutdown.
    package func finish() { (isFinishing, nextJob, waiting) = (true, 0, nil) }

    package var isFinished: Bool { !isRunning && nextJob == .max }

    var nextDeadline: UInt64 { isRunning || waiting != nil ? .max : nextJob }

    func step() {
        if state.now >= nextDeadline {
            nextJob = isFinishing ? .max : state.now + settings.intervalNanoseconds
            // A member that has just joined has nothing to save.
            guard state.store.appliedIndex > .zero else { return }
            let manifest = BackupManifest(
                clusterID: state.clusterID, index: state.store.appliedIndex.rawValue,
                revision: state.mvcc.currentRevision,
                unixNanoseconds: state.unixNanoseconds)
            let isOld =
                snapshotUnixSeconds > 0
                && abs(state.unixSeconds - snapshotUnixSeconds) >= settings.snapshotIntervalSeconds
            if (needsSnapshot || isOld) && !isFinishing {
                waiting = (backend.freeze(), manifest)
            } else {
                start(manifest, nil)
            }
        }
        guard let freezeCount = waiting?.freezeCount, backend.isCommitted(freezeCount: freezeCount),
            var manifest = waiting.take()?.manifest
        else { return }
        // The commit may include later freezes.
        if let last = entries.last(where: { $0.index <= state.store.committedIndex.rawValue }),
            last.index > manifest.index
        {
            (manifest.index, manifest.revision, manifest.unixNanoseconds) = (
                last.index, last.revision, last.unixNanoseconds
            )
        }
        do throws(StoreError) {
            start(manifest, try state.store.openSnapshot())
        } catch {
            state.stop(.store(error))
        }
    }

    private func start(_ manifest: BackupManifest, _ snapshot: StoreSnapshot?) {
        isRunning = true
        let saved = Array(entries.prefix { $0.index <= manifest.index })
        state.emit(
            .backup(
                BackupJob(
                    entries: saved, manifest: manifest, snapshot: snapshot, retentionSeconds: settings.retentionSeconds)
            ))
    }

    func completed(_ job: BackupJob, _ outcome: BackupJob.Outcome) {
        (isRunning, hasFailed) = (false, outcome.problem != nil)
        if let snapshot = job.snapshot { state.store.release(snapshot) }
        if let time = outcome.snapshotUnixSeconds {
            (snapshotUnixSeconds, needsSnapshot) = (time, false)
            entries.removeAll { $0.index <= job.manifest.index }
            byteCount = entries.reduce(0) { $0 + $1.memoryByteCount }
            if job.snapshot != nil { state.emit(.event(.backupStarted(revision: job.manifest.revision))) }
        }
        if let problem = outcome.problem {
            failureCount += 1
            state.emit(.event(.backupFailed(problem)))
        } else if outcome.snapshotUnixSeconds == nil {
            (needsSnapshot, nextJob) = (true, isFinishing ? .max : 0)
        } else if state.hasLeader {
            // Without a leader, the backups of this member may lack any number of writes.
            (successUnixSeconds, savedRevision) = (job.manifest.unixNanoseconds / 1_000_000_000, job.manifest.revision)
        }
    }
}

extension ArchivedEntry {
    fileprivate var memoryByteCount: Int { 128 + (entry?.data?.count ?? 0) }
}

/// Adds entries or a snapshot to the backups. A failure does not affect the member.
package struct BackupJob: Sendable {
    /// The progress of a job, which can fail after it has saved its state.
    package struct Outcome: Sendable {
        /// Unix time in seconds of the snapshot of the series that contains the job's state; nil if that state was not
        /// saved.
        var snapshotUnixSeconds: Int64?
        /// Nil, although the state was not saved, if a snapshot is needed.
        var problem: String?
    }

    let entries: [ArchivedEntry]
    /// The state after the entries, which is also that of the snapshot.
    let manifest: BackupManifest
    let snapshot: StoreSnapshot?
    let retentionSeconds: Int64

    package func run(_ writer: BackupWriter) -> JobResult {
        var outcome = Outcome()
        do {
            // This comes first, because the disk may be full.
            try writer.removeSeries(before: manifest.unixNanoseconds / 1_000_000_000 - retentionSeconds)
            let isContinued = try writer.append(entries, manifest)
            if let snapshot { try writer.start(snapshot, manifest) }
            if isContinued || snapshot != nil {
                outcome.snapshotUnixSeconds = writer.snapshotUnixSeconds
                try writer.deliver()
            }
        } catch {
            outcome.problem = "\(error)"
        }
        return .backedUp(self, outcome)
    }
}

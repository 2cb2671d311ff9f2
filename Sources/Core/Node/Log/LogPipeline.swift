package import Environment
package import EtcdMessages
package import Primitives
package import Raft
package import RaftStorage

/// Collects the entries and state that Raft wants to write. One batch is written at a time. New entries are collected
/// for the next batch, so that they share one sync.
///
/// ```
///  Raft's rounds         collected for the next batch    batch being written      synced
///  entries, state    ->  entries, state, mark         -> LogBatch, mark        -> Raft.synced(mark)
///  messagesAfterSync ->  held                         -> heldInFlight          -> sent
/// ```
/// Votes and responses to vote requests and appends depend on state that may not be synced yet. They are held until the
/// newest batch at the time of their arrival is synced (ordering rule 1).
final class LogPipeline {
    /// The batch that the log thread is writing; nil when the thread is idle.
    private var inFlight: LogBatch?
    /// Messages to send once the batch in flight is synced.
    private var heldInFlight: [RaftMessage] = []

    private var entries: [RaftEntry] = []
    /// The newest state that is not in a batch yet. If only its commit index has changed, it needs no sync and waits
    /// for the next batch.
    private var hardState: HardState?
    /// A snapshot from the leader. The log continues after it.
    private var installation: SnapshotInstallation?
    /// The mark of the next batch; nil if there is nothing to sync.
    private var mark: SyncMark?
    /// The mark of the last added round; nil before the first.
    private var lastMark: SyncMark?
    /// The commit index at the last `syncCommitIndex`.
    private var awaitedCommitIndex = LogIndex.zero
    private var held: [RaftMessage] = []

    /// The state in the last batch, or in the log when it was opened.
    private var loggedHardState: HardState
    /// Term of the last synced state.
    private(set) var syncedTerm: Term
    /// Commit index of the last synced state.
    private(set) var syncedCommitIndex: LogIndex

    init(hardState: HardState) {
        loggedHardState = hardState
        syncedTerm = Term(hardState.term)
        syncedCommitIndex = LogIndex(hardState.commit)
    }

    var isWriting: Bool { inFlight != nil }

    /// Returns the last logged state, with a commit index that includes the given entry.
    ///
    /// - Parameter index: Index of a synced and committed entry.
    func hardState(committing index: LogIndex) -> HardState {
        var state = loggedHardState
        state.commit = max(state.commit, index.rawValue)
        return state
    }

    /// Adds the entries, state and messages of a round.
    ///
    /// - Parameter installation: The snapshot that the round starts with; nil if there is none.
    /// - Returns: The `messagesAfterSync` that may be sent at once: all of them if everything is synced, otherwise
    ///   none.
    func add(_ round: RaftEffects, _ installation: SnapshotInstallation?) -> [RaftMessage] {
        lastMark = round.mark
        if let hardState = round.hardState { self.hardState = hardState }
        if let installation {
            // The snapshot replaces all entries collected before.
            entries = []
            self.installation = installation
        }
        if round.mustSync {
            append(round.entries)
            mark = round.mark
        }
        if round.messagesAfterSync.isEmpty { return [] }
        if Canary.messagesBeforeSync.isChosen { return round.messagesAfterSync }
        if mark != nil {
            held += round.messagesAfterSync
        } else if inFlight != nil {
            heldInFlight += round.messagesAfterSync
        } else {
            return round.messagesAfterSync
        }
        return []
    }

    /// Makes a new commit index start a batch.
    func syncCommitIndex() {
        awaitedCommitIndex = LogIndex((hardState ?? loggedHardState).commit)
        if hardState != nil { mark = lastMark }
    }

    var isSyncingCommitIndex: Bool { syncedCommitIndex < awaitedCommitIndex }

    private func append(_ new: [RaftEntry]) {
        if entries.isEmpty {
            entries = new
            return
        }
        guard let first = new.first else { return }
        // A new leader may replace entries that have not been written yet.
        while let last = entries.last, last.index >= first.index { entries.removeLast() }
        entries += new
    }

    /// Returns the next batch to write; nil if a batch is in flight or nothing needs a sync.
    func takeBatch() -> LogBatch? {
        guard let mark, inFlight == nil else { return nil }
        let batch = LogBatch(entries: entries, hardState: hardState, mark: mark, installation: installation)
        inFlight = batch
        heldInFlight = held
        if let hardState { loggedHardState = hardState }
        entries = []
        hardState = nil
        installation = nil
        held = []
        self.mark = nil
        return batch
    }

    /// Completes the batch in flight. Returns it, with the messages that may now be sent.
    func synced(_ lastIndex: LogIndex) -> (batch: LogBatch, messages: [RaftMessage]) {
        guard let batch = inFlight, batch.lastIndex == lastIndex else {
            unreachable("the completed batch is not the one in flight")
        }
        syncedTerm = batch.mark.term
        syncedCommitIndex = LogIndex(loggedHardState.commit)
        defer {
            inFlight = nil
            heldInFlight = []
        }
        return (batch, heldInFlight)
    }
}

/// A write to the log, for the log thread.
package enum LogJob: Sendable {
    case batch(LogBatch)
    case snapshotRecord(SnapshotRecordJob)

    /// Writes and syncs. After a failure, the log must no longer be used (ordering rule 5).
    ///
    /// - Parameter stopwatch: Returns nanoseconds since an arbitrary start.
    package func run(disk: any Disk, writer: WALWriter, stopwatch: () -> UInt64 = { 0 }) -> JobResult {
        do throws(NodeError) {
            switch self {
            case .batch(let batch):
                return .logWritten(through: batch.lastIndex, try batch.write(to: writer, stopwatch: stopwatch))
            case .snapshotRecord(let job):
                return .snapshotRecorded(try job.run(disk: disk, writer: writer, stopwatch: stopwatch))
            }
        } catch {
            return .failed(error)
        }
    }
}

/// One write to the log: everything proposed since the last write, with a single sync.
package struct LogBatch: Sendable {
    package let entries: [RaftEntry]
    package let hardState: HardState?
    /// Identifies the entries and the state that are durable once this batch is synced.
    package let mark: SyncMark
    /// A snapshot from the leader. Its record is written before the batch, and its file replaces the store after the
    /// batch is synced.
    var installation: SnapshotInstallation?
    /// Index of the last entry of the log once this batch is written.
    package var lastIndex: LogIndex { mark.lastIndex }

    fileprivate func write(to writer: WALWriter, stopwatch: () -> UInt64) throws(NodeError) -> LogTiming {
        let start = stopwatch()
        try installation?.writeRecord(to: writer)
        var timing = LogTiming()
        do throws(WALError) {
            try writer.append(state: hardState, entries: entries)
            let written = stopwatch()
            try writer.sync()
            timing.writeNanoseconds = written &- start
            timing.syncNanoseconds = stopwatch() &- written
            timing.writtenByteCount = writer.writtenByteCount
        } catch {
            throw .log(error)
        }
        try installation?.replaceStoreFile(writer)
        return timing
    }
}

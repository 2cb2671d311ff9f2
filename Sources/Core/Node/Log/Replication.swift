internal import Apply
internal import Auth
internal import EtcdMessages
internal import MVCC
internal import Primitives
internal import Raft

/// Runs Raft: writes new entries to the log, exchanges messages with the other members, and applies committed entries.
///
/// ```
///  Raft.takeEffects ─┬─ messages ───────────────────> sent at once: appends, heartbeats, pre-votes
///                    ├─ committedEntries ───────────> applied; clients get their responses
///                    ├─ entries, state, mark ───────> LogPipeline ─> LogJob ─> logWritten ─> Raft.synced(mark)
///                    └─ messagesAfterSync ──────────> held until then: votes, responses to appends
/// ```
final class Replication: Component {
    private let state: NodeState
    var backups: BackupScheduler?
    private let clock: RaftClock
    private let proposals: Proposals
    private let backend: Backend
    private let quota: QuotaGuard
    private let reads: Reads
    private let watches: Watches
    private let leases: LeaseKeeper
    private let peers: Peers
    private let members: MemberChanges
    private let versions: ClusterVersions
    private let compactions: Compactions
    private let snapshotRecords: SnapshotRecords
    private let peerSnapshots: PeerSnapshots
    private let installer: SnapshotInstaller
    /// Whether an entry of the current round has made this member the sole voter.
    private var hasBecomeSoleVoter = false

    init(
        _ state: NodeState, clock: RaftClock, proposals: Proposals, backend: Backend, quota: QuotaGuard, reads: Reads,
        watches: Watches, leases: LeaseKeeper, peers: Peers, members: MemberChanges, versions: ClusterVersions,
        compactions: Compactions, snapshotRecords: SnapshotRecords, peerSnapshots: PeerSnapshots,
        installer: SnapshotInstaller
    ) {
        self.state = state
        self.clock = clock
        self.proposals = proposals
        self.backend = backend
        self.quota = quota
        self.reads = reads
        self.watches = watches
        self.leases = leases
        self.peers = peers
        self.members = members
        self.versions = versions
        self.compactions = compactions
        self.snapshotRecords = snapshotRecords
        self.peerSnapshots = peerSnapshots
        self.installer = installer
    }

    // MARK: Events

    /// Processes a Raft message from another member. Its contents are not trusted.
    func receive(_ message: RaftMessage) {
        // Snapshots arrive with their file, through `SnapshotInstaller`. A snapshot message without a file is invalid.
        guard clock.isRunning, message.to == state.memberID.rawValue, message.type != .snap,
            !state.applier.cluster.isRemoved(MemberID(message.from)), !installer.intercept(message)
        else { return }
        state.raft.step(message)
    }

    /// Handles the sync of the batch in flight.
    ///
    /// - Parameter lastIndex: The batch's `lastIndex`.
    func logWritten(through lastIndex: LogIndex) {
        let (batch, messages) = state.log.synced(lastIndex)
        state.raft.synced(batch.mark)
        if batch.installation != nil { installer.recorded() }
        members.logSynced()
        if !messages.isEmpty { sendSynced(messages) }
    }

    // MARK: Work

    /// Whether Raft's effects can be executed now. A single member can commit nothing before the batch in flight is
    /// synced, so its proposals are collected in Raft until then, unless earlier entries can be applied.
    private var canRun: Bool {
        !state.log.isWriting || !state.raft.isAlone || canResume || Canary.respondsBeforeSync.isChosen
    }

    /// Whether committed entries wait only for the next step.
    private var canResume: Bool { state.raft.log.isApplyPaused && !backend.isFull }

    var nextDeadline: UInt64 { (state.raft.hasEffects || canResume) && canRun ? 0 : .max }

    /// Executes Raft's effects. This continues while a batch is being written, except for messages that must wait for
    /// the sync.
    func step() {
        guard canRun else { return }
        if canResume { state.raft.resumeApplying() }
        // A new commit index alone starts no batch, because it needs no sync.
        if state.raft.hasEffects { execute(state.raft.takeEffects()) }
        guard !state.isStopped, let batch = state.log.takeBatch() else { return }
        if Canary.respondsBeforeSync.isChosen, state.isLeader { state.raft.synced(batch.mark) }
        state.emit(.log(.batch(batch)))
    }

    private func execute(_ round: RaftEffects) {
        if let lostIndex = round.lostIndex {
            state.stop(.acknowledgedEntriesLost(through: lostIndex, lastIndex: state.raft.log.lastIndex))
            return
        }
        if !round.messages.isEmpty { peers.send(round.messages) }
        let messages = state.log.add(round, round.snapshot.map { installer.installation(of: $0) })
        if !messages.isEmpty { sendSynced(messages) }
        apply(round.committedEntries)
        // The store does not show that the waiting entries are committed, and `--force-new-cluster` must keep them.
        // After a restart, a sole voter could not commit the removal of the other voter again.
        let hasWaitingEntries = backend.isFull || state.raft.log.isApplyPaused
        if exchange(&hasBecomeSoleVoter, with: false) || hasWaitingEntries { state.log.syncCommitIndex() }
        guard !state.isStopped else { return }
        reads.receive(round.readStates)
        peerSnapshots.request(for: round.snapshotRequests)
    }

    /// Sends messages that depend on this member's state and entries, which are synced (ordering rule 1).
    private func sendSynced(_ messages: [RaftMessage]) {
        for message in messages where message.term == state.raft.term.rawValue {
            assertAlways(state.raft.term <= state.log.syncedTerm, "the term of sent messages is synced")
            assertAlways(
                message.type != .appResp || message.reject || message.index <= state.raft.log.syncedIndex.rawValue,
                "only synced entries are acknowledged")
        }
        state.emit(.send(messages))
    }

    // MARK: Apply

    /// Applies entries until the backend is full or the time slice ends. No count could replace the stopwatch: the cost
    /// of an entry depends on its ranges, permissions and watchers, and on the pages in memory.
    private func apply(_ entries: [RaftEntry]) {
        var sliceEnd: UInt64?
        for entry in entries where !state.isStopped {
            guard !backend.isFull else {
                reached(.nodeApplyPaused)
                state.raft.pauseApplying()
                break
            }
            let start = state.measurements.stopwatch()
            if let sliceEnd, start >= sliceEnd {
                reached(.nodeApplyInterrupted)
                state.raft.pauseApplying()
                break
            }
            sliceEnd = sliceEnd ?? start + state.settings.applySliceNanoseconds
            do throws(ApplyError) {
                try apply(entry, start: start)
                compactions.keepPace(with: entry)
            } catch {
                state.stop(.apply(error))
            }
        }
        if !state.isStopped { compactLog() }
    }

    private func apply(_ entry: RaftEntry, start: UInt64) throws(ApplyError) {
        let revision = state.mvcc.currentRevision
        let request = proposals.takeRequest(of: entry)
        let outcome = try state.applier.apply(entry, request: request, records: proposals.recordAllowance)
        measure(outcome, of: entry, since: start)
        if state.mvcc.currentRevision > revision { watches.publishChanges() }
        backups?.applied(entry, hasChanges: state.mvcc.currentRevision > revision)
        state.raft.applied(through: LogIndex(entry.index))
        if let configuration = outcome.confState {
            state.raft.adopt(configuration)
            peers.membersChanged()
            hasBecomeSoleVoter = configuration.isSoleVoter(state.memberID)
        }
        snapshotRecords.applied(entry)
        if outcome.forcesSnapshot { snapshotRecords.forcedIndex = LogIndex(entry.index) }
        if outcome.operation == .clusterVersionSet || outcome.operation == .oldPut { versions.clusterVersionChanged() }
        if let error = outcome.reasonForSkipping(entry) {
            state.emit(.event(.entrySkipped(LogIndex(entry.index), error)))
        }
        if case .failure(.noSpace) = outcome.result { quota.entryLackedSpace() }
        if let change = outcome.userChange { state.emit(.event(.userChange(change))) }
        members.complete(outcome.requestID, outcome.result)
        leases.startClockIfLeading(entryTerm: Term(entry.term))
        // Respond to the client that changed the lease before the renewals that wait for the change.
        defer { if let change = outcome.leaseChange { leases.applied(change) } }
        guard let waiter = proposals.take(outcome.requestID) else { return }
        if let revision = outcome.physicalCompaction, case .client(let token) = waiter,
            outcome.result != .failure(.futureRev)
        {
            compactions.respond(token, outcome.result, afterCompactionOf: revision)
        } else {
            proposals.complete(waiter, outcome.result)
        }
    }

    private func measure(_ outcome: ApplyOutcome, of entry: RaftEntry, since start: UInt64) {
        let time = state.measurements.applied(outcome.operation, succeeded: outcome.succeeded, since: start)
        guard let time else { return }
        let response = outcome.result.map { SlowRequest.Response(revision: $0.revision, byteCount: $0.body.count) }
        let slow = SlowRequest(request: .entry(entry.data ?? []), nanoseconds: time, response: response)
        state.emit(.event(.slowRequest(slow)))
    }

    /// Compacts Raft's log up to the entries that slow followers may still need.
    private func compactLog() {
        guard !state.raft.isInstalling else { return }
        // No other member could need the entries.
        if state.raft.isAlone { return state.raft.compactLog(through: state.raft.log.appliedIndex) }
        // Usually there is nothing to remove. Detect that before copying the settings below.
        let appliedCount = state.raft.log.appliedIndex.rawValue - state.raft.log.compactedIndex.rawValue
        guard
            appliedCount > state.settings.snapshotCatchUpEntryCount
                || state.raft.logByteCount
                    > min(state.settings.catchUpByteCount, state.settings.transferCatchUpByteCount)
        else { return }
        let retention = LogRetention(settings: state.settings, neededIndex: peerSnapshots.neededIndex)
        state.raft.compactLog(through: retention.compactionIndex(of: state.raft.log))
    }
}

/// Determines how many applied entries Raft's log keeps in memory for slow followers.
///
/// ```
///   compacted     kept: limited by number of entries and by bytes     applied
///   ----+-----------------------------------------------------------------+-----
/// ```
/// A follower that needs earlier entries receives a snapshot. etcd limits only the number of entries (etcd v3.6
/// `server/etcdserver/server.go`, `compactRaftLog`): 5,000 entries of 1.5 MiB would take 7 GiB.
struct LogRetention {
    let settings: NodeSettings
    /// Last entry of the oldest snapshot that is scheduled, in transfer or was sent recently; nil if there is none. Its
    /// receiver needs the following entries next, so the log keeps more entries, but still within a limit.
    let neededIndex: LogIndex?

    private var entryLimit: UInt64 { settings.snapshotCatchUpEntryCount }
    private var byteLimit: Int {
        neededIndex == nil ? settings.catchUpByteCount : settings.transferCatchUpByteCount
    }

    /// Returns the index up to which the log can be compacted now; `compactedIndex` if nothing is to be removed.
    ///
    /// - Precondition: No snapshot is being installed. All applied entries after `compactedIndex` are then in the log.
    func compactionIndex(of log: RaftLog) -> LogIndex {
        // Removing entries moves the remaining ones. Wait until the limit is exceeded by an eighth.
        let heldCount = log.appliedIndex.rawValue - log.compactedIndex.rawValue
        // The entry limit comes from a flag, so a sum with it could overflow.
        let excessCount = heldCount - min(heldCount, entryLimit)
        let byteLimit = byteLimit
        guard excessCount > entryLimit / 8 || log.byteCount > byteLimit + byteLimit / 8 else {
            return log.compactedIndex
        }
        var index = log.compactedIndex
        var byteCount = log.byteCount
        for entry in log.entries(after: log.compactedIndex, through: log.appliedIndex) {
            let isBeyondCount = log.appliedIndex.rawValue - index.rawValue > entryLimit
            let isNeeded = neededIndex.map { index >= $0 } ?? false
            guard byteCount > byteLimit || (isBeyondCount && !isNeeded) else { break }
            byteCount -= entry.data?.count ?? 0
            index = LogIndex(entry.index)
        }
        return index
    }
}

/// Raft's clock: one tick per heartbeat interval.
final class RaftClock: Component {
    private let state: NodeState
    private let peers: Peers
    /// Whether the member participates in Raft. False until the initial corruption check has passed.
    private(set) var isRunning = false
    /// Time of the next tick, in nanoseconds of the monotonic clock.
    private var nextTick: UInt64
    /// Time until which the first election may be advanced; nil if it no longer may.
    private var advanceDeadline: UInt64?

    /// Time after the start in which the first election may be advanced, in nanoseconds.
    private static let advancePeriod: UInt64 = 5_000_000_000

    init(_ state: NodeState, peers: Peers) {
        self.state = state
        self.peers = peers
        nextTick = state.now + state.settings.heartbeatIntervalNanoseconds
    }

    /// Starts to participate in Raft. If this member is the only voter, it campaigns at once.
    func start() {
        isRunning = true
        if state.raft.configuration.isSoleVoter(state.memberID) {
            state.raft.campaign()
        } else if state.settings.advancesFirstElection {
            advanceDeadline = state.now + Self.advancePeriod
        }
    }

    /// Whether Raft needs ticks. A leader that is the only member has no followers for heartbeats and cannot lose its
    /// leadership.
    private var needsTicks: Bool { isRunning && !(state.raft.isAlone && state.isLeader) }

    var nextDeadline: UInt64 { needsTicks ? nextTick : .max }

    /// Advances Raft's clock by at most one tick. Missed ticks are dropped: after a pause of the process or the
    /// machine, they would exceed the election timeout at once and start a needless election (like Go's tickers, etcd
    /// v3.6 `server/etcdserver/raft.go`).
    func tick() {
        guard state.now >= nextTick else { return }
        let interval = state.settings.heartbeatIntervalNanoseconds
        nextTick += interval
        if nextTick <= state.now { nextTick = state.now + interval }
        if needsTicks { state.raft.tick() }
    }

    /// Shortens the wait for the first election once the member is connected to others. A follower without a leader
    /// then campaigns sooner than later in its life (`--initial-election-tick-advance`; etcd v3.6
    /// `server/etcdserver/server.go`, `adjustTicks`).
    func step() {
        guard let deadline = advanceDeadline, peers.connectionCount > 1 else { return }
        advanceDeadline = nil
        guard state.now < deadline else { return }
        // Leave two ticks for a leader's heartbeat to arrive.
        for _ in 0..<max(0, state.settings.electionTickCount - 2) where state.raft.role == .follower {
            state.raft.tick()
        }
    }
}

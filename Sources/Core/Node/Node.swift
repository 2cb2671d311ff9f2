package import Apply
package import Auth
package import EtcdMessages
package import MVCC
package import Primitives
internal import Raft
package import Store

/// The core of one member. It connects Raft, the log, the store and the clients under the ordering rules.
///
/// Callers report events to the components (`node.proposals.propose(...)`, `node.reads.range(...)`), to `receive`,
/// `complete` and `tick`. Then they take the resulting effects and execute them. The core has no threads, clocks or
/// files. A simulation can therefore run it too, and delay or lose any effect.
///
/// A write takes these steps: `Proposals` appends it to Raft's log. When the log thread is idle, it receives all
/// proposals since the last sync as one batch (group commit). Then Raft commits the entry. `Replication` applies it at
/// once, and an effect sends the client's response. The backend commit follows later, then a snapshot record.
package final class Node {
    package let state: NodeState
    package let peers: Peers
    package let peerRequests: PeerRequests
    private let leaderRequests: LeaderRequests
    package let peerSnapshots: PeerSnapshots
    package let snapshotInstaller: SnapshotInstaller
    package let leadership: Leadership
    package let members: MemberChanges
    package let versions: ClusterVersions
    package let proposals: Proposals
    package let clientProposals: ClientProposals
    package let quota: QuotaGuard
    package let reads: Reads
    package let longRanges: LongRanges
    package let rangeStreams: RangeStreams
    package let hashes: Hashes
    package let statistics: Statistics
    package let watches: Watches
    package let leases: LeaseKeeper
    package let users: Users
    package let backend: Backend
    package let indexCheckpoints: IndexCheckpoints
    /// Nil if backups are off.
    package let backups: BackupScheduler?
    package let defragmentation: Defragmentation
    package let clientSnapshots: ClientSnapshots
    private let clock: RaftClock
    private let readOnlyTxns: ReadOnlyTxns
    private let leaseLists: LeaseLists
    private let compactions: Compactions
    private let corruptionChecks: CorruptionChecks
    private let snapshotRecords: SnapshotRecords
    private let replication: Replication
    /// All components, in the order of their steps.
    private let components: [any Component]
    /// The earliest deadline of all components at the last call of `nanosecondsToNextWork`; 0 if there was a round
    /// since.
    private var nextDeadline: UInt64 = 0
    /// Whether the member must compare its keys with those of the other members before it starts.
    private let needsInitialCheck: Bool

    /// - Parameters:
    ///   - snapshotIndex: Index of the newest snapshot record in the log.
    ///   - forcedSnapshotIndex: Index of an entry that requires a snapshot at once; nil if there is none.
    ///   - isNew: Whether this start created the log. There are no keys to compare then.
    init(_ state: NodeState, snapshotIndex: LogIndex, forcedSnapshotIndex: LogIndex?, isNew: Bool) {
        self.state = state
        needsInitialCheck = state.settings.checksCorruptionAtStart && !isNew
        peers = Peers(state)
        peerRequests = PeerRequests(state)
        leaderRequests = LeaderRequests(state, peerRequests: peerRequests)
        clock = RaftClock(state, peers: peers)
        leadership = Leadership(state, peers: peers)
        backend = Backend(state)
        indexCheckpoints = IndexCheckpoints(state, backend: backend)
        backups = state.settings.backups.map { [backend] in BackupScheduler(state, backend: backend, settings: $0) }
        defragmentation = Defragmentation(state, backend: backend)
        snapshotRecords = SnapshotRecords(state, lastIndex: snapshotIndex, forcedIndex: forcedSnapshotIndex)
        clientSnapshots = ClientSnapshots(state, backend: backend)
        peerSnapshots = PeerSnapshots(state, backend: backend)
        snapshotInstaller = SnapshotInstaller(state, clock: clock)
        proposals = Proposals(state, leadership: leadership)
        quota = QuotaGuard(state, backend: backend, proposals: proposals)
        compactions = Compactions(state, backend: backend, proposals: proposals)
        longRanges = LongRanges(state)
        readOnlyTxns = ReadOnlyTxns(state)
        reads = Reads(state, leadership: leadership, longRanges: longRanges, txns: readOnlyTxns)
        clientProposals = ClientProposals(state, proposals: proposals, reads: reads)
        rangeStreams = RangeStreams(state, reads: reads)
        hashes = Hashes(state)
        statistics = Statistics(state)
        watches = Watches(state)
        leaseLists = LeaseLists(state)
        leases = LeaseKeeper(
            state, proposals: proposals, reads: reads, leaderRequests: leaderRequests, lists: leaseLists)
        users = Users(
            state, proposals: proposals, reads: reads, leadership: leadership,
            tokenForms: TokenForms(state, peers: peers, peerRequests: peerRequests))
        members = MemberChanges(
            state, peers: peers, leadership: leadership, leaderRequests: leaderRequests, reads: reads)
        versions = ClusterVersions(
            state, proposals: proposals, reads: reads, peerRequests: peerRequests, snapshotRecords: snapshotRecords)
        let publication = Publication(state, proposals: proposals, versions: versions)
        corruptionChecks = CorruptionChecks(
            state, clock: clock, proposals: proposals, reads: reads, peerRequests: peerRequests)
        replication = Replication(
            state, clock: clock, proposals: proposals, backend: backend, quota: quota, reads: reads, watches: watches,
            leases: leases, peers: peers, members: members, versions: versions, compactions: compactions,
            snapshotRecords: snapshotRecords, peerSnapshots: peerSnapshots, installer: snapshotInstaller)
        replication.backups = backups
        let all: [(any Component)?] = [
            // Time, and work that leads to proposals.
            clock, peers, leadership, proposals, clientProposals, leases, leaderRequests, corruptionChecks,
            SpaceManager(state, proposals: proposals, defragmentation: defragmentation),
            // Writes the proposals to the log, and applies committed entries.
            replication,
            // Work that depends on applied entries.
            compactions, reads, state.responses, longRanges, readOnlyTxns, rangeStreams, clientSnapshots, peerSnapshots,
            backups,
            backend, defragmentation,
            snapshotRecords, snapshotInstaller, versions, publication, members, watches, users, indexCheckpoints,
            statistics, leaseLists, hashes,
        ]
        components = all.compactMap(\.self)
    }

    // MARK: State

    package var settings: NodeSettings { state.settings }
    package var memberID: MemberID { state.memberID }
    package var clusterID: ClusterID { state.clusterID }
    package var etcdVersion: EtcdVersion { state.etcdVersion }
    package var measurements: NodeMeasurements { state.measurements }
    // Other modules read further parts of Raft through `state`. A property here would copy all of Raft for each read.
    package var term: Term { state.raft.term }
    package var appliedIndex: LogIndex { state.raft.log.appliedIndex }
    package var applier: Applier { state.applier }
    package var store: Store { state.store }
    package var mvcc: MVCCStore { state.mvcc }
    package var responses: ResponseBudget { state.responses }
    /// The current leader; `MemberID.none` if it is unknown.
    package var leader: MemberID { state.raft.leader }
    package var hasLeader: Bool { state.hasLeader }
    package var isLeader: Bool { state.isLeader }
    package var isLearner: Bool { state.isLearner }
    /// Time of the last `tick`, in nanoseconds of the monotonic clock.
    package var now: UInt64 { state.now }
    package var isStopped: Bool { state.isStopped }

    /// Drops a request that has ended from all queues, without a response. No limit counts it any longer, so such
    /// requests could otherwise fill the memory. A proposal is still applied.
    package func cancel(_ token: RequestToken) {
        for component in components { component.cancel(token) }
    }

    /// Sets the function that returns the name of a request's client. Clients share jobs and memory.
    package func nameClients(with name: @escaping (RequestToken) -> String) { state.clientName = name }

    /// Sets the function that returns the name of a request's connection. A client's connections take turns when its
    /// streams wait for memory.
    package func nameConnections(with name: @escaping (RequestToken) -> String) { state.connectionName = name }

    /// Identifies the sender of a request by its token.
    package func sender(token: Bytes?) -> Sender { users.sender(token: token) }

    /// Checks that the sender of a request may send it, before the request is executed. Most requests are checked at
    /// their execution instead.
    package func check(_ request: @autoclosure () -> AuthorizedRequest, _ sender: Sender) throws(EtcdError) {
        try state.check(request(), sender)
    }

    // MARK: Events

    /// Starts the member. The next `takeEffects` returns its first effects.
    package func start() {
        guard !state.applier.cluster.isRemoved(memberID) else { return state.stop(.removed) }
        // Also without peers: removed members that return must learn of their removal, or they could form a second
        // cluster.
        peers.membersChanged()
        defragmentation.beginIfWorthwhile()
        if !needsInitialCheck || !corruptionChecks.startInitialCheck() { clock.start() }
    }

    /// Sets the wall clock, which may jump, in nanoseconds since 1970. `tick` advances it.
    package func setUnixTime(nanoseconds: Int64) { state.setUnixTime(nanoseconds: nanoseconds) }

    /// Advances the time. Must be called after each wait, before the events that ended it, and at least every
    /// `nanosecondsToNextWork`.
    package func tick(now: UInt64) {
        assertAlways(now >= state.now, "time never decreases")
        state.now = now
        leases.advanceClock()
        users.advanceClock()
        guard now >= nextDeadline else { return }
        for component in components { component.tick() }
    }

    /// Processes a Raft message from another member. Its contents are not trusted.
    package func receive(_ message: RaftMessage) { replication.receive(message) }

    /// Handles the result of a job.
    package func complete(_ result: JobResult) {
        measurements.jobs.record(result)
        switch result {
        case .logWritten(let lastIndex, _):
            replication.logWritten(through: lastIndex)
            replaceStoreIfPossible()
        case .snapshotRecorded: snapshotRecords.written()
        case .committed(let outcome, _):
            store.finishCommit(outcome)
            defragmentation.committed()
            snapshotRecords.writeIfNeeded()
            replaceStoreIfPossible()
        case .rangeRead(let job, let error): longRanges.read(job, error)
        case .charge(let id, let event): responses.handle(event, id)
        case .rangeChunkRead(let job, let error): rangeStreams.read(job, error)
        case .txnRead(let job, let error): readOnlyTxns.read(job, error)
        case .historyRead(let job, let result): watches.read(job, result)
        case .compactionRead(let scan, let result): compactions.read(scan, result)
        case .prefixesRead(let token, let response): statistics.computed(token, response)
        case .leaseListSorted(let token, let response): leaseLists.sorted(token, response)
        case .hashed(let job, let result, _):
            switch job.kind {
            case .keys(let job): mvcc.release(job)
            case .backend(let job): mvcc.release(job)
            }
            if job.token == CorruptionChecks.token {
                corruptionChecks.hashed(result)
            } else {
                hashes.hashed(job.token, result)
            }
        case .snapshotRead(let token, let result): clientSnapshots.read(token, result)
        case .passwordHashed(let number, let outcome): users.completed(number, outcome)
        case .snapshotPrepared(let prepared): snapshotInstaller.prepared(prepared)
        case .indexSaved(let error): indexCheckpoints.written(error)
        case .backedUp(let job, let outcome): backups?.completed(job, outcome)
        case .disposed: break
        // No response that depends on the job is sent (ordering rule 5).
        case .failed(let error): state.stop(error)
        }
    }

    private func replaceStoreIfPossible() {
        guard snapshotInstaller.replaceStore() else { return }
        for component in components { component.storeReplaced() }
    }

    // MARK: Effects

    /// Returns all effects since the last call, in the order in which they must be executed.
    package func takeEffects() -> [NodeEffect] {
        updateLeadership()
        for component in components where !state.isStopped { component.step() }
        // Write the proposals of the last components in this round.
        updateLeadership()
        if !state.isStopped { replication.step() }
        nextDeadline = 0
        return state.takeEffects()
    }

    private func updateLeadership() {
        guard !state.isStopped, leadership.update() else { return }
        for component in components { component.leaderChanged() }
    }

    /// Returns the time in nanoseconds until `takeEffects` has work again, if no event arrives before. The shell may
    /// sleep that long.
    package func nanosecondsToNextWork(max longest: UInt64) -> UInt64 {
        // After a stop, the deadlines of the components remain in the past.
        if !state.effects.isEmpty || isStopped { return 0 }
        nextDeadline = components.reduce(.max) { min($0, $1.nextDeadline) }
        return nextDeadline <= state.now ? 0 : min(longest, nextDeadline - state.now)
    }

    /// Writes the commit index to the log, which normally waits for the next entries. If the store is lost,
    /// `--force-new-cluster` keeps only the entries up to that index.
    package func syncCommitIndex() { state.log.syncCommitIndex() }

    package var isSyncingCommitIndex: Bool { state.log.isSyncingCommitIndex }

    /// Closes the store's file. Changes that are not committed to it are in the log.
    package func close() {
        store.close()
        snapshotInstaller.close()
    }
}

internal import Apply
internal import ClientAPI
internal import Environment
internal import EtcdMessages
internal import HTTPMessages
internal import Node
internal import Primitives
internal import Raft
internal import RaftStorage
internal import Replica
internal import SimulatedPlatform
internal import Store
internal import Synchronization

/// A member on a simulated machine. It runs the same `Replica` as the server, in an environment whose work the
/// simulation executes step by step.
///
/// A real member has separate threads for the log, the backend file and long reads. Here each of them is a queue, and
/// the simulation selects the one that executes the next step.
final class SimulatedMember {
    let disk: SimulatedDisk
    let clock: SimulatedClock
    let settings: NodeSettings
    private let replica: Replica
    /// Only read, by checkers and for the choice of faults. All input passes through `replica`.
    let node: Node
    var lockCallCount: Int { replica.services.lockCallCount }
    var admission: Admission { replica.services.admission }
    let transport: SimulatedTransport
    /// Nil if the transport calls the services directly.
    let frontEnds: SimulatedFrontEnds?
    private let writer: WALWriter
    /// Jobs of the log. A completion is not reported to the core if a canary has already reported it.
    private var logJobs: [(job: LogJob, isReported: Bool)] = []
    private var commit: CommitJob?
    /// True if `commit` is set. Testing `commit` itself would copy it after every event.
    private var isCommitting = false
    private var reads: [ReadJob] = []
    private let releases = JobResults()
    private var installerJobs: [InstallJob] = []
    private var passwordJobs: [PasswordJob] = []
    let healthResponses = HTTPResponses()
    let peerResponses = HTTPResponses()
    /// Revocations that have not been taken yet.
    private var revocations: [Revocation] = []
    private var lateTransactions: [(index: UInt64, txn: TxnRequest)] = []
    /// Applied entries that have not been taken yet, in order.
    private var appliedEntries: [RaftEntry] = []
    private var outgoing = Outgoing()
    private(set) var isReady = false
    private(set) var servesProbes = false
    /// The error that stopped the member; nil while it runs.
    private(set) var stopError: NodeError?
    /// Virtual time of the cluster in nanoseconds since which the member rejects new calls.
    var drainTime: UInt64?
    /// True after a requested shutdown. The process then only completes the jobs in its queues.
    private(set) var isExiting = false
    /// True until the member stops or exits.
    var isRunning: Bool { stopError == nil && !isExiting }
    var acceptsCalls: Bool { !transport.isDraining }
    /// The backend file before the start, which can commit to it; nil if there was none, or after the audit.
    var storeBeforeStart: SimulatedDisk.KeptContents?
    var shutdown = ShutdownChecker()
    var logSize = LogSizeChecker()

    /// Duration of a start, in nanoseconds. It ensures that no two processes of a member start at the same time.
    private static let startNanoseconds: UInt64 = 1000
    /// Duration of each entry by the node's stopwatch, in nanoseconds.
    static let entryNanoseconds: UInt64 = 1000

    /// Starts a member on a disk, as a new process does.
    init(
        disk: SimulatedDisk, clock: SimulatedClock, settings: NodeSettings, frontEndCount: Int = 1,
        gateway: SimulatedGateway.Share = .init(),
        services: EtcdServicesSettings = EtcdServicesSettings()
    ) throws(NodeError) {
        self.disk = disk
        self.clock = clock
        self.settings = settings
        storeBeforeStart = disk.kept(settings.storePath)
        clock.advance(nanoseconds: Self.startNanoseconds)
        let opened = try Node.open(
            disk: disk, settings: settings, monotonicNanoseconds: clock.monotonicNanoseconds(),
            unixNanoseconds: clock.unixNanoseconds())
        node = opened.node
        node.measurements.stopwatch = { [unowned node] in node.store.appliedIndex.rawValue * Self.entryNanoseconds }
        writer = opened.writer
        transport = SimulatedTransport(clock: clock, gateway: gateway)
        frontEnds =
            frontEndCount > 1
            ? SimulatedFrontEnds(count: frontEndCount, transport: transport, seed: clock.monotonicNanoseconds()) : nil
        let calls: any FrontEnd.Transport = frontEnds?.shared ?? transport
        var serviceSettings = services
        serviceSettings.reportedRequestNanoseconds = .max
        serviceSettings.acceptsCommonNames = true
        replica = Replica(
            node: opened.node,
            services: EtcdServices(
                node: opened.node,
                transports: Transports(grpc: calls, certificates: calls, gateway: transport.gateway?.transport),
                settings: serviceSettings, post: { [releases] in releases.add($0) }))
        // The backend file must be valid at every start, whatever happened before.
        do throws(StoreError) {
            try node.store.check()
        } catch {
            throw .store(error)
        }
        // The entries applied while opening the member are reported too.
        let log = node.state.raft.log
        appliedEntries = Array(log.entries(after: log.compactedIndex, through: log.appliedIndex))
        replica.start(in: self)
        takeEffects()
    }

    // MARK: Events

    /// Queues with work.
    var runnableActors: [Actor] {
        Actor.allCases.filter { isRunnable($0) }
    }

    /// Returns whether a queue has work.
    func isRunnable(_ actor: Actor) -> Bool {
        guard stopError == nil else { return false }
        return switch actor {
        case .log: !logJobs.isEmpty
        case .store: isCommitting
        case .reader: !reads.isEmpty
        case .installer: !installerJobs.isEmpty
        case .passwords: !passwordJobs.isEmpty
        case .clients: !transport.unread.isEmpty
        }
    }

    var readJobCount: Int { reads.count }

    /// The batch that is written to the log next; nil if the next job is another one or there is none.
    var nextBatch: LogBatch? {
        if case .batch(let batch)? = logJobs.first?.job { batch } else { nil }
    }

    /// True if the next job of the log records a snapshot that the member created.
    var savesSnapshotNext: Bool {
        if case .snapshotRecord? = logJobs.first?.job { true } else { false }
    }

    /// Executes one step of a queue: writes a batch, executes one disk operation of a commit, or completes a long read.
    ///
    /// - Returns: The batch that was written to the disk; nil if there was none.
    @discardableResult
    func run(_ actor: Actor) -> LogBatch? {
        var written: LogBatch?
        switch actor {
        case .log: written = runLog()
        case .store: if let result = stepStore() { complete(result) }
        case .reader: complete(reads.removeFirst().run())
        case .installer: complete(installerJobs.removeFirst().run(disk: disk))
        case .passwords:
            var entropy = SeededEntropy(seed: clock.monotonicNanoseconds())
            complete(passwordJobs.removeFirst().run(hasher: SimulatedPasswordHasher(), entropy: &entropy))
        case .clients: transport.unread.read { _ in true }
        }
        takeEffects()
        return written
    }

    /// Runs the reader. Checks the range streams before their next slices, which can wait behind many others.
    func runReader() throws(SimulationFailure) {
        complete(reads.removeFirst().run())
        try checkRangeStreams()
        takeEffects()
    }

    private func runLog() -> LogBatch? {
        let (job, isReported) = logJobs.removeFirst()
        var result = job.run(disk: disk, writer: writer)
        guard case .batch(let batch) = job else {
            complete(result)
            return nil
        }
        if case .failed = result {
            guard Canary.syncErrorsAreIgnored.isChosen else {
                complete(result)
                return nil
            }
            result = .logWritten(through: batch.lastIndex, LogTiming())
        }
        if isReported { complete(result) }
        return batch
    }

    /// Executes one disk operation of the commit in progress.
    ///
    /// - Returns: The result to report to the core; nil if the commit is not completed.
    func stepStore() -> JobResult? {
        guard var running = commit.take() else { return nil }
        isCommitting = false
        if let result = running.step() { return result }
        commit = running
        isCommitting = true
        return nil
    }

    func advance(nanoseconds: UInt64) {
        // The core first receives the time up to now, as in a real member after each round. Otherwise past events would
        // seem to happen later.
        replica.handle(.tick(now: clock.monotonicNanoseconds()))
        clock.advance(nanoseconds: nanoseconds)
        replica.handle(.tick(now: clock.monotonicNanoseconds()))
        takeEffects()
    }

    /// Reports the current time to the core.
    func tick() {
        noteTime()
        takeEffects()
    }

    /// Reports the current time to the core without taking its effects. The following call of `step` takes them.
    func noteTime() {
        guard isRunning else { return }
        replica.handle(.tick(now: clock.monotonicNanoseconds()))
    }

    /// Passes an event to the core, and takes its effects.
    func handle(_ input: ReplicaInput) {
        guard isRunning else { return }
        if case .shutdownRequested = input { shutdown.requested(node) }
        replica.handle(input)
        takeEffects()
    }

    private func complete(_ result: JobResult) {
        if !isExiting { replica.handle(.completed(result)) }
    }

    /// Takes the effects of earlier events.
    func step() {
        if isRunning { takeEffects() }
    }

    /// Returns the output for other members since the last call.
    func takeOutgoing() -> Outgoing {
        defer { outgoing = Outgoing() }
        return outgoing
    }

    var hasAppliedEntries: Bool { !appliedEntries.isEmpty }

    /// Returns the entries applied since the last call, in order.
    func takeAppliedEntries() -> [RaftEntry] {
        if appliedEntries.isEmpty { return [] }
        defer { appliedEntries = [] }
        return appliedEntries
    }

    // MARK: Output

    /// Returns the transactions that the member proposed after their calls, since the last call of this function.
    func takeLateTransactions() -> [(index: UInt64, txn: TxnRequest)] { exchange(&lateTransactions, with: []) }

    /// Returns the lease revocations that the member itself proposed since the last call. In the log, they are after
    /// all proposals of clients.
    func takeRevocations() -> [Revocation] {
        if revocations.isEmpty { return [] }
        defer { revocations = [] }
        return revocations
    }

    /// Runs the read jobs up to a search of the history, if watches wait for one. Returns false if there is none.
    func finishHistoryJob() -> Bool {
        guard stopError == nil, let last = reads.lastIndex(where: { if case .history = $0 { true } else { false } })
        else { return false }
        for _ in 0...last { run(.reader) }
        return true
    }

    /// Runs until the member is ready for clients and has applied its log.
    func settle() {
        for _ in 0..<10_000 where !isReady && stopError == nil {
            if let actor = runnableActors.first { run(actor) } else { advance(nanoseconds: 1_000_000) }
        }
    }

    /// Returns the hash at a revision, as another member would receive it. All pending long reads are executed
    /// immediately.
    func hashNow(revision: Int64) throws(SimulationFailure) -> KeyspaceHash {
        let request = PeerRequest.Kind.hashKV(revision: revision)
        let number = UInt64.max
        receive(request.httpRequest(clusterID: node.clusterID), number)
        while runnableActors.contains(.reader) { run(.reader) }
        guard let response = peerResponses.take(number) else {
            throw SimulationFailure("no response to a hash request")
        }
        let result = request.result(status: response.status, body: response.body)
        guard case .success(.hashKV(let hash)) = result else {
            throw SimulationFailure("the hash at revision \(revision) failed: \(result)")
        }
        return hash
    }

    /// Closes the files. Data that is not written yet is lost, as in a crash.
    func close() {
        node.close()
        writer.close()
    }

    /// Removes all log segments except the last.
    private func loseSegments() {
        let directory = settings.logDirectory
        let names = ((try? disk.list(directory)) ?? []).filter { $0.hasSuffix(".wal") }
        for name in names.dropLast() { try? disk.remove("\(directory)/\(name)") }
        try? disk.syncDirectory(directory)
    }

    /// Records the lease revocations and transactions that the member proposed outside of a call. Only a leader does
    /// this.
    func noteOwnProposals(after index: LogIndex) {
        guard node.state.raft.role == .leader else { return }
        guard index >= node.state.raft.log.compactedIndex, index < node.state.raft.log.lastIndex else { return }
        let log = node.state.raft.log
        for entry in log.entries(after: index, through: log.lastIndex) {
            switch (try? InternalRaftRequest(decoding: entry.data ?? []))?.operation {
            case .leaseRevoke(let revoke):
                revocations.append(Revocation(id: LeaseID(revoke.id), index: entry.index, term: entry.term))
            case .txn(let txn): lateTransactions.append((entry.index, txn))
            default: break
            }
        }
    }

    /// Records the entries applied in this round. They are either still in the log or in `waiting`, the log's entries
    /// before the round.
    private func noteApplied(after index: LogIndex, waiting: [RaftEntry]) {
        let last = node.state.raft.log.appliedIndex.rawValue
        guard last > index.rawValue else { return }
        appliedEntries += waiting.prefix { $0.index <= last }
        let log = node.state.raft.log
        let noted = max(index.rawValue + UInt64(waiting.count), log.compactedIndex.rawValue)
        guard noted < last else { return }
        appliedEntries += log.entries(after: LogIndex(noted), through: LogIndex(last))
    }

    /// Advances the calls of clients. Returns false if there was nothing to do.
    func deliverCalls() -> Bool {
        (frontEnds?.step(replica.services) ?? transport.deliver(to: replica.services))
            || transport.gateway?.step(replica.services) == true
    }

    func takeEffects() {
        repeat { takeNodeEffects() } while deliverCalls() || releases.deliver(to: replica) || reportDrained()
        if isRunning, transport.isDraining { shutdown.stepped(node, transport) }
    }

    /// Notifies the core of the progress of a drain. Returns false if there was nothing to report.
    private func reportDrained() -> Bool {
        guard isRunning, transport.isDraining, transport.hasOnlyRenewals else { return false }
        if shutdown.onlyRenewalsLeft() {
            replica.handle(.onlyRenewalsLeft)
            return true
        }
        guard transport.openCalls.isEmpty, shutdown.drained(node) else { return false }
        replica.handle(.clientsDrained)
        return true
    }

    func nanosecondsToNextWork(max longest: UInt64) -> UInt64 {
        isExiting ? longest : replica.nanosecondsToNextWork(max: longest)
    }

    private func takeNodeEffects() {
        guard isRunning else { return }
        // While a snapshot is being installed, the log starts after the applied index.
        let (applied, last) = (
            max(node.state.raft.log.appliedIndex, node.state.raft.log.compactedIndex), node.state.raft.log.lastIndex
        )
        // The entries are copied: a retained slice would cause the next append to copy the whole log.
        let waiting = applied < last ? Array(node.state.raft.log.entries(after: applied, through: last)) : []
        replica.step(in: self)
        noteOwnProposals(after: last)
        noteApplied(after: applied, waiting: waiting)
    }
}

extension SimulatedMember: ReplicaEnvironment {
    func run(_ job: LogJob) {
        switch job {
        case .batch(let batch):
            let canary = node.state.raft.role == .leader ? Canary.leadersCommitEarly : Canary.followersRespondEarly
            logJobs.append((job, isReported: !canary.isChosen))
            if canary.isChosen { complete(.logWritten(through: batch.lastIndex, LogTiming())) }
        case .snapshotRecord:
            // This simulates a power failure after the segments were removed and before the snapshot was saved.
            if Canary.segmentsRemovedEarly.isChosen { return loseSegments() }
            logJobs.append((job, isReported: true))
        }
    }

    func run(_ job: CommitJob) {
        commit = job
        isCommitting = true
    }

    func run(_ job: ReadJob) { reads.append(job) }
    func run(_ job: BackupJob) { unreachable("no simulation enables backups") }
    func run(_ job: PasswordJob) { passwordJobs.append(job) }
    func run(_ job: InstallJob) { installerJobs.append(job) }
    func send(_ messages: [RaftMessage]) { outgoing.messages += messages }

    func sendSnapshot(_ snapshot: StoreSnapshot, _ message: RaftMessage, to member: MemberID, _ token: RequestToken) {
        outgoing.snapshots.append((member, message, snapshot, token))
    }

    func send(_ request: PeerRequest) { outgoing.requests.append(request) }
    func cancelPeerRequests(_ numbers: [UInt64]) { outgoing.cancelledRequests += numbers }
    func serveProbes() { servesProbes = true }
    func replicaIsReady() { isReady = true }

    func drainClients() {
        transport.isDraining = true
        shutdown.drainBegan(node)
    }

    func replicaStopped(_ error: NodeError?) {
        stopError = error
        isExiting = error == nil
        if isExiting { shutdown.ended(node) }
    }

    // The simulated network determines the connections from the members that are running.
    func connect(to peers: [Peer], removed: [MemberID]) {}
    func report(_ event: NodeEvent) {}
}

extension SimulatedMember {
    /// The queues of a member.
    enum Actor: Int, CaseIterable {
        case log, store, reader, installer, passwords
        /// The clients read the large messages that the transport holds.
        case clients
    }

    /// Messages, snapshots and requests for other members.
    struct Outgoing {
        var messages: [RaftMessage] = []
        var snapshots: [(to: MemberID, message: RaftMessage, snapshot: StoreSnapshot, token: RequestToken)] = []
        var requests: [PeerRequest] = []
        var cancelledRequests: [UInt64] = []
    }

    /// A lease revocation that the member itself proposed.
    struct Revocation {
        var id: LeaseID
        var index: UInt64
        var term: UInt64
    }
}

/// Results for a node, which can be added on any thread.
final class JobResults: Sendable {
    private let results = Mutex<[JobResult]>([])

    func add(_ result: JobResult) { results.withLock { $0.append(result) } }

    /// Passes all results to the member. Returns false if there were none.
    func deliver(to replica: Replica) -> Bool {
        let taken = results.withLock { exchange(&$0, with: []) }
        for result in taken { replica.handle(.completed(result)) }
        return !taken.isEmpty
    }
}

/// Responses to other members or operators. `HTTPCall` requires that they can be added on any thread.
final class HTTPResponses: Sendable {
    private let responses = Mutex<[(number: UInt64, response: HTTPResponse)]>([])

    func add(_ number: UInt64, _ response: HTTPResponse) {
        responses.withLock { $0.append((number, response)) }
    }

    /// Removes and returns the response with this number.
    func take(_ number: UInt64) -> HTTPResponse? {
        responses.withLock { responses in
            responses.firstIndex { $0.number == number }.map { responses.remove(at: $0).response }
        }
    }

    func takeAll() -> [(number: UInt64, response: HTTPResponse)] {
        responses.withLock { responses in
            defer { responses = [] }
            return responses
        }
    }
}

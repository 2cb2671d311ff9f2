internal import Apply
internal import ClientAPI
internal import Edge
internal import Environment
internal import EtcdMessages
internal import GRPCCore
internal import HTTP
internal import Logging
internal import Node
internal import PeerTransport
internal import Platform
internal import Primitives
internal import Raft
internal import RaftStorage
internal import Replica
internal import Store
internal import Synchronization

/// The thread that owns a member. It delivers clients' calls and the events of other threads, and passes the member's
/// jobs and messages to those threads.
///
/// While it waits, the front ends pass calls to the member: on this thread if there is only one.
final class ReplicaLoop {
    /// The state of the clients' connections during a shutdown.
    private enum Drain {
        case notRequested, requested, inProgress, onlyRenewals, complete
    }

    private let replica: Replica
    private let peers: PeerTransport
    private let frontEnds: any FrontEnds
    private let gateway: GatewayTransport
    /// Time in nanoseconds for the gateway's events in one iteration.
    private let gatewayTurnNanoseconds: UInt64
    private let acceptor: Acceptor
    private let http: HTTPServer
    private let probes: MetricsPort?
    private let clientListeners: [ClientListener]
    private let mailbox: LoopMailbox
    private let clock: RealClock
    private let logger: Logger
    private let whenReady: () -> Void
    private let logThread: LogThread
    private let storeThread: Worker<CommitJob>
    private let readThread: Worker<ReadJob>
    /// Short reads have their own threads, because a hash can take many seconds.
    private let rangeThreads: [Worker<ReadJob>]
    private var nextRangeThread = 0
    /// One for each front end, like the threads for ranges.
    private let passwordThreads: [Worker<PasswordJob>]
    private var nextPasswordThread = 0
    private let backupThread: BackupThread?
    private let installThread: Worker<InstallJob>
    private var drain = Drain.notRequested
    /// Nil until the member has stopped.
    private var outcome: Result<Void, NodeError>?
    private var compactionLog: CompactionLog
    private var clusterLog: ClusterLog
    private var saturationLog: SaturationLog
    private var eventLog: EventLog
    /// The last known leader.
    private var lastLeader = MemberID.none
    private let certificates: EndpointCertificates
    /// Time of the next check whether certificates expire, in nanoseconds on the monotonic clock.
    private var nextCertificateCheck: UInt64 = 0
    private static let certificateCheckNanoseconds: UInt64 = 3_600_000_000_000

    /// Maximum time that the loop sleeps without events.
    private static let maxSleepNanoseconds: UInt64 = 60_000_000_000
    /// The same while clients are drained. The end of connections does not wake the loop.
    private static let maxDrainSleepNanoseconds: UInt64 = 10_000_000

    init(
        node: Node, peers: PeerTransport, writer: WALWriter, disk: any Disk, frontEnds: any FrontEnds, http: HTTPServer,
        acceptor: Acceptor, probes: MetricsPort?, clientListeners: [ClientListener], mailbox: LoopMailbox,
        configuration: ServerConfiguration,
        certificates: EndpointCertificates, services serviceSettings: EtcdServicesSettings, clock: RealClock,
        whenReady: @escaping () -> Void
    ) {
        let servers = frontEnds.servers
        self.peers = peers
        self.frontEnds = frontEnds
        self.acceptor = acceptor
        self.clientListeners = clientListeners
        self.clock = clock
        self.http = http
        self.probes = probes
        self.mailbox = mailbox
        self.whenReady = whenReady
        self.certificates = certificates
        logger = configuration.logger
        compactionLog = CompactionLog(logger: logger)
        clusterLog = ClusterLog(logger: logger)
        saturationLog = SaturationLog(logger: logger, frontEndCount: servers.count)
        eventLog = EventLog(logger: logger)
        gateway = GatewayTransport(
            gateway: configuration.gateway, clock: { [grpc = frontEnds.transport] in grpc.clockNanoseconds },
            counter: servers[0], post: { mailbox.put($0, from: $1) })
        gatewayTurnNanoseconds = configuration.grpc.turnNanoseconds
        let services = EtcdServices(
            node: node,
            transports: Transports(grpc: frontEnds.transport, certificates: frontEnds.transport, gateway: gateway),
            settings: serviceSettings, post: { mailbox.put(.completed($0)) })
        node.measurements.stopwatch = { clock.monotonicNanoseconds() }
        node.measurements.slowApplyNanoseconds = configuration.applyWarningNanoseconds
        let methodLabels = servers[0].counts.methods.map { GRPCMethodLabels($0) }
        replica = Replica(node: node, services: services, variables: { ProcessVariables.all }) { status, calls, http in
            ServerMetrics(
                status: status, frontEnds: frontEnds, services: calls, peerCounts: peers.counts,
                certificates: certificates, clock: clock, configuration: configuration, methodLabels: methodLabels
            ).scrape(http)
        }
        logThread = LogThread(writer: writer, disk: disk, mailbox: mailbox, clock: clock, logger: logger)
        storeThread = Worker(name: "store") {
            { job, _ in
                var job = job
                mailbox.put(.completed(job.run { clock.monotonicNanoseconds() }))
            }
        }
        readThread = Worker(name: "reader") {
            { job, _ in mailbox.put(.completed(job.run { clock.monotonicNanoseconds() })) }
        }
        rangeThreads = servers.map { _ in Worker(name: "ranges") { { job, _ in mailbox.put(.completed(job.run())) } } }
        passwordThreads = servers.map { _ in
            Worker(name: "passwords") {
                { job, _ in
                    var entropy = RealEntropy()
                    mailbox.put(.completed(job.run(hasher: BcryptHasher(), entropy: &entropy)))
                }
            }
        }
        backupThread = node.settings.backups.map { BackupThread($0, disk: disk, mailbox: mailbox) }
        installThread = Worker(name: "install") { { job, _ in mailbox.put(.completed(job.run(disk: disk))) } }
    }

    /// Runs until a shutdown request, the removal of this member, or a failure. All threads of the loop have ended
    /// afterwards. The caller must close the servers, the acceptor and the node.
    ///
    /// - Parameter whenStopping: Called before the threads are joined, with true after a failure.
    /// - Returns: The failure, if there was one. It is also logged.
    func run(whenStopping: (Bool) -> Void) -> Result<Void, ServerError> {
        replica.start(in: self)
        frontEnds.start(replica, in: self)
        while true {
            replica.step(in: self)
            if drain == .requested { beginDrain() }
            guard outcome == nil else { break }
            wait()
        }
        let failure = logOutcome(whenStopping)
        frontEnds.stop(replica)
        logThread.stop()
        storeThread.stop()
        readThread.stop()
        for thread in rangeThreads { thread.stop() }
        for thread in passwordThreads { thread.stop() }
        backupThread?.stop()
        installThread.stop()
        if let failure { return .failure(failure) }
        logger.info("stopped")
        return .success(())
    }

    /// Reports the reason why the member has stopped, and returns it if it is a failure.
    private func logOutcome(_ whenStopping: (Bool) -> Void) -> ServerError? {
        switch outcome {
        case nil, .success: whenStopping(false)
        case .failure(.removed):
            // As in etcd, this is no failure, so that a supervisor does not restart the member.
            whenStopping(false)
            logger.warning("server error", metadata: ["error": "\(NodeError.removed)"])
            logger.warning("data-dir used by this member must be removed")
        case .failure(let error):
            whenStopping(true)
            logger.critical("the member had to stop", metadata: ["error": "\(error)"])
            return .failed("\(error)")
        }
        return nil
    }

    /// Waits for calls and events, and passes them to the member.
    private func wait() {
        let isDraining = drain == .inProgress || drain == .onlyRenewals
        let longest = isDraining ? Self.maxDrainSleepNanoseconds : Self.maxSleepNanoseconds
        let sleepNanoseconds = mailbox.hasGatewayEvents ? 0 : replica.nanosecondsToNextWork(max: longest)
        frontEnds.wait(replica, timeoutNanoseconds: sleepNanoseconds)
        for input in mailbox.takeAll() { deliver(input) }
        if mailbox.hasGatewayEvents { deliverGatewayEvents() }
        let now = clock.monotonicNanoseconds()
        replica.handle(.tick(now: now))
        replica.handle(.unixTime(nanoseconds: clock.unixNanoseconds()))
        if isDraining { reportDrain() }
        compactionLog.update(replica)
        clusterLog.update(replica)
        if replica.leader != .none, exchange(&lastLeader, with: replica.leader) != replica.leader {
            peers.leaderChanged(to: replica.leader)
        }
        saturationLog.update(now: now, idleNanoseconds: frontEnds.poller.idleNanoseconds)
        if now >= nextCertificateCheck { checkCertificates(now) }
    }

    private func checkCertificates(_ now: UInt64) {
        nextCertificateCheck = now &+ Self.certificateCheckNanoseconds
        let (certificates, logger, time) = (certificates, logger, clock.unixNanoseconds() / 1_000_000_000)
        // At the limit of threads, the warnings wait for the next check.
        _ = createThread(name: "certificates") { certificates.logExpirations(unixSeconds: time, logger) }
    }

    private func beginDrain() {
        drain = .inProgress
        acceptor.close()
        frontEnds.beginDrain()
        http.beginDrain()
    }

    private func reportDrain() {
        if drain == .inProgress, http.isDrained, frontEnds.hasOnlyRenewals {
            drain = .onlyRenewals
            replica.handle(.onlyRenewalsLeft)
        }
        if drain == .onlyRenewals, frontEnds.isDrained {
            drain = .complete
            replica.handle(.clientsDrained)
        }
    }

    private func deliver(_ input: ReplicaInput) {
        replica.handle(input)
        if case .peer(.messages(_, let byteCount)) = input { peers.processed(byteCount: byteCount) }
    }

    private func deliverGatewayEvents() {
        var now = clock.monotonicNanoseconds()
        let end = now + gatewayTurnNanoseconds
        while let event = mailbox.nextGatewayEvent() {
            gateway.deliver(event, to: replica.services)
            let start = exchange(&now, with: clock.monotonicNanoseconds())
            mailbox.chargeGatewayEvent(nanoseconds: now - start)
            if now >= end { break }
        }
    }
}

extension ReplicaLoop: ReplicaEnvironment {
    func run(_ job: LogJob) { logThread.submit(job) }
    func run(_ job: CommitJob) { storeThread.submit(job) }

    func run(_ job: ReadJob) {
        guard job.isShort else { return readThread.submit(job) }
        rangeThreads[nextRangeThread].submit(job)
        nextRangeThread = (nextRangeThread + 1) % rangeThreads.count
    }

    func run(_ job: PasswordJob) {
        passwordThreads[nextPasswordThread].submit(job)
        nextPasswordThread = (nextPasswordThread + 1) % passwordThreads.count
    }

    func run(_ job: BackupJob) { backupThread?.submit(job) }
    func run(_ job: InstallJob) { installThread.submit(job) }
    func send(_ messages: [RaftMessage]) { peers.send(messages) }

    func sendSnapshot(_ snapshot: StoreSnapshot, _ message: RaftMessage, to member: MemberID, _ token: RequestToken) {
        peers.sendSnapshot(to: member, message, snapshot, token)
    }

    func send(_ request: PeerRequest) { peers.send(request) }
    func cancelPeerRequests(_ numbers: [UInt64]) { peers.cancelRequests(numbers) }

    func connect(to others: [Peer], removed: [MemberID]) {
        peers.setPeers(others, removed: removed)
    }

    func report(_ event: NodeEvent) { eventLog.write(event, of: replica.status, replica.services) }

    func serveProbes() { probes?.start() }

    func replicaIsReady() {
        acceptor.start()
        logger.info("ready to serve client requests")
        for listener in clientListeners {
            let manner = listener.url.isSecure ? "securely" : "insecurely; this is strongly discouraged!"
            logger.info("serving client traffic \(manner)", metadata: listener.logFields)
        }
        whenReady()
    }

    /// Leaves the work to the loop's thread, because this can run on that of a front end.
    func drainClients() {
        drain = .requested
        frontEnds.poller.wake()
    }

    func replicaStopped(_ error: NodeError?) { outcome = error.map { .failure($0) } ?? .success(()) }
}

/// The events of other threads for the loop. Adding an event wakes the loop.
final class LoopMailbox: Sendable {
    private let inputs = Mutex<[ReplicaInput]>([])
    /// The HTTP server's thread adds to it directly, so that its limits also hold while the loop is blocked.
    private let gatewayEvents = Mutex(GatewayQueue())
    private let wake: @Sendable () -> Void

    init(wake: @escaping @Sendable () -> Void) {
        self.wake = wake
    }

    func put(_ input: ReplicaInput) {
        let isFirst = inputs.withLock { inputs in
            inputs.append(input)
            return inputs.count == 1
        }
        // The loop takes all inputs at once, so only the first one has to wake it.
        if isFirst { wake() }
    }

    /// Removes and returns all inputs in the order in which they were added.
    func takeAll() -> [ReplicaInput] {
        inputs.withLock { inputs in
            guard !inputs.isEmpty else { return [] }
            defer { inputs = [] }
            return inputs
        }
    }

    // MARK: The gateway

    var hasGatewayEvents: Bool { gatewayEvents.withLock { !$0.isEmpty } }

    func put(_ event: GatewayEvent, from network: UInt64) {
        let isFirst = gatewayEvents.withLock { events in
            defer { events.append(event, from: network) }
            return events.isEmpty
        }
        // The loop does not sleep while events wait.
        if isFirst { wake() }
    }

    func nextGatewayEvent() -> GatewayEvent? { gatewayEvents.withLock { $0.next() } }
    func chargeGatewayEvent(nanoseconds: UInt64) { gatewayEvents.withLock { $0.charge(nanoseconds: nanoseconds) } }
}

internal import Apply
internal import BoltStore
internal import ClientAPI
internal import Edge
internal import Environment
internal import EtcdMessages
internal import GRPCCore
internal import HTTP
internal import JSONGateway
internal import Logging
internal import Membership
internal import MonitoringAPI
internal import Node
internal import PeerAPI
internal import PeerTransport
internal import Platform
internal import Primitives
internal import Raft
internal import Replica
internal import Store
internal import WriteAheadLog

/// The thread that owns a member. It delivers clients' calls and the events of other threads, and passes the member's
/// jobs and messages to those threads.
///
/// While it waits, the front ends pass calls to the member: on this thread if there is only one.
final class ReplicaLoop {
    let replica: Replica
    let peers: PeerTransport
    var node: Node { replica.node }
    private let frontEnds: any FrontEnds
    private let gateway: GatewayTransport
    private var gatewayEvents = GatewayQueue()
    /// Time in nanoseconds for the gateway's events in one iteration.
    private let gatewayTurnNanoseconds: UInt64
    private let acceptor: Acceptor
    private let http: HTTPServer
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
    /// The reason for an unexpected stop; nil if there is none.
    private var failure: String?
    private var isTerminating = false
    /// True if this member was removed from the cluster.
    private var isRemoved = false
    private var isStopping: Bool { isTerminating || isRemoved || failure != nil }
    private var compactionLog: CompactionLog
    private var clusterLog: ClusterLog
    private var saturationLog: SaturationLog
    private var eventLog: EventLog
    private let certificates: EndpointCertificates
    /// Time of the next check whether certificates expire, in nanoseconds on the monotonic clock.
    private var nextCertificateCheck: UInt64 = 0
    private static let certificateCheckNanoseconds: UInt64 = 3_600_000_000_000

    /// Maximum time that the loop sleeps without events.
    private var maxSleepNanoseconds: UInt64 = 60_000_000_000
    /// The same during a shutdown. The end of connections does not wake the loop.
    private static let maxShutdownSleepNanoseconds: UInt64 = 10_000_000
    /// Time in nanoseconds for calls in progress to finish after a shutdown request, and again for the last writes.
    private static let drainTimeout: UInt64 = 5_000_000_000

    init(
        node: Node, peers: PeerTransport, writer: WALWriter, disk: any Disk, frontEnds: any FrontEnds, http: HTTPServer,
        acceptor: Acceptor, clientListeners: [ClientListener], mailbox: LoopMailbox, configuration: ServerConfiguration,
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
        self.mailbox = mailbox
        self.whenReady = whenReady
        self.certificates = certificates
        logger = configuration.logger
        compactionLog = CompactionLog(logger: logger)
        clusterLog = ClusterLog(logger: logger)
        saturationLog = SaturationLog(logger: logger, frontEndCount: servers.count)
        eventLog = EventLog(logger: logger)
        gateway = GatewayTransport(
            gateway: configuration.gateway, base: frontEnds.transport, certificates: frontEnds.transport,
            counter: servers[0], post: { mailbox.put(.gateway($0)) })
        gatewayTurnNanoseconds = configuration.grpc.turnNanoseconds
        let services = EtcdServices(
            node: node, transport: gateway, certificates: gateway, settings: serviceSettings)
        let metrics = ServerMetrics(
            node: node, servers: servers, frontEnds: frontEnds, services: services, peerCounts: peers.counts,
            certificates: certificates,
            clock: clock,
            features: configuration.features, isExtensive: configuration.grpc.measuresHandling)
        metrics.prefixDepth = configuration.prefixMetricsDepth
        node.measurements.slowApplyNanoseconds = configuration.applyWarningNanoseconds
        let monitoring = MonitoringAPI(member: node, variables: { ProcessVariables.all }) { metrics.scrape($0) }
        replica = Replica(node: node, services: services, monitoring: monitoring)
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
    /// - Returns: The failure, if there was one. It is also logged.
    func run() -> Result<Void, ServerError> {
        node.start()
        frontEnds.start(replica, in: self)
        while !isStopping { turn() }
        maxSleepNanoseconds = Self.maxShutdownSleepNanoseconds
        while node.leadership.isTransferring && failure == nil { turn() }
        acceptor.close()
        drain()
        logThread.stop()
        storeThread.stop()
        readThread.stop()
        for thread in rangeThreads { thread.stop() }
        for thread in passwordThreads { thread.stop() }
        backupThread?.stop()
        installThread.stop()
        if let failure {
            logger.critical("the member had to stop", metadata: ["error": "\(failure)"])
            return .failure(.failed(failure))
        }
        if isRemoved {
            // As in etcd, this is no failure, so that a supervisor does not restart the member.
            logger.warning("server error", metadata: ["error": "\(NodeError.removed)"])
            logger.warning("data-dir used by this member must be removed")
        }
        logger.info("stopped")
        return .success(())
    }

    /// Runs one iteration: executes pending work, then waits for calls and events.
    private func turn() {
        replica.step(in: self)
        let sleepNanoseconds = gatewayEvents.isEmpty ? replica.nanosecondsToNextWork(max: maxSleepNanoseconds) : 0
        frontEnds.wait(replica, timeoutNanoseconds: sleepNanoseconds)
        for event in mailbox.takeAll() { deliver(event) }
        if !gatewayEvents.isEmpty { deliverGatewayEvents() }
        let now = clock.monotonicNanoseconds()
        replica.tick(now: now)
        node.setUnixTime(nanoseconds: clock.unixNanoseconds())
        compactionLog.update(node)
        clusterLog.update(node)
        saturationLog.update(now: now, idleNanoseconds: frontEnds.poller.idleNanoseconds)
        if now >= nextCertificateCheck { checkCertificates(now) }
    }

    private func checkCertificates(_ now: UInt64) {
        nextCertificateCheck = now &+ Self.certificateCheckNanoseconds
        let (certificates, logger, time) = (certificates, logger, clock.unixNanoseconds() / 1_000_000_000)
        startThread(name: "certificates") { certificates.logExpirations(unixSeconds: time, logger) }
    }

    /// Lets calls in progress finish while the node keeps working, and commits all changes to the backend. After the
    /// timeout, it cancels the remaining calls. Uncommitted changes remain in the log.
    private func drain() {
        replica.services.endStreams()
        frontEnds.beginDrain()
        http.beginDrain()
        defer { frontEnds.stop(replica) }
        turn {
            // Streams that were on their way can still arrive.
            replica.services.endStreams()
            return frontEnds.isDrained && http.isDrained
        }
        // A stopped node cannot process calls or commit.
        if node.isStopped { return }
        let freezeCount = node.backend.freeze()
        node.indexCheckpoints.begin()
        node.backups?.finish()
        turn {
            node.backend.isCommitted(freezeCount: freezeCount) && !node.indexCheckpoints.isWaiting
                && node.backups?.isFinished != false
        }
    }

    /// Runs iterations until a step of the shutdown is done or has timed out.
    private func turn(until isDone: () -> Bool) {
        let end = clock.monotonicNanoseconds() + Self.drainTimeout
        while !isDone(), failure == nil, clock.monotonicNanoseconds() < end { turn() }
    }

    /// Starts accepting clients' connections.
    private func serveClients() {
        acceptor.start()
        logger.info("ready to serve client requests")
        for listener in clientListeners {
            let manner = listener.url.isSecure ? "securely" : "insecurely; this is strongly discouraged!"
            logger.info("serving client traffic \(manner)", metadata: listener.logFields)
        }
        whenReady()
    }

    private func deliver(_ event: LoopEvent) {
        switch event {
        case .completed(let result): node.complete(result)
        case .monitoring(let call): replica.monitoring.handle(call)
        case .gateway(let event): gatewayEvents.append(event)
        case .peer(let event): deliver(event)
        case .shutdown:
            isTerminating = true
            node.leadership.transferBeforeShutdown()
        }
    }

    private func deliverGatewayEvents() {
        let end = clock.monotonicNanoseconds() + gatewayTurnNanoseconds
        while let event = gatewayEvents.next() {
            gateway.deliver(event, to: replica.services)
            if clock.monotonicNanoseconds() >= end { break }
        }
    }

    private func deliver(_ event: PeerEvent) {
        switch event {
        case .messages(let messages, let byteCount):
            for message in messages { node.receive(message) }
            peers.processed(byteCount: byteCount)
        case .unreachable(let id): node.peers.unreachable(id)
        case .connected(let id): node.peers.connected(id)
        case .disconnected(let id): node.peers.disconnected(id)
        case .responded(let number, let result): node.peerRequests.completed(number, result)
        case .call(let call): replica.peerAPI.handle(call)
        case .removed: node.peers.reportedRemoval()
        case .snapshotReceived(let message, let path): node.snapshotInstaller.received(message, databasePath: path)
        case .snapshotSent(let token, let id, let succeeded):
            node.peerSnapshots.sent(token, to: id, succeeded: succeeded)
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
    func completion(_ result: JobResult) -> @Sendable () -> Void { { [mailbox] in mailbox.put(.completed(result)) } }
    func send(_ messages: [RaftMessage]) { peers.send(messages) }

    func sendSnapshot(_ snapshot: StoreSnapshot, _ message: RaftMessage, to member: MemberID, _ token: RequestToken) {
        peers.sendSnapshot(to: member, message, snapshot, token)
    }

    func send(_ request: PeerRequest) { peers.send(request) }

    func connect(to others: [Peer]) {
        peers.setPeers(others, removed: node.applier.cluster.removedMembers)
    }

    func report(_ event: NodeEvent) { eventLog.write(event, of: node, replica.services) }

    /// A member can become ready during its shutdown, when the acceptor is already closed.
    func replicaIsReady() {
        if !isStopping { serveClients() }
    }

    func replicaStopped(_ error: NodeError) {
        if case .removed = error { isRemoved = true } else { failure = "\(error)" }
    }
}

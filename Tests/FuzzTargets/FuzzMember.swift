import ClientAPI
import Environment
import EtcdMessages
import Node
import Primitives
import RaftStorage
import Replica
import SimulatedPlatform
import Store

/// A replica on a simulated disk. Jobs run at once, and their results arrive in the next turn.
final class FuzzMember: ReplicaEnvironment {
    let replica: Replica
    let transport: FuzzTransport
    let gateway: GatewayHost
    /// True while the member has no connection to the others.
    var isIsolated = false
    /// True while the results of jobs are delayed.
    var isStalled = false
    /// Output for the other members, which the cluster takes.
    var messages: [RaftMessage] = []
    var requests: [PeerRequest] = []
    private(set) var isReady = false
    private(set) var isRemoved = false
    private let disk = SimulatedDisk()
    private let writer: WALWriter
    private let results = Inbox<JobResult>()
    private var entropy = SeededEntropy(seed: 1)

    let node: Node

    init(_ settings: NodeSettings, _ services: EtcdServicesSettings, _ traffic: Traffic) throws(NodeError) {
        let opened = try Node.open(disk: disk, settings: settings, monotonicNanoseconds: 0, unixNanoseconds: 1 << 60)
        node = opened.node
        writer = opened.writer
        transport = FuzzTransport(traffic)
        gateway = GatewayHost(base: transport, traffic)
        replica = Replica(
            node: opened.node,
            services: EtcdServices(
                node: opened.node,
                transports: Transports(grpc: transport, certificates: transport, gateway: gateway.transport),
                settings: services, post: { [results] in results.put($0) }))
        replica.start(in: self)
    }

    func close() {
        node.close()
        writer.close()
    }

    /// Runs one iteration of the member's loop. Returns false if it has nothing more to do at this time.
    func turn(now: UInt64) -> Bool {
        guard !isRemoved else { return false }
        transport.clockNanoseconds = now
        replica.handle(.tick(now: now))
        let hasCalls = [transport.deliver(to: replica.services), gateway.deliver(to: replica.services)].contains(true)
        replica.step(in: self)
        let completed = isStalled ? [] : results.take()
        for result in completed { replica.handle(.completed(result)) }
        // The step may have sent responses, which the clients receive in the next turn.
        return hasCalls || !completed.isEmpty || !isRemoved && replica.nanosecondsToNextWork(max: 1) == 0
            || transport.deliver(to: replica.services) || gateway.deliver(to: replica.services)
    }

    // MARK: ReplicaEnvironment

    func run(_ job: LogJob) { results.put(job.run(disk: disk, writer: writer)) }

    func run(_ job: CommitJob) {
        var job = job
        results.put(job.run())
    }

    func run(_ job: ReadJob) { results.put(job.run()) }
    func run(_ job: BackupJob) { unreachable("backups are off") }
    func run(_ job: PasswordJob) { results.put(job.run(hasher: SimulatedPasswordHasher(), entropy: &entropy)) }
    func run(_ job: InstallJob) { results.put(job.run(disk: disk)) }
    func send(_ messages: [RaftMessage]) { self.messages += messages }
    func send(_ request: PeerRequest) { requests.append(request) }
    func cancelPeerRequests(_ numbers: [UInt64]) {}

    /// Only members that do not exist need a snapshot, because no log is long enough to be compacted.
    func sendSnapshot(_ snapshot: StoreSnapshot, _ message: RaftMessage, to member: MemberID, _ token: RequestToken) {
        node.peerSnapshots.sent(token, to: member, succeeded: false)
    }

    func connect(to peers: [Peer], removed: [MemberID]) {}
    func report(_ event: NodeEvent) {}
    func serveProbes() {}
    func replicaIsReady() { isReady = true }
    func drainClients() { replica.handle(.clientsDrained) }

    func replicaStopped(_ error: NodeError?) {
        guard case .removed? = error else { unreachable("no call stops a member: \(String(describing: error))") }
        isRemoved = true
    }
}

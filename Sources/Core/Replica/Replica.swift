internal import Apply
package import ClientAPI
package import EtcdMessages
package import HTTPMessages
package import MVCC
package import Node
package import Primitives
package import Store

/// An event for a member, other than the calls of clients.
package enum ReplicaInput: Sendable {
    /// The monotonic clock in nanoseconds. It follows each wait, and precedes the events that ended the wait.
    case tick(now: UInt64)
    /// The wall clock, which may jump, in nanoseconds since 1970. `tick` advances it.
    case unixTime(nanoseconds: Int64)
    /// A job was completed.
    case completed(JobResult)
    case peer(PeerEvent)
    /// An operator requests health, metrics or the version.
    indirect case monitoring(HTTPCall)
    /// A shutdown request (SIGTERM or SIGINT).
    case shutdownRequested
    /// Only gRPC streams that renew leases, and their connections, are left after `ReplicaEnvironment.drainClients`.
    case onlyRenewalsLeft
    /// No call and no connection of a client is left after `ReplicaEnvironment.drainClients`.
    case clientsDrained
}

/// A member with all its services. The server, the simulator and tests run the same code in different environments.
///
/// ```
///  CallTransport ──> EtcdServices ──┐
///  ReplicaInput ───> MonitoringAPI ─┼─> Node ──> ReplicaEnvironment
///                    PeerAPI ───────┤     jobs, messages, events
///                    Shutdown ──────┘
/// ```
/// Each round of its thread consists of `step`, a wait of at most `nanosecondsToNextWork`, and `handle` for a tick and
/// the events that ended the wait.
package final class Replica {
    /// Captures all metrics. The returned closure formats them on the HTTP server's thread.
    package typealias Scrape = (NodeStatus, ServicesStatus, MonitoringCounts) -> @Sendable () -> [MetricFamily]

    /// The handler of the clients' calls.
    package let services: EtcdServices
    private let node: Node
    private let monitoring: MonitoringAPI
    private let peerAPI: PeerAPI
    private let shutdown: Shutdown

    /// - Parameters:
    ///   - variables: Returns the process's variables for `/debug/vars`. Called on the HTTP server's thread.
    ///   - scrape: Called for each response of `/metrics`.
    package init(
        node: Node, services: EtcdServices, variables: @escaping @Sendable () -> [JSONMember] = { [] },
        scrape: @escaping Scrape = { _, _, _ in { [] } }
    ) {
        self.node = node
        self.services = services
        monitoring = MonitoringAPI(member: node, variables: variables) {
            scrape(NodeStatus(of: node), services.status, $0)
        }
        peerAPI = PeerAPI(member: node)
        shutdown = Shutdown(node: node)
    }

    // MARK: State

    package var status: NodeStatus { NodeStatus(of: node) }

    /// The values that the shell compares in every round, for which `status` would be too expensive.
    package var compactionProgress: CompactionProgress? { node.mvcc.compactionProgress }
    package var clusterChangeCount: UInt64 { node.applier.cluster.changeCount }
    package var leader: MemberID { node.leader }

    // MARK: Input

    /// Starts the member. The next `step` executes its first effects.
    package func start(in environment: any ReplicaEnvironment) {
        node.start()
        if !Canary.probesWaitForQuorum.isChosen { environment.serveProbes() }
    }

    /// Time of the last `tick`, in nanoseconds of the monotonic clock.
    package var now: UInt64 { node.now }

    /// Handles an event. The next `step` executes its effects.
    package func handle(_ input: ReplicaInput) {
        switch input {
        case .tick(let now):
            node.tick(now: now)
            services.tick()
        case .unixTime(let nanoseconds): node.setUnixTime(nanoseconds: nanoseconds)
        case .completed(let result): node.complete(result)
        case .peer(let event): handle(event)
        case .monitoring(let call): monitoring.handle(call)
        case .shutdownRequested: shutdown.request()
        case .onlyRenewalsLeft: shutdown.onlyRenewalsLeft()
        case .clientsDrained: shutdown.clientsDrained()
        }
    }

    private func handle(_ event: PeerEvent) {
        switch event {
        case .messages(let messages, _): for message in messages { node.receive(message) }
        case .unreachable(let id): node.peers.unreachable(id)
        case .connected(let id):
            node.peers.connected(id)
            node.proposals.connected(id)
        case .disconnected(let id): node.peers.disconnected(id)
        case .responded(let number, let result): node.peerRequests.completed(number, result)
        case .call(let call): peerAPI.handle(call)
        case .removed: node.peers.reportedRemoval()
        case .snapshotReceived(let message, let path): node.snapshotInstaller.received(message, databasePath: path)
        case .snapshotSent(let token, let id, let succeeded):
            node.peerSnapshots.sent(token, to: id, succeeded: succeeded)
        }
    }

    // MARK: Effects

    /// Returns the time in nanoseconds until `step` has work again, if no event arrives before.
    package func nanosecondsToNextWork(max longest: UInt64) -> UInt64 {
        let deadline = min(services.nextDeadline, shutdown.nextDeadline)
        let nanoseconds = deadline > node.now ? min(longest, deadline - node.now) : 0
        return shutdown.error == nil ? node.nanosecondsToNextWork(max: nanoseconds) : nanoseconds
    }

    /// Does all work that is possible now: sends responses, and passes jobs and messages to the environment.
    package func step(in environment: any ReplicaEnvironment) {
        services.resumeStreams()
        repeat {
            if shutdown.endsStreams { services.endStreams(keepingRenewals: shutdown.keepsRenewals) }
            for effect in node.takeEffects() { execute(effect, in: environment) }
            if shutdown.endsCalls { services.endCalls() }
        } while node.responses.isDiscarding || shutdown.advance(in: environment)
    }

    private func execute(_ effect: NodeEffect, in environment: any ReplicaEnvironment) {
        switch effect {
        case .log(let job): environment.run(job)
        case .commit(let job): environment.run(job)
        case .read(let job): environment.run(job)
        case .backup(let job): environment.run(job)
        case .hashPassword(let job): environment.run(job)
        case .install(let job): environment.run(job)
        case .send(let messages): environment.send(messages)
        case .sendSnapshot(let member, let message, let snapshot, let token):
            environment.sendSnapshot(snapshot, message, to: member, token)
        case .peersChanged(let peers): environment.connect(to: peers, removed: node.applier.cluster.removedMembers)
        case .peerRequest(let request): environment.send(request)
        case .cancelPeerRequests(let numbers): environment.cancelPeerRequests(numbers)
        case .respond(let token, let result): respond(token, result)
        case .respondLarge(let token, let response): services.respond(to: token, response)
        case .discardResponses(let token): services.discardResponses(token)
        case .rangeWaits(let token): services.rangeWaits(token)
        case .streamReady(let token): services.streamReady(token)
        case .snapshotOpened(let token, let snapshot): services.snapshotOpened(token, snapshot)
        case .snapshotChunk(let token, let result): services.snapshotRead(token, result)
        case .event(let event): environment.report(event)
        case .ready: if !shutdown.hasBegun { environment.replicaIsReady() }
        case .stop(let error): shutdown.nodeStopped(error)
        }
    }

    private func respond(_ token: RequestToken, _ result: Result<EncodedResponse, EtcdError>) {
        switch token.requester {
        case .call, .lock, .renewal: services.respond(to: token, result)
        case .monitoring: monitoring.complete(token, result)
        case .peer: peerAPI.complete(token, result)
        case .member: unreachable("the node handles the results of its own requests")
        }
    }
}

/// The threads, disks and network of a member: real ones in the server, simulated ones in tests.
///
/// A member calls these functions on its own thread, and never waits. The environment runs each kind of job on a thread
/// of its own, in the order of the calls, and passes the results to `Replica.handle` on the member's thread.
package protocol ReplicaEnvironment: AnyObject {
    /// Writes to the log, and syncs it.
    func run(_ job: LogJob)
    /// Commits changes to the backend.
    func run(_ job: CommitJob)
    /// Reads from an immutable view of the store. Short jobs may overtake other reads.
    func run(_ job: ReadJob)
    /// Writes a backup. Only called with `NodeSettings.backups`.
    func run(_ job: BackupJob)
    /// Hashes a password, with secure random numbers.
    func run(_ job: PasswordJob)
    /// Installs a snapshot from the leader, or releases large resources.
    func run(_ job: InstallJob)

    /// Sends messages to other members, in this order for each member. Messages that cannot be sent are dropped, and
    /// reported with `PeerEvent.unreachable`.
    func send(_ messages: [RaftMessage])
    /// Sends a snapshot to a member: the message, then the file. Result: `PeerEvent.snapshotSent`.
    func sendSnapshot(_ snapshot: StoreSnapshot, _ message: RaftMessage, to member: MemberID, _ token: RequestToken)
    /// Sends a request to another member. Result: `PeerEvent.responded`.
    func send(_ request: PeerRequest)
    /// Ends the requests with these numbers, and closes their connections.
    func cancelPeerRequests(_ numbers: [UInt64])
    /// Replaces the list of all other members. Connections to members that are not in it are closed after their pending
    /// messages are sent.
    ///
    /// - Parameter removed: The former members, which are told of their removal when they connect.
    func connect(to peers: [Peer], removed: [MemberID])

    /// Writes an event to the log of the process.
    func report(_ event: NodeEvent)
    /// Starts to serve probes and metrics, which must not wait for a quorum.
    func serveProbes()
    /// Starts to serve clients.
    func replicaIsReady()
    /// Stops accepting connections and calls of clients. Results: `ReplicaInput.onlyRenewalsLeft`, then
    /// `ReplicaInput.clientsDrained`.
    func drainClients()
    /// Cancels the remaining calls, and ends the process. Follows `drainClients`.
    ///
    /// - Parameter error: Nil after a requested shutdown. Otherwise the member sends no further responses (ordering
    ///   rule 5).
    func replicaStopped(_ error: NodeError?)
}

internal import ClientAPI
internal import Edge
internal import GRPCCore
internal import Primitives
internal import Replica

/// The gRPC servers of a member, as its loop uses them: a `SingleFrontEnd` or `ParallelFrontEnds`.
protocol FrontEnds: AnyObject {
    /// The calls of all servers.
    var transport: any FrontEnd.Transport { get }
    var servers: [GRPCServer] { get }
    /// The poller of `wait`, which also serves the connections to other members.
    var poller: Poller { get }
    /// CPU time in nanoseconds during which the core was locked; nil if there is no lock.
    var lockedNanoseconds: UInt64? { get }

    /// Starts to serve a member. The calling thread owns the member, except during `wait` and `stop`.
    func start(_ replica: Replica, in environment: any ReplicaEnvironment)
    /// Lets calls reach the member until it has work for the loop, at most until the timeout.
    func wait(_ replica: Replica, timeoutNanoseconds: UInt64)

    /// Rejects new calls.
    func beginDrain()
    /// True if only streams that renew leases, and their connections, are left.
    var hasOnlyRenewals: Bool { get }
    /// True if no call and no connection is left.
    var isDrained: Bool { get }
    /// Cancels the remaining calls, and closes the servers.
    func stop(_ replica: Replica)
}

extension FrontEnds {
    /// Closes the servers and the pollers. No other thread may use them.
    func close() {
        for server in servers { server.close() }
        for poller in [poller] + servers.map(\.poller) { poller.close() }
    }
}

extension GRPCServer: ClientCertificates {}

extension GRPCServer {
    var hasOnlyRenewals: Bool { isDrained(exceptFor: MethodIndex(EtcdMethod.leaseKeepAlive.rawValue)) }
}

/// One gRPC server on the loop's thread. It calls the services directly, which needs the least CPU time.
final class SingleFrontEnd: FrontEnds {
    private let server: GRPCServer

    init(_ server: GRPCServer) {
        self.server = server
    }

    var transport: any FrontEnd.Transport { server }
    var servers: [GRPCServer] { [server] }
    var poller: Poller { server.poller }
    var lockedNanoseconds: UInt64? { nil }

    func start(_ replica: Replica, in environment: any ReplicaEnvironment) {}

    func wait(_ replica: Replica, timeoutNanoseconds: UInt64) {
        server.poll(replica.services, timeoutNanoseconds: timeoutNanoseconds) {
            // The deadlines of the requests that ended the wait start now. The server has just read the same clock.
            replica.handle(.tick(now: server.arrivalNanoseconds))
        }
    }

    func beginDrain() { server.beginDrain() }
    var hasOnlyRenewals: Bool { server.hasOnlyRenewals }
    var isDrained: Bool { server.isDrained }
    func stop(_ replica: Replica) { server.drain(replica.services, timeoutNanoseconds: 0) }
}

internal import ClientAPI
internal import Edge
internal import GRPCCore
internal import Replica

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
            replica.tick(now: server.arrivalNanoseconds)
        }
    }

    func beginDrain() { server.beginDrain() }
    var isDrained: Bool { server.isDrained }
    func stop(_ replica: Replica) { server.drain(replica.services, timeoutNanoseconds: 0) }
}

internal import ClientAPI
internal import GRPCCore
internal import Replica

/// The gRPC servers of a member, as its loop uses them: a `SingleFrontEnd` or `ParallelFrontEnds`.
protocol FrontEnds: AnyObject {
    /// The calls of all servers.
    var transport: any FrontEnd.Transport { get }
    /// Ends the current or next `wait`, from any thread.
    var wake: @Sendable () -> Void { get }
    /// CPU time in nanoseconds during which the core was locked; nil if there is no lock.
    var lockedNanoseconds: UInt64? { get }

    /// Starts to serve a member. The calling thread owns the member, except during `wait` and `stop`.
    func start(_ replica: Replica, in environment: any ReplicaEnvironment)
    /// Lets calls reach the member until it has work for the loop, at most until the timeout.
    func wait(_ replica: Replica, timeoutNanoseconds: UInt64)

    /// Rejects new calls.
    func beginDrain()
    /// True if no call and no connection is left.
    var isDrained: Bool { get }
    /// Cancels the remaining calls, and closes the servers.
    func stop(_ replica: Replica)
}

extension GRPCServer: ClientCertificates {}

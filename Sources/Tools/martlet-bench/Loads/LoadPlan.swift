/// Amount and duration of the load.
package struct LoadPlan: Sendable {
    /// Number of connections. Each has its own thread.
    package var connectionCount = 1
    /// Total number of clients, and thus of concurrent calls.
    package var clientCount = 1
    /// Total number of calls; nil for no limit.
    package var callCount: UInt64?
    /// Time during which calls are started, in nanoseconds; nil for no limit.
    package var durationNanoseconds: UInt64?
    /// Total number of calls started per second; nil to start each call as soon as a client is idle. With a rate,
    /// latencies are measured from the scheduled start, so that a stall of the server affects all delayed calls.
    package var callsPerSecond: Double?
    /// Timeout of a call, in nanoseconds.
    package var timeoutNanoseconds: UInt64 = 10_000_000_000

    package init() {}

    /// Returns the share of one connection.
    func share(of connection: Int) -> LoadPlan {
        var share = self
        share.connectionCount = 1
        share.clientCount = (clientCount + connection) / connectionCount
        if let callCount {
            share.callCount = (callCount + UInt64(connection)) / UInt64(connectionCount)
        }
        if let callsPerSecond { share.callsPerSecond = callsPerSecond / Double(connectionCount) }
        return share
    }
}

internal import NIOCore
internal import NIOPosix
internal import Synchronization

/// A TCP proxy in front of the members of a cluster: it forwards each connection to one of the endpoints, without
/// looking at the data (etcd v3.6 `server/proxy/tcpproxy/userspace.go`).
package final class Gateway: Sendable {
    /// A change of an endpoint's state.
    package enum Event: Sendable {
        /// The endpoint cannot be reached, and gets no connections until a retry succeeds.
        case deactivated(GatewayEndpoint, reason: String)
        case retryFailed(GatewayEndpoint, reason: String)
        case activated(GatewayEndpoint)
    }

    private struct NoActiveEndpoint: Error {}

    private let group: MultiThreadedEventLoopGroup
    private let picker: Mutex<EndpointPicker>
    private let retryNanoseconds: Int64
    private let report: @Sendable (Event) -> Void

    /// Creates a gateway.
    ///
    /// - Parameters:
    ///   - retryNanoseconds: Time between two attempts to reach inactive endpoints.
    ///   - report: Receives events on any thread.
    package init(endpoints: [GatewayEndpoint], retryNanoseconds: Int64, report: @escaping @Sendable (Event) -> Void) {
        group = MultiThreadedEventLoopGroup(numberOfThreads: System.coreCount)
        picker = Mutex(EndpointPicker(endpoints))
        self.retryNanoseconds = retryNanoseconds
        self.report = report
    }

    /// Starts to accept connections.
    ///
    /// - Returns: The port, which the system chooses for 0.
    /// - Throws: An `IOError` if the address is not available.
    @discardableResult
    package func listen(host: String, port: UInt16) throws -> UInt16 {
        let bootstrap = ServerBootstrap(group: group)
            .serverChannelOption(.backlog, value: 4096)
            .serverChannelOption(.socketOption(.so_reuseaddr), value: 1)
            .childChannelOption(.autoRead, value: false)
            .childChannelOption(.socketOption(.so_keepalive), value: 1)
            .childChannelOption(.tcpOption(.tcp_nodelay), value: 1)
            .childChannelInitializer { [self] client in connect(client) }
        // As in Go, 0.0.0.0 includes IPv6, unless the system has none.
        let both = host == "0.0.0.0" ? try? bootstrap.bind(host: "::", port: Int(port)).wait() : nil
        let listener = try both ?? bootstrap.bind(host: host, port: Int(port)).wait()
        let interval = TimeAmount.nanoseconds(retryNanoseconds)
        listener.eventLoop.scheduleRepeatedTask(initialDelay: interval, delay: interval) { [self] _ in retryInactive() }
        return UInt16(listener.localAddress?.port ?? 0)
    }

    /// Closes all connections and stops the threads.
    package func close() throws {
        try group.syncShutdownGracefully()
    }

    /// Connects a client to a member. The client's connection closes if no member can be reached.
    private func connect(_ client: any Channel) -> EventLoopFuture<Void> {
        member(on: client.eventLoop).flatMapThrowing { member in
            let (first, second) = RelayHandler.pair()
            try client.pipeline.syncOperations.addHandler(first)
            try member.pipeline.syncOperations.addHandler(second)
        }
    }

    /// Returns a connection to the next endpoint that can be reached.
    private func member(on loop: any EventLoop) -> EventLoopFuture<any Channel> {
        var generator = SystemRandomNumberGenerator()
        guard let endpoint = picker.withLock({ $0.next(using: &generator) }) else {
            return loop.makeFailedFuture(NoActiveEndpoint())
        }
        return dial(endpoint, on: loop).flatMapError { [self] error in
            picker.withLock { $0.setActive(endpoint, false) }
            report(.deactivated(endpoint, reason: Self.reason(error)))
            return member(on: loop)
        }
    }

    private func dial(_ endpoint: GatewayEndpoint, on loop: any EventLoop) -> EventLoopFuture<any Channel> {
        ClientBootstrap(group: loop)
            .resolvingIndependently(on: loop)
            .channelOption(.autoRead, value: false)
            .channelOption(.socketOption(.so_keepalive), value: 1)
            .channelOption(.tcpOption(.tcp_nodelay), value: 1)
            .connect(host: endpoint.host, port: Int(endpoint.port))
    }

    private func retryInactive() {
        for endpoint in picker.withLock({ $0.inactive }) {
            dial(endpoint, on: group.next()).whenComplete { [self] result in
                switch result {
                case .success(let channel):
                    channel.close(promise: nil)
                    picker.withLock { $0.setActive(endpoint, true) }
                    report(.activated(endpoint))
                case .failure(let error): report(.retryFailed(endpoint, reason: Self.reason(error)))
                }
            }
        }
    }

    /// Returns the system's error if a connection attempt failed with one.
    private static func reason(_ error: any Error) -> String {
        let failure = (error as? NIOConnectionError)?.connectionErrors.first?.error ?? error
        return "\(failure)"
    }
}

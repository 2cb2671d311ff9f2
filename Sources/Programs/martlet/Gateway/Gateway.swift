internal import Glibc
internal import NIOCore
internal import NIOPosix
internal import Platform
internal import Synchronization

/// A TCP proxy in front of the members of a cluster: it forwards each connection to one of the endpoints, without
/// looking at the data (etcd v3.6 `server/proxy/tcpproxy/userspace.go`).
package final class Gateway: Sendable {
    /// A change of an endpoint's state.
    package enum Event: Sendable {
        /// The endpoint cannot be reached, and gets no connections until a retry succeeds, unless all are inactive.
        case deactivated(GatewayEndpoint, reason: String)
        case retryFailed(GatewayEndpoint, reason: String)
        case activated(GatewayEndpoint)
    }

    private struct NoReachableEndpoint: Error {}

    /// Idle time in seconds before the system probes a connection, and between two probes (Go 1.26 `net/dial.go`).
    private static let keepaliveSeconds: SocketOptionValue = 15

    /// Its threads never stop, because an accepted connection passes between them.
    private let group = MultiThreadedEventLoopGroup.singleton
    private let listeners = Mutex<[any Channel]>([])
    private let picker: Mutex<EndpointPicker>
    private let retryNanoseconds: Int64
    private let report: @Sendable (Event) -> Void

    /// Creates a gateway.
    ///
    /// - Parameters:
    ///   - retryNanoseconds: Time between two attempts to reach inactive endpoints.
    ///   - report: Receives events on any thread.
    package init(endpoints: [GatewayEndpoint], retryNanoseconds: Int64, report: @escaping @Sendable (Event) -> Void) {
        picker = Mutex(EndpointPicker(endpoints))
        self.retryNanoseconds = retryNanoseconds
        self.report = report
    }

    /// Starts to accept connections. As in Go, a name with several addresses selects one of IPv4.
    ///
    /// - Returns: The port, which the system chooses for 0.
    /// - Throws: `LookupError`, or an `IOError` if the address is not available.
    @discardableResult
    package func listen(host: String, port: UInt16) throws -> UInt16 {
        let bootstrap = ServerBootstrap(group: group)
            .serverChannelOption(.backlog, value: 4096)
            .serverChannelOption(.socketOption(.so_reuseaddr), value: 1)
            .serverChannelInitializer { listener in
                listener.pipeline.addHandler(AcceptPause())
            }
            .childChannelOption(.autoRead, value: false)
            .childChannelOption(.socketOption(.so_keepalive), value: 1)
            .childChannelOption(.tcpOption(.init(rawValue: TCP_KEEPIDLE)), value: Self.keepaliveSeconds)
            .childChannelOption(.tcpOption(.init(rawValue: TCP_KEEPINTVL)), value: Self.keepaliveSeconds)
            .childChannelOption(.tcpOption(.tcp_nodelay), value: 1)
            .childChannelInitializer { [self] client in connect(client) }
        // As in Go, 0.0.0.0 includes IPv6, unless the system has none.
        let both = host == "0.0.0.0" ? try? bootstrap.bind(host: "::", port: Int(port)).wait() : nil
        let listener = try both ?? bootstrap.bind(host: NameResolver.address(of: host), port: Int(port)).wait()
        let interval = TimeAmount.nanoseconds(retryNanoseconds)
        let retries = listener.eventLoop.scheduleRepeatedTask(initialDelay: interval, delay: interval) { [self] _ in
            retryInactive()
        }
        listener.closeFuture.whenComplete { _ in retries.cancel() }
        listeners.withLock { $0.append(listener) }
        return UInt16(listener.localAddress?.port ?? 0)
    }

    /// Stops accepting connections. Open ones continue.
    package func close() throws {
        for listener in listeners.withLock({ exchange(&$0, with: []) }) { try listener.close().wait() }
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
            return member(amongInactive: picker.withLock { $0.inactive }.sorted { $0.priority < $1.priority }, on: loop)
        }
        return dial(endpoint, on: loop).flatMapError { [self] error in
            picker.withLock { $0.setActive(endpoint, false) }
            report(.deactivated(endpoint, reason: Self.reason(error)))
            return member(on: loop)
        }
    }

    /// Returns a connection to the first of these endpoints that can be reached. If all endpoints are inactive, the
    /// cause may have been local and short, such as a lack of file descriptors.
    private func member(amongInactive endpoints: [GatewayEndpoint], on loop: any EventLoop) -> EventLoopFuture<
        any Channel
    > {
        guard let endpoint = endpoints.first else { return loop.makeFailedFuture(NoReachableEndpoint()) }
        let connection = dial(endpoint, on: loop)
        connection.whenSuccess { [self] _ in activate(endpoint) }
        return connection.flatMapError { [self] _ in member(amongInactive: Array(endpoints.dropFirst()), on: loop) }
    }

    private func activate(_ endpoint: GatewayEndpoint) {
        picker.withLock { $0.setActive(endpoint, true) }
        report(.activated(endpoint))
    }

    /// As in etcd, the lookup has only its own timeouts. SwiftNIO then allows ten seconds for the connection.
    private func dial(_ endpoint: GatewayEndpoint, on loop: any EventLoop) -> EventLoopFuture<any Channel> {
        let addresses = loop.makePromise(of: [String].self)
        NameResolver.lookUp(endpoint.host) { addresses.completeWith($0.mapError { $0 }) }
        return addresses.futureResult.flatMap { Self.connect(to: endpoint, at: $0, on: loop) }
    }

    private static func connect(to endpoint: GatewayEndpoint, at addresses: [String], on loop: any EventLoop)
        -> EventLoopFuture<any Channel>
    {
        ClientBootstrap(group: loop)
            .resolver(KnownAddresses(addresses: addresses, eventLoop: loop))
            .channelOption(.autoRead, value: false)
            .channelOption(.socketOption(.so_keepalive), value: 1)
            .channelOption(.tcpOption(.init(rawValue: TCP_KEEPIDLE)), value: Self.keepaliveSeconds)
            .channelOption(.tcpOption(.init(rawValue: TCP_KEEPINTVL)), value: Self.keepaliveSeconds)
            .channelOption(.tcpOption(.tcp_nodelay), value: 1)
            .connect(host: endpoint.host, port: Int(endpoint.port))
    }

    private func retryInactive() {
        for endpoint in picker.withLock({ $0.inactive }) {
            dial(endpoint, on: group.next()).whenComplete { [self] result in
                switch result {
                case .success(let channel):
                    channel.close(promise: nil)
                    activate(endpoint)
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

/// Pauses a listener that cannot accept a connection, usually for lack of descriptors. It stays readable meanwhile.
///
/// SwiftNIO's `AcceptBackoffHandler` delays only the next read, and a failed one is still pending.
private final class AcceptPause: ChannelInboundHandler, Sendable {
    typealias InboundIn = any Channel

    private static let duration = TimeAmount.milliseconds(50)

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        let listener = context.channel
        _ = listener.setOption(.autoRead, value: false)
        listener.eventLoop.scheduleTask(in: Self.duration) { _ = listener.setOption(.autoRead, value: true) }
    }
}

/// Address of a member that the gateway forwards connections to.
package struct GatewayEndpoint: Hashable, Sendable, CustomStringConvertible {
    /// A name, or an IPv4 or IPv6 address without brackets.
    package var host: String
    package var port: UInt16
    /// Endpoints with the lowest number are used as long as one of them is active (RFC 2782).
    package var priority: UInt16
    /// Share of the connections among endpoints of the same priority.
    package var weight: UInt16

    package init(host: String, port: UInt16, priority: UInt16 = 0, weight: UInt16 = 0) {
        self.host = host
        self.port = port
        self.priority = priority
        self.weight = weight
    }

    package var description: String { host.contains(":") ? "[\(host)]:\(port)" : "\(host):\(port)" }
}

/// Chooses the endpoint for each new connection (etcd v3.6 `server/proxy/tcpproxy/userspace.go`, `pick`).
///
/// Endpoints without weights take turns. An endpoint that cannot be reached is inactive until a later attempt succeeds.
struct EndpointPicker {
    private let endpoints: [GatewayEndpoint]
    private var isActive: [Bool]
    private var turn = 0

    init(_ endpoints: [GatewayEndpoint]) {
        self.endpoints = endpoints
        isActive = endpoints.map { _ in true }
    }

    var inactive: [GatewayEndpoint] { zip(endpoints, isActive).filter { !$1 }.map(\.0) }

    mutating func setActive(_ endpoint: GatewayEndpoint, _ value: Bool) {
        for index in endpoints.indices where endpoints[index] == endpoint { isActive[index] = value }
    }

    /// Returns the endpoint for the next connection, nil if all are inactive.
    mutating func next(using generator: inout some RandomNumberGenerator) -> GatewayEndpoint? {
        let active = zip(endpoints, isActive).filter { $1 }.map(\.0)
        guard let priority = active.map(\.priority).min() else { return nil }
        let candidates = active.filter { $0.priority == priority }
        let total = candidates.reduce(0) { $0 + Int($1.weight) }
        let unweighted = candidates.filter { $0.weight == 0 }
        // If some endpoints have a weight, those without a weight get one percent of the connections.
        if total > 0, unweighted.isEmpty || Int.random(in: 0..<100, using: &generator) > 0 {
            var position = Int.random(in: 0..<total, using: &generator)
            return candidates.first { candidate in
                position -= Int(candidate.weight)
                return position < 0
            }
        }
        defer { turn += 1 }
        return unweighted[turn % unweighted.count]
    }
}

/// Passes the result of a lookup to SwiftNIO, whose own resolver has one queue for all names. One name without a
/// response would cut the gateway off from all members.
private struct KnownAddresses: Resolver, Sendable {
    /// Each address that fails at once deepens the stack of SwiftNIO's connector.
    private static let maxCount = 256

    let addresses: [String]
    let eventLoop: any EventLoop

    /// SwiftNIO tries these results in their order, whatever their family.
    func initiateAAAAQuery(host: String, port: Int) -> EventLoopFuture<[SocketAddress]> {
        let first = addresses.prefix(Self.maxCount).compactMap { try? SocketAddress(ipAddress: $0, port: port) }
        return eventLoop.makeSucceededFuture(first)
    }

    func initiateAQuery(host: String, port: Int) -> EventLoopFuture<[SocketAddress]> {
        eventLoop.makeSucceededFuture([])
    }

    func cancelQueries() {}
}

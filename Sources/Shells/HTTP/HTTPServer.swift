package import Edge
internal import HTTP2Filter
package import NIOCore
internal import NIOHTTP1
internal import Synchronization

/// Limits of a server for its clients.
package struct HTTPServerSettings: Sendable {
    /// Maximum total size of the header fields and trailers of a request, in bytes. Also the limit for the request
    /// target.
    package var maxHeaderByteCount = 64 * 1024
    /// Maximum size of any request body, in bytes.
    package var maxBodyByteCount = 64 * 1024
    /// Maximum total size of the long header fields of all current requests and of their incomplete bodies, in bytes.
    package var maxBufferedByteCount = 512 << 20
    /// Lowers this budget and the number of connections while the process approaches its memory limit.
    package var ceiling = MemoryCeiling.unlimited
    /// Maximum number of open connections and streams (`HTTPBudget`).
    package var maxConnectionCount = 4096
    /// Maximum number of open connections together with the new ones that wait for the server's thread.
    package var maxOwnedCount = Int.max
    /// Number of connections that can still arrive after the server has become congested
    /// (`ConnectionSink.isCongested`). With 0, it is never congested, and closes the connections that it cannot queue.
    package var lateArrivalCount = 0
    /// Maximum number of concurrent streams of a connection with HTTP/2, unless `HTTP2Filter` limits them. The default
    /// is Go's.
    package var maxStreamCount: UInt32 = 250
    /// Maximum size of the input of HTTP/1 that is read and decoded in one turn, in bytes.
    package var readByteCount = 4096
    /// Maximum time until a connection has sent the head of its next request, and again for its body, in milliseconds.
    package var requestTimeoutMilliseconds: Int64 = 30_000
    /// Period in milliseconds in which a socket must accept some of a complete response. The kernel accepts more only
    /// after the client has read a third of its buffer, which can be more than a megabyte.
    package var stalledOutputMilliseconds: Int64 = 300_000
    /// Whether the timeout starts again with each received byte. Necessary for long request bodies.
    package var progressExtendsTimeout = false
    /// Maximum size of unsent data above which a connection is not writable, in bytes. No further requests are then
    /// read from it.
    package var maxUnsentByteCount = 64 * 1024
    /// Maximum time until a client closes its side of a connection that the server has closed, in milliseconds. Closing
    /// the socket immediately could discard the response. Go's server uses the same value.
    package var lingerMilliseconds: Int64 = 500

    package init() {}

    /// Returns the settings with no more connections than a budget permits.
    package func limited(by budget: DescriptorBudget) -> HTTPServerSettings {
        var settings = self
        settings.maxConnectionCount = min(maxConnectionCount, budget.maxKeptCount)
        settings.maxOwnedCount = budget.maxOwnedCount
        settings.lateArrivalCount = budget.lateCount
        return settings
    }
}

/// A server for HTTP/1 and HTTP/2 that runs on a poller.
///
/// It takes connections from acceptors and from the HTTP/2 filter (`sink`). Each connection belongs to an `HTTPPort`,
/// which decides how to handle the requests. The server never blocks its thread.
package final class HTTPServer: Sendable {
    /// Time in nanoseconds for which each step of the shutdown waits for earlier work. A flood can leave minutes of it.
    private static let shutdownWaitNanoseconds: UInt64 = 500_000_000

    private let isStopping = Atomic(false)
    private let settings: HTTPServerSettings
    let turns: NetworkTurns
    private let table: HTTPConnectionTable
    /// The connections that wait for the server's thread. A network has at least as many tasks that take one.
    private let arrivals: Mutex<WaitingConnections<Arrival>>

    package init(settings: HTTPServerSettings = HTTPServerSettings(), on poller: Poller) {
        self.settings = settings
        turns = NetworkTurns(on: poller)
        table = HTTPConnectionTable(settings)
        // With enough descriptors, one network can fill all slots.
        arrivals = Mutex(WaitingConnections(maxCount: 2 * settings.maxConnectionCount, ceiling: settings.ceiling))
    }

    // MARK: Connections

    /// Returns the sink for the connections of a port.
    ///
    /// - Parameter servesHTTP2: False to close connections with HTTP/2.
    package func sink(_ port: HTTPPort, servesHTTP2: Bool = true) -> any ConnectionSink {
        Sink(server: self, port: port, servesHTTP2: servesHTTP2)
    }

    private struct Sink: ConnectionSink {
        let server: HTTPServer
        let port: HTTPPort
        let servesHTTP2: Bool

        var isCongested: Bool { server.isCongested }

        func take(_ connection: Connection, speaking: ConnectionProtocol) {
            guard speaking == .http1 || servesHTTP2 else { return connection.close() }
            server.append(Arrival(connection: connection, speaking: speaking, port: port))
        }
    }

    private struct Arrival {
        let connection: Connection
        let speaking: ConnectionProtocol
        let port: HTTPPort
    }

    /// The descriptors for waiting connections. One network leaves half of them, because no budget counts the
    /// connections that its arrivals evict, whose release waits behind its other arrivals.
    private var freeDescriptorCount: Int { settings.maxOwnedCount - table.connectionCount }

    private func append(_ arrival: Arrival) {
        let (origin, limit) = (arrival.connection.origin, freeDescriptorCount)
        let network = origin.network
        let outcome = arrivals.withLock {
            $0.append(arrival, from: network, isSecure: origin.isSecure, ownerLimit: limit, now: Poller.time())
        }
        switch outcome {
        case .added: break
        case .replaced(let other): other.connection.close()
        case .rejected: return arrival.connection.close()
        }
        let eventLoop = turns.eventLoop(for: network)
        eventLoop.execute { [self] in
            if let next = arrivals.withLock({ $0.next(of: network) }) { open(next, on: eventLoop) }
        }
    }

    private func open(_ arrival: Arrival, on eventLoop: any EventLoop) {
        let (connection, speaking) = (arrival.connection, arrival.speaking)
        guard !isStopping.load(ordering: .relaxed) else { return connection.close() }
        let channel = ConnectionChannel(
            connection, on: turns.poller, eventLoop: eventLoop,
            readByteCount: speaking == .http1 ? settings.readByteCount : HTTP2.defaultFrameByteCount,
            maxUnsentByteCount: settings.maxUnsentByteCount, allowsHalfClosure: true)
        // The channel closes itself after an error.
        try? channel.activate {
            try addHandlers(to: $0, speaking: speaking, from: connection.origin.network, arrival.port)
        }
        // Until the network's next turn, a flood could replace all slots that seem to wait for a request.
        channel.takeTurn()
    }

    /// Whether further networks could soon be rejected, or find no slot: a response waits behind the first requests of
    /// all other networks, and keeps its slot meanwhile. An earlier congestion would let a smaller flood delay all
    /// probes.
    var isCongested: Bool {
        let (limit, networkCount) = arrivals.withLock { ($0.secureLimit, $0.networkCount) }
        guard settings.lateArrivalCount > 0, networkCount > 0 else { return false }
        return networkCount + settings.lateArrivalCount > min(limit, freeDescriptorCount)
            || networkCount > settings.maxConnectionCount / 4 * 3
    }

    /// Adds the handlers to a connection that is not active yet, on its own event loop.
    package func addHandlers(
        to pipeline: ChannelPipeline.SynchronousOperations, speaking: ConnectionProtocol, from network: UInt64 = 0,
        _ port: HTTPPort
    ) throws {
        guard speaking != .http1 else { return try addHTTP1Handlers(to: pipeline, from: network, port) }
        guard let id = table.reserve(from: network) else { throw NetworkError.closed }
        try pipeline.addHandler(
            HTTP2Connection(id: id, table: table, settings: settings, isFiltered: speaking == .filteredHTTP2) {
                [self] in
                makeConnection($0, port)
            })
    }

    /// Adds the same handlers as `configureHTTPServerPipeline`, but with this server's limits. `HTTPConnection`
    /// responds to malformed requests.
    private func addHTTP1Handlers(
        to pipeline: ChannelPipeline.SynchronousOperations, from network: UInt64, _ port: HTTPPort
    ) throws {
        let connection = makeConnection(table.reserve(from: network), port)
        let input = RequestInput(connection.memory)
        try pipeline.addHandlers([
            input, HTTPResponseEncoder(), HTTP1Decoder.forRequests(maxHeaderByteCount: settings.maxHeaderByteCount),
            RequestInput.Observer(input), HTTPServerPipelineHandler(), connection,
        ])
    }

    private func makeConnection(_ id: HTTPConnectionTable.ID?, _ port: HTTPPort) -> HTTPConnection {
        HTTPConnection(id: id, table: table, settings: settings, port: port)
    }

    // MARK: Shutdown

    /// Closes idle connections. Other connections are closed after their current response. Call this after the
    /// acceptors have stopped.
    package func beginDrain() {
        stopChannels { $0.pipeline.fireUserInboundEventTriggered(HTTPConnection.Drain()) }
    }

    /// Whether all connections are closed.
    package var isDrained: Bool { table.isEmpty }

    /// Closes all connections in a later poll, or when the poller closes. Afterwards, no connection may be passed to
    /// the server.
    package func close() {
        stopChannels { $0.close(promise: nil) }
    }

    /// Runs on the server's thread, after connections that were accepted earlier are registered. Late ones are closed.
    private func stopChannels(_ stop: @escaping @Sendable (any Channel) -> Void) {
        turns.whenIdle(orAt: Poller.time() + Self.shutdownWaitNanoseconds) { [self] in
            isStopping.store(true, ordering: .relaxed)
            table.channels.forEach(stop)
        }
    }
}

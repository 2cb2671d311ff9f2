package import GRPCCore
internal import Glibc
package import NIOCore
internal import NIOHTTP1
internal import NIOPosix
internal import Primitives

/// Limits of a server for its clients.
package struct HTTPServerSettings: Sendable {
    /// Maximum total size of the header fields and trailers of a request, in bytes. Also the limit for the request
    /// target.
    package var maxHeaderByteCount = 64 * 1024
    /// Maximum size of any request body, in bytes.
    package var maxBodyByteCount = 64 * 1024
    /// Maximum total size of all buffered, incomplete request bodies, in bytes.
    package var maxBufferedByteCount = 512 << 20
    /// Maximum number of open connections. Further connections are closed immediately.
    package var maxConnectionCount = 4096
    /// Maximum size of the input that is decoded at once, in bytes (`InputChunker`).
    package var inputChunkByteCount = 4096
    /// Maximum time until a connection has sent the head of its next request, and again for its body, in milliseconds.
    package var requestTimeoutMilliseconds: Int64 = 30_000
    /// Period in milliseconds in which a socket must accept some of a complete response. The kernel accepts more only after
    /// the client has read a third of its buffer, which can be more than a megabyte.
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
}

/// An HTTP/1 server with its own thread.
///
/// It takes connections from acceptors (`sink`) or from its own listeners (`listen`). Each connection belongs to an
/// `HTTPPort`, which decides how to handle the requests. The server's thread blocks only while it waits for its sockets.
package final class HTTPServer: Sendable {
    private let settings: HTTPServerSettings
    private let group: MultiThreadedEventLoopGroup
    private let table: HTTPConnectionTable
    private let listeners: NIOLoopBoundBox<[any Channel]>
    private let tls: TLSHandlers?

    /// - Parameter tls: Encrypts the connections from acceptors that use TLS, and those of secure listeners; nil to close them.
    package init(settings: HTTPServerSettings = HTTPServerSettings(), tls: TLSHandlers? = nil) {
        self.settings = settings
        self.tls = tls
        group = MultiThreadedEventLoopGroup(numberOfThreads: 1)
        table = HTTPConnectionTable(settings)
        listeners = NIOLoopBoundBox.makeBoxSendingValue([], eventLoop: group.next())
    }

    /// The event loop on the server's thread. Can also be used for other connections.
    package var eventLoop: any EventLoop { group.next() }

    // MARK: Connections

    /// Returns the sink to which an acceptor passes its connections.
    package func sink(_ port: HTTPPort) -> any ConnectionSink { Sink(server: self, port: port) }

    private struct Sink: ConnectionSink {
        let server: HTTPServer
        let port: HTTPPort

        func take(descriptor: Int32, speaking: ConnectionProtocol) {
            let tls = speaking == .tls ? server.tls : nil
            guard speaking == .http1 || tls != nil, let id = server.table.reserve() else {
                _ = Glibc.close(descriptor)
                return
            }
            let table = server.table
            ClientBootstrap(group: server.group)
                .channelOption(.allowRemoteHalfClosure, value: true)
                .channelOption(.maxMessagesPerRead, value: 1)
                .channelOption(.writeBufferWaterMark, value: server.waterMark)
                .channelInitializer { [server, port] in server.addHandlers(to: $0, id, port, tls) }
                .withConnectedSocket(descriptor)
                .whenFailure { _ in table.release(id) }
        }
    }

    /// Serves a connection that is not active yet, on its own event loop.
    package func serve(_ channel: any Channel, _ port: HTTPPort, _ tls: TLSHandlers? = nil) -> EventLoopFuture<Void> {
        addHandlers(to: channel, table.reserve(), port, tls)
    }

    private var waterMark: ChannelOptions.Types.WriteBufferWaterMark {
        .init(low: settings.maxUnsentByteCount / 2, high: settings.maxUnsentByteCount)
    }

    /// Adds the same handlers as `configureHTTPServerPipeline`, but with this server's limits. `HTTPConnection`
    /// responds to malformed requests.
    ///
    /// - Parameters:
    ///   - id: The connection's slot; nil if there are too many connections.
    ///   - tls: Encrypts the connection, unless it is nil.
    private func addHandlers(
        to channel: any Channel, _ id: HTTPConnectionTable.ID?, _ port: HTTPPort, _ tls: TLSHandlers? = nil
    ) -> EventLoopFuture<Void> {
        channel.eventLoop.makeCompletedFuture {
            var limits = NIOHTTPDecoderLimitConfiguration()
            limits.maxHeaderListSize = settings.maxHeaderByteCount
            limits.maxHeaderFieldSize = settings.maxHeaderByteCount
            // After CONNECT or an Upgrade header, the decoder keeps all further input.
            let decoder = ByteToMessageHandler(
                HTTPRequestDecoder(leftOverBytesStrategy: .fireError, limitConfiguration: limits),
                maximumBufferSize: 2 * settings.maxHeaderByteCount)
            let pipeline = channel.pipeline.syncOperations
            try tls?.add(to: pipeline)
            try pipeline.addHandlers([
                InputChunker(chunkByteCount: settings.inputChunkByteCount), LineEndConverter(), HTTPResponseEncoder(),
                decoder,
                HTTPServerPipelineHandler(),
                HTTPConnection(id: id, table: table, settings: settings, port: port, isSecure: tls != nil),
            ])
        }
    }

    // MARK: Listeners

    /// Opens a listener. Connections are accepted only after `startAccepting`.
    ///
    /// - Parameter isSecure: Whether clients must use TLS.
    /// - Returns: The port, which the system chooses if it is 0; 0 for a Unix socket.
    package func listen(
        on address: ListenAddress, isSecure: Bool = false, sharesPort: Bool = false, _ port: HTTPPort
    ) throws(HTTPListenError) -> Int {
        assertAlways(!isSecure || tls != nil, "a secure listener requires certificates")
        do {
            let channel = try bind(address, isSecure ? tls : nil, sharesPort, port).wait()
            let listeners = listeners
            eventLoop.execute { listeners.value.append(channel) }
            return channel.localAddress?.port ?? 0
        } catch {
            throw HTTPListenError(address: address, reason: HTTPClient.describe(error))
        }
    }

    private func bind(
        _ address: ListenAddress, _ tls: TLSHandlers?, _ sharesPort: Bool, _ port: HTTPPort
    ) -> EventLoopFuture<any Channel> {
        var bootstrap = ServerBootstrap(group: group)
            .serverChannelOption(.backlog, value: 4096)
            .serverChannelOption(.socketOption(.so_reuseaddr), value: 1)
            .serverChannelOption(.autoRead, value: false)
            .childChannelOption(.socketOption(.so_keepalive), value: 1)
            .childChannelOption(.allowRemoteHalfClosure, value: true)
            .childChannelOption(.maxMessagesPerRead, value: 1)
            .childChannelOption(.writeBufferWaterMark, value: waterMark)
            .childChannelInitializer { [self] channel in serve(channel, port, tls) }
        switch address {
        case .tcp(let host, let port):
            bootstrap = bootstrap.childChannelOption(.tcpOption(.tcp_nodelay), value: 1)
            if sharesPort {
                bootstrap = bootstrap.serverChannelOption(
                    .socketOption(NIOBSDSocket.Option(rawValue: SO_REUSEPORT)), value: 1)
            }
            // `localhost` can have addresses of both families. Go listens on the IPv4 address.
            let numericHost = host.isEmpty ? "::" : host == "localhost" ? "127.0.0.1" : host
            return bootstrap.bind(host: numericHost, port: Int(port))
        case .unixSocket(let path):
            return bootstrap.bind(unixDomainSocketPath: path, cleanupExistingSocketFile: true)
        }
    }

    /// Accepts connections at all listeners.
    package func startAccepting() {
        let listeners = listeners
        eventLoop.execute {
            for listener in listeners.value {
                listener.setOption(.autoRead, value: true).whenSuccess { listener.read() }
            }
        }
    }

    // MARK: Shutdown

    /// Closes idle connections. Other connections are closed after their current response. Call this after the
    /// acceptors have stopped.
    package func beginDrain() {
        let table = table
        // Runs on the server's thread, after connections that were accepted earlier are registered.
        eventLoop.execute {
            for channel in table.channels { channel.pipeline.fireUserInboundEventTriggered(HTTPConnection.Drain()) }
        }
    }

    /// Whether all connections are closed.
    package var isDrained: Bool { table.isEmpty }

    /// Closes all listeners and connections. Called on the server's thread.
    package func closeConnections() {
        for listener in listeners.value { listener.close(promise: nil) }
        for channel in table.channels { channel.close(promise: nil) }
    }

    /// Closes all connections and ends the server's thread. Afterwards, no connection may be passed to the server and
    /// no call may be completed.
    package func close() {
        do {
            try group.syncShutdownGracefully()
        } catch {
            unreachable("an event loop that was not shut down cannot be: \(error)")
        }
    }
}

/// Reason why listening on an address failed, with Go's wording.
package struct HTTPListenError: Error, CustomStringConvertible {
    package let address: ListenAddress
    package let reason: String

    package var description: String {
        switch address {
        case .tcp: "listen tcp \(address): \(reason)"
        case .unixSocket: "listen unix \(address): \(reason)"
        }
    }
}

package import HTTPMessages
package import NIOCore
package import NIOHTTP1
internal import NIOPosix
package import Primitives

/// A request with a small body.
package struct HTTPClientRequest: Sendable {
    package var method = "GET"
    package var path: String
    package var fields: [HTTPField] = []
    /// Request body; nil for a request without a body.
    package var body: Bytes?
    package var timeoutMilliseconds: Int64
    /// Maximum length of the response body, in bytes.
    package var maxResponseByteCount = 16 << 20
    /// Whether the request may be sent twice. Only then may it use an idle connection: if the server is closing it, it is
    /// unknown whether the request was processed.
    package var isRepeatable = true

    package init(path: String, timeoutMilliseconds: Int64) {
        self.path = path
        self.timeoutMilliseconds = timeoutMilliseconds
    }
}

/// The response to an `HTTPClientRequest`.
package struct HTTPClientResponse: Sendable {
    package let status: Int
    package let fields: [HTTPField]
    package let body: Bytes
    /// Time from the last byte of the request to the first byte of the response.
    package let roundTripNanoseconds: Int64

    /// The body without the line feed that Go adds to error texts.
    package var text: String { body.last == UInt8(ascii: "\n") ? Bytes(body.dropLast()).text : body.text }
}

/// An HTTP/1.1 client. Like Go's client, it keeps connections open for later requests. Used only on one event loop.
package final class HTTPClient {
    package let eventLoop: any EventLoop
    private let connectTimeout: TimeAmount
    private let tls: TLSHandlers?
    /// Idle connections, the most recently used last.
    private var idle: [HTTPEndpoint: [HTTPClientConnection]] = [:]
    private var isStopped = false
    private let maxIdleCount: Int

    /// - Parameters:
    ///   - tls: Encrypts connections to `https` and `unixs` endpoints; nil to reject these.
    ///   - maxIdleCount: Maximum number of idle connections per endpoint.
    package init(
        eventLoop: any EventLoop, connectTimeoutMilliseconds: Int64, tls: TLSHandlers? = nil, maxIdleCount: Int = 4
    ) {
        self.maxIdleCount = maxIdleCount
        self.eventLoop = eventLoop
        self.tls = tls
        connectTimeout = .milliseconds(connectTimeoutMilliseconds)
    }

    /// Closes all idle connections. No connection is kept open from now on.
    package func stop() {
        isStopped = true
        for connection in idle.values.joined() { connection.close() }
        idle = [:]
    }

    // MARK: Requests

    package func send(_ request: HTTPClientRequest, to endpoint: HTTPEndpoint) -> EventLoopFuture<HTTPClientResponse> {
        let promise = eventLoop.makePromise(of: HTTPClientResponse.self)
        if request.isRepeatable, let connection = idle[endpoint]?.popLast() {
            connection.send(request, promise)
        } else {
            sendOnNewConnection(request, to: endpoint, promise)
        }
        return promise.futureResult
    }

    func sendOnNewConnection(
        _ request: HTTPClientRequest, to endpoint: HTTPEndpoint, _ promise: EventLoopPromise<HTTPClientResponse>
    ) {
        guard !isStopped else {
            promise.fail(HTTPClientError.closed)
            return
        }
        let connection = HTTPClientConnection(to: endpoint, request, promise, client: self)
        connect(to: endpoint, connection).assumeIsolated().whenFailure { connection.fail($0) }
    }

    /// Keeps a connection open for later requests. Returns false if the endpoint already has enough idle connections.
    func keep(_ connection: HTTPClientConnection, to endpoint: HTTPEndpoint) -> Bool {
        guard !isStopped, idle[endpoint, default: []].count < maxIdleCount else { return false }
        idle[endpoint, default: []].append(connection)
        return true
    }

    func closed(_ connection: HTTPClientConnection, to endpoint: HTTPEndpoint) {
        idle[endpoint]?.removeAll { $0 === connection }
        if idle[endpoint]?.isEmpty == true { idle[endpoint] = nil }
    }

    // MARK: Connections

    /// Opens a connection for a handler that writes `HTTPClientRequestPart`s and reads `HTTPClientResponsePart`s. It can
    /// stream bodies of any length.
    package func connect(to endpoint: HTTPEndpoint, _ handler: any ChannelHandler) -> EventLoopFuture<any Channel> {
        let tls = endpoint.isSecure ? tls : nil
        if endpoint.isSecure, tls == nil {
            return eventLoop.makeFailedFuture(HTTPClientError.secure(endpoint.authority))
        }
        let handler = NIOLoopBound(handler, eventLoop: eventLoop)
        let bootstrap = ClientBootstrap(group: eventLoop)
            .connectTimeout(connectTimeout)
            .channelOption(.socketOption(.so_keepalive), value: 1)
            .channelOption(.tcpOption(.tcp_nodelay), value: 1)
            .channelInitializer { channel in
                channel.eventLoop.makeCompletedFuture {
                    let pipeline = channel.pipeline.syncOperations
                    try tls?.add(to: pipeline, host: endpoint.host)
                    try pipeline.addHandler(HTTPRequestEncoder())
                    // After a response that changes the protocol, the decoder keeps all further input.
                    try pipeline.addHandler(ByteToMessageHandler(HTTPResponseDecoder(), maximumBufferSize: 256 << 10))
                    try pipeline.addHandler(handler.value)
                }
            }
        switch endpoint.address {
        case .host(let host, let port):
            // Only host names need a lookup, which runs on another thread.
            guard let address = try? SocketAddress(ipAddress: host, port: port) else {
                return bootstrap.resolvingIndependently(on: eventLoop).connect(host: host, port: port)
            }
            return bootstrap.connect(to: address).flatMapErrorThrowing {
                throw HTTPClientError.connect("\(host.contains(":") ? "[\(host)]" : host):\(port)", $0)
            }
        case .socketFile(let path): return bootstrap.connect(unixDomainSocketPath: path)
        }
    }

    /// Returns the head of a request to a server.
    package static func head(
        _ method: String, _ path: String, _ endpoint: HTTPEndpoint, _ fields: [HTTPField], bodyByteCount: Int? = nil
    ) -> HTTPRequestHead {
        var headers = HTTPHeaders([("Host", endpoint.authority)])
        for field in fields { headers.add(name: field.name, value: field.value) }
        if let bodyByteCount { headers.add(name: "Content-Length", value: String(bodyByteCount)) }
        return HTTPRequestHead(version: .http1_1, method: HTTPMethod(rawValue: method), uri: path, headers: headers)
    }
}

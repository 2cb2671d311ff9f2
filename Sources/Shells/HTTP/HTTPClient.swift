package import Edge
package import HTTPMessages
package import NIOCore
package import NIOHTTP1
package import Primitives

/// The requests to an endpoint that share connections.
///
/// A connection stays open while it is used, even if the endpoint's name led to a wrong server when it was dialed. One
/// group therefore does not pass it on to another.
package enum ConnectionGroup: Hashable, Sendable {
    case common
    case probes
    /// The requests that are forwarded to a leader.
    case leader(MemberID)
}

/// A request with a small body.
package struct HTTPClientRequest: Sendable {
    package var method = "GET"
    package var path: String
    package var fields: [HTTPField] = []
    /// Request body; nil for a request without a body.
    package var body: Bytes?
    package var timeoutMilliseconds: Int64
    /// Maximum length of the response body, in bytes. Parsed JSON can need 33 times as much memory.
    package var maxResponseByteCount = 64 << 10
    /// Whether the request may be sent twice. Only then may it use an idle connection: if the server is closing it, it
    /// is unknown whether the request was processed.
    package var isRepeatable = true
    package var group = ConnectionGroup.common
    /// Identifies the request in `HTTPClient.cancelRequests`.
    package var tag: UInt64?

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

    /// The beginning of the body, as the text of an error.
    package var text: String { HTTPResponse.errorText(in: body) }
}

/// An HTTP/1.1 client. Like Go's client, it keeps connections open for later requests. Used only on one event loop.
///
/// While few descriptors are free, repeatable requests wait for an open connection to their endpoint instead of adding
/// a connection. Other requests fail. The caller limits the number of its requests.
package final class HTTPClient {
    package var eventLoop: any EventLoop { poller }
    private let poller: Poller
    private let dialer: Dialer
    /// The open connections, including those of `connect`.
    private var channels: [ObjectIdentifier: any Channel] = [:]
    private var pools: [HTTPConnectionPool.Key: HTTPConnectionPool] = [:]
    private(set) var isStopped = false
    let maxIdleCount: Int

    /// False after the end of the client or of its dialer. A request can then fail before `send` returns.
    package var canConnect: Bool { !isStopped && !dialer.isClosed }

    /// Number of connecting, busy and idle connections for requests.
    var connectionCount: Int { pools.values.reduce(0) { $0 + $1.connections.count } }

    /// Size in bytes of a connection's unsent output above which it is not writable.
    private static let maxUnsentByteCount = 64 << 10

    /// - Parameter maxIdleCount: Maximum number of idle connections per endpoint and group.
    package init(on poller: Poller, dialer: Dialer, maxIdleCount: Int = 4) {
        self.poller = poller
        self.dialer = dialer
        self.maxIdleCount = maxIdleCount
    }

    /// Closes all connections. No connection is opened from now on.
    package func stop() {
        isStopped = true
        for pool in pools.values { pool.failWaitingRequests(.closed) }
        for channel in channels.values { channel.close(promise: nil) }
    }

    /// Fails the requests of some groups with `cancelled`, and closes their connections.
    package func cancel(where isCancelled: (ConnectionGroup) -> Bool) {
        for (key, pool) in pools where isCancelled(key.group) {
            pool.failWaitingRequests(.cancelled)
            for connection in pool.connections.values { connection.fail(HTTPClientError.cancelled) }
        }
    }

    /// Fails some requests with `cancelled`, and closes the connections on which they were sent.
    package func cancelRequests(tagged tags: Set<UInt64>) {
        for pool in pools.values { pool.cancelRequests { $0.tag.map(tags.contains) == true } }
    }

    // MARK: Requests

    package func send(_ request: HTTPClientRequest, to endpoint: HTTPEndpoint) -> EventLoopFuture<HTTPClientResponse> {
        let promise = eventLoop.makePromise(of: HTTPClientResponse.self)
        send(request, to: endpoint, needsNewConnection: !request.isRepeatable, promise)
        return promise.futureResult
    }

    func send(
        _ request: HTTPClientRequest, to endpoint: HTTPEndpoint, needsNewConnection: Bool,
        _ promise: EventLoopPromise<HTTPClientResponse>
    ) {
        guard !isStopped else { return promise.fail(HTTPClientError.closed) }
        let key = HTTPConnectionPool.Key(endpoint: endpoint, group: request.group)
        let pool = pools[key] ?? HTTPConnectionPool(key, client: self)
        pools[key] = pool
        if needsNewConnection { pool.sendOnNewConnection(request, promise) } else { pool.send(request, promise) }
    }

    func forget(_ pool: HTTPConnectionPool) {
        if pools[pool.key] === pool { pools[pool.key] = nil }
    }

    /// Closes an idle connection of each pool, to make room for the requests of another one.
    func releaseDescriptors() {
        for connection in pools.values.compactMap(\.idle.first) { connection.close() }
    }

    // MARK: Connections

    /// Opens a connection for a handler that writes `HTTPClientRequestPart`s and reads `HTTPClientResponsePart`s. It
    /// can stream bodies of any length.
    package func connect(to endpoint: HTTPEndpoint, _ handler: any ChannelHandler) -> EventLoopFuture<any Channel> {
        dial(endpoint, isOptional: false, handler).channel
    }

    /// - Parameter isOptional: See `Dialer.connect`.
    func dial(
        _ endpoint: HTTPEndpoint, isOptional: Bool, _ handler: any ChannelHandler
    ) -> (channel: EventLoopFuture<any Channel>, cancel: Dialer.Cancellation) {
        let promise = poller.makePromise(of: Connection.self)
        let cancel = dialer.connect(to: endpoint, isOptional: isOptional) { promise.completeWith($0.mapError { $0 }) }
        let channel = promise.futureResult.assumeIsolated().flatMapThrowing { [self] connection -> any Channel in
            guard !isStopped else { throw HTTPClientError.closed }
            let channel = ConnectionChannel(
                connection, on: poller, eventLoop: poller, maxUnsentByteCount: Self.maxUnsentByteCount,
                allowsHalfClosure: false)
            let id = ObjectIdentifier(channel)
            channels[id] = channel
            channel.closeFuture.assumeIsolated().whenComplete { [self] _ in channels[id] = nil }
            try channel.activate { try $0.addHandlers([HTTPRequestEncoder(), HTTP1Decoder.forResponses(), handler]) }
            return channel
        }
        return (channel.nonisolated(), cancel)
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

/// Reason for a missing response, other than a `NetworkError`.
package enum HTTPClientError: Error {
    case timeout
    /// The server closed the connection.
    case closed
    case responseTooLong
    case cancelled
}

extension HTTPClient {
    /// Returns the text of a connection's error, for the log, with Go's wording where possible.
    package static func describe(_ error: any Error) -> String {
        switch error {
        case HTTPClientError.timeout: "i/o timeout"
        case HTTPClientError.closed, ChannelError.eof: "EOF"
        case HTTPClientError.responseTooLong: "the response is too long"
        case HTTPParserError.invalidEOFState: "unexpected EOF"
        default: "\(error)"
        }
    }
}

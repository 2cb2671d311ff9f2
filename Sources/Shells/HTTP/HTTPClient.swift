internal import DequeModule
package import Edge
package import HTTPMessages
package import NIOCore
package import NIOHTTP1
package import Primitives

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
    private struct PostponedRequest {
        let request: HTTPClientRequest
        let promise: EventLoopPromise<HTTPClientResponse>
        let deadline: NIODeadline
    }

    package var eventLoop: any EventLoop { poller }
    private let poller: Poller
    private let dialer: Dialer
    /// The open connections, including those of `connect`.
    private var channels: [ObjectIdentifier: any Channel] = [:]
    /// Idle connections, the most recently used last.
    private var idle: [HTTPEndpoint: [HTTPClientConnection]] = [:]
    /// Connecting, busy and idle connections for requests, by endpoint. Endpoints without connections have no entry.
    private var open: [HTTPEndpoint: Set<ObjectIdentifier>] = [:]
    /// Requests that wait for a connection. Their endpoint has at least one connection, but no idle connection.
    private var postponed: [HTTPEndpoint: Deque<PostponedRequest>] = [:]
    private var isStopped = false
    private let maxIdleCount: Int

    /// Size in bytes of a connection's unsent output above which it is not writable.
    private static let maxUnsentByteCount = 64 << 10

    /// - Parameter maxIdleCount: Maximum number of idle connections per endpoint.
    package init(on poller: Poller, dialer: Dialer, maxIdleCount: Int = 4) {
        self.poller = poller
        self.dialer = dialer
        self.maxIdleCount = maxIdleCount
    }

    /// Closes all connections. No connection is opened from now on.
    package func stop() {
        isStopped = true
        for next in exchange(&postponed, with: [:]).values.joined() { next.promise.fail(HTTPClientError.closed) }
        for channel in channels.values { channel.close(promise: nil) }
    }

    package func closeIdleConnections() {
        for connection in exchange(&idle, with: [:]).values.joined() { connection.close() }
    }

    // MARK: Requests

    package func send(_ request: HTTPClientRequest, to endpoint: HTTPEndpoint) -> EventLoopFuture<HTTPClientResponse> {
        let promise = eventLoop.makePromise(of: HTTPClientResponse.self)
        send(request, to: endpoint, promise)
        return promise.futureResult
    }

    private func send(
        _ request: HTTPClientRequest, to endpoint: HTTPEndpoint, _ promise: EventLoopPromise<HTTPClientResponse>
    ) {
        if request.isRepeatable, let connection = idle[endpoint]?.popLast() {
            connection.send(request, promise)
        } else {
            sendOnNewConnection(request, to: endpoint, promise)
        }
    }

    func sendOnNewConnection(
        _ request: HTTPClientRequest, to endpoint: HTTPEndpoint, _ promise: EventLoopPromise<HTTPClientResponse>
    ) {
        guard !isStopped else {
            promise.fail(HTTPClientError.closed)
            return
        }
        let connection = HTTPClientConnection(to: endpoint, request, promise, client: self)
        let openCount = open.values.reduce(0) { $0 + $1.count }
        let isOptional = open[endpoint] != nil && openCount >= DescriptorBudget.guaranteedOutgoingCount
        open[endpoint, default: []].insert(ObjectIdentifier(connection))
        connect(to: endpoint, isOptional: isOptional, connection).assumeIsolated().whenFailure { connection.fail($0) }
    }

    /// Queues a request for which no descriptor was free.
    func postpone(
        _ request: HTTPClientRequest, to endpoint: HTTPEndpoint, _ promise: EventLoopPromise<HTTPClientResponse>
    ) {
        guard !isStopped, open[endpoint] != nil, idle[endpoint]?.isEmpty != false else {
            return send(request, to: endpoint, promise)
        }
        let deadline = NIODeadline.now() + .milliseconds(request.timeoutMilliseconds)
        postponed[endpoint, default: []].append(
            PostponedRequest(request: request, promise: promise, deadline: deadline))
        // Connections that were busy at a change of the leader make room for later requests.
        for connections in idle.values { connections.first?.close() }
    }

    /// Sends the first postponed request that has not timed out.
    func sendPostponed(to endpoint: HTTPEndpoint) {
        while let next = postponed[endpoint]?.popFirst() {
            if next.deadline > .now() { return send(next.request, to: endpoint, next.promise) }
            next.promise.fail(HTTPClientError.timeout)
        }
        postponed[endpoint] = nil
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
        guard open[endpoint]?.remove(ObjectIdentifier(connection)) != nil, open[endpoint]?.isEmpty == true else {
            return
        }
        open[endpoint] = nil
        sendPostponed(to: endpoint)
    }

    // MARK: Connections

    /// Opens a connection for a handler that writes `HTTPClientRequestPart`s and reads `HTTPClientResponsePart`s. It
    /// can stream bodies of any length.
    ///
    /// - Parameter isOptional: See `Dialer.connect`.
    package func connect(
        to endpoint: HTTPEndpoint, isOptional: Bool = false, _ handler: any ChannelHandler
    ) -> EventLoopFuture<any Channel> {
        let promise = poller.makePromise(of: Connection.self)
        dialer.connect(to: endpoint, isOptional: isOptional) { promise.completeWith($0.mapError { $0 }) }
        return promise.futureResult.assumeIsolated().flatMapThrowing { [self] connection -> any Channel in
            guard !isStopped else { throw HTTPClientError.closed }
            let channel = ConnectionChannel(
                connection, on: poller, eventLoop: poller, maxUnsentByteCount: Self.maxUnsentByteCount,
                allowsHalfClosure: false)
            let id = ObjectIdentifier(channel)
            channels[id] = channel
            channel.closeFuture.assumeIsolated().whenComplete { [self] _ in channels[id] = nil }
            try channel.activate { try $0.addHandlers([HTTPRequestEncoder(), HTTP1Decoder.forResponses(), handler]) }
            return channel
        }.nonisolated()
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

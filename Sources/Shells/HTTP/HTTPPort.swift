package import HTTPMessages
package import NIOCore
internal import NIOHTTP1

/// The requests that a server handles on some of its connections, and how.
package struct HTTPPort: Sendable {
    /// Access rules; nil to serve all requests.
    let access: HTTPAccess?
    /// Decides how to handle a request. Called on the server's event loop when the header fields have arrived.
    package let action: @Sendable (HTTPRequest, HTTPConnection) -> HTTPAction
    /// The port's WebSocket connections; nil if it has none.
    let webSockets: WebSocketPort?

    package init(
        access: HTTPAccess? = nil, webSockets: WebSocketPort? = nil,
        action: @escaping @Sendable (HTTPRequest, HTTPConnection) -> HTTPAction
    ) {
        self.access = access
        self.webSockets = webSockets
        self.action = action
    }

    /// Creates a port that serves the paths of a route table and ignores bodies.
    ///
    /// - Parameter handle: Receives the requests that have a route, and the networks of their clients. Called on the
    ///   server's thread; it must not block.
    package init<Route>(
        _ routes: HTTPRouteTable<Route>, access: HTTPAccess? = nil,
        handle: @escaping @Sendable (HTTPCall, _ network: UInt64) -> Void
    ) {
        self.init(access: access) { request, connection in
            switch routes.match(request) {
            case .response(let response): .respond(response)
            case .route: .call(maxBodyByteCount: nil) { [network = connection.network] in handle($0, network) }
            }
        }
    }

    /// Returns a request and how to handle it; nil if its target is malformed.
    func decide(_ head: HTTPRequestHead, isSecure: Bool, _ connection: HTTPConnection) -> (ReceivedRequest, HTTPAction)?
    {
        let fields = head.headers.map { HTTPField($0.name, $0.value) }
        if let content = HTTPRequest(method: head.method.rawValue, target: head.uri, fields: fields) {
            var request = ReceivedRequest(head: head, content: content)
            let action = decide(&request, isSecure: isSecure, connection)
            return (request, action)
        }
        // These requests do not identify a resource (RFC 9112, sections 3.2.3 and 3.2.4).
        guard head.method == .CONNECT || head.uri == "*" else { return nil }
        let request = ReceivedRequest(head: head, content: HTTPRequest(method: head.method.rawValue, path: ""))
        return (request, .respond(head.method == .OPTIONS ? HTTPResponse(200) : .notFound))
    }

    /// Returns how to handle a request under the port's access rules, and records the origin that may read its
    /// response.
    private func decide(_ request: inout ReceivedRequest, isSecure: Bool, _ connection: HTTPConnection) -> HTTPAction {
        let content = request.content
        let upgrade = webSockets.flatMap { WebSocketUpgrade(content, port: $0) }.map(HTTPAction.upgrade)
        guard let access else { return upgrade ?? action(content, connection) }
        let (host, origin) = (content.targetHost ?? content.value(of: "Host"), content.values(of: "Origin").first)
        switch access.decide(host: host, origin: origin, isSecure: isSecure) {
        case .reject(let host):
            access.reportRejection(host)
            return .respond(.misdirected(host: host))
        case .serve(let allowedOrigin):
            request.allowedOrigin = allowedOrigin
            // etcd v3.6 `server/embed/serve.go`, `accessController`.
            if content.method == "OPTIONS" { return .respond(HTTPResponse(200)) }
            if let upgrade, !access.isForeign(origin: origin) { return upgrade }
            let action = action(content, connection)
            if case .exchange = action, access.isForeign(origin: origin) { return .respond(.foreignOrigin) }
            return action
        }
    }
}

/// How to handle a request.
package enum HTTPAction {
    /// Sends a response after the request is complete. Its body is ignored.
    case respond(HTTPResponse)
    /// Passes the complete request to a function. Its body is buffered up to a limit, or ignored if the limit is nil.
    case call(maxBodyByteCount: Int?, (HTTPCall) -> Void)
    /// Passes the complete request to a function, which returns the observer of the client. The response can consist of
    /// several parts.
    case exchange(maxBodyByteCount: Int, (HTTPExchange) -> @Sendable (HTTPExchange.Event) -> Void)
    /// Passes the body in chunks to a receiver, which calls `HTTPConnection.respond`.
    case receive(any HTTPBodyReceiver)
    /// Responds with these header fields and a body that lasts as long as the connection.
    case stream([HTTPField], any HTTPBodyWriter)
    /// Changes the connection to WebSocket after the request is complete.
    case upgrade(WebSocketUpgrade)
}

/// Receives the body of a request in chunks. Used only on the server's event loop.
package protocol HTTPBodyReceiver: AnyObject {
    /// Whether reading from the connection pauses until `HTTPConnection.resumeReading`.
    var isBehind: Bool { get }
    func receive(_ chunk: ByteBuffer)
    /// Handles the end of the body, with the fields that follow it.
    func end(trailers: [HTTPField])
    /// Handles the loss of the connection before the end of the body.
    func cancel()
}

/// Writes the body of a response that lasts as long as the connection. Used only on the server's event loop.
package protocol HTTPBodyWriter: AnyObject {
    func begin(_ stream: HTTPResponseStream)
    /// Handles the event that the connection accepts data again.
    func becameWritable(_ stream: HTTPResponseStream)
    func closed(_ stream: HTTPResponseStream)
}

/// The body of a response. Used only on the server's event loop.
package final class HTTPResponseStream {
    /// Size in bytes of the unsent data above which a stream is not writable.
    private static let maxUnsentByteCount = 1 << 20

    private let channel: any Channel

    init(_ channel: any Channel) {
        self.channel = channel
        (channel as? BaseChannel)?.maxUnsentByteCount = Self.maxUnsentByteCount
    }

    /// Whether the unsent data is below its limit.
    package var isWritable: Bool { channel.isWritable }

    /// Size in bytes of the data that the client has not acknowledged.
    package var undeliveredByteCount: Int {
        (channel as? ConnectionChannel)?.undeliveredByteCount ?? channel.unsentOutputByteCount
    }

    /// Appends a chunk to the unsent data. `flush` sends it.
    package func write(_ chunk: [UInt8]) {
        let buffer = channel.allocator.buffer(bytes: chunk)
        channel.write(HTTPServerResponsePart.body(.byteBuffer(buffer)), promise: nil)
    }

    package func flush() { channel.flush() }

    package func close() { channel.close(promise: nil) }
}

extension HTTPResponse {
    /// The response to a request for which the server has no capacity.
    package static var tooManyRequests: HTTPResponse {
        .error(503, "Limit of concurrent requests reached, try again later.")
    }
}

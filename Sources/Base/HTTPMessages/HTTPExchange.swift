package import Primitives

/// A complete request whose response can consist of several parts. It can be passed to another thread.
///
/// The server reports events of the client, so that the handler can adapt to its speed and notices its end.
package struct HTTPExchange: Sendable {
    /// A part of a response.
    package enum Part: Sendable {
        /// A complete response. No other part may precede or follow it.
        case response(HTTPResponse)
        /// Part of a body of unknown length. The first one follows a head with these fields and the status 200. The
        /// next part may be sent after `Event.accepted`.
        case chunk(Bytes, fields: [HTTPField])
        /// The end of the body, with its last chunk.
        case end(Bytes)
        /// One of the parts above. The server retains the charge until most of the part is sent.
        indirect case large(Part, ResponseCharge)
        /// Closes the connection if it still retains a charge of this exchange.
        case discard
    }

    /// An event that the server reports on its own thread.
    package enum Event: Equatable, Sendable {
        /// The connection has accepted a chunk.
        case accepted
        /// The client has sent a message, on a WebSocket connection. The next one follows after `requestMessage`.
        case message(Bytes)
        /// The client disconnected before the end of the response.
        case closed
    }

    package var request: HTTPRequest
    /// Address of the client in the format of the gRPC core, such as `ipv4:127.0.0.1:49152`.
    package let peer: String
    /// The client's `ConnectionOrigin.network`, which determines its share of the server's time.
    package let network: UInt64
    /// Whether the client has presented a certificate, which the server has verified.
    package let hasVerifiedClient: Bool
    /// Asks the server to report the client's next message. Nil if the client sends no messages, but a request body.
    package let requestMessage: (@Sendable () -> Void)?
    private let deliver: @Sendable (@escaping @Sendable () -> Part) -> Void

    /// - Parameter deliver: Receives a closure that creates a part. A server calls it on its own thread.
    package init(
        _ request: HTTPRequest, peer: String, network: UInt64 = 0, hasVerifiedClient: Bool = false,
        requestMessage: (@Sendable () -> Void)? = nil,
        deliver: @escaping @Sendable (@escaping @Sendable () -> Part) -> Void
    ) {
        self.request = request
        self.peer = peer
        self.network = network
        self.hasVerifiedClient = hasVerifiedClient
        self.requestMessage = requestMessage
        self.deliver = deliver
    }

    /// Whether the server reports messages of the client.
    package var receivesMessages: Bool { requestMessage != nil }

    /// Sends a part of the response. `make` runs on the server's thread instead of the caller's.
    package func send(_ make: @escaping @Sendable () -> Part) { deliver(make) }
}

/// A request that waits for its response. It can be passed to another thread and needs exactly one response.
package struct HTTPCall: Sendable {
    package let request: HTTPRequest
    /// Whether the client has presented a certificate, which the server has verified.
    package let hasVerifiedClient: Bool
    private let deliver: @Sendable (@escaping @Sendable () -> HTTPResponse) -> Void

    /// - Parameter deliver: Receives a closure that creates the response. A server calls it on its own thread.
    package init(
        _ request: HTTPRequest, hasVerifiedClient: Bool = false,
        deliver: @escaping @Sendable (@escaping @Sendable () -> HTTPResponse) -> Void
    ) {
        self.request = request
        self.hasVerifiedClient = hasVerifiedClient
        self.deliver = deliver
    }

    /// Sends the response.
    package func respond(_ response: HTTPResponse) { deliver { response } }

    /// Sends a response that is expensive to create. `make` runs on the server's thread instead of the caller's.
    package func respond(making make: @escaping @Sendable () -> HTTPResponse) { deliver(make) }
}

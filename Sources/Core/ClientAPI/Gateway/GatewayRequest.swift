internal import DequeModule
internal import HTTPMessages
package import Primitives

/// A request to the JSON gateway in the form of a call.
package struct GatewayRequest: Sendable {
    /// Identifies the request among those of a server.
    package typealias Number = UInt64

    package let number: Number
    let route: GatewayRoute
    let exchange: HTTPExchange
    /// The client's messages in protobuf's wire format: one, or any number for a bidirectional stream.
    var messages: [Bytes]

    /// Returns the value of a call's metadata, which the gateway derives from the header fields (grpc-gateway v2
    /// `runtime/context.go`, `DefaultHeaderMatcher`).
    func metadata(_ key: String) -> String? {
        let fields = exchange.request.fields
        if let value = fields.value(of: "Grpc-Metadata-" + key) { return value }
        if key == "authorization" { return fields.value(of: key) }
        let prefix = "grpcgateway-"
        return key.hasPrefix(prefix) ? fields.value(of: String(key.dropFirst(prefix.count))) : nil
    }

    /// Ends the response with an error.
    ///
    /// - Parameter hasSent: Whether a part of the response was sent.
    func fail(_ error: EtcdError, hasSent: Bool) {
        let isStream = route.kind != .unary
        exchange.send {
            if hasSent { return .end(GatewayError.chunk(error)) }
            var response = isStream ? GatewayError.streamResponse(error) : GatewayError.response(error)
            if error == .overloaded {
                response.fields.append(HTTPField("Retry-After", "\(EtcdError.retryDelaySeconds)"))
            }
            return .response(response)
        }
    }
}

/// An event of a client of the JSON gateway.
package enum GatewayEvent: Sendable {
    /// A request has arrived.
    case opened(GatewayRequest)
    /// The client has sent messages on a stream.
    case received(GatewayRequest.Number, [Bytes])
    /// The client sends no more messages on a stream.
    case halfClosed(GatewayRequest.Number)
    /// There was no memory for the client's messages on a stream.
    case dropped(GatewayRequest.Number)
    /// The connection has accepted a message of a stream.
    case accepted(GatewayRequest.Number)
    /// The client disconnected before the end of the response.
    case closed(GatewayRequest.Number)
    /// Further messages of a stream can be delivered.
    case resumed(CallID)
    /// The connection has sent or dropped a large message.
    case released(CallID)
}

/// The events of the gateway that wait for their turn in the loop. A request can be expensive, for example because of
/// the signature of its token, and thousands can end in one packet.
package struct GatewayQueue {
    /// Memory in bytes above which no further input of clients is added.
    static let maxByteCount = 64 << 20
    /// Memory in bytes that is assumed for a request in addition to its fields and messages. It limits their number to
    /// 4,096.
    static let requestByteCount = 16 << 10

    private var events = Deque<(event: GatewayEvent, byteCount: Int)>()
    private var byteCount = 0

    package init() {}

    package var isEmpty: Bool { events.isEmpty }

    /// Adds an event. If its input does not fit, its call fails instead.
    package mutating func append(_ event: GatewayEvent) {
        let isFull = byteCount >= Self.maxByteCount
        switch event {
        case .opened(let request) where isFull: request.fail(.overloaded, hasSent: false)
        case .received(let number, _) where isFull: events.append((.dropped(number), 0))
        default:
            let eventByteCount = Self.byteCount(of: event)
            events.append((event, eventByteCount))
            byteCount += eventByteCount
        }
    }

    /// Removes and returns the oldest event; nil if there is none.
    package mutating func next() -> GatewayEvent? {
        guard let first = events.popFirst() else { return nil }
        byteCount -= first.byteCount
        return first.event
    }

    private static func byteCount(of event: GatewayEvent) -> Int {
        switch event {
        case .opened(let request):
            let fields = request.exchange.request.fields.reduce(0) { $0 + $1.name.utf8.count + $1.value.utf8.count }
            return requestByteCount + fields + GatewayTransport.byteCount(of: request.messages)
        case .received(_, let messages): return GatewayTransport.byteCount(of: messages)
        case .halfClosed, .dropped, .accepted, .closed, .resumed, .released: return 0
        }
    }
}

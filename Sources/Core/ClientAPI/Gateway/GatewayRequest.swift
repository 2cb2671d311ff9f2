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

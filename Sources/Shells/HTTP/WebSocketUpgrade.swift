internal import HTTPMessages
internal import NIOCore
internal import NIOHTTP1
internal import NIOWebSocket
internal import Primitives

/// The change of a connection from HTTP to WebSocket (RFC 6455, section 4.2).
///
/// No input passes from one protocol to the other. A client must wait for the response, and its connection is closed if
/// it sends earlier, as in etcd (github.com/gorilla/websocket v1.5.3 `server.go`). SwiftNIO's
/// `HTTPServerUpgradeHandler` forwards such input instead, which traps if the HTTP decoder has already parsed it as a
/// request.
package struct WebSocketUpgrade {
    private let action: WebSocketPort.Action
    private let maxMessageByteCount: Int
    /// The response to the request.
    let response: HTTPResponseHead

    /// Maximum number of frames of a message.
    private static let maxFrameCount = 1024
    /// The constant in the proof that the server has read the request (RFC 6455, section 1.3).
    private static let keySuffix = "258EAFA5-E914-47DA-95CA-C5AB0DC85B11"

    /// Returns nil unless a request asks for a WebSocket connection that the port permits.
    init?(_ request: HTTPRequest, port: WebSocketPort) {
        func hasToken(_ token: String, in name: String) -> Bool {
            request.values(of: name).flatMap { $0.split { $0 == "," || $0 == " " || $0 == "\t" } }
                .contains { $0.lowercased() == token }
        }
        guard request.method == "GET", hasToken("websocket", in: "Upgrade"), hasToken("upgrade", in: "Connection"),
            hasToken("13", in: "Sec-WebSocket-Version"), case let key = request.value(of: "Sec-WebSocket-Key"),
            !key.isEmpty, let action = port.action(request)
        else { return nil }
        self.action = action
        maxMessageByteCount = port.maxMessageByteCount
        let proof = Base64.encode(SHA1.digest(Bytes(text: key + Self.keySuffix))).text
        var fields: HTTPHeaders = ["Upgrade": "websocket", "Connection": "Upgrade", "Sec-WebSocket-Accept": proof]
        // A browser sends its token with this protocol (github.com/tmc/grpc-websocket-proxy v0.0.0-2022
        // `wsproxy/websocket_proxy.go`).
        if request.value(of: "Sec-WebSocket-Protocol").hasPrefix("Bearer") {
            fields.add(name: "Sec-WebSocket-Protocol", value: "Bearer")
        }
        response = HTTPResponseHead(version: .http1_1, status: .switchingProtocols, headers: fields)
    }

    /// Removes the handlers that decode and hold back requests. They pass their remaining input to `HTTPConnection`.
    func removeRequestHandlers(from pipeline: ChannelPipeline.SynchronousOperations) throws -> EventLoopFuture<Void> {
        pipeline.removeHandler(try pipeline.handler(type: HTTPServerPipelineHandler.self), promise: nil)
        return pipeline.removeHandler(try pipeline.handler(type: ByteToMessageHandler<HTTPRequestDecoder>.self))
    }

    /// Replaces the encoder of responses by the handlers for WebSocket, which take over the connection's slot.
    func addHandlers(
        to pipeline: ChannelPipeline.SynchronousOperations, id: HTTPConnectionTable.ID, table: HTTPConnectionTable,
        settings: HTTPServerSettings
    ) throws {
        pipeline.removeHandler(try pipeline.handler(type: HTTPResponseEncoder.self), promise: nil)
        let input = WebSocketInput(table: table, timeout: .milliseconds(settings.requestTimeoutMilliseconds))
        try pipeline.addHandlers([
            input, WebSocketFrameEncoder(),
            ByteToMessageHandler(
                CompactingFrameDecoder(decoder: WebSocketFrameDecoder(maxFrameSize: maxMessageByteCount))),
            WebSocketProtocolErrorHandler(), WebSocketFragmentCopier(),
            NIOWebSocketFrameAggregator(
                minNonFinalFragmentSize: 0, maxAccumulatedFrameCount: Self.maxFrameCount,
                maxAccumulatedFrameSize: maxMessageByteCount),
            WebSocketConnection(
                id: id, table: table, input: input, action: action,
                output: OutputProgress(settings)),
        ])
    }
}

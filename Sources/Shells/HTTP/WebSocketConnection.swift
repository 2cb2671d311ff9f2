package import HTTPMessages
internal import NIOCore
internal import NIOWebSocket
internal import Primitives

/// The WebSocket connections of a port. Their clients send the parts of a request as messages, and receive the lines of
/// the response as messages.
package struct WebSocketPort: Sendable {
    /// How to handle a connection.
    package struct Action: Sendable {
        /// Whether the exchange begins at once. Otherwise, it begins with the first message, and other messages are
        /// ignored.
        let isStream: Bool
        let request: HTTPRequest
        let open: @Sendable (HTTPExchange) -> @Sendable (HTTPExchange.Event) -> Void

        /// - Parameter request: The request of the exchange, without its body.
        package init(
            isStream: Bool, request: HTTPRequest,
            open: @escaping @Sendable (HTTPExchange) -> @Sendable (HTTPExchange.Event) -> Void
        ) {
            self.isStream = isStream
            self.request = request
            self.open = open
        }
    }

    /// Maximum size of a message in bytes.
    let maxMessageByteCount: Int
    /// Decides how to handle a connection. If the function returns nil, the request is handled like any other.
    let action: @Sendable (HTTPRequest) -> Action?

    package init(maxMessageByteCount: Int, action: @escaping @Sendable (HTTPRequest) -> Action?) {
        self.maxMessageByteCount = maxMessageByteCount
        self.action = action
    }
}

/// Handles a connection after its upgrade from HTTP. Used only on its event loop.
///
/// Its unsent output is bounded: one message of the exchange beyond the connection's limit, and one pong.
final class WebSocketConnection: ChannelInboundHandler {
    typealias InboundIn = WebSocketFrame
    typealias OutboundOut = WebSocketFrame

    private enum State {
        /// The exchange begins with the first message.
        case waiting
        case exchanging(observer: @Sendable (HTTPExchange.Event) -> Void)
        /// The connection closes once its output is sent.
        case closing
    }

    private enum Pong {
        case none
        /// The socket has not accepted a pong yet. `next` is the data of the latest ping since then.
        case sending(next: ByteBuffer?)
    }

    private let id: HTTPConnectionTable.ID
    private let table: HTTPConnectionTable
    private let input: WebSocketInput
    private let action: WebSocketPort.Action
    private var output: OutputProgress
    private var context: ChannelHandlerContext?
    private var state = State.waiting
    private var pong = Pong.none
    /// Whether the exchange waits for the client's next message.
    private var isMessageRequested = false
    /// Whether the connection has not accepted the latest message yet.
    private var isBlocked = false
    /// The charge of a large message, until most of the message is sent.
    private var charge: ResponseCharge?

    init(
        id: HTTPConnectionTable.ID, table: HTTPConnectionTable, input: WebSocketInput, action: WebSocketPort.Action,
        output: OutputProgress
    ) {
        self.id = id
        self.table = table
        self.input = input
        self.action = action
        self.output = output
    }

    // MARK: Lifecycle

    func handlerAdded(context: ChannelHandlerContext) {
        self.context = context
        if action.isStream { open(action.request, context) }
    }

    func handlerRemoved(context: ChannelHandlerContext) {
        self.context = nil
        charge = nil
        cancelExchange()
        table.release(id)
    }

    private func cancelExchange() {
        if case .exchanging(let observer) = exchange(&state, with: .closing) { observer(.closed) }
    }

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        switch event {
        // The response to a request in progress ends the connection.
        case is HTTPConnection.Drain: if case .waiting = state { close(context) }
        case ChannelEvent.inputClosed: context.close(promise: nil)
        default: context.fireUserInboundEventTriggered(event)
        }
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        cancelExchange()
        context.close(promise: nil)
    }

    // MARK: Input

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        let frame = unwrapInboundIn(data)
        input.decoded(frame)
        switch (frame.opcode, state) {
        case (_, .closing): break
        case (.text, .waiting), (.binary, .waiting):
            var request = action.request
            request.body = Bytes(frame.unmaskedData.readableBytesView)
            open(request, context)
        case (.text, .exchanging), (.binary, .exchanging):
            guard action.isStream else { return }
            input.append(Bytes(frame.unmaskedData.readableBytesView))
            reportMessage()
        case (.ping, _): sendPong(frame.unmaskedData)
        case (.connectionClose, _): close(context)
        default: break
        }
    }

    private func open(_ request: HTTPRequest, _ context: ChannelHandlerContext) {
        let handler = WeakHandler(self, on: context.eventLoop)
        let requestMessage: @Sendable () -> Void = {
            handler.execute {
                $0.isMessageRequested = true
                $0.reportMessage()
            }
        }
        let exchange = HTTPExchange(
            request, peer: context.peerAddress, network: context.network, hasVerifiedClient: context.hasVerifiedClient,
            requestMessage: action.isStream ? requestMessage : nil
        ) { make in handler.execute { $0.send(make()) } }
        state = .exchanging(observer: action.open(exchange))
    }

    private func reportMessage() {
        guard isMessageRequested, case .exchanging(let observer) = state, let message = input.takeMessage() else {
            return
        }
        isMessageRequested = false
        observer(.message(message))
    }

    // MARK: Output

    /// Responds to a ping. While a pong is unsent, only the latest ping receives one (RFC 6455, section 5.5.3).
    private func sendPong(_ data: ByteBuffer) {
        guard let context, case .none = exchange(&pong, with: .sending(next: data)) else { return }
        pong = .sending(next: nil)
        write(.pong, data, context).assumeIsolated().whenSuccess { [self] in
            guard case .sending(let next?) = exchange(&pong, with: .none) else { return }
            if case .closing = state {} else { sendPong(next) }
        }
    }

    private func send(_ part: HTTPExchange.Part) {
        if case .discard = part, charge != nil { context?.close(promise: nil) }
        guard let context, case .exchanging = state else { return }
        switch part {
        case .discard: break
        case .large(let part, let charge):
            self.charge = charge
            send(part)
            if context.channel.isWritable { self.charge = nil }
        case .response(let response): end(response.body, context)
        case .end(let bytes): end(bytes, context)
        case .chunk(let bytes, _):
            write(bytes, context)
            isBlocked = true
            reportAccepted(context)
        }
    }

    private func end(_ bytes: Bytes, _ context: ChannelHandlerContext) {
        state = .closing
        write(bytes, context)
        close(context)
    }

    /// Writes a line as a message without its line feed. Writes nothing if it is empty.
    private func write(_ line: Bytes, _ context: ChannelHandlerContext) {
        let text = line.last == UInt8(ascii: "\n") ? line.dropLast() : line[...]
        if !text.isEmpty { write(.text, context.channel.allocator.buffer(bytes: text), context) }
    }

    @discardableResult
    private func write(
        _ opcode: WebSocketOpcode, _ data: ByteBuffer, _ context: ChannelHandlerContext
    ) -> EventLoopFuture<Void> {
        context.writeAndFlush(wrapOutboundOut(WebSocketFrame(fin: true, opcode: opcode, data: data)))
    }

    /// Closes the connection after its output is sent, or when the client has stopped reading it.
    private func close(_ context: ChannelHandlerContext) {
        cancelExchange()
        var reason = context.channel.allocator.buffer(capacity: 2)
        reason.write(webSocketErrorCode: .normalClosure)
        let channel = context.channel
        let bound = NIOLoopBound(self, eventLoop: context.eventLoop)
        let timer = context.eventLoop.scheduleRepeatedTask(initialDelay: input.timeout, delay: input.timeout) { _ in
            if !bound.value.output.update(channel) { channel.close(promise: nil) }
        }
        write(.connectionClose, reason, context).whenComplete { _ in
            timer.cancel()
            channel.close(promise: nil)
        }
    }

    func channelWritabilityChanged(context: ChannelHandlerContext) {
        if context.channel.isWritable { charge = nil }
        if isBlocked { reportAccepted(context) }
        context.fireChannelWritabilityChanged()
    }

    private func reportAccepted(_ context: ChannelHandlerContext) {
        guard context.channel.isWritable, case .exchanging(let observer) = state else { return }
        isBlocked = false
        observer(.accepted)
    }
}

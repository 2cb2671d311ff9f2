internal import DequeModule
internal import NIOCore
internal import NIOWebSocket
internal import Primitives

/// The input of a WebSocket connection that its exchange has not received yet. Used only on its event loop.
///
/// Like a request body, the input counts towards the memory that all connections share, and must arrive and be consumed
/// in time. The connection is closed otherwise. The socket is not read while complete messages wait.
final class WebSocketInput: ChannelDuplexHandler {
    typealias InboundIn = ByteBuffer
    typealias OutboundIn = ByteBuffer

    /// Approximate memory of a waiting message in bytes, in addition to its length.
    private static let messageOverheadByteCount = 48
    private static let maxControlFrameByteCount = 131

    /// Maximum time that the connection holds input without completing or passing on a message.
    let timeout: TimeAmount
    private let table: HTTPConnectionTable
    private var context: ChannelHandlerContext?
    /// Number of bytes that were read since the read that completed a message.
    private var incompleteByteCount = 0
    private var messages: Deque<Bytes> = []
    /// The memory of the incomplete input and of the messages, in bytes.
    private var heldByteCount = 0
    private var isReadPending = false
    private var timer: Scheduled<Void>?

    init(table: HTTPConnectionTable, timeout: TimeAmount) {
        self.table = table
        self.timeout = timeout
    }

    func handlerAdded(context: ChannelHandlerContext) {
        self.context = context
        context.read()
    }

    func handlerRemoved(context: ChannelHandlerContext) {
        self.context = nil
        timer.take()?.cancel()
        release(heldByteCount)
        (incompleteByteCount, messages) = (0, [])
    }

    /// Reserves memory, or closes the connection and returns false.
    private func reserve(_ byteCount: Int) -> Bool {
        guard let context else { return false }
        guard table.reserveBuffer(byteCount: byteCount, heldByteCount: heldByteCount) else {
            context.close(promise: nil)
            return false
        }
        heldByteCount += byteCount
        return true
    }

    private func release(_ byteCount: Int) {
        table.releaseBuffer(byteCount: byteCount)
        heldByteCount -= byteCount
    }

    private func startTimer() {
        guard let context, heldByteCount > 0, timer == nil else { return }
        timer = context.eventLoop.assumeIsolated().scheduleTask(in: timeout) { [weak self] in
            self?.context?.close(promise: nil)
        }
    }

    // MARK: Bytes

    func read(context: ChannelHandlerContext) {
        isReadPending = !messages.isEmpty
        if !isReadPending { context.read() }
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        let byteCount = unwrapInboundIn(data).readableBytes
        guard reserve(byteCount) else { return }
        incompleteByteCount += byteCount
        context.fireChannelRead(data)
        startTimer()
    }

    /// Releases the memory of a control frame or of a complete message.
    func decoded(_ frame: WebSocketFrame) {
        // A control frame can arrive between the frames of a message. It has a header of two bytes and a mask of four.
        let controlByteCount = (frame.maskKey == nil ? 2 : 6) + frame.length
        let byteCount = frame.opcode.isControlOpcode ? min(controlByteCount, incompleteByteCount) : incompleteByteCount
        incompleteByteCount -= byteCount
        release(byteCount)
        // The rest can be the start of the next control frame.
        if heldByteCount < Self.maxControlFrameByteCount { timer.take()?.cancel() }
    }

    // MARK: Messages

    func append(_ message: Bytes) {
        if reserve(message.count + Self.messageOverheadByteCount) { messages.append(message) }
    }

    /// Removes and returns the next message; nil if there is none.
    func takeMessage() -> Bytes? {
        guard let message = messages.popFirst() else { return nil }
        release(message.count + Self.messageOverheadByteCount)
        timer.take()?.cancel()
        startTimer()
        if isReadPending, let context { read(context: context) }
        return message
    }
}

/// Copies the frames of a fragmented message before they are collected.
///
/// A frame is a slice of the decoder's buffer. It would keep the control frames around it in memory, which
/// `WebSocketInput` no longer counts.
final class WebSocketFragmentCopier: ChannelInboundHandler {
    typealias InboundIn = WebSocketFrame
    typealias InboundOut = WebSocketFrame

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        var frame = unwrapInboundIn(data)
        if !frame.fin { frame.data = context.channel.allocator.buffer(bytes: frame.data.readableBytesView) }
        context.fireChannelRead(wrapInboundOut(frame))
    }
}

internal import NIOCore
internal import NIOHTTP1

/// Passes the input of an HTTP/1 connection to the decoder, one request at a time. Used only on its event loop.
///
/// ```
///   bytes ──> RequestInput ──> decoder ──> RequestInput.Observer ──> parts of requests
/// ```
///
/// The rest of a read waits here until the later handlers read again, and all further input waits in the socket. This
/// rest and the decoder's incomplete fields count towards the memory that all connections share. The connection is
/// closed if there is none.
final class RequestInput: ChannelDuplexHandler, RemovableChannelHandler {
    typealias InboundIn = ByteBuffer
    typealias InboundOut = ByteBuffer
    typealias OutboundIn = NIOAny

    /// Reports the output of the decoder.
    final class Observer: ChannelInboundHandler, RemovableChannelHandler {
        typealias InboundIn = HTTPServerRequestPart

        private let input: RequestInput

        init(_ input: RequestInput) { self.input = input }

        func channelRead(context: ChannelHandlerContext, data: NIOAny) {
            if input.framing.decoded(unwrapInboundIn(data)) { context.fireChannelRead(data) }
        }

        func errorCaught(context: ChannelHandlerContext, error: any Error) {
            input.framing.discard()
            context.fireErrorCaught(error)
        }
    }

    /// Memory in bytes for each byte of a field in the decoder: itself, and three in a string if it is not valid UTF-8.
    private static let fieldExpansion = 4
    /// Memory in bytes that does not count, so that ordinary requests always continue.
    private static let freeByteCount = fieldExpansion * HTTPRequestHead.freeByteCount

    /// Maximum number of slices that the decoder receives in one turn of the event loop.
    private static let maxSliceCount = 4

    private let memory: RequestMemory
    private var framing = RequestFraming()
    /// The input that the decoder has not received.
    private var held = ByteBuffer()
    private var reservedByteCount = 0
    /// Whether the later handlers wait for input.
    private var isReadPending = false
    /// Whether `deliver` is running or scheduled.
    private var isDelivering = false
    /// Whether the end of the input follows `held`.
    private var isEndPending = false

    init(_ memory: RequestMemory) { self.memory = memory }

    /// Whether input has arrived behind the current request.
    var hasHeldInput: Bool { held.readableBytes > 0 }

    // MARK: Events

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        let input = unwrapInboundIn(data)
        if hasHeldInput { held.writeImmutableBuffer(input) } else { held = input }
        if !isDelivering { deliver(context) }
    }

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        if event as? ChannelEvent == .inputClosed, hasHeldInput {
            isEndPending = true
        } else {
            context.fireUserInboundEventTriggered(event)
        }
    }

    func read(context: ChannelHandlerContext) {
        isReadPending = true
        guard !isDelivering else { return }
        guard hasHeldInput else { return context.read() }
        // The caller may be in the middle of a response.
        deliverLater(context)
    }

    /// After the close of the output, the later handlers would read and drop any number of requests in one turn.
    func close(context: ChannelHandlerContext, mode: CloseMode, promise: EventLoopPromise<Void>?) {
        framing.discard()
        context.close(mode: mode, promise: promise)
    }

    func channelInactive(context: ChannelHandlerContext) {
        (held, isEndPending) = (ByteBuffer(), false)
        context.fireChannelInactive()
    }

    func handlerRemoved(context: ChannelHandlerContext) {
        memory.release(byteCount: exchange(&reservedByteCount, with: 0))
    }

    // MARK: Delivery

    private func deliverLater(_ context: ChannelHandlerContext) {
        isDelivering = true
        context.eventLoop.assumeIsolated().execute { self.deliver(context) }
    }

    private func deliver(_ context: ChannelHandlerContext) {
        isDelivering = true
        for _ in 0..<Self.maxSliceCount {
            guard isReadPending, let slice = framing.takeSlice(from: &held) else { break }
            isReadPending = false
            context.fireChannelRead(wrapInboundOut(slice))
            guard reserve(heldByteCount: 0, context) else { return }
            // The later handlers let this read pass only if they accept more input.
            context.channel.read()
        }
        isDelivering = false
        framing.skipEmptyLines(in: &held)
        if hasHeldInput { held.compact() } else { held = ByteBuffer() }
        guard reserve(heldByteCount: held.storageCapacity, context) else { return }
        if hasHeldInput {
            if isReadPending { deliverLater(context) }
        } else if exchange(&isEndPending, with: false) {
            context.fireUserInboundEventTriggered(ChannelEvent.inputClosed)
        } else if isReadPending {
            context.read()
        }
    }

    /// Sets the reservation to the memory of the decoder's fields and of the waiting input. Returns false if the
    /// connection is closed.
    private func reserve(heldByteCount: Int, _ context: ChannelHandlerContext) -> Bool {
        guard context.channel.isActive else { return false }
        let byteCount = max(0, heldByteCount + Self.fieldExpansion * framing.fieldByteCount - Self.freeByteCount)
        guard memory.reserve(byteCount: max(0, byteCount - reservedByteCount)) else {
            context.close(promise: nil)
            return false
        }
        memory.release(byteCount: max(0, reservedByteCount - byteCount))
        reservedByteCount = byteCount
        return true
    }
}

/// Creates the handlers that decode HTTP/1.
///
/// Each decoder is created in a statement before its handler, which completes the metadata of its type. The runtime of
/// Swift 6.3 crashes if it checks a conformance of a generic class while another thread completes its type arguments.
enum HTTP1Decoder {
    static func forRequests(maxHeaderByteCount: Int) -> any ChannelHandler {
        var limits = NIOHTTPDecoderLimitConfiguration()
        limits.maxHeaderListSize = maxHeaderByteCount
        limits.maxHeaderFieldSize = maxHeaderByteCount
        let decoder = HTTPRequestDecoder(leftOverBytesStrategy: .fireError, limitConfiguration: limits)
        // The decoder keeps the spaces before a value, which its limits do not count.
        return ByteToMessageHandler(decoder, maximumBufferSize: 2 * maxHeaderByteCount)
    }

    static func forResponses() -> any ChannelHandler {
        let decoder = HTTPResponseDecoder()
        // After a response that changes the protocol, the decoder keeps all further input.
        return ByteToMessageHandler(decoder, maximumBufferSize: 256 << 10)
    }
}

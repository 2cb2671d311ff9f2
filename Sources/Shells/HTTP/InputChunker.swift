internal import DequeModule
internal import NIOCore
internal import NIOHTTP1

/// Passes the input of a connection to the decoder in small chunks, one for each `read` and turn. Used only on its
/// event loop.
///
/// Pipelined requests that wait take many times as much memory when they are decoded. A read from the socket can return
/// 64 KiB. After the client's FIN, the channel even reads the whole receive buffer without a request.
///
/// No input passes after a close, because the later handlers may have dropped some input or removed the decoder.
final class InputChunker: ChannelDuplexHandler {
    typealias InboundIn = ByteBuffer
    typealias InboundOut = ByteBuffer
    typealias OutboundIn = NIOAny

    /// Size in bytes of the waiting input above which the connection is closed. A requested read returns less than half
    /// as much.
    static let maxHeldByteCount = 192 << 10

    private let chunkByteCount: Int
    private var held: Deque<ByteBuffer> = []
    private var heldByteCount = 0
    /// Whether the next handler waits for input.
    private var isReadPending = false
    /// Whether `deliver` is running or scheduled.
    private var isDelivering = false
    /// Whether the end of the input follows `held`.
    private var isEndPending = false
    private var isClosed = false

    init(chunkByteCount: Int) { self.chunkByteCount = chunkByteCount }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        guard !isClosed else { return }
        let input = unwrapInboundIn(data)
        guard heldByteCount + input.readableBytes <= Self.maxHeldByteCount else {
            return close(context: context, mode: .all, promise: nil)
        }
        held.append(input)
        heldByteCount += input.readableBytes
        if !isDelivering { deliver(context) }
    }

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        if event as? ChannelEvent == .inputClosed, !held.isEmpty {
            isEndPending = true
        } else {
            context.fireUserInboundEventTriggered(event)
        }
    }

    func channelInactive(context: ChannelHandlerContext) {
        (held, isEndPending, isClosed) = ([], false, true)
        context.fireChannelInactive()
    }

    func close(context: ChannelHandlerContext, mode: CloseMode, promise: EventLoopPromise<Void>?) {
        if mode == .all { (held, isEndPending, isClosed) = ([], false, true) }
        context.close(mode: mode, promise: promise)
    }

    func read(context: ChannelHandlerContext) {
        isReadPending = true
        guard !isDelivering else { return }
        guard !held.isEmpty else { return context.read() }
        // The caller may be in the middle of a response.
        isDelivering = true
        context.eventLoop.assumeIsolated().execute { self.deliver(context) }
    }

    private func deliver(_ context: ChannelHandlerContext) {
        isDelivering = true
        if isReadPending, var input = held.popFirst() {
            let chunk = input.readSlice(length: min(input.readableBytes, chunkByteCount)) ?? input
            if input.readableBytes > 0 { held.prepend(input) }
            heldByteCount -= chunk.readableBytes
            isReadPending = false
            context.fireChannelRead(wrapInboundOut(chunk))
            // The later handlers let this read pass only if they accept more input.
            context.channel.read()
        }
        isDelivering = false
        guard held.isEmpty else { return isReadPending ? read(context: context) : () }
        if isEndPending {
            isEndPending = false
            context.fireUserInboundEventTriggered(ChannelEvent.inputClosed)
        } else if isReadPending {
            context.read()
        }
    }
}

/// Closes a connection that has too many requests, or too many chunks of their bodies, in one read.
///
/// `HTTPServerPipelineHandler` keeps decoded requests until their turn, in twenty times the memory of their text. It
/// reads again only after the last one.
final class PipelineLimit: ChannelDuplexHandler, RemovableChannelHandler {
    typealias InboundIn = HTTPServerRequestPart
    typealias OutboundIn = HTTPServerResponsePart

    /// Maximum number of parts from the first head of a read on. The queue of waiting parts never shrinks.
    private static let maxPartCount = 500

    private let maxCount: Int
    private var count = 0
    private var partCount = 0

    init(maxCount: Int) {
        self.maxCount = maxCount
    }

    private var isExceeded: Bool { count > maxCount || partCount > Self.maxPartCount }

    func read(context: ChannelHandlerContext) {
        if !isExceeded { (count, partCount) = (0, 0) }
        context.read()
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        if case .head = unwrapInboundIn(data) { count += 1 }
        if count > 0 { partCount += 1 }
        if isExceeded { context.close(promise: nil) } else { context.fireChannelRead(data) }
    }
}

/// Converts LF to CRLF in the head of a connection's first request, and then removes itself.
///
/// Go's server accepts both line ends (RFC 9112, section 2.2), and SwiftNIO's decoder only CRLF. Probes in shell
/// scripts, such as `printf 'GET /health HTTP/1.0\n\n' | nc`, send one request with LF.
final class LineEndConverter: ChannelInboundHandler, RemovableChannelHandler {
    typealias InboundIn = ByteBuffer
    typealias InboundOut = ByteBuffer

    private static let (carriageReturn, lineFeed) = (UInt8(ascii: "\r"), UInt8(ascii: "\n"))

    private var previous: UInt8 = 0
    /// Whether the current line has no text so far.
    private var isLineEmpty = true

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        var input = unwrapInboundIn(data)
        var output = context.channel.allocator.buffer(capacity: input.readableBytes)
        var isHeadComplete = false
        while !isHeadComplete, let byte: UInt8 = input.readInteger() {
            if byte == Self.lineFeed {
                if previous != Self.carriageReturn { output.writeInteger(Self.carriageReturn) }
                (isHeadComplete, isLineEmpty) = (isLineEmpty, true)
            } else if byte != Self.carriageReturn {
                isLineEmpty = false
            }
            output.writeInteger(byte)
            previous = byte
        }
        output.writeBuffer(&input)
        context.fireChannelRead(wrapInboundOut(output))
        if isHeadComplete { context.pipeline.syncOperations.removeHandler(context: context, promise: nil) }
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
        // After CONNECT or an Upgrade header, the decoder keeps all further input.
        return ByteToMessageHandler(decoder, maximumBufferSize: 2 * maxHeaderByteCount)
    }

    static func forResponses() -> any ChannelHandler {
        let decoder = HTTPResponseDecoder()
        // After a response that changes the protocol, the decoder keeps all further input.
        return ByteToMessageHandler(decoder, maximumBufferSize: 256 << 10)
    }
}

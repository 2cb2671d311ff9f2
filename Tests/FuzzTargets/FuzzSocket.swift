import NIOCore
import NIOEmbedded
import Primitives

/// The first handler of an `EmbeddedChannel`. It adds the behaviour of a socket: input arrives only after a `read`, output
/// waits for the client, and each direction closes separately. As with TLS, input that was sent before a close still arrives.
final class FuzzSocket: ChannelOutboundHandler {
    typealias OutboundIn = IOData

    /// Size in bytes of the unsent data above which the channel is not writable.
    static let highWaterByteCount = 1024
    /// Maximum size in bytes of one read.
    static let maxReadByteCount = 2048
    /// Limit in bytes for the unsent data: the high water mark, and the responses to one read.
    private static let maxUnsentByteCount = 32 * maxReadByteCount

    let channel = EmbeddedChannel()
    /// False while the client does not read.
    var isReading = true
    private let traffic: Traffic
    private var input: ArraySlice<UInt8> = []
    private var readByteCount = maxReadByteCount
    private var isInputClosing = false
    private var isInputClosed = false
    private var isOutputClosed = false
    private var isReset = false
    /// Completes a close after the remaining input.
    private var finishClose: (() -> Void)?
    private var isReadPending = false
    /// Number of responses that have begun since the channel was last writable.
    private var blockedResponseCount = 0
    private var unsentByteCount = 0
    private var promises: [EventLoopPromise<Void>] = []

    init(_ traffic: Traffic) { self.traffic = traffic }

    // MARK: Client

    func send(_ bytes: Bytes, readByteCount: Int) {
        guard !isInputClosing else { return }
        input += bytes
        // Thousands of tiny reads would be slow, and reach no further code.
        self.readByteCount = min(max(readByteCount, input.count / 128), Self.maxReadByteCount)
        traffic.byteCount += bytes.count
    }

    /// Ends the client's output. A second call resets the connection, which the server notices at its next flush.
    func closeInput() { isReset = exchange(&isInputClosing, with: true) }

    /// Runs one turn of the event loop. Returns false if no data moved.
    func turn() -> Bool {
        channel.embeddedEventLoop.run()
        let hasMoved = [transmit(), receive()].contains(true)
        channel.embeddedEventLoop.run()
        return hasMoved
    }

    private func transmit() -> Bool {
        guard isReading, unsentByteCount > 0 else { return false }
        unsentByteCount = 0
        for promise in exchange(&promises, with: []) { promise.succeed() }
        if !channel.isWritable, channel.isActive { setWritable(true) }
        return true
    }

    private func receive() -> Bool {
        if let finish = finishClose.take() {
            channel.pipeline.fireChannelRead(ByteBuffer(bytes: input.prefix(Self.maxReadByteCount)))
            finish()
            return true
        }
        guard channel.isActive, isReadPending, !isInputClosed, !input.isEmpty || isInputClosing else { return false }
        isReadPending = false
        if input.isEmpty {
            isInputClosed = true
            channel.pipeline.fireUserInboundEventTriggered(ChannelEvent.inputClosed)
            return true
        }
        let chunk = ByteBuffer(bytes: input.prefix(readByteCount))
        input = input.dropFirst(readByteCount)
        channel.pipeline.fireChannelRead(chunk)
        channel.pipeline.fireChannelReadComplete()
        if channel.isActive, !isReadPending { channel.read() }
        return true
    }

    private func setWritable(_ isWritable: Bool) {
        channel.isWritable = isWritable
        blockedResponseCount = 0
        channel.pipeline.fireChannelWritabilityChanged()
    }

    // MARK: Server

    func read(context: ChannelHandlerContext) { isReadPending = true }

    func write(context: ChannelHandlerContext, data: NIOAny, promise: EventLoopPromise<Void>?) {
        // Like a socket, traps if no handler has encoded the data.
        let byteCount = unwrapOutboundIn(data).readableBytes
        guard channel.isActive, !isOutputClosed else { return promise?.fail(ChannelError.outputClosed) ?? () }
        traffic.byteCount += byteCount
        unsentByteCount += byteCount
        assertAlways(
            unsentByteCount <= Self.maxUnsentByteCount, "the output for a client that does not read is limited")
        if !channel.isWritable, case .byteBuffer(let buffer) = unwrapOutboundIn(data),
            buffer.readableBytesView.starts(with: "HTTP/1.".utf8)
        {
            blockedResponseCount += 1
            assertAlways(blockedResponseCount <= 2, "requests wait while their client does not read")
        }
        if let promise { promises.append(promise) }
        if unsentByteCount > Self.highWaterByteCount, channel.isWritable { setWritable(false) }
    }

    func flush(context: ChannelHandlerContext) {
        if isReset { channel.close(promise: nil) } else { _ = transmit() }
    }

    func close(context: ChannelHandlerContext, mode: CloseMode, promise: EventLoopPromise<Void>?) {
        guard mode == .all else {
            isOutputClosed = true
            return promise?.succeed() ?? ()
        }
        isOutputClosed = true
        for promise in exchange(&promises, with: []) { promise.fail(ChannelError.ioOnClosedChannel) }
        guard isReset || input.isEmpty || finishClose != nil else {
            finishClose = { context.close(promise: promise) }
            return
        }
        context.close(promise: promise)
    }
}

internal import Edge
internal import NIOCore
internal import NIOWebSocket
internal import Primitives
internal import Synchronization

/// The parts of a channel of SwiftNIO that do not depend on its transport. A subclass implements reads, writes and the
/// close.
///
/// `@unchecked Sendable`: only the event loop uses the variables that are not atomic.
class BaseChannel: Channel, ChannelCore, @unchecked Sendable {
    let eventLoop: any EventLoop
    /// The other side; nil if the channel has no `Connection`.
    let origin: ConnectionOrigin?
    /// Size in bytes of the unsent output above which the channel is not writable, until half of it is left.
    var maxUnsentByteCount: Int
    private let closePromise: EventLoopPromise<Void>
    private var ownPipeline: ChannelPipeline?
    private let isActiveFlag = Atomic(false)
    private let isWritableFlag = Atomic(true)

    init(on eventLoop: any EventLoop, origin: ConnectionOrigin?, maxUnsentByteCount: Int) {
        self.eventLoop = eventLoop
        self.origin = origin
        self.maxUnsentByteCount = maxUnsentByteCount
        closePromise = eventLoop.makePromise()
        ownPipeline = ChannelPipeline(channel: self)
    }

    // MARK: Subclasses

    /// Size in bytes of the output that has not been sent.
    var unsentByteCount: Int { unreachable("a subclass has the output") }

    /// Whether the other side has ended its output. Input may be left.
    var hasHungUp: Bool { false }

    func read0() {}
    func write0(_ data: NIOAny, promise: EventLoopPromise<Void>?) { unreachable("a subclass writes") }
    func flush0() {}
    func close0(error: any Error, mode: CloseMode, promise: EventLoopPromise<Void>?) {
        unreachable("a subclass closes")
    }

    /// Adds the handlers, and starts to read. The channel closes after an error.
    func activate(_ addHandlers: (ChannelPipeline.SynchronousOperations) throws -> Void) throws {
        do {
            try addHandlers(pipeline.syncOperations)
        } catch {
            close0(error: error, mode: .all, promise: nil)
            throw error
        }
        isActiveFlag.store(true, ordering: .relaxed)
        pipeline.syncOperations.fireChannelActive()
        if isActive { pipeline.read() }
    }

    /// Notifies the handlers if `unsentByteCount` has crossed a limit.
    func updateWritability() {
        guard isActive, isWritable ? unsentByteCount > maxUnsentByteCount : unsentByteCount <= maxUnsentByteCount / 2
        else {
            return
        }
        isWritableFlag.store(!isWritable, ordering: .relaxed)
        pipeline.syncOperations.fireChannelWritabilityChanged()
    }

    /// Ends the channel. Must be called once.
    ///
    /// - Parameter completePromises: Called when the channel is inactive, before the handlers are notified.
    func deactivate(completePromises: () -> Void) {
        let wasActive = isActiveFlag.exchange(false, ordering: .relaxed)
        completePromises()
        if wasActive { pipeline.syncOperations.fireChannelInactive() }
        eventLoop.execute { [self] in
            removeHandlers(pipeline: pipeline)
            closePromise.succeed()
        }
    }

    // MARK: Channel

    var pipeline: ChannelPipeline {
        guard let ownPipeline else { unreachable("the initializer creates the pipeline") }
        return ownPipeline
    }

    var allocator: ByteBufferAllocator { ByteBufferAllocator() }
    var closeFuture: EventLoopFuture<Void> { closePromise.futureResult }
    var isActive: Bool { isActiveFlag.load(ordering: .relaxed) }
    var isWritable: Bool { isWritableFlag.load(ordering: .relaxed) }
    // swift-format-ignore: AlwaysUseLowerCamelCase, NoLeadingUnderscores
    var _channelCore: any ChannelCore { self }

    /// Drops input and errors that no handler has taken.
    func channelRead0(_ data: NIOAny) {}
    func errorCaught0(error: any Error) {}

    // MARK: Unused operations

    private var unsupported: ChannelError { .operationUnsupported }

    var localAddress: SocketAddress? { nil }
    var remoteAddress: SocketAddress? { nil }
    var parent: (any Channel)? { nil }

    func localAddress0() throws -> SocketAddress { throw unsupported }
    func remoteAddress0() throws -> SocketAddress { throw unsupported }
    func register0(promise: EventLoopPromise<Void>?) { promise?.fail(unsupported) }
    func bind0(to: SocketAddress, promise: EventLoopPromise<Void>?) { promise?.fail(unsupported) }
    func connect0(to: SocketAddress, promise: EventLoopPromise<Void>?) { promise?.fail(unsupported) }
    func triggerUserOutboundEvent0(_ event: Any, promise: EventLoopPromise<Void>?) { promise?.fail(unsupported) }

    func setOption<Option: ChannelOption>(_ option: Option, value: Option.Value) -> EventLoopFuture<Void> {
        eventLoop.makeFailedFuture(unsupported)
    }

    func getOption<Option: ChannelOption>(_ option: Option) -> EventLoopFuture<Option.Value> {
        eventLoop.makeFailedFuture(unsupported)
    }
}

extension Channel {
    /// Size in bytes of the output that has not been sent; 0 if the channel does not report it.
    var unsentOutputByteCount: Int { (self as? BaseChannel)?.unsentByteCount ?? 0 }
}

extension ChannelHandlerContext {
    /// The other side of the connection; nil if there is no `Connection`.
    var origin: ConnectionOrigin? { (channel as? BaseChannel)?.origin }

    /// Whether the client has presented a certificate. The handshake fails unless it is valid.
    var hasVerifiedClient: Bool { origin?.commonName != nil }

    /// The client's `ConnectionOrigin.network`.
    var network: UInt64 { origin?.network ?? 0 }

    /// The client's address in the format of `CallTransport.peer`.
    var peerAddress: String { origin?.peer ?? "unix:" }
}

/// A reference to a channel's handler for other threads. It does not keep the handler of a closed connection, whose
/// memory no budget counts.
struct WeakHandler<Handler: AnyObject & SendableMetatype>: Sendable {
    private let handler: NIOLoopBound<() -> Handler?>

    init(_ handler: Handler, on eventLoop: any EventLoop) {
        self.handler = NIOLoopBound({ [weak handler] in handler }, eventLoop: eventLoop)
    }

    /// Calls a closure on the handler's event loop, unless the handler is gone by then.
    func execute(_ body: @escaping @Sendable (Handler) -> Void) {
        handler.eventLoop.execute { handler.value().map(body) }
    }
}

extension ByteBuffer {
    /// Storage in bytes that is not worth releasing.
    private static let smallByteCount = 16 << 10

    /// Moves the readable bytes to new storage if they use less than a quarter of theirs. The budgets count only
    /// readable bytes.
    mutating func compact() {
        guard storageCapacity > Self.smallByteCount, readableBytes < storageCapacity / 4 else { return }
        self = ByteBuffer(bytes: readableBytesView)
    }
}

/// Decodes the frames of a WebSocket connection. The start of the next frame does not keep the previous one in memory.
struct CompactingFrameDecoder: ByteToMessageDecoder {
    typealias InboundOut = WebSocketFrame

    let decoder: WebSocketFrameDecoder

    func decode(context: ChannelHandlerContext, buffer: inout ByteBuffer) throws -> DecodingState {
        let state = try decoder.decode(context: context, buffer: &buffer)
        if state == .continue { buffer.compact() }
        return state
    }
}

internal import NIOCore
internal import NIOTLS

/// Limits the encrypted input that reaches SwiftNIO's TLS handler. Used only on its event loop.
///
/// The TLS handler buffers all input while the verification of a certificate waits for a lookup, and after a close. With TLS 1.3, a
/// valid client already sends its request during the verification, so the socket is then paused instead of being closed.
final class TLSInputGuard: ChannelDuplexHandler {
    typealias InboundIn = ByteBuffer
    typealias OutboundIn = NIOAny

    fileprivate enum State {
        /// The size of the input so far, in bytes.
        case handshaking(byteCount: Int)
        case open
        /// This side has sent `close_notify`. Input is discarded.
        case closing
    }

    /// Size in bytes above which a handshake requests no more input. BoringSSL permits 100 KiB of certificates.
    private static let pauseByteCount = 128 << 10
    /// Size in bytes above which a handshake fails. After a FIN, SwiftNIO reads without a request.
    private static let maxByteCount = 256 << 10

    fileprivate private(set) var state = State.handshaking(byteCount: 0)
    fileprivate private(set) var context: ChannelHandlerContext?
    private var isReadPending = false

    func handlerAdded(context: ChannelHandlerContext) { self.context = context }

    func handlerRemoved(context: ChannelHandlerContext) { self.context = nil }

    fileprivate func enter(_ next: State) {
        state = next
        if isReadPending, let context { read(context: context) }
    }

    func read(context: ChannelHandlerContext) {
        isReadPending = if case .handshaking(let byteCount) = state { byteCount > Self.pauseByteCount } else { false }
        if !isReadPending { context.read() }
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        switch state {
        case .handshaking(let earlier):
            let byteCount = earlier + unwrapInboundIn(data).readableBytes
            state = .handshaking(byteCount: byteCount)
            if byteCount > Self.maxByteCount { context.close(promise: nil) } else { context.fireChannelRead(data) }
        case .open: context.fireChannelRead(data)
        case .closing: break
        }
    }
}

/// Follows SwiftNIO's TLS handler, and closes a connection like Go: it sends `close_notify` once, and does not wait for the other
/// side's. Used only on its event loop.
///
/// The TLS handler would wait for 5 s. It traps after this wait if the close was requested during the close of the output, which a
/// failed write of `close_notify` can cause.
final class TLSCloseGuard: ChannelDuplexHandler {
    typealias InboundIn = NIOAny
    typealias OutboundIn = NIOAny

    private let input: TLSInputGuard
    private var isClosed = false

    /// - Parameter input: The handler in front of TLS.
    init(_ input: TLSInputGuard) { self.input = input }

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        if case .handshakeCompleted? = event as? TLSUserEvent, case .handshaking = input.state { input.enter(.open) }
        context.fireUserInboundEventTriggered(event)
    }

    /// Drops the errors that result from the close, such as the missing `close_notify`.
    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        if !isClosed { context.fireErrorCaught(error) }
    }

    func close(context: ChannelHandlerContext, mode: CloseMode, promise: EventLoopPromise<Void>?) {
        let needsNotification = if case .open = input.state { true } else { false }
        input.enter(.closing)
        guard mode == .all, let socket = input.context else { return context.close(mode: mode, promise: promise) }
        isClosed = true
        if needsNotification { context.close(promise: nil) }
        socket.close(promise: promise)
    }
}

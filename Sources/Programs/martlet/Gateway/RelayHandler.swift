internal import NIOCore

/// Forwards the bytes that one connection receives to its partner.
///
/// A connection is read only while its partner accepts data, so that no data accumulates in memory. Both channels must
/// have `autoRead` off and share an event loop.
final class RelayHandler: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer

    private var context: ChannelHandlerContext?
    private var partner: RelayHandler?
    /// True if the next read waits until the partner accepts data.
    private var isReadDeferred = false

    /// Returns the handlers for two connections.
    static func pair() -> (RelayHandler, RelayHandler) {
        let (first, second) = (RelayHandler(), RelayHandler())
        first.partner = second
        second.partner = first
        return (first, second)
    }

    func handlerAdded(context: ChannelHandlerContext) {
        self.context = context
        if context.channel.isActive { start() }
    }

    func handlerRemoved(context: ChannelHandlerContext) {
        self.context = nil
        partner = nil
    }

    func channelActive(context: ChannelHandlerContext) {
        start()
    }

    /// Starts to read both connections once both are open.
    private func start() {
        guard let context, let other = partner?.context, context.channel.isActive, other.channel.isActive else {
            return
        }
        context.read()
        other.read()
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        partner?.context?.write(data, promise: nil)
    }

    func channelReadComplete(context: ChannelHandlerContext) {
        partner?.context?.flush()
        readMore()
    }

    private func readMore() {
        isReadDeferred = partner?.context?.channel.isWritable != true
        if !isReadDeferred { context?.read() }
    }

    func channelWritabilityChanged(context: ChannelHandlerContext) {
        if context.channel.isWritable, let partner, partner.isReadDeferred { partner.readMore() }
    }

    func channelInactive(context: ChannelHandlerContext) {
        partner?.closeAfterWrites()
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        context.close(promise: nil)
    }

    /// Closes the connection after it has sent the pending data.
    private func closeAfterWrites() {
        guard let channel = context?.channel else { return }
        channel.writeAndFlush(ByteBuffer()).whenComplete { _ in channel.close(promise: nil) }
    }
}

internal import NIOCore

/// Passes output to SwiftNIO's TLS handler in chunks, each with a flush. Used only on its event loop.
///
/// The TLS handler encrypts all output of a flush into one buffer, and keeps that capacity until the connection closes. Each
/// connection would therefore keep as much memory as its largest response.
final class TLSOutputChunker: ChannelOutboundHandler {
    typealias OutboundIn = ByteBuffer
    typealias OutboundOut = ByteBuffer

    /// Maximum length of a chunk in bytes: three TLS records, which fit into a buffer of 64 KiB.
    private static let chunkByteCount = 48 << 10

    /// Output that the TLS handler has not received. A flush can cause further writes, which must wait behind it.
    private var pending = CircularBuffer<(bytes: ByteBuffer, promise: EventLoopPromise<Void>?)>()

    func write(context: ChannelHandlerContext, data: NIOAny, promise: EventLoopPromise<Void>?) {
        pending.append((unwrapOutboundIn(data), promise))
    }

    func flush(context: ChannelHandlerContext) {
        var freeByteCount = Self.chunkByteCount
        while var (bytes, promise) = pending.popFirst() {
            if bytes.readableBytes > freeByteCount, let part = bytes.readSlice(length: freeByteCount) {
                pending.prepend((bytes, promise.take()))
                context.writeAndFlush(wrapOutboundOut(part), promise: nil)
                freeByteCount = Self.chunkByteCount
            } else {
                freeByteCount -= bytes.readableBytes
                context.write(wrapOutboundOut(bytes), promise: promise)
            }
        }
        context.flush()
    }

    func close(context: ChannelHandlerContext, mode: CloseMode, promise: EventLoopPromise<Void>?) {
        while let (bytes, written) = pending.popFirst() { context.write(wrapOutboundOut(bytes), promise: written) }
        context.close(mode: mode, promise: promise)
    }

    func handlerRemoved(context: ChannelHandlerContext) {
        while let (_, promise) = pending.popFirst() { promise?.fail(ChannelError.ioOnClosedChannel) }
    }
}

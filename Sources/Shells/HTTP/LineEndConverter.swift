internal import NIOCore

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

internal import NIOCore
internal import NIOHTTP1

/// Counts incomplete heads, trailers and pipelined requests of HTTP/1 towards the memory that all connections share,
/// and closes the connection if there is none. Used only on its event loop.
///
/// ```
///   bytes ──> UndecodedInput ──> decoder ──> UndecodedInput.Output ──> parts of requests
/// ```
final class UndecodedInput: ChannelDuplexHandler, RemovableChannelHandler {
    typealias InboundIn = ByteBuffer
    typealias OutboundIn = NIOAny

    /// Reports the output of the decoder.
    final class Output: ChannelInboundHandler, RemovableChannelHandler {
        typealias InboundIn = HTTPServerRequestPart

        private let input: UndecodedInput

        init(_ input: UndecodedInput) { self.input = input }

        func channelRead(context: ChannelHandlerContext, data: NIOAny) {
            input.decoded(unwrapInboundIn(data))
            context.fireChannelRead(data)
        }
    }

    /// Memory in bytes for each byte of input: itself, and three in a string if it is not valid UTF-8.
    private static let expansion = 4
    /// Memory in bytes of a decoded head and of a part of a body, which can wait behind an earlier request.
    private static let headByteCount = 1024
    private static let bodyPartByteCount = 64
    /// Memory in bytes that does not count, so that ordinary requests always continue.
    private static let freeByteCount = 32 << 10

    private let id: HTTPConnectionTable.ID?
    private let table: HTTPConnectionTable
    private let maxByteCount: Int
    /// Upper bound in bytes of the input that the decoder holds.
    private var byteCount = 0
    /// Length in bytes of the current chunk without its decoded bodies.
    private var chunkByteCount = 0
    /// Memory in bytes of the decoded parts that may be waiting.
    private var partByteCount = 0
    private var reservedByteCount = 0

    /// - Parameter maxByteCount: The length above which the decoder fails and drops further input.
    init(id: HTTPConnectionTable.ID?, table: HTTPConnectionTable, maxByteCount: Int) {
        self.id = id
        self.table = table
        self.maxByteCount = maxByteCount
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        chunkByteCount = unwrapInboundIn(data).readableBytes
        byteCount = min(maxByteCount, byteCount + chunkByteCount)
        context.fireChannelRead(data)
        guard neededByteCount > reservedByteCount else { return release(keeping: neededByteCount) }
        guard table.reserveBuffer(byteCount: neededByteCount - reservedByteCount, for: id) else {
            return context.close(promise: nil)
        }
        reservedByteCount = neededByteCount
    }

    /// The later handlers read again only when no part waits.
    func read(context: ChannelHandlerContext) {
        partByteCount = 0
        release(keeping: neededByteCount)
        context.read()
    }

    func handlerRemoved(context: ChannelHandlerContext) { release(keeping: 0) }

    private var neededByteCount: Int { max(0, Self.expansion * byteCount + partByteCount - Self.freeByteCount) }

    private func decoded(_ part: HTTPServerRequestPart) {
        switch part {
        case .head: partByteCount += Self.headByteCount
        case .body(let bytes):
            partByteCount += Self.bodyPartByteCount
            chunkByteCount -= bytes.readableBytes
        case .end: break
        }
        // The earlier chunks are decoded. The current one can contain a further head.
        byteCount = max(0, chunkByteCount)
        release(keeping: neededByteCount)
    }

    private func release(keeping count: Int) {
        guard reservedByteCount > count else { return }
        table.releaseBuffer(byteCount: exchange(&reservedByteCount, with: count) - count, of: id)
    }
}

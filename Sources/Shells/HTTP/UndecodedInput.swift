internal import NIOCore
internal import NIOHTTP1

/// Counts incomplete heads, trailers and pipelined requests of HTTP/1 towards the memory that all connections share,
/// and closes the connection if there is none. Used only on its event loop.
///
/// ```
///   bytes ──> UndecodedInput ──> decoder ──> UndecodedInput.Release ──> parts of requests
/// ```
final class UndecodedInput: ChannelInboundHandler, RemovableChannelHandler {
    typealias InboundIn = ByteBuffer

    /// Releases the earlier chunks at each output of the decoder. The current one can contain a further head.
    final class Release: ChannelInboundHandler, RemovableChannelHandler {
        typealias InboundIn = HTTPServerRequestPart

        private let input: UndecodedInput

        init(_ input: UndecodedInput) { self.input = input }

        func channelRead(context: ChannelHandlerContext, data: NIOAny) {
            switch unwrapInboundIn(data) {
            case .head: input.chunkByteCount += UndecodedInput.headWeight
            case .body(let bytes): input.chunkByteCount += UndecodedInput.bodyPartWeight - bytes.readableBytes
            case .end: break
            }
            input.release(keeping: input.chunkByteCount)
            context.fireChannelRead(data)
        }
    }

    /// Memory in bytes for each byte of input: itself, and three in a string if it is not valid UTF-8.
    private static let expansion = 4
    /// The memory of a decoded head and of a part of a body, in bytes of input. They can wait behind an earlier request
    /// until the next chunk is read.
    private static let headWeight = 1024 / expansion
    private static let bodyPartWeight = 64 / expansion
    /// Length in bytes of the input that does not count, so that ordinary requests always continue.
    private static let freeByteCount = 8 << 10

    private let id: HTTPConnectionTable.ID?
    private let table: HTTPConnectionTable
    private let maxByteCount: Int
    /// Estimated length in bytes of the input that the later handlers hold.
    private var byteCount = 0
    /// Length in bytes of the current chunk without its decoded bodies, plus the weights of its parts.
    private var chunkByteCount = 0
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
        let missingCount = Self.expansion * (byteCount - Self.freeByteCount) - reservedByteCount
        guard missingCount > 0 else { return }
        guard table.reserveBuffer(byteCount: missingCount, for: id) else { return context.close(promise: nil) }
        reservedByteCount += missingCount
    }

    func handlerRemoved(context: ChannelHandlerContext) { release(keeping: 0) }

    /// Releases the reservation. The end of the current chunk renews it for the kept bytes.
    private func release(keeping count: Int) {
        byteCount = max(0, count)
        table.releaseBuffer(byteCount: exchange(&reservedByteCount, with: 0), of: id)
    }
}

internal import NIOCore

/// Counts the incomplete head or trailers in the HTTP/1 decoder towards the memory that all connections share, and
/// closes the connection if there is none. Used only on its event loop.
///
/// ```
///   bytes ──> UndecodedInput ──> decoder ──> UndecodedInput.Release ──> parts of requests
/// ```
final class UndecodedInput: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer

    /// Releases the memory at each output of the decoder. After an upgrade without a decoder, nothing counts.
    final class Release: ChannelInboundHandler {
        typealias InboundIn = NIOAny

        private let input: UndecodedInput

        init(_ input: UndecodedInput) { self.input = input }

        func channelRead(context: ChannelHandlerContext, data: NIOAny) {
            input.release()
            context.fireChannelRead(data)
        }
    }

    /// Memory in bytes for each byte of input: itself, and three in a string if it is not valid UTF-8.
    private static let expansion = 4
    /// Length in bytes of the input that does not count, so that ordinary requests always continue.
    private static let freeByteCount = 8 << 10

    private let id: HTTPConnectionTable.ID?
    private let table: HTTPConnectionTable
    private let maxByteCount: Int
    /// Length in bytes of the chunks after the one with the decoder's latest output.
    private var byteCount = 0
    private var reservedByteCount = 0

    /// - Parameter maxByteCount: The length above which the decoder fails and drops further input.
    init(id: HTTPConnectionTable.ID?, table: HTTPConnectionTable, maxByteCount: Int) {
        self.id = id
        self.table = table
        self.maxByteCount = maxByteCount
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        byteCount = min(maxByteCount, byteCount + unwrapInboundIn(data).readableBytes)
        context.fireChannelRead(data)
        let missingCount = Self.expansion * (byteCount - Self.freeByteCount) - reservedByteCount
        guard missingCount > 0 else { return }
        guard table.reserveBuffer(byteCount: missingCount, for: id) else { return context.close(promise: nil) }
        reservedByteCount += missingCount
    }

    func handlerRemoved(context: ChannelHandlerContext) { release() }

    private func release() {
        byteCount = 0
        table.releaseBuffer(byteCount: exchange(&reservedByteCount, with: 0), of: id)
    }
}

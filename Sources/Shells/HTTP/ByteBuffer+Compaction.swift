internal import NIOCore
internal import NIOWebSocket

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

import NIOCore
import NIOEmbedded
import Testing

@testable import HTTP

/// After a client's FIN, a channel delivers input that no handler has requested.
@Suite struct HeldInputTests {
    private static let part = ByteBuffer(repeating: 0, count: 64 << 10)

    private func connected(_ handler: any ChannelHandler) throws -> EmbeddedChannel {
        let channel = EmbeddedChannel(handler: handler)
        try channel.connect(to: SocketAddress(ipAddress: "127.0.0.1", port: 1)).wait()
        return channel
    }

    @Test func http1ReceivesOneChunkPerTurn() throws {
        let channel = try connected(InputChunker(chunkByteCount: 4096))
        channel.read()
        try channel.writeInbound(Self.part)
        #expect(try channel.readInbound(as: ByteBuffer.self)?.readableBytes == 4096)
        #expect(try channel.readInbound(as: ByteBuffer.self) == nil)
        channel.embeddedEventLoop.run()
        var byteCount = 4096
        while let chunk = try channel.readInbound(as: ByteBuffer.self) { byteCount += chunk.readableBytes }
        #expect(byteCount == Self.part.readableBytes)
    }

    @Test(arguments: [false, true]) func heldInputIsLimited(isHTTP2: Bool) throws {
        let settings = HTTPServerSettings()
        let table = HTTPConnectionTable(settings)
        let id = try #require(table.reserve())
        let channel = try connected(
            isHTTP2
                ? HTTP2Connection(id: id, table: table, settings: settings, isFiltered: false) { _ in
                    fatalError("no stream begins")
                } : InputChunker(chunkByteCount: 4096))
        channel.isWritable = false
        for _ in 0..<3 { try channel.writeInbound(Self.part) }
        #expect(channel.isActive)
        channel.pipeline.fireChannelRead(Self.part)
        #expect(!channel.isActive)
    }
}

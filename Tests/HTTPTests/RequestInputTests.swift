import NIOCore
import NIOEmbedded
import NIOHTTP1
import Testing

@testable import HTTP

/// `RequestInput` and `RequestFraming` with the real decoder.
@Suite struct RequestInputTests {
    /// Collects the bodies of requests, and reads no input between the end of a request and `respond`.
    private final class Handler: ChannelDuplexHandler {
        typealias InboundIn = HTTPServerRequestPart
        typealias OutboundIn = NIOAny

        var bodies: [String] = []
        var hasInputEnded = false
        var errorCount = 0
        var body = ""
        private var isResponding = false

        func channelRead(context: ChannelHandlerContext, data: NIOAny) {
            #expect(!isResponding, "no part is decoded ahead")
            switch unwrapInboundIn(data) {
            case .head: body = ""
            case .body(let bytes): body += String(buffer: bytes)
            case .end:
                bodies.append(body)
                isResponding = true
            }
        }

        func read(context: ChannelHandlerContext) { if !isResponding { context.read() } }
        func errorCaught(context: ChannelHandlerContext, error: any Error) { errorCount += 1 }
        func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) { hasInputEnded = true }

        /// Returns false if no request waits.
        @discardableResult func respond(_ channel: EmbeddedChannel) -> Bool {
            guard exchange(&isResponding, with: false) else { return false }
            channel.read()
            channel.embeddedEventLoop.run()
            return true
        }
    }

    private static let get = "GET / HTTP/1.1\r\nHost: a\r\n\r\n"
    private static let chunked = "POST / HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n"
    /// Requests and their bodies, which resemble the ends of requests.
    private static let requests = [
        (get, ""), ("\r\n\nGET / HTTP/1.1\nHost: a\n\n", ""), ("POST / HTTP/1.1\r\nContent-Length: 0\r\n\r\n", ""),
        ("POST / HTTP/1.1\r\ncontent-length:  007 \r\n\r\na\n\n\r\n\r\n", "a\n\n\r\n\r\n"),
        (chunked + "0\r\n\r\n", ""), (chunked + "1\r\n\n\r\n000;a=\"1\"\r\nA: 1\r\nB: 2\r\n\r\n", "\n"),
        (
            chunked + "0A;b\r\n\r\n0\r\n\r\n\n\na\r\nb\r\n0\r\n\r\n123456\r\n0\r\n\r\n",
            "\r\n0\r\n\r\n\n\na0\r\n\r\n123456"
        ),
    ]

    private let table: HTTPConnectionTable

    init() {
        var settings = HTTPServerSettings()
        settings.maxBufferedByteCount = 100 << 10
        table = HTTPConnectionTable(settings)
    }

    private func connect() throws -> (EmbeddedChannel, Handler) {
        let (input, handler) = (RequestInput(RequestMemory(table: table, id: table.reserve())), Handler())
        let decoder = HTTP1Decoder.forRequests(maxHeaderByteCount: 64 << 10)
        let channel = EmbeddedChannel(handlers: [input, decoder, RequestInput.Observer(input), handler])
        try channel.connect(to: SocketAddress(ipAddress: "127.0.0.1", port: 1)).wait()
        channel.read()
        return (channel, handler)
    }

    @Test(arguments: [1, 2, 3, 5, 7, 16, 61, 1000]) func requestsAreDecodedOneAtATime(readByteCount: Int) throws {
        for first in Self.requests {
            for second in Self.requests {
                let (channel, handler) = try connect()
                var input = ByteBuffer(string: first.0 + second.0 + Self.get)
                while input.readableBytes > 0,
                    let read = input.readSlice(length: min(readByteCount, input.readableBytes))
                {
                    try channel.writeInbound(read)
                    channel.embeddedEventLoop.run()
                    while handler.respond(channel) {}
                }
                #expect(handler.bodies == [first.1, second.1, ""] && handler.errorCount == 0, "\(first.0)\(second.0)")
                #expect(try channel.finish().isClean)
            }
        }
    }

    @Test func tinyChunksNeedSeveralTurns() throws {
        let (channel, handler) = try connect()
        let chunks = String(repeating: "1\r\na\r\n", count: 1000)
        try channel.writeInbound(ByteBuffer(string: Self.chunked + chunks + "0\r\n\r\n"))
        channel.pipeline.fireUserInboundEventTriggered(ChannelEvent.inputClosed)
        #expect((1...64).contains(handler.body.count) && !handler.hasInputEnded)
        channel.embeddedEventLoop.run()
        #expect(handler.bodies == [String(repeating: "a", count: 1000)] && handler.hasInputEnded)
    }

    @Test(arguments: [(get, false), ("\r\n", true)])
    func theEndOfTheInputWaitsForFurtherRequests(rest: String, endsAtOnce: Bool) throws {
        let (channel, handler) = try connect()
        try channel.writeInbound(ByteBuffer(string: Self.get + rest))
        channel.pipeline.fireUserInboundEventTriggered(ChannelEvent.inputClosed)
        #expect(handler.hasInputEnded == endsAtOnce)
        handler.respond(channel)
        #expect(handler.hasInputEnded && handler.bodies.count == (endsAtOnce ? 1 : 2))
    }

    /// The decoder would keep the input, or report an error for each read.
    @Test(arguments: [
        ("GET / HTTP/1.1\r\nConnection: upgrade\r\nUpgrade: h2c\r\n\r\n", 0), ("CONNECT a:1 HTTP/1.1\r\n\r\n", 0),
        ("GET / HTTP/1.0\r\n\r\n", 0), ("GET / HTTP/1.1\r\n:\r\n\r\n", 1),
    ])
    func inputAfterTheLastRequestIsDiscarded(request: String, errorCount: Int) throws {
        let (channel, handler) = try connect()
        try channel.writeInbound(ByteBuffer(string: request))
        handler.respond(channel)
        for _ in 0..<20 { try channel.writeInbound(ByteBuffer(string: String(repeating: Self.get, count: 1000))) }
        #expect(handler.bodies.count == 1 - errorCount && handler.errorCount == errorCount && channel.isActive)
    }

    @Test func noRequestIsDecodedAfterTheLastResponse() throws {
        /// An `EmbeddedChannel` would close both directions.
        final class HalfClosure: ChannelOutboundHandler {
            typealias OutboundIn = NIOAny

            func close(context: ChannelHandlerContext, mode: CloseMode, promise: EventLoopPromise<Void>?) {}
        }
        let (channel, handler) = try connect()
        try channel.pipeline.syncOperations.addHandler(HalfClosure(), position: .first)
        try channel.writeInbound(ByteBuffer(string: Self.get + Self.get))
        channel.close(mode: .output, promise: nil)
        handler.respond(channel)
        #expect(handler.bodies.count == 1 && channel.isActive)
    }

    /// Each input needs between a third and a half of the memory.
    @Test(arguments: [
        String(repeating: get, count: 2000), "GET / HTTP/1.1\r\nA: " + String(repeating: "a", count: 15_000),
        chunked + "0\r\nA: " + String(repeating: "a", count: 15_000),
    ])
    func waitingInputCountsUntilTheClose(input: String) throws {
        func send(_ text: String) throws -> EmbeddedChannel {
            let channel = try connect().0
            try channel.writeInbound(ByteBuffer(string: text))
            channel.embeddedEventLoop.run()
            return channel
        }
        let channels = try [input, input, input, Self.get + Self.get].map(send)
        #expect(channels.map(\.isActive) == [true, true, false, true])
        _ = try channels[0].finish()
        #expect(try send(input).isActive)
    }
}

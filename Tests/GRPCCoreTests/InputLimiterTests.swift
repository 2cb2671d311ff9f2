import Glibc
import Primitives
import Testing

@testable import GRPCCore

/// Connections whose input the core receives in turns.
@Suite struct InputLimiterTests {
    /// Every frame ends the turn of its connection.
    private var oneFramePerTurn: GRPCServerSettings {
        var settings = GRPCServerSettings()
        settings.frameLimits.turnNanoseconds = 1
        return settings
    }

    @Test func callsAndStreamsWorkWithOneFramePerTurn() throws {
        try withServer(settings: oneFramePerTurn) { server, client in
            for number in UInt8(0)..<50 {
                #expect(client.call(TestMethod.echo.path, message: [number]) == .success([number]))
            }
            let long = Bytes(repeating: 5, count: 1_500_000)
            #expect(client.call(TestMethod.echo.path, message: long) == .success(long))
            let calls = (0..<200).map { _ in client.openStream(TestMethod.stream.path) }
            for call in calls { client.send(call, message: [1]) }
            for call in calls { #expect(nextMessage(client, call) == [1]) }
            for call in calls { client.cancel(call) }
            #expect(server.wait { $0.ended.count == calls.count })
        }
    }

    @Test func aServerStopsWhileConnectionsArePaused() throws {
        let server = try TestServer(settings: oneFramePerTurn)
        let connections = (0..<20).map { _ in RawConnection(port: server.port) }
        for connection in connections {
            connection.write(HTTP2.preface + Bytes((0..<2000).map { _ in HTTP2.settings }.joined()))
        }
        server.stop()
        for connection in connections { #expect(connection.readToEnd() != nil) }
    }

    /// Opens 10,000 streams, resets each at once, and returns the duration of the slowest of 20 calls on another connection.
    private func slowestCallDuringFlood(_ server: TestServer, _ client: GRPCClientChannel) -> Duration {
        let path = TestMethod.echo.path
        let flood = RawConnection(port: server.port)
        flood.write(HTTP2.preface + HTTP2.settings)
        for start in stride(from: 1, to: 20_000, by: 1000) as StrideTo<UInt32> {
            let calls = stride(from: start, to: start + 1000, by: 2).map { stream in
                HTTP2.headers(path: path, stream: stream)
                    + HTTP2.frame(type: 3, flags: 0, stream: stream, [0, 0, 0, 8])
            }
            flood.write(Bytes(calls.joined()))
        }
        let durations = (0..<20).map { _ in
            ContinuousClock().measure { #expect(client.call(path, message: [1]) == .success([1])) }
        }
        return durations.max() ?? .zero
    }

    /// Without turns, one of the calls waits for all streams of the flood. Other tests may delay the calls as well.
    @Test func aFloodDoesNotDelayOtherConnections() throws {
        try withServer { server, client in
            let isFair = (0..<3).contains { _ in slowestCallDuringFlood(server, client) < .milliseconds(500) }
            #expect(isFair)
        }
    }

    /// After a wake-up, the core's next poll returns without reading. Any other poll of the process would read instead.
    @Test func connectionsAreReadWhileEveryRoundIsLongAndHasAWakeUp() async {
        await #expect(processExitsWith: .success) {
            let server = try TestServer()
            let connection = RawConnection(port: server.port)
            connection.write(HTTP2.preface + HTTP2.settings + HTTP2.headers(path: TestMethod.stream.path, stream: 1))
            #expect(server.wait { $0.opened.count == 1 })
            let remainingRounds = Mutexed(1000)
            @Sendable func round() {
                server.run { _, _ in
                    usleep(5000)
                    remainingRounds.update { $0 -= 1 }
                    if remainingRounds.value > 0, server.seen.value.opened.count == 1 { round() }
                }
            }
            round()
            #expect(server.wait { _ in remainingRounds.value < 995 })
            connection.write(HTTP2.headers(path: TestMethod.stream.path, stream: 3))
            #expect(server.wait { $0.opened.count == 2 })
            server.stop()
            #expect(remainingRounds.value > 0)
        }
    }

    @Test func anEndlessHeaderBlockClosesTheConnection() throws {
        var settings = GRPCServerSettings()
        settings.frameLimits.maxHeaderBlockByteCount = 50_000
        try withServer(settings: settings) { server, _ in
            let connection = RawConnection(port: server.port)
            let part = Bytes(repeating: 0, count: 16_000)
            connection.write(HTTP2.preface + HTTP2.settings + HTTP2.frame(type: 1, flags: 0, stream: 1, [0x83]))
            for _ in 0..<4 { connection.write(HTTP2.frame(type: 9, flags: 0, stream: 1, part)) }
            #expect(connection.readToEnd() != nil)
        }
    }

    @Test func streamsOfAClosedConnectionEnd() throws {
        try withServer { server, client in
            let connection = RawConnection(port: server.port)
            let streams = stride(from: 1, to: 400, by: 2).map { stream in
                HTTP2.headers(path: TestMethod.stream.path, stream: UInt32(stream))
            }
            connection.write(HTTP2.preface + HTTP2.settings + Bytes(streams.joined()))
            #expect(server.wait { $0.opened.count == streams.count })
            connection.endWriting()
            #expect(server.wait { $0.ended.count == streams.count })
            #expect(client.call(TestMethod.echo.path, message: [1]) == .success([1]))
        }
    }

    /// The next turn waits for the admitted requests. An uncounted request would let an admitted request wait in the core.
    @Test(arguments: [
        [], [0, 0], HTTP2.frame(type: 9, flags: 0, stream: 1, []),
    ])
    func streamsCountAsRequestsHoweverTheirConnectionEnds(ending: Bytes) throws {
        try withServer { server, _ in
            let connection = RawConnection(port: server.port)
            let streams = (0..<300).map { HTTP2.headers(path: TestMethod.echo.path, stream: 2 * $0 + 1) }
            connection.write(HTTP2.preface + HTTP2.settings + Bytes(streams.joined()) + ending)
            connection.endWriting()
            let count = Mutexed(0)
            let isCounted = server.wait { _ in
                server.perform { server, _ in count.update { $0 = server.inputLimiter.requestCount } }
                return count.value == streams.count
            }
            #expect(isCounted, "\(count.value) requests")
        }
    }

    @Test func connectionsWithManyUnstartedStreamsAreClosedIfThereAreTooMany() throws {
        var settings = GRPCServerSettings()
        settings.frameLimits.maxTotalUnblockedStreamCount = 160
        try withServer(settings: settings) { server, client in
            func open(_ count: UInt32) -> RawConnection {
                let connection = RawConnection(port: server.port)
                let streams = (0..<count).map { HTTP2.headers(path: TestMethod.echo.path, stream: 2 * $0 + 1) }
                connection.write(HTTP2.preface + HTTP2.settings + Bytes(streams.joined()))
                return connection
            }
            let small = open(10)
            #expect(open(200).readToEnd() != nil)
            #expect(small.readToEnd(timeoutMilliseconds: 100) == nil)
            #expect(client.call(TestMethod.echo.path, message: [1]) == .success([1]))
        }
    }

    @Test(arguments: [(200, false), (500, true)])
    func aConnectionThatMayBeBlockedHasAHigherLimit(streamCount: UInt32, isClosed: Bool) throws {
        var settings = GRPCServerSettings()
        settings.frameLimits.maxTotalUnblockedStreamCount = 160
        settings.frameLimits.maxTotalUnstartedStreamCount = 400
        try withServer(settings: settings) { server, _ in
            let connection = RawConnection(port: server.port)
            let streams = (0..<streamCount).map { HTTP2.headers(path: TestMethod.echo.path, stream: 2 * $0 + 1) }
            // Five of these frames fill the window with the beginning of a long message.
            let data = HTTP2.frame(type: 0, flags: 0, stream: 1, [0, 0, 2, 0, 0] + Bytes(repeating: 0, count: 13_102))
            connection.write(HTTP2.preface + HTTP2.settings + streams[0])
            for _ in 0..<5 { connection.write(data) }
            connection.write(Bytes(streams.dropFirst().joined()))
            #expect((connection.readToEnd(timeoutMilliseconds: isClosed ? 5000 : 200) != nil) == isClosed)
        }
    }

    @Test func unfinishedHeaderBlocksShareALimit() throws {
        var settings = GRPCServerSettings()
        settings.frameLimits.maxTotalHeaderBlockByteCount = 80_000
        try withServer(settings: settings) { server, _ in
            func open(partCount: Int) -> RawConnection {
                let connection = RawConnection(port: server.port)
                // The beginning of a field whose value has 2 MB.
                let start = HTTP2.frame(type: 1, flags: 0, stream: 1, [0, 1, 120, 0x7F, 0xFF, 0xFF, 0x7F])
                let part = HTTP2.frame(type: 9, flags: 0, stream: 1, Bytes(repeating: 120, count: 8000))
                connection.write(
                    HTTP2.preface + HTTP2.settings + start + repeatElement(part, count: partCount).joined())
                return connection
            }
            let first = open(partCount: 9)
            #expect(first.readToEnd(timeoutMilliseconds: 200) == nil)
            #expect(open(partCount: 9).readToEnd() != nil)
            #expect(open(partCount: 1).readToEnd(timeoutMilliseconds: 100) == nil)
            #expect(first.readToEnd(timeoutMilliseconds: 1) == nil)
        }
    }
}

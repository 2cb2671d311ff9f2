import Edge
import Glibc
import HTTP2Filter
import Primitives
import Testing

@testable import GRPCCore

/// Connections whose input the core receives in turns.
@Suite struct TurnTests {
    /// Every stream ends the turn of its connection.
    private var oneStreamPerTurn: GRPCServerSettings {
        var settings = GRPCServerSettings()
        settings.http2.batchStreamCount = 1
        settings.http2.outputChunkByteCount = 1000
        settings.turnNanoseconds = 0
        return settings
    }

    @Test func callsAndStreamsWorkWithOneStreamPerTurn() throws {
        try withServer(settings: oneStreamPerTurn) { server, client in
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

    @Test func deadlinesThatPassTogetherEndInTurns() throws {
        try withServer(settings: oneStreamPerTurn) { server, _ in
            let connection = RawConnection(port: server.port)
            connection.write(Frames.preface + Frames.settings)
            for stream: UInt32 in [1, 3, 5] {
                connection.write(
                    Frames.headers(path: TestMethod.stream.path, stream: stream, fields: [("grpc-timeout", "1H")]))
            }
            #expect(server.wait { $0.opened.count == 3 })
            let counts = Mutexed([Int]())
            server.perform { server, handler in
                server.now += 2 * 3600 * second
                counts.update { $0 = (0..<4).map { _ in server.endExpiredCalls(handler) } }
            }
            withExtendedLifetime(connection) { #expect(counts.value == [1, 1, 1, 0]) }
        }
    }

    @Test func aPollEndsAtItsLimitOfEvents() throws {
        var settings = GRPCServerSettings()
        settings.turnNanoseconds = 3600 * second
        settings.maxEventCount = 1
        try withServer(settings: settings) { server, _ in
            let connections = (0..<3).map { _ in RawConnection(port: server.port) }
            for connection in connections {
                connection.write(
                    Frames.preface + Frames.settings + Frames.headers(path: TestMethod.stream.path, stream: 1))
            }
            #expect(server.wait { $0.opened.count == 3 })
            let (seen, isPaused, counts) = (server.seen, Mutexed(false), Mutexed([Int]()))
            runOnThread {
                server.perform { server, handler in
                    isPaused.update { $0 = true }
                    while isPaused.value { usleep(1000) }
                    let opened = (0..<3).map { _ in
                        server.poll(handler, timeoutNanoseconds: 0)
                        return seen.value.opened.count
                    }
                    counts.update { $0 = opened }
                }
            }
            while !isPaused.value { usleep(1000) }
            for connection in connections { connection.write(Frames.headers(path: TestMethod.stream.path, stream: 3)) }
            isPaused.update { $0 = false }
            while counts.value.isEmpty { usleep(1000) }
            withExtendedLifetime(connections) { #expect(counts.value == [4, 5, 6]) }
        }
    }

    @Test func aServerStopsWhileConnectionsArePaused() throws {
        let server = try TestServer(settings: oneStreamPerTurn)
        let connections = (0..<20).map { _ in RawConnection(port: server.port) }
        for connection in connections {
            connection.write(Frames.preface + Bytes((0..<2000).map { _ in Frames.settings }.joined()))
        }
        server.stop()
        for connection in connections { #expect(connection.readToEnd() != nil) }
    }

    /// Without turns, the server would take all calls of the flood first, because they have arrived first.
    /// Without turns by address, the server would first serve each connection of the flood.
    @Test(arguments: [1, 20]) func aFloodDoesNotDelayOtherConnections(connectionCount: Int) throws {
        func call(_ stream: UInt32) -> Bytes {
            Frames.headers(path: TestMethod.hold.path, stream: stream)
                + Frames.frame(type: 0, flags: 1, stream: stream, [0, 0, 0, 0, 0])
        }
        try withServer { server, _ in
            let flood = (0..<connectionCount).map { _ in RawConnection(port: server.port) }
            let other = RawConnection(port: server.port, source: connectionCount == 1 ? 0x7f00_0001 : 0x7f00_0002)
            for (number, connection) in ([other] + flood).enumerated() {
                connection.write(Frames.preface + Frames.settings + call(1))
                try #require(server.wait { $0.held.count == number + 1 })
            }
            let isPaused = Mutexed<Bool?>(nil)
            server.run { _, _ in
                isPaused.update { $0 = true }
                while isPaused.value == true { usleep(1000) }
            }
            try #require(server.wait { _ in isPaused.value == true })
            let calls = Bytes((1...500 / connectionCount).map { call(2 * UInt32($0) + 1) }.joined())
            for connection in flood { connection.write(calls) }
            other.write(call(3))
            isPaused.update { $0 = false }
            try #require(server.wait { $0.held.count == 502 + connectionCount })
            let position = Mutexed<Int?>(nil)
            server.perform { [held = server.seen.value.held] server, _ in
                position.update { $0 = held.lastIndex { server.peer($0) == server.peer(held[0]) } }
            }
            withExtendedLifetime((flood, other)) { #expect((2..<250).contains(position.value ?? 0)) }
        }
    }

    /// A busy server polls a few hundred times per second, which would be too slow for a stream of renewals.
    @Test func aStreamReceivesAndSendsManyMessagesPerPoll() throws {
        var settings = GRPCServerSettings()
        settings.turnNanoseconds = 10 * second
        try withServer(settings: settings) { server, _ in
            let connection = RawConnection(port: server.port)
            connection.write(Frames.preface + Frames.settings + Frames.headers(path: TestMethod.stream.path, stream: 1))
            try #require(server.wait { $0.opened.count == 1 })
            let firstRound = server.rounds.value
            connection.write(Frames.frame(type: 0, flags: 0, stream: 1, Bytes(repeating: 0, count: 5 * 1000)))
            #expect(server.wait { $0.sendsCompleted == 1000 })
            withExtendedLifetime(connection) { #expect(server.rounds.value - firstRound < 100) }
        }
    }

    @Test func connectionsAreReadWhileEveryRoundIsLongAndHasAWakeUp() async {
        await #expect(processExitsWith: .success) {
            let server = try TestServer()
            let connection = RawConnection(port: server.port)
            connection.write(Frames.preface + Frames.settings + Frames.headers(path: TestMethod.stream.path, stream: 1))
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
            connection.write(Frames.headers(path: TestMethod.stream.path, stream: 3))
            #expect(server.wait { $0.opened.count == 2 })
            server.stop()
            #expect(remainingRounds.value > 0)
        }
    }

    @Test func anEndlessHeaderBlockClosesTheConnection() throws {
        var settings = GRPCServerSettings()
        settings.http2.maxMetadataByteCount = 50_000
        try withServer(settings: settings) { server, _ in
            let connection = RawConnection(port: server.port)
            let part = Bytes(repeating: 0, count: 16_000)
            connection.write(Frames.preface + Frames.settings + Frames.frame(type: 1, flags: 0, stream: 1, [0x83]))
            for _ in 0..<4 { connection.write(Frames.frame(type: 9, flags: 0, stream: 1, part)) }
            #expect(connection.readToEnd() != nil)
        }
    }

    @Test func streamsOfAClosedConnectionEnd() throws {
        try withServer { server, client in
            let connection = RawConnection(port: server.port)
            let streams = stride(from: 1, to: 400, by: 2).map { stream in
                Frames.headers(path: TestMethod.stream.path, stream: UInt32(stream))
            }
            connection.write(Frames.preface + Frames.settings + Bytes(streams.joined()))
            #expect(server.wait { $0.opened.count == streams.count })
            connection.endWriting()
            #expect(server.wait { $0.ended.count == streams.count })
            #expect(client.call(TestMethod.echo.path, message: [1]) == .success([1]))
        }
    }

    @Test(arguments: [[], [0, 0], Frames.frame(type: 9, flags: 0, stream: 1, [])])
    func aClosedConnectionLeavesNothingHoweverItEnds(ending: Bytes) throws {
        try withServer { server, _ in
            let connection = open(server, streamCount: 3000)
            connection.write(ending)
            connection.endWriting()
            #expect(connection.readToEnd() != nil)
            #expect(
                wait(server) {
                    $0.connections.isEmpty && $0.activeCalls == 0 && $0.requestByteCount == 0
                        && $0.filterContext.silentCallCount == 0
                })
        }
    }

    @Test func silentCallsBeyondTheBudgetReachTheCoreWithTheirFirstMessage() throws {
        var settings = GRPCServerSettings()
        settings.http2.maxSilentCallCount = 10
        try withServer(settings: settings) { server, client in
            let calls = (0..<100).map { _ in client.openStream(TestMethod.stream.path) }
            #expect(client.call(TestMethod.echo.path, message: [1]) == .success([1]))
            #expect(server.wait { $0.opened.count == 10 })
            for (number, call) in calls.enumerated().reversed() {
                client.send(call, message: [UInt8(number)])
                #expect(nextMessage(client, call) == [UInt8(number)])
            }
        }
    }

    // MARK: Memory

    private func open(_ server: TestServer, streamCount: UInt32, source: UInt32 = 0x7f00_0001) -> RawConnection {
        let connection = RawConnection(port: server.port, source: source)
        let streams = (0..<streamCount).map { Frames.headers(path: TestMethod.echo.path, stream: 2 * $0 + 1) }
        connection.write(Frames.preface + Frames.settings + Bytes(streams.joined()))
        return connection
    }

    /// Waits until a condition is true on the loop's thread.
    private func wait(_ server: TestServer, until condition: @escaping @Sendable (GRPCServer) -> Bool) -> Bool {
        let isTrue = Mutexed(false)
        return server.wait { _ in
            server.perform { server, _ in isTrue.update { $0 = condition(server) } }
            return isTrue.value
        }
    }

    /// A turn opens 64 streams, but a poll handles fewer of their ends, or of their messages. No budget counts the
    /// calls of reset streams.
    @Test(arguments: [(TestMethod.count, second / 500), (.stream, 0)])
    func inputWaitsUntilTheCallsOfResetStreamsAreReleased(method: TestMethod, turnNanoseconds: UInt64) throws {
        var settings = GRPCServerSettings()
        settings.turnNanoseconds = turnNanoseconds
        try withServer(settings: settings) { server, _ in
            server.perform { _, handler in handler.endMicroseconds = 300 }
            let connection = RawConnection(port: server.port)
            let streams = (0..<3000 as Range<UInt32>).map { 2 * $0 + 1 }
            connection.write(Frames.preface + Frames.settings)
            for group in stride(from: 0, to: streams.count, by: 100).map({ streams[$0..<$0 + 100] }) {
                let starts = group.flatMap { stream in
                    Frames.headers(path: method.path, stream: stream)
                        + Frames.frame(type: 0, flags: 0, stream: stream, [0, 0, 0, 0, 1, UInt8(ascii: "9")])
                }
                connection.write(starts + group.flatMap { Frames.frame(type: 3, flags: 0, stream: $0, [0, 0, 0, 8]) })
            }
            connection.write(Frames.headers(path: TestMethod.pause.path, stream: 9999))
            try #require(server.wait { $0.lastMethod == .pause })
            let slotCount = Mutexed(0)
            server.perform { server, _ in slotCount.update { $0 = server.slots.count } }
            withExtendedLifetime(connection) { #expect(slotCount.value < 500) }
        }
    }

    @Test func theConnectionWithTheMostStreamsIsClosedIfMemoryIsShort() throws {
        let evictionCount = Mutexed(0)
        var settings = GRPCServerSettings()
        settings.maxRequestByteCount = 2 << 20
        settings.reportEviction = { _, _ in evictionCount.update { $0 += 1 } }
        try withServer(settings: settings) { server, client in
            let small = open(server, streamCount: 10)
            #expect(open(server, streamCount: 300).readToEnd()?.contains("too_much_memory") == true)
            #expect(small.readToEnd(timeoutMilliseconds: 100) == nil)
            #expect(client.call(TestMethod.echo.path, message: [1]) == .success([1]))
            #expect(evictionCount.value == 1)
        }
    }

    /// The budget has room for 64 connections without streams.
    @Test(arguments: [1, 50] as [UInt32])
    func idleConnectionsAreClosedFirstIfTheyUseHalfOfTheMemory(networkCount: UInt32) throws {
        var settings = GRPCServerSettings()
        settings.maxRequestByteCount = 2 << 20
        try withServer(settings: settings) { server, _ in
            let busy = open(server, streamCount: 10)
            let idle = (0..<100).map { open(server, streamCount: 0, source: 0x7f00_0001 + $0 % networkCount) }
            #expect(wait(server) { $0.lastConnectionNumber > 100 && $0.connections.count < 64 })
            #expect(busy.readToEnd(timeoutMilliseconds: 1) == nil)
            guard networkCount == 1 else { return withExtendedLifetime(idle) {} }
            #expect(idle[0].readToEnd()?.contains("too_much_memory") == true)
            #expect(idle[99].readToEnd(timeoutMilliseconds: 1) == nil)
        }
    }

    @Test func theTablesOfEndedStreamsStillCount() throws {
        try withServer { server, _ in
            let connection = open(server, streamCount: 500)
            try #require(wait(server) { $0.requestByteCount > 500 * 10_000 })
            for stream in stride(from: 1, to: 1000, by: 2) as StrideTo<UInt32> {
                connection.write(Frames.frame(type: 3, flags: 0, stream: stream, [0, 0, 0, 8]))
            }
            #expect(wait(server) { (120_000..<200_000).contains($0.requestByteCount) })
            withExtendedLifetime(connection) {}
        }
    }

    @Test func unfinishedHeaderBlocksShareALimit() throws {
        var settings = GRPCServerSettings()
        (settings.http2.maxPartialBlockByteCount, settings.http2.maxPlainHeaderByteCount) = (80_000, 10_000)
        try withServer(settings: settings) { server, _ in
            func open(partCount: Int) -> RawConnection {
                let connection = RawConnection(port: server.port)
                let start = Frames.preface + Frames.settings + Frames.frame(type: 1, flags: 0, stream: 1, [])
                let part = Frames.frame(type: 9, flags: 0, stream: 1, Bytes(repeating: 120, count: 8000))
                connection.write(start + repeatElement(part, count: partCount).joined())
                return connection
            }
            let first = open(partCount: 9)
            #expect(wait(server) { $0.filterContext.partialBlockByteCount == 72_000 })
            #expect(open(partCount: 9).readToEnd() != nil)
            #expect(open(partCount: 1).readToEnd(timeoutMilliseconds: 100) == nil)
            #expect(first.readToEnd(timeoutMilliseconds: 1) == nil)
            first.endWriting()
            #expect(wait(server) { $0.filterContext.partialBlockByteCount == 0 })
        }
    }

    /// The filter joins these frames, and relies on the core's window updates to release the last ones.
    @Test(arguments: [0, 1, 3, 100, 9000], [1, 5, 7, 8191])
    func messagesInShortFramesArrive(messageByteCount: Int, frameByteCount: Int) throws {
        try withServer { server, _ in
            let connection = RawConnection(port: server.port)
            connection.write(Frames.preface + Frames.settings + Frames.headers(path: TestMethod.stream.path, stream: 1))
            let prefix = [0, 0, 0, UInt8(messageByteCount >> 8), UInt8(messageByteCount & 0xFF)]
            let message = prefix + Bytes(repeating: 1, count: messageByteCount)
            var total = 0
            for count in [1, 8, 9, 10, 2, 30] {
                let bytes = Bytes(repeatElement(message, count: count).joined())
                let chunks = stride(from: 0, to: bytes.count, by: frameByteCount).map {
                    bytes[$0...].prefix(frameByteCount)
                }
                connection.write(chunks.flatMap { Frames.frame(type: 0, flags: 0, stream: 1, Bytes($0)) })
                total += count
                let expected = total
                try #require(server.wait { $0.messages == expected })
            }
        }
    }

    @Test func aFullHeapLowersTheBudget() throws {
        var settings = GRPCServerSettings()
        settings.maxRequestByteCount = 16 << 20
        settings.ceiling = MemoryCeiling(memoryByteCount: 64 << 20) { 60 << 20 }
        try withServer(settings: settings) { server, client in
            #expect(open(server, streamCount: 200).readToEnd()?.contains("too_much_memory") == true)
            #expect(client.call(TestMethod.echo.path, message: [1]) == .success([1]))
        }
    }

    /// Opens 150 streams of a user, which are charged with 1.6 MB.
    private func openTrusted(_ server: TestServer) -> RawConnection {
        let connection = RawConnection(port: server.port, source: 0x7f00_0009)
        let streams = (0..<150 as Range<UInt32>).map {
            Frames.headers(path: TestMethod.stream.path, stream: 2 * $0 + 1)
        }
        connection.write(Frames.preface + Frames.settings + Bytes(streams.joined()))
        #expect(server.wait { $0.opened.count == streams.count })
        server.perform { server, handler in handler.seen.value.opened.forEach(server.trust) }
        return connection
    }

    @Test func aFullHeapClosesOnlyUntrustedCalls() throws {
        let resident = Mutexed(0)
        var settings = GRPCServerSettings()
        settings.maxRequestByteCount = 8 << 20
        settings.ceiling = MemoryCeiling(memoryByteCount: 64 << 20) { resident.value }
        try withServer(settings: settings) { server, _ in
            let (user, stranger) = (openTrusted(server), open(server, streamCount: 80))
            #expect(wait(server) { $0.untrustedByteCount > 800_000 })
            // No connection has a turn from now on.
            resident.update { $0 = 60 << 20 }
            #expect(stranger.readToEnd()?.contains("too_much_memory") == true)
            #expect(wait(server) { $0.requestByteCount > 1_500_000 && $0.untrustedByteCount < 50_000 })
            // A proxy can send the calls of strangers on the same connection.
            for stream in 150..<230 as Range<UInt32> {
                user.write(Frames.headers(path: TestMethod.echo.path, stream: 2 * stream + 1))
            }
            #expect(user.readToEnd()?.contains("too_much_memory") == true)
            #expect(wait(server) { $0.requestByteCount == 0 && $0.untrustedByteCount == 0 })
        }
    }

    @Test func severalSmallStrangersYieldBeforeALargerUser() throws {
        var settings = GRPCServerSettings()
        settings.maxRequestByteCount = 4 << 20
        let evicted = Mutexed([String]())
        settings.reportEviction = { address, _ in evicted.update { $0.append(address) } }
        try withServer(settings: settings) { server, _ in
            let user = openTrusted(server)
            let strangers = (1...3 as ClosedRange<UInt32>).map {
                open(server, streamCount: 90, source: 0x7f00_0000 + $0)
            }
            #expect(server.wait { _ in !evicted.value.isEmpty })
            withExtendedLifetime((user, strangers)) {
                #expect(wait(server) { $0.requestByteCount - $0.untrustedByteCount > 1_500_000 })
                #expect(!evicted.value.contains { $0.contains("127.0.0.9") })
            }
        }
    }

    /// Each stranger has less memory than the user's other calls.
    @Test func aMostlyTrustedConnectionIsTheLastToClose() throws {
        var settings = GRPCServerSettings()
        settings.maxRequestByteCount = 4 << 20
        let evicted = Mutexed([String]())
        settings.reportEviction = { address, _ in evicted.update { $0.append(address) } }
        try withServer(settings: settings) { server, _ in
            let user = openTrusted(server)
            for stream in 150..<190 as Range<UInt32> {
                user.write(Frames.headers(path: TestMethod.echo.path, stream: 2 * stream + 1))
            }
            #expect(wait(server) { $0.untrustedByteCount > 400_000 })
            let strangers = (10..<20 as Range<UInt32>).map { open(server, streamCount: 20, source: 0x7f00_0000 + $0) }
            #expect(server.wait { _ in !evicted.value.isEmpty })
            withExtendedLifetime((user, strangers)) { #expect(!evicted.value.contains { $0.contains("127.0.0.9") }) }
        }
    }

    @Test func aPollEndsAtTheNextMeasurementOfTheCeiling() throws {
        var settings = GRPCServerSettings()
        settings.maxRequestByteCount = 8 << 20
        settings.ceiling = MemoryCeiling(memoryByteCount: 64 << 20) { 0 }
        try withServer(settings: settings) { server, _ in
            let stranger = open(server, streamCount: 80)
            withExtendedLifetime(stranger) {
                #expect(wait(server) { $0.untrustedByteCount > 800_000 })
                #expect(wait(server) { $0.nanosecondsToNextWork(max: second) < second / 50 })
            }
        }
    }

    @Test func trustEndsWithItsStream() throws {
        try withServer { server, _ in
            let user = openTrusted(server)
            for stream in 0..<150 as Range<UInt32> {
                user.write(Frames.frame(type: 3, flags: 0, stream: 2 * stream + 1, [0, 0, 0, 8]))
            }
            #expect(wait(server) { $0.activeCalls == 0 && $0.untrustedByteCount == $0.requestByteCount })
            withExtendedLifetime(user) { #expect(wait(server) { $0.untrustedByteCount > 0 }) }
        }
    }

    @Test func incompleteMessagesCountUntilTheCoreReleasesThem() throws {
        var settings = GRPCServerSettings()
        settings.maxRequestByteCount = 2 << 20
        try withServer(settings: settings) { server, client in
            let long = Bytes(repeating: 1, count: 1 << 20)
            for _ in 0..<5 { #expect(client.call(TestMethod.echo.path, message: long) == .success(long)) }
            let connection = open(server, streamCount: 4)
            for stream in [1, 3, 5, 7] as [UInt32] {
                connection.write(Frames.frame(type: 0, flags: 0, stream: stream, [0, 0, 16, 0, 0]))
                let part = Frames.frame(type: 0, flags: 0, stream: stream, Bytes(long.prefix(16_000)))
                for _ in 0..<40 { connection.write(part) }
            }
            #expect(connection.readToEnd()?.contains("too_much_memory") == true)
            #expect(client.call(TestMethod.echo.path, message: [1]) == .success([1]))
        }
    }
}

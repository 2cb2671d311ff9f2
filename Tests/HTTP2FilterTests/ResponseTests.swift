import HTTP2Filter
import Primitives
import Testing

/// The output of the backends, its flow control, and the end of a connection.
@Suite struct ResponseTests {
    private let status: Fields = [(":status", "200")]
    private let head = [":status: 200", "content-type: application/grpc"]

    @Test(arguments: [1, 2, 8, 9, 10, 1500, 1 << 20]) func outputMayArriveInAnyChunks(chunkByteCount: Int) {
        let harness = Harness()
        harness.connect(.grpc, stream: 7, ends: true)
        let (encoded, trailers) = (block(status), [("grpc-status", "0")])
        harness.forward(
            from: .grpc, chunkByteCount: chunkByteCount, Frame(.headers, stream: 1, Bytes(encoded[..<3])),
            Frame(.continuation, .endHeaders, stream: 1, Bytes(encoded[3...])), .windowUpdate(1, 90_000),
            .data(1, message(3000)), .headers(1, trailers, ends: true))
        // The first block of a connection sets the size of the table to 0.
        let first = Frame(.headers, .endHeaders, stream: 7, [0x20] + encoded)
        #expect(
            harness.takeOutput() == [
                first, .windowUpdate(7, 90_000), .data(7, message(3000)), .headers(7, trailers, ends: true),
            ])
        #expect((harness.lentByteCount > 0) == (chunkByteCount >= 1500))
        #expect(harness.filter.usedByteCount == 0)
    }

    @Test func firstBlockOfACallReceivesTheHead() throws {
        let harness = Harness()
        harness.connect(.grpc, stream: 1, ends: true)
        harness.send(.headers(3, call(), ends: true), .headers(5, call(), ends: true))
        let trailers: Fields = [("grpc-status", "0")]
        harness.forward(
            from: .grpc, Frame(.headers, .endHeaders, stream: 1, [0x20]), .headers(1, trailers, ends: true),
            .headers(3, trailers, ends: true), .headers(5, status + trailers, ends: true))
        #expect(
            try decodeBlocks(harness.takeOutput()) == [
                head, lines(trailers), head + lines(trailers), lines(status + trailers),
            ])
    }

    @Test func earlyResponseStopsACall() {
        let harness = Harness()
        harness.connect(.grpc, stream: 3)
        harness.forward(from: .grpc, .data(1, [], ends: true), .reset(1, .noError))
        #expect(harness.takeOutput() == [.data(3, [], ends: true), .reset(3, .noError)])
        #expect(harness.takeInput(.grpc).isEmpty)
    }

    @Test func earlyResponseDiscardsTheRestOfAPlainRequest() {
        let harness = Harness()
        harness.connect(.http, stream: 3)
        harness.forward(from: .http, .data(1, [], ends: true), .reset(1, .noError))
        harness.send(.data(3, [1], ends: true))
        #expect(harness.takeOutput() == [.data(3, [], ends: true), .windowUpdate(3, 1 << 30)])
        #expect(harness.takeInput(.http) == [.reset(1, .noError)] && harness.filter.usedByteCount == 0)
    }

    @Test func outputOfAResetStreamIsDroppedWithoutUsingTheWindow() {
        let harness = Harness()
        harness.connect(.grpc, stream: 1)
        harness.send(.reset(1, .cancel))
        harness.forward(from: .grpc, .headers(1, status), .data(1, Bytes(repeating: 0, count: 65_535)))
        harness.filter.grantOutput(now: harness.now)
        #expect(harness.takeInput(.grpc) == [.reset(1, .cancel), .windowUpdate(0, 65_535)])
        #expect(harness.takeOutput().isEmpty && harness.filter.usedByteCount == 0)
    }

    @Test func grantsAreLimitedByTheChunkAndByTheClient() {
        let harness = Harness { $0.outputChunkByteCount = 1000 }
        harness.connect(.grpc, stream: 1)
        harness.forward(from: .grpc, .data(1, Bytes(repeating: 0, count: 65_535)))
        #expect(!harness.filter.canGrantOutput)
        harness.send(.windowUpdate(0, 300))
        #expect(harness.filter.canGrantOutput)
        harness.filter.grantOutput(now: harness.now)
        harness.send(.windowUpdate(0, 1 << 20))
        harness.filter.grantOutput(now: harness.now)
        #expect(harness.takeInput(.grpc) == [.windowUpdate(0, 300), .windowUpdate(0, 700)])
        #expect(!harness.filter.canGrantOutput)
    }

    /// Opens streams, and lets each of the first ones use up a chunk. Returns the size of the next chunk.
    ///
    /// - Parameters:
    ///   - milliseconds: Time in which the client takes a chunk.
    ///   - endsTurn: True to give the last byte of each chunk to the last stream.
    private func chunk(
        _ harness: Harness, streamCount: Int, turnCount: Int, milliseconds: UInt64 = 100, endsTurn: Bool = false,
        sendingCount: Int = 0
    ) -> Int {
        let streams = (0..<UInt32(streamCount)).map { 2 * $0 + 1 }
        harness.connect(.grpc, stream: 1, ends: true)
        for stream in streams.dropFirst() { harness.send(.headers(stream, call(), ends: true)) }
        harness.send(.windowUpdate(0, 1 << 30))
        var window = HTTP2.defaultWindowByteCount
        for stream in streams.prefix(turnCount) {
            harness.forward(from: .grpc, .data(stream, Bytes(repeating: 0, count: window - 1)))
            harness.forward(from: .grpc, .data(endsTurn ? streams[streamCount - 1] : stream, [0]))
            _ = harness.takeInput(.grpc)
            harness.now += milliseconds * 1_000_000
            harness.filter.grantOutput(now: harness.now, sendingCount: sendingCount)
            window = harness.context.grpcInput.suffix(4).reduce(0) { $0 << 8 | Int($1) }
        }
        return window
    }

    @Test(arguments: [(100, 4, 256), (100, 8, 128), (100, 64, 16), (8192, 100, 16), (2048, 2048, 16), (8192, 8192, 32)])
    func chunksShrinkWhileLargeResponsesWait(streamCount: Int, turnCount: Int, kibibytes: Int) {
        #expect(chunk(Harness(), streamCount: streamCount, turnCount: turnCount) == kibibytes << 10)
    }

    /// The client takes 250 chunks in the time of a round.
    @Test(arguments: [(250, 256), (400, 160)])
    func chunksShrinkLessForAFastClient(turnCount: Int, kibibytes: Int) {
        #expect(chunk(Harness(), streamCount: 500, turnCount: turnCount, milliseconds: 1) == kibibytes << 10)
    }

    /// Each chunk takes a millisecond, as it does if the core visits 8,192 streams for it.
    @Test func theVisitsOfManyStreamsDoNotKeepChunksSmall() {
        let size = chunk(Harness(), streamCount: 8192, turnCount: 4000, milliseconds: 1, sendingCount: 8192)
        #expect(size == 128 << 10)
    }

    @Test func shortResponsesDoNotShrinkChunks() {
        #expect(chunk(Harness(), streamCount: 100, turnCount: 64, endsTurn: true) == 256 << 10)
    }

    @Test func chunksGrowWhenStreamsEndOrHaveSentEverything() {
        let harness = Harness()
        #expect(chunk(harness, streamCount: 8, turnCount: 8) == 128 << 10)
        harness.send(.reset(1, .cancel), .reset(3, .cancel))
        harness.forward(from: .grpc, .data(5, [0]), .data(7, [0]))
        _ = harness.takeInput(.grpc)
        harness.filter.grantOutput(now: harness.now)
        #expect(harness.takeInput(.grpc) == [.windowUpdate(0, (128 << 10) + 2)])
    }

    @Test func twoBackendsShareTheWindowOfTheClient() {
        let harness = Harness()
        harness.connect(.grpc, stream: 1, ends: true)
        harness.connect(.http, stream: 3, ends: true)
        harness.forward(from: .http, .headers(1, status), .data(1, Bytes(repeating: 0, count: 65_533)))
        _ = harness.takeOutput()
        harness.forward(from: .grpc, .data(1, [1, 2, 3, 4]), .headers(1, status, ends: true))
        harness.forward(from: .http, .data(1, [5, 6], ends: true))
        #expect(harness.takeOutput() == [.data(1, [1, 2])] && harness.filter.heldByteCount > 0)
        harness.send(.windowUpdate(0, 3))
        #expect(harness.takeOutput() == [.data(1, [3, 4]), .headers(1, status, ends: true), .data(3, [5])])
        harness.send(.windowUpdate(0, 1))
        #expect(harness.takeOutput() == [.data(3, [6], ends: true)] && harness.filter.usedByteCount == 0)
    }

    @Test func theQueueOfHeldFramesCountsAfterTheyAreSent() {
        let harness = Harness()
        harness.connect(.grpc, stream: 1, ends: true)
        harness.connect(.http, stream: 3, ends: true)
        harness.forward(from: .http, .headers(1, status), .data(1, Bytes(repeating: 0, count: 65_535)))
        for _ in 0..<1000 { harness.forward(from: .grpc, .data(1, [1])) }
        harness.send(.windowUpdate(0, 1000))
        #expect(harness.filter.heldByteCount == 0 && harness.filter.keptByteCount >= 1000 * 32)
    }

    @Test(arguments: [false, true]) func drainCompletesTheAcceptedStreams(confirms: Bool) throws {
        let harness = Harness { $0.maxSilentCallCount = 0 }
        harness.filter.beginDrain(now: 0)
        let announcement = harness.takeOutput()
        #expect(announcement.first == .goAway(HTTP2.maxNumber, .noError) && harness.filter.deadline == second)
        harness.connect(.grpc, stream: 1, ends: true)
        harness.send(.headers(3, call()))
        #expect(harness.filter.drainingStreamCount == nil)
        let ping = try #require(announcement.last)
        if confirms {
            harness.send(Frame(.ping, .acknowledgement, ping.payload))
        } else {
            harness.filter.tick(now: second)
        }
        #expect(harness.takeOutput() == [.reset(3, .refusedStream), .goAway(3, .noError)])
        #expect(harness.filter.drainingStreamCount == 1)
        harness.send(.headers(5, call(), ends: true))
        #expect(harness.context.grpcInput.isEmpty && !harness.filter.isClosed)
        harness.forward(from: .grpc, .headers(1, status, ends: true))
        #expect(harness.filter.isClosed && harness.takeOutput().map(\.header.kind) == [.headers])
    }

    @Test func drainClosesAConnectionInItsHandshake() {
        let harness = Harness(shakesHands: false)
        harness.filter.beginDrain(now: 0)
        #expect(harness.filter.isClosed && harness.takeOutput().last == .goAway(0, .noError))
    }

    @Test func streamsOfAClosedConnectionAreResetInBatches() {
        let harness = Harness { ($0.batchStreamCount, $0.maxSilentCallCount) = (2, 3) }
        for id: UInt32 in [1, 3, 5, 7] { harness.send(.headers(id, call())) }
        harness.context.grpcInput = []
        harness.filter.close()
        // The deferred call counts, too.
        #expect(!harness.filter.resetStreams())
        #expect(harness.takeInput(.grpc) == [.reset(5, .cancel)])
        #expect(harness.filter.resetStreams())
        #expect(harness.takeInput(.grpc) == [.reset(3, .cancel), .reset(1, .cancel)] && harness.takeOutput().isEmpty)
        #expect(harness.filter.usedByteCount == 0 && harness.context.silentCallCount == 0)
    }

    @Test(arguments: Backend.allCases) func closedBackendIsReplaced(backend: Backend) throws {
        let harness = Harness()
        harness.connect(backend, stream: 1)
        harness.send(.settings((.initialWindowSize, 1)))
        harness.filter.backendClosed(backend)
        #expect(harness.takeOutput() == [.reset(1, .internalError), .acknowledgement])
        #expect(harness.filter.usedByteCount == 0 && harness.context.silentCallCount == 0)
        harness.send(.headers(3, backend == .grpc ? call() : plainRequest()))
        #expect(harness.context[input: backend].starts(with: HTTP2.preface))
        let input = harness.takeInput(backend)
        #expect(try decodeBlocks(input).count == 1 && input.last?.header.stream == 1)
    }
}

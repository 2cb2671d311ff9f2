import Primitives
import Testing

@testable import HTTP2Filter

/// The data of requests, deferred calls and batches.
@Suite struct RequestTests {
    private func forwardedData(_ bytes: Bytes, splitAt position: Int) -> Bytes {
        let harness = Harness { $0.maxMessageByteCount = 10 }
        harness.connect(.grpc, stream: 1)
        harness.send(.data(1, Bytes(bytes[..<position])), .data(1, Bytes(bytes[position...])))
        return harness.takeInput(.grpc).flatMap(\.payload)
    }

    @Test func messagesMayBeSplitAtEveryPosition() {
        let bytes = message(0) + message(10) + message(1)
        for position in 0...bytes.count { #expect(forwardedData(bytes, splitAt: position) == bytes) }
    }

    @Test(arguments: [
        (message(11), "grpc: received message larger than max (11 vs. 10)"),
        ([0, 255, 255, 255, 255], "grpc: received message larger than max (4294967295 vs. 10)"),
        (message(1, format: 1), "grpc: compressed flag set with identity or empty encoding"),
        (message(1, format: 2), "grpc: received unexpected payload format 2"),
    ])
    func invalidMessageIsReplacedAtEveryPosition(invalid: Bytes, text: String) {
        let bytes = message(2) + invalid + message(1)
        let substitute = [0] + invalid.prefix(5)
        for position in 0...bytes.count {
            #expect(forwardedData(bytes, splitAt: position) == message(2) + [0, 0, 0, 0, 6] + substitute)
        }
        let error = MessageFraming.rejection(of: substitute.span.bytes, limit: 10)
        #expect(error?.message == text)
    }

    @Test(arguments: [[], [0, 0, 0, 0, 0, 1], [8, 9, 9, 9, 9, 9], [0, 9, 9, 9, 9, 9, 9]] as [Bytes])
    func otherMessagesAreNoSubstitutes(bytes: Bytes) {
        let error = MessageFraming.rejection(of: bytes.span.bytes, limit: 10)
        #expect(error == nil)
    }

    @Test(arguments: 1..<8) func truncatedFirstMessageIsRejected(count: Int) throws {
        let harness = Harness()
        harness.connect(.grpc, stream: 1)
        harness.send(.data(1, Bytes(message(3).prefix(count)), ends: true))
        #expect(try decodeBlocks(harness.takeOutput()).first?.last == "grpc-message: unexpected EOF")
        #expect(harness.takeInput(.grpc).last == .reset(1, .cancel) && harness.filter.usedByteCount == 0)
    }

    @Test func paddingIsRemovedAndReturnedToTheWindow() {
        let harness = Harness()
        harness.connect(.http, stream: 1)
        harness.send(Frame(.data, .padded, stream: 1, [2, 7, 0, 0]))
        #expect(harness.takeInput(.http) == [.data(1, [7])] && harness.takeOutput() == [.windowUpdate(1, 3)])
    }

    @Test func dataAfterTheEndResetsTheStream() {
        let harness = Harness()
        harness.connect(.grpc, stream: 1, ends: true)
        harness.send(.data(1, [0]))
        #expect(harness.takeOutput() == [.reset(1, .streamClosed)] && harness.takeInput(.grpc) == [.reset(1, .cancel)])
    }

    @Test func droppedDataReturnsToTheWindowOfTheConnection() {
        let harness = Harness()
        for _ in 0..<256 { harness.send(.data(1, Bytes(repeating: 0, count: 16_384))) }
        #expect(harness.takeOutput() == [.windowUpdate(0, 4 << 20)])
    }

    @Test func dataWaitsForTheWindowOfTheBackend() {
        let harness = Harness()
        harness.connect(.http, stream: 1)
        let frame = Frame.data(1, Bytes(repeating: 0, count: 16_384)).bytes
        #expect(harness.receive(frame + frame + frame + frame) == .init(byteCount: 3 * frame.count, next: .backend))
        harness.forward(from: .http, .windowUpdate(0, 100))
        #expect(harness.receive(frame).next == .input)
    }

    /// The core would drop the data without returning its window, and the connection would wait for that window for
    /// ever.
    @Test func dataAboveTheWindowOfAStreamResetsIt() {
        let harness = Harness()
        harness.connect(.http, stream: 1)
        harness.forward(from: .http, .windowUpdate(0, 1 << 24), .windowUpdate(1, 1))
        for _ in 0..<64 { harness.send(.data(1, Bytes(repeating: 0, count: 16_384))) }
        harness.send(.data(1, [0]))
        #expect(harness.takeOutput() == [.windowUpdate(1, 1)])
        harness.send(.data(1, [0]))
        #expect(harness.takeOutput() == [.reset(1, .flowControlError)])
        #expect(harness.takeInput(.http).last == .reset(1, .cancel))
    }

    @Test func smallWindowUpdatesAreCombined() {
        let harness = Harness()
        harness.connect(.http, stream: 1)
        harness.forward(from: .http, .windowUpdate(0, 1 << 24), .windowUpdate(1, 16_380), .windowUpdate(1, 4))
        #expect(harness.takeOutput().isEmpty)
        harness.forward(from: .http, .windowUpdate(1, 1), .windowUpdate(1, 2))
        #expect(harness.takeOutput() == [.windowUpdate(1, 16_385)])
        // The backend sends no further update, so the client must receive the rest when its window is used up.
        for _ in 0..<65 { harness.send(.data(1, Bytes(repeating: 0, count: 16_384))) }
        #expect(harness.takeOutput() == [.windowUpdate(1, 2)])
    }

    @Test func deferredCallsAreLimited() {
        let harness = Harness { ($0.maxSilentCallCount, $0.maxDeferredCallCount) = (0, 2) }
        harness.send(
            .headers(1, call()), .headers(3, call()), .headers(5, call()), .reset(1, .cancel), .headers(7, call()))
        #expect(harness.takeOutput() == [.reset(5, .refusedStream)])
    }

    @Test func endedStreamsLeaveNoLargeTables() {
        let harness = Harness()
        let ids = stride(from: UInt32(1), to: 20_000, by: 2)
        for id in ids { harness.send(.headers(id, call())) }
        for id in ids { harness.send(.reset(id, .cancel)) }
        let filter = harness.filter
        #expect(
            [filter.streams.capacity, filter.deferredCalls.capacity, filter.grpcLink?.clientStreams.capacity].allSatisfy
            { $0 ?? .max < 1024 })
    }

    @Test func deferredCallStartsWithItsFirstMessage() throws {
        let harness = Harness { $0.maxSilentCallCount = 1 }
        harness.connect(.grpc, stream: 1)
        let usedByteCount = harness.filter.usedByteCount
        harness.send(.headers(3, call([("token", "t")])), .windowUpdate(3, 5), .windowUpdate(3, 6))
        #expect(harness.context.grpcInput.isEmpty && harness.filter.usedByteCount - usedByteCount < 500)
        harness.send(.headers(5, call(), ends: true))
        #expect(harness.takeInput(.grpc).map(\.header.stream) == [3])
        harness.send(.data(3, message(1)))
        let input = harness.takeInput(.grpc)
        #expect(try decodeBlocks(input).first?.last == "token: t")
        #expect(input.dropFirst() == [.windowUpdate(5, 11), .data(5, message(1))])
        harness.forward(from: .grpc, .data(3, [5]), .data(5, [3]))
        #expect(harness.takeOutput() == [.data(5, [5]), .data(3, [3])])
    }

    @Test func deferredCallEndsWithoutTheCore() {
        let harness = Harness { $0.maxSilentCallCount = 0 }
        harness.send(.headers(1, call()), .reset(1, .cancel))
        harness.send(.headers(3, call()), .windowUpdate(3, 1 << 30), .windowUpdate(3, 1 << 30))
        harness.send(.headers(5, call()), .windowUpdate(5, 0))
        #expect(harness.takeOutput() == [.reset(3, .flowControlError), .reset(5, .protocolError)])
        #expect(harness.context.grpcInput.isEmpty && harness.filter.usedByteCount == 0)
    }

    @Test func callIsSilentUntilItsFirstDataOrItsEnd() {
        let harness = Harness()
        harness.send(.headers(1, call()), .headers(3, call()), .headers(5, call()), .headers(7, plainRequest()))
        #expect(harness.context.silentCallCount == 3)
        harness.send(.data(1, message(0)), .data(1, message(0)), .reset(3, .cancel))
        #expect(harness.context.silentCallCount == 1)
        harness.forward(from: .grpc, .reset(5, .cancel))
        #expect(harness.context.silentCallCount == 0)
    }

    @Test func batchEndsAfterTheDataOfItsLastStream() {
        let harness = Harness { $0.batchStreamCount = 2 }
        let calls = [1, 3, 5].map { Frame.headers($0, call()).bytes + Frame.data($0, message(1), ends: true).bytes }
        #expect(harness.receive(Bytes(calls.joined())) == .init(byteCount: 2 * calls[0].count, next: .batch))
        #expect(harness.receive(calls[2]) == .init(byteCount: calls[2].count, next: .input))
        let resets = [1, 3, 5].flatMap { Frame.reset($0, .cancel).bytes }
        #expect(harness.receive(resets) == .init(byteCount: 26, next: .batch))
    }

    /// A closed connection resets only one batch per turn, so its streams would accumulate.
    @Test func deferredCallsCountInTheBatch() {
        let harness = Harness { ($0.batchStreamCount, $0.maxSilentCallCount) = (2, 0) }
        let calls = [1, 3, 5].map { Frame.headers($0, call()).bytes }
        #expect(harness.receive(Bytes(calls.joined())) == .init(byteCount: 2 * calls[0].count, next: .batch))
    }

    @Test(arguments: [(UInt8(0), 1, 64), (0, 1500, 44), (1, 1, 1)])
    func batchCountsTheEndsOfEarlierMessages(format: UInt8, length: Int, count: Int) {
        let harness = Harness()
        let streams = stride(from: UInt32(1), to: 140, by: 2)
        for id in streams { harness.send(.headers(id, call([("grpc-encoding", "gzip")]))) }
        harness.forward(from: .grpc, .windowUpdate(0, 1 << 20))
        let start = [format] + Bytes(bigEndian: UInt64(length)).suffix(4) + Bytes(repeating: 1, count: length - 1)
        for id in streams { harness.send(.data(id, start)) }
        let ends = streams.map { Frame.data($0, [1]).bytes }
        #expect(harness.receive(Bytes(ends.joined())) == .init(byteCount: count * ends[0].count, next: .batch))
    }

    @Test func batchEndsAfterACompressedMessageOrManyBytes() {
        let harness = Harness()
        harness.send(.headers(1, call([("grpc-encoding", "gzip")])))
        let compressed = Frame.data(1, message(1, format: 1)).bytes
        #expect(harness.receive(compressed + compressed) == .init(byteCount: compressed.count, next: .batch))
        let ignored = Frame(.unknown, [], Bytes(repeating: 0, count: 16_384)).bytes
        let input = Bytes(repeatElement(ignored, count: 5).joined())
        #expect(harness.receive(input) == .init(byteCount: 4 * ignored.count, next: .batch))
    }
}

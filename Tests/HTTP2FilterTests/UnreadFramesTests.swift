import Primitives
import Testing

@testable import HTTP2Filter

/// The short frames of a call whose messages the core has not read.
@Suite struct UnreadFramesTests {
    private let harness = Harness()

    init() { harness.connect(.grpc, stream: 1) }

    /// Sends ten messages of six bytes. The filter forwards eight, and joins the rest.
    private func fill() {
        for _ in 0..<10 { harness.send(.data(1, message(1))) }
        #expect(harness.takeInput(.grpc).count == 8)
    }

    @Test(arguments: [true, false]) func unreadFramesAreJoined(areOneMessage: Bool) {
        let contents = areOneMessage ? message(49_995).map { [$0] } : Array(repeating: message(0), count: 10_000)
        // The core returns a long message to the window before it has arrived.
        if areOneMessage { harness.forward(from: .grpc, .windowUpdate(1, 50_000)) }
        harness.send(contents.flatMap { Frame.data(1, $0).bytes })
        if !areOneMessage { harness.forward(from: .grpc, .windowUpdate(1, 50_000)) }
        let frames = harness.takeInput(.grpc)
        #expect(frames.count == 8 + 7 && frames.flatMap(\.payload) == Bytes(contents.joined()))
    }

    @Test func joinedMessagesFollowWhenTheCoreHasReadTheOthers() {
        fill()
        harness.forward(from: .grpc, .windowUpdate(1, 47))
        #expect(harness.takeInput(.grpc).isEmpty)
        harness.forward(from: .grpc, .windowUpdate(1, 1))
        harness.send(.data(1, message(2)))
        #expect(harness.takeInput(.grpc) == [.data(1, message(1) + message(1)), .data(1, message(2))])
    }

    @Test(arguments: [true, false]) func theEndOfAStreamDoesNotWait(hasTrailers: Bool) {
        fill()
        harness.send(hasTrailers ? .headers(1, [], ends: true) : .data(1, [], ends: true))
        #expect(harness.takeInput(.grpc) == [.data(1, message(1) + message(1), ends: true)])
    }

    @Test func joinedMessagesWaitForTheWindowOfTheConnection() {
        fill()
        harness.send(.headers(3, call()), .data(3, Bytes(message(100_000).prefix(16_367))))
        for _ in 0..<3 { harness.send(.data(3, Bytes(repeating: 0, count: 16_370))) }
        #expect(harness.filter.grpcLink?.inputWindow == 10)
        harness.context.grpcInput = []
        harness.forward(from: .grpc, .windowUpdate(1, 53), .windowUpdate(0, 1))
        #expect(harness.receive(Frame.headers(1, [], ends: true).bytes) == .init(byteCount: 0, next: .backend))
        #expect(harness.takeInput(.grpc).isEmpty)
        harness.forward(from: .grpc, .windowUpdate(0, 1))
        #expect(harness.takeInput(.grpc) == [.data(1, message(1) + message(1))] && harness.filter.blockedCalls.isEmpty)
    }

    @Test func joinedContentCountsUntilAReset() {
        fill()
        let before = harness.filter.usedByteCount
        harness.send(.data(1, message(5000)))
        #expect(harness.filter.usedByteCount - before > 4900)
        harness.send(.reset(1, .cancel))
        #expect(harness.filter.usedByteCount == 0 && harness.filter.joinedContents.isEmpty)
    }

    @Test func aStreamThatTheCoreReadsIsNeitherJoinedNorCharged() {
        let before = harness.filter.usedByteCount
        for _ in 0..<3000 {
            harness.send(.data(1, message(10)))
            harness.forward(from: .grpc, .windowUpdate(1, 15), .windowUpdate(0, 15))
        }
        #expect(harness.takeInput(.grpc).count == 3000 && harness.filter.usedByteCount == before)
    }

    @Test func theChargeOfAnEndlessBacklogIsLimited() {
        var frames = UnreadFrames()
        let count = (0..<10_000).count { _ in
            frames.add(byteCount: 8192, endsMessage: true, maxMessageByteCount: 1 << 20)
        }
        #expect(count == 257)
    }

    @Test func theResetOfManyFramesEndsItsBatch() {
        harness.forward(from: .grpc, .windowUpdate(0, 1 << 24))
        harness.send(.headers(3, call()))
        for stream: UInt32 in [1, 3] {
            harness.forward(from: .grpc, .windowUpdate(stream, 2_000_000))
            harness.send(.data(stream, Bytes(message(2_000_000).prefix(8192))))
            for _ in 0..<200 { harness.send(.data(stream, Bytes(repeating: 0, count: 8192))) }
        }
        let resets = [1, 3].flatMap { Frame.reset($0, .cancel).bytes }
        let calls = (0..<20).flatMap { Frame.headers(5 + 2 * $0, call(), ends: true).bytes }
        #expect(harness.receive(resets + calls).next == .batch)
    }
}

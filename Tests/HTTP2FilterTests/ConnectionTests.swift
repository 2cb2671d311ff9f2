import HTTP2Filter
import Primitives
import Testing

/// The handshake, the checks of frames, settings and pings.
@Suite struct ConnectionTests {
    @Test func handshakeAnnouncesLimitsAndWaitsForCompleteInput() {
        let harness = Harness(servesHTTP: false, shakesHands: false) { $0.maxConcurrentStreams = 7 }
        let settings = Frame.settings(
            (.initialWindowSize, 1 << 20), (.maxHeaderListSize, 1 << 20), (.maxConcurrentStreams, 7))
        #expect(harness.takeOutput() == [settings, .windowUpdate(0, 16 << 20 - 65_535)])
        #expect(harness.receive(HTTP2.preface.dropLast()).byteCount == 0)
        #expect(harness.receive(HTTP2.preface + Frame.settings().bytes.dropLast()).byteCount == 24)
        harness.send(.settings())
        #expect(harness.takeOutput() == [.acknowledgement])
        #expect(harness.filter.deadline == 7200 * second)
    }

    @Test(arguments: [Bytes(repeating: 0x41, count: 24), HTTP2.preface + Frame.ping.bytes])
    func wrongHandshakeClosesTheConnection(input: Bytes) {
        let harness = Harness(shakesHands: false)
        harness.send(input)
        #expect(harness.filter.isClosed && harness.takeOutput().last == .goAway(0, .protocolError))
    }

    @Test(arguments: [[], HTTP2.preface]) func handshakeTimesOut(input: Bytes) {
        let harness = Harness(shakesHands: false)
        harness.now = 9 * second
        harness.send(input)
        #expect(harness.filter.deadline == 10 * second)
        harness.filter.tick(now: 10 * second - 1)
        #expect(!harness.filter.isClosed)
        harness.filter.tick(now: 10 * second)
        #expect(harness.filter.isClosed && harness.filter.deadline == .max)
    }

    static let violations: [([Frame], HTTP2.ErrorCode)] = [
        ([.data(0, [])], .protocolError),
        ([.headers(0, call())], .protocolError),
        ([.headers(2, call())], .protocolError),
        ([.reset(0, .cancel)], .protocolError),
        ([Frame(.settings, stream: 1)], .protocolError),
        ([Frame(.ping, stream: 1, Frame.ping.payload)], .protocolError),
        ([Frame(.pushPromise, stream: 1)], .protocolError),
        ([Frame(.continuation, .endHeaders, stream: 1)], .protocolError),
        ([Frame(.headers, stream: 1), .ping], .protocolError),
        ([Frame(.headers, stream: 1), Frame(.continuation, stream: 3)], .protocolError),
        ([Frame(.data, .padded, stream: 1, [2, 0])], .protocolError),
        ([.windowUpdate(0, 0)], .protocolError),
        ([.settings((.maxFrameSize, 16_383))], .protocolError),
        ([.settings((.maxFrameSize, 1 << 24))], .protocolError),
        ([.windowUpdate(0, 1 << 31 - 65_535)], .flowControlError),
        ([.settings((.initialWindowSize, 1 << 31))], .flowControlError),
        ([.data(1, Bytes(repeating: 0, count: 16_385))], .frameSizeError),
        ([Frame(.data, .padded, stream: 1)], .frameSizeError),
        ([Frame(.headers, .priority, stream: 1, [0, 0, 0, 0])], .frameSizeError),
        ([Frame(.priority, stream: 1)], .frameSizeError),
        ([Frame(.resetStream, stream: 1)], .frameSizeError),
        ([Frame(.windowUpdate)], .frameSizeError),
        ([Frame(.settings, [], [0])], .frameSizeError),
        ([Frame(.settings, .acknowledgement, [0, 1, 0, 0, 0, 0])], .frameSizeError),
        ([Frame(.ping)], .frameSizeError),
        ([Frame(.goAway)], .frameSizeError),
        ([Frame(.headers, .endHeaders, stream: 1, [0xbe])], .compressionError),
        ([Frame(.headers, .endHeaders, stream: 1, [0, 5, 0x61])], .compressionError),
    ]

    @Test(arguments: violations) func violationClosesTheConnection(frames: [Frame], code: HTTP2.ErrorCode) {
        let harness = Harness()
        harness.send(frames.flatMap(\.bytes))
        #expect(harness.takeOutput() == [.goAway(0, code)])
        #expect(harness.filter.isClosed && harness.filter.usedByteCount == 0 && harness.context.grpcInput.isEmpty)
    }

    @Test func priorityAndExtensionsAreIgnored() {
        let harness = Harness()
        harness.send(
            Frame(.priority, stream: 1, [0, 0, 0, 0, 1]), Frame(.unknown, stream: 9, [1]), .goAway(0, .noError))
        #expect(harness.takeOutput().isEmpty && !harness.filter.isClosed)
    }

    @Test func newBackendReceivesTheSettingsOfTheClient() {
        let harness = Harness()
        harness.send(.settings((.initialWindowSize, 5), (.maxFrameSize, 20_000)), .headers(1, call()))
        let settings = Frame.settings(
            (.headerTableSize, 0), (.enablePush, 0), (.initialWindowSize, 5), (.maxFrameSize, 20_000))
        #expect(harness.context.grpcInput.starts(with: HTTP2.preface + settings.bytes + Frame.acknowledgement.bytes))
    }

    @Test func settingsAreAcknowledgedAfterAllOutputThatPrecedesThem() {
        let harness = Harness()
        harness.connect(.grpc, stream: 1)
        harness.connect(.http, stream: 3)
        harness.send(.settings((.initialWindowSize, 0)))
        harness.forward(from: .grpc, .acknowledgement)
        harness.forward(from: .http, .data(1, Bytes(repeating: 1, count: 65_535)), .data(1, [2]), .acknowledgement)
        #expect(harness.takeOutput().map(\.header.kind) == [.data])
        harness.send(.windowUpdate(0, 1))
        #expect(harness.takeOutput() == [.data(3, [2]), .acknowledgement])
    }

    @Test func unacknowledgedSettingsAreLimited() {
        let harness = Harness()
        harness.connect(.grpc, stream: 1)
        for window: UInt32 in 0...1000 { harness.send(.settings((.initialWindowSize, window))) }
        #expect(harness.takeOutput() == [.goAway(1, .enhanceYourCalm)])
    }

    @Test func controlFramesOfABackendStayOnItsConnection() {
        let harness = Harness()
        harness.connect(.grpc, stream: 1)
        harness.forward(from: .grpc, .ping, .settings(), .windowUpdate(0, 5), .goAway(1, .noError))
        #expect(harness.takeInput(.grpc) == [Frame(.ping, .acknowledgement, Frame.ping.payload), .acknowledgement])
        #expect(harness.takeOutput().isEmpty)
    }

    @Test(arguments: [false, true]) func earlyPingsCloseOnlyAConnectionWithoutHTTP(servesHTTP: Bool) {
        let harness = Harness(servesHTTP: servesHTTP)
        harness.send(.ping, .ping, .ping)
        #expect(harness.takeOutput() == Array(repeating: Frame(.ping, .acknowledgement, Frame.ping.payload), count: 3))
        harness.now = 60 * second
        harness.send(.ping)
        #expect((harness.takeOutput().last == .goAway(0, .enhanceYourCalm, "too_many_pings")) == !servesHTTP)
    }

    @Test func pingsArePermittedAfterTheIntervalOrAResponse() {
        let harness = Harness(servesHTTP: false)
        harness.connect(.grpc, stream: 1)
        for _ in 0..<5 {
            harness.now += 5 * second
            harness.send(.ping)
        }
        for _ in 0..<5 {
            harness.forward(from: .grpc, .data(1, [1]))
            harness.send(.ping)
        }
        #expect(!harness.filter.isClosed)
    }

    @Test(arguments: [false, true]) func keepaliveClosesOnlyASilentConnection(responds: Bool) {
        let harness = Harness(servesHTTP: false)
        harness.now = harness.filter.deadline
        harness.filter.tick(now: harness.now)
        #expect(harness.takeOutput().map(\.header.kind) == [.ping])
        #expect(harness.filter.deadline == 7220 * second)
        if responds { harness.send(Frame(.ping, .acknowledgement, Bytes(repeating: 0, count: 8))) }
        harness.filter.tick(now: 7220 * second)
        #expect(harness.filter.isClosed == !responds)
    }

    @Test func onlyCompleteFramesAreCounted() {
        let bytes = Frame.ping.bytes + Frame.acknowledgement.bytes + Frame.data(1, [1, 2]).bytes
        for count in 0...bytes.count {
            let prefix = Bytes(bytes.prefix(count))
            let completeCount = FrameHeader.completeByteCount(of: prefix.span)
            #expect(completeCount == [0, 17, 26, 37].last { $0 <= count })
        }
    }
}

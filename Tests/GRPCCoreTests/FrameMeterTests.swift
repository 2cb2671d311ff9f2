import Primitives
import Testing

@testable import GRPCCore

/// Which input of a connection is admitted in a turn.
@Suite struct FrameMeterTests {
    private static let millisecond: UInt64 = 1_000_000

    private let ping = HTTP2.ping
    private let message = HTTP2.frame(type: 0, flags: 0, stream: 1, [0] + Bytes(repeating: 1, count: 999))

    /// Limits of ten streams per turn, and of 100 frames without a request at once and 10 per second afterwards.
    private var limits: FrameLimits {
        var limits = FrameLimits()
        limits.pingNanoseconds = 0
        limits.headerByteNanoseconds = 0
        limits.turnNanoseconds = 10 * (limits.frameNanoseconds + limits.streamNanoseconds)
        limits.maxHeaderBlockByteCount = 1000
        limits.idleFrameBurst = 100
        limits.idleFramesPerSecond = 10
        return limits
    }

    private func repeated(_ frame: Bytes, _ count: Int) -> Bytes {
        Bytes((0..<count).map { _ in frame }.joined())
    }

    private func admit(_ input: Bytes, to meter: inout FrameMeter, turn: UInt64, writeCount: Int = 0) -> Int? {
        meter.admit(input.span, turn: turn, writeCount: writeCount)
    }

    /// A meter that has seen the connection's preface.
    private func openMeter() -> FrameMeter {
        var meter = FrameMeter(limits: limits)
        #expect(admit(HTTP2.preface, to: &meter, turn: Self.millisecond) == HTTP2.preface.count)
        return meter
    }

    @Test func aTurnEndsBetweenTwoFrames() {
        var meter = openMeter()
        let headers = HTTP2.headers(path: "/a", stream: 1)
        let input = repeated(headers, 25)
        #expect(admit(input, to: &meter, turn: Self.millisecond) == 10 * headers.count)
        #expect(meter.delay == .nextTurn)
        let rest = Bytes(input.dropFirst(10 * headers.count))
        #expect(admit(rest, to: &meter, turn: Self.millisecond) == 0)
        #expect(admit(rest, to: &meter, turn: 2 * Self.millisecond) == 10 * headers.count)
    }

    @Test(arguments: [false, true]) func aCompressedCallEndsATurn(isCompressed: Bool) {
        var meter = openMeter()
        let start =
            HTTP2.headers(path: "/a", stream: 1)
            + HTTP2.frame(type: 0, flags: 0, stream: 1, [isCompressed ? 1 : 0, 0, 0, 0, 3])
        // The same byte has no meaning in the rest of a message.
        let input = start + repeated(HTTP2.frame(type: 0, flags: 0, stream: 1, [1]), 3)
        #expect(admit(input, to: &meter, turn: Self.millisecond) == (isCompressed ? start.count : input.count))
    }

    @Test func framesCanArriveInFragments() {
        let input = HTTP2.preface + HTTP2.settings + HTTP2.headers(path: "/a", stream: 1) + repeated(message, 3)
        let whole = repeated(input, 1)
        for size in [1, 2, 5, 9, 13, 100] {
            var meter = FrameMeter(limits: limits)
            var position = 0
            while position < whole.count {
                let fragment = Bytes(whole[position..<min(position + size, whole.count)])
                #expect(admit(fragment, to: &meter, turn: Self.millisecond) == fragment.count)
                position += fragment.count
            }
            #expect(meter.delay == nil)
        }
    }

    @Test func framesWithoutARequestAreLimitedPerSecond() {
        let frames = [
            ping, HTTP2.settings, HTTP2.frame(type: 0, flags: 0, stream: 1, []),
            HTTP2.frame(type: 2, flags: 0, stream: 1, [0, 0, 0, 0, 0]), HTTP2.frame(type: 99, flags: 0, stream: 0, []),
        ]
        for frame in frames {
            var meter = openMeter()
            let input = repeated(frame, 300)
            #expect(admit(input, to: &meter, turn: Self.millisecond) == 101 * frame.count)
            #expect(meter.delay == .idleFrames)
            #expect(admit(input, to: &meter, turn: 901 * Self.millisecond) == 9 * frame.count)
            #expect(admit(input, to: &meter, turn: 100_000 * Self.millisecond) == 101 * frame.count)
        }
    }

    /// grpc-go measures the bandwidth of a connection with a PING per response.
    @Test func writesOfTheServerAllowPings() {
        var meter = openMeter()
        let input = repeated(ping, 2)
        for turn in 1..<1000 as Range<UInt64> {
            #expect(admit(input, to: &meter, turn: Self.millisecond + turn, writeCount: 1) == input.count)
        }
    }

    @Test func requestsAndTheirMessagesAreNotLimitedPerSecond() {
        var meter = openMeter()
        let call = HTTP2.headers(path: "/a", stream: 1) + message + HTTP2.frame(type: 0, flags: 1, stream: 1, [])
        for turn in 1..<1000 as Range<UInt64> {
            #expect(admit(call, to: &meter, turn: Self.millisecond + turn) == call.count)
        }
    }

    @Test func streamsWithoutAMessageAreLimited() {
        var limits = limits
        limits.maxUnstartedStreamCount = 50
        limits.turnNanoseconds = .max
        var meter = FrameMeter(limits: limits)
        let headers = HTTP2.headers(path: "/a", stream: 1)
        let input = HTTP2.preface + repeated(headers, 300)
        #expect(admit(input, to: &meter, turn: Self.millisecond) == HTTP2.preface.count + 151 * headers.count)
        #expect(meter.delay == .idleFrames)
        var other = FrameMeter(limits: limits)
        let calls = HTTP2.preface + repeated(headers + message, 300)
        #expect(admit(calls, to: &other, turn: Self.millisecond) == calls.count)
    }

    @Test func anEndlessHeaderBlockClosesTheConnection() {
        var meter = openMeter()
        let start = HTTP2.frame(type: 1, flags: 0, stream: 1, Bytes(repeating: 0, count: 500))
        let more = HTTP2.frame(type: 9, flags: 0, stream: 1, Bytes(repeating: 0, count: 500))
        #expect(admit(start + more, to: &meter, turn: Self.millisecond) == start.count + more.count)
        #expect(admit(more, to: &meter, turn: Self.millisecond) == nil)
        var other = openMeter()
        for _ in 0..<5 { #expect(admit(start + more, to: &other, turn: Self.millisecond) != nil) }
    }

    @Test func manyStreamsWithoutAMessageCountAsResets() {
        var limits = limits
        limits.freeUnstartedStreamCount = 5
        limits.resetNanoseconds = limits.turnNanoseconds
        var meter = FrameMeter(limits: limits)
        let headers = HTTP2.headers(path: "/a", stream: 1)
        let input = HTTP2.preface + repeated(headers, 10)
        #expect(admit(input, to: &meter, turn: Self.millisecond) == HTTP2.preface.count + 6 * headers.count)
    }

    @Test func requestsAreCounted() {
        var limits = limits
        limits.turnNanoseconds = .max
        var meter = FrameMeter(limits: limits)
        let end = HTTP2.frame(type: 0, flags: 1, stream: 1, [1])
        let reset = HTTP2.frame(type: 3, flags: 0, stream: 3, [0, 0, 0, 8])
        let streams = [1, 3, 5].map { HTTP2.headers(path: "/a", stream: $0) }.joined()
        #expect(admit(HTTP2.preface + Bytes(streams) + end + reset + reset, to: &meter, turn: 1) != nil)
        #expect(meter.requestCount == 2)
    }

    @Test func openStreamsAreResetAtTheEnd() {
        var limits = limits
        limits.turnNanoseconds = .max
        let streams = [1, 3, 5, 70_000].map { HTTP2.headers(path: "/a", stream: $0) }.joined()
        let input = HTTP2.preface + Bytes(streams) + HTTP2.frame(type: 0, flags: 1, stream: 3, [1])
        let resets = [1, 5, 70_000].map { HTTP2.frame(type: 3, flags: 0, stream: $0, [0, 0, 0, 8]) }.joined()
        var meter = FrameMeter(limits: limits)
        #expect(admit(input, to: &meter, turn: 1) == input.count)
        #expect(meter.resets() == Bytes(resets))
        // The core could take the frames for the rest of a message.
        for ending in [[0], [0, 0, 9, 0, 0, 0, 0, 0, 1, 7], HTTP2.frame(type: 1, flags: 0, stream: 9, [])] {
            var meter = FrameMeter(limits: limits)
            #expect(admit(input + ending, to: &meter, turn: 1) != nil)
            #expect(meter.resets() == [])
        }
    }
}

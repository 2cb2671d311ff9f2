import Logging
import Platform
import Synchronization
import Testing

@testable import martlet

/// The queue between the threads that log and an output that can stall.
@Suite final class LogSinkTests: Sendable {
    private let lines = Mutex<[String]>([])
    /// The output of the line "stall" waits for it.
    private let resumption = Wakeup()

    private func startSink(patienceNanoseconds: UInt64 = 0) -> LogSink {
        let sink = LogSink(patienceNanoseconds: patienceNanoseconds) { [self] line, _ in
            if line == "stall" { resumption.wait() }
            lines.withLock { $0.append(line) }
        }
        sink.start(reportingTo: Logger(label: "") { _ in ZapLogHandler(level: .info, clock: RealClock(), sink: sink) })
        return sink
    }

    /// Resumes the output during the stop, and returns all lines.
    private func allLines(_ sink: LogSink) -> [String] {
        startThread(name: "test") { [resumption] in
            Pause.sleep(nanoseconds: 50_000_000)
            resumption.signal()
        }
        sink.stop()
        return lines.withLock { $0 }
    }

    @Test func aCallerWaitsForItsLine() {
        let sink = startSink(patienceNanoseconds: 60_000_000_000)
        defer { sink.stop() }
        for number in 1...100 {
            sink.write("\(number)", message: "\(number)", level: .info)
            #expect(lines.withLock { $0.count } == number)
        }
    }

    @Test func noCallerWaitsForARepeatedMessageOrBehindIt() {
        let sink = startSink(patienceNanoseconds: 60_000_000_000)
        let start = ContinuousClock.now
        for (line, message) in [("first", "a"), ("stall", "a"), ("last", "b")] {
            sink.write(line, message: message, level: .info)
        }
        #expect(start.duration(to: .now) < .seconds(60))
        #expect(allLines(sink) == ["first", "stall", "last"])
    }

    @Test func aFloodDisplacesNoOtherMessage() {
        let (sink, line) = (startSink(), String(repeating: "x", count: LogSink.maxMessageByteCount / 4))
        sink.write("stall", message: "first", level: .info)
        for _ in 0..<10 { sink.write(line, message: "flood", level: .info) }
        sink.write("other", message: "other", level: .info)
        let lines = allLines(sink)
        #expect(lines.dropLast() == ["stall", line, line, line, line, "other"])
        #expect(lines.last?.contains(#""count":6}"#) == true)
    }

    @Test func allMessagesTogetherAreLimited() {
        let (sink, line) = (startSink(), String(repeating: "x", count: LogSink.maxByteCount / 4))
        sink.write("stall", message: "first", level: .info)
        for number in 0..<10 { sink.write(line, message: "\(number)", level: .info) }
        let lines = allLines(sink)
        #expect(lines.count == 6 && lines.last?.contains(#""count":6}"#) == true)
    }
}

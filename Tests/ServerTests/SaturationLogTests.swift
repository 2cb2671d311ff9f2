import Logging
import Synchronization
import Testing

@testable import Server

@Suite struct SaturationLogTests {
    private final class Counter: Sendable {
        let count = Atomic(0)
    }

    private struct Handler: LogHandler {
        let counter: Counter
        var metadata: Logger.Metadata = [:]
        var logLevel = Logger.Level.info

        subscript(metadataKey key: String) -> Logger.Metadata.Value? {
            get { metadata[key] }
            set { metadata[key] = newValue }
        }

        func log(event: LogEvent) { counter.count.add(1, ordering: .relaxed) }
    }

    /// Returns the number of hints of a loop that is busy for a share of each second.
    private func hintCount(seconds: UInt64, busyPercent: UInt64, frontEndCount: Int = 1) -> Int {
        let counter = Counter()
        var log = SaturationLog(
            logger: Logger(label: "test") { _ in Handler(counter: counter) }, frontEndCount: frontEndCount)
        for second in 0...seconds {
            log.update(now: (5 + second) * 1_000_000_000, idleNanoseconds: second * (100 - busyPercent) * 10_000_000)
        }
        return counter.count.load(ordering: .relaxed)
    }

    @Test func aHintFollowsABusyMinuteAtMostOnceAnHour() {
        #expect(hintCount(seconds: 59, busyPercent: 100) == 0)
        #expect(hintCount(seconds: 60, busyPercent: 95) == 1)
        #expect(hintCount(seconds: 3600, busyPercent: 95) == 1)
        #expect(hintCount(seconds: 3660, busyPercent: 95) == 2)
    }

    @Test func aJumpOfTheClockByYearsCountsAsIdleTime() {
        let (counter, tenYears) = (Counter(), UInt64(10 * 365 * 86_400) * 1_000_000_000)
        var log = SaturationLog(logger: Logger(label: "test") { _ in Handler(counter: counter) }, frontEndCount: 1)
        for now in [0, tenYears] { log.update(now: now, idleNanoseconds: now) }
        #expect(counter.count.load(ordering: .relaxed) == 0)
    }

    @Test func thereIsNoHintWithIdleTimeOrSeveralFrontEnds() {
        #expect(hintCount(seconds: 600, busyPercent: 80) == 0)
        #expect(hintCount(seconds: 600, busyPercent: 100, frontEndCount: 2) == 0)
    }
}

import Environment
import Glibc
import Platform
import Testing

@Suite struct RealClockTests {
    @Test func theMonotonicClockAdvances() {
        let clock: any Environment.Clock = RealClock()
        let start = clock.monotonicNanoseconds()
        usleep(2_000)
        let passed = clock.monotonicNanoseconds() - start
        #expect(passed >= 2_000_000 && passed < 60_000_000_000)
    }

    @Test func theWallClockMatchesTheSystem() {
        // time(2) can be behind by one tick, and then misses the start of a second.
        func microseconds() -> Int64 {
            var time = timeval()
            gettimeofday(&time, nil)
            return Int64(time.tv_sec) * 1_000_000 + Int64(time.tv_usec)
        }
        let (before, now, after) = (microseconds(), RealClock().unixNanoseconds() / 1000, microseconds())
        #expect(before <= now && now <= after)
    }

    @Test func entropyIsNotRepeated() {
        var first = RealEntropy()
        var second = RealEntropy()
        let drawn = (0..<100).flatMap { _ in [first.next(), second.next()] }
        #expect(Set(drawn).count == 200)
        // Every bit is both 0 and 1 in some outputs.
        #expect(drawn.reduce(0, |) == .max && drawn.reduce(.max, &) == 0)
    }
}

import Apply
import Environment
import Testing

@Suite struct TimerWheelTests {
    @Test func timersExpireAtTheirTick() {
        for start in [0, 1, 63, 64, 4095, 1 << 30, TimerWheel.endOfTime - 300_000] as [UInt64] {
            for distance in [0, 1, 2, 62, 63, 64, 65, 127, 128, 4095, 4096, 4097, 262_143, 262_144] as [UInt64] {
                var wheel = TimerWheel(now: start)
                wheel.set(5, deadline: start + distance)
                if distance > 0 { #expect(wheel.takeExpired(now: start + distance - 1, limit: 10) == []) }
                #expect(wheel.takeExpired(now: start + distance, limit: 10) == [5], "\(start) + \(distance)")
                #expect(wheel.count == 0 && wheel.nextDeadline == nil)
            }
        }
    }

    @Test func passedDeadlinesExpireAtTheNextTick() {
        var wheel = TimerWheel(now: 1000)
        wheel.set(1, deadline: 7)
        #expect(wheel.nextDeadline == 1000)
        #expect(wheel.takeExpired(now: 1000, limit: 10) == [1])
    }

    @Test func expiredTimersAreReturnedInBatches() {
        var wheel = TimerWheel(now: 0)
        for number in 0..<10 { wheel.set(number, deadline: 100) }
        wheel.set(10, deadline: 101)
        #expect(wheel.takeExpired(now: 200, limit: 4) == [0, 1, 2, 3])
        // In the meantime, one timer is cancelled, one with an expired deadline is added, and one with a later
        // deadline.
        wheel.cancel(5)
        wheel.set(11, deadline: 50)
        wheel.set(12, deadline: 300)
        #expect(wheel.takeExpired(now: 200, limit: 100) == [4, 6, 7, 8, 9, 11, 10])
        #expect(wheel.takeExpired(now: 300, limit: 100) == [12])
    }

    @Test func distantDeadlinesAreSupported() {
        var wheel = TimerWheel(now: 0)
        wheel.set(0, deadline: .max)
        #expect(wheel.takeExpired(now: TimerWheel.endOfTime - 2, limit: 1) == [])
        #expect(wheel.takeExpired(now: TimerWheel.endOfTime - 1, limit: 1) == [0])
    }

    /// Compares the wheel with a sorted list, with random deadlines at all distances.
    @Test(arguments: 1...20 as ClosedRange<UInt64>)
    func matchesASortedList(seed: UInt64) {
        var entropy = SeededEntropy(seed: seed)
        var wheel = TimerWheel(now: 0)
        var deadlines: [Int: UInt64] = [:]
        var now: UInt64 = 0
        for _ in 0..<3000 {
            let number = Int(entropy.next() % 200)
            switch entropy.next() % 10 {
            case 0..<5:
                let deadline = now + entropy.next() % (1 << (entropy.next() % 32))
                wheel.set(number, deadline: deadline)
                deadlines[number] = deadline
            case 5..<7:
                wheel.cancel(number)
                deadlines[number] = nil
            default:
                // Advance the time like a caller that sleeps until the next deadline, or for a random time.
                now = entropy.next() % 2 == 0 ? max(now, wheel.nextDeadline ?? now) : now + entropy.next() % 5000
                let limit = 1 + Int(entropy.next() % 20)
                let expired = wheel.takeExpired(now: now, limit: limit)
                let expected = deadlines.filter { $0.value <= now }
                #expect(expired.count == min(limit, expected.count))
                #expect(expired.allSatisfy { expected[$0] != nil } && Set(expired).count == expired.count)
                for number in expired { deadlines[number] = nil }
                let latest = expired.compactMap { expected[$0] }.max() ?? 0
                let left = deadlines.values.filter { $0 <= now }
                #expect(left.allSatisfy { $0 >= latest }, "the earliest come first")
            }
            #expect(wheel.count == deadlines.count)
            #expect(wheel.isSet(number) == (deadlines[number] != nil))
            if let first = deadlines.values.min() {
                #expect((wheel.nextDeadline ?? .max) <= max(first, now))
            } else {
                #expect(wheel.nextDeadline == nil)
            }
        }
    }
}

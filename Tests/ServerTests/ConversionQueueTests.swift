import Glibc
import Server
import Synchronization
import Testing

@Suite struct ConversionQueueTests {
    private final class Time: Sendable {
        let nanoseconds = Atomic<UInt64>(0)
    }

    /// A queue for eight texts, whose first job runs until `finish`.
    private final class Busy: Sendable {
        let time = Time()
        let queue: ConversionQueue
        let events = Mutex<[String]>([])
        private let hasStarted = Atomic(false)
        private let isReleased = Atomic(false)

        init() {
            queue = ConversionQueue(maxByteCount: 8 << 20) { [time] in time.nanoseconds.load(ordering: .relaxed) }
            add(0, "a")
            wait { hasStarted.load(ordering: .relaxed) }
        }

        private func wait(until condition: () -> Bool) {
            for _ in 0..<60_000 where !condition() { usleep(1000) }
        }

        func record(_ event: String) { events.withLock { $0.append(event) } }

        func add(_ number: UInt64, _ host: String, cost: Int = 1 << 20) {
            let job = ConversionQueue.Job(number: number) { [self] in
                if number == 0 {
                    hasStarted.store(true, ordering: .relaxed)
                    wait { isReleased.load(ordering: .relaxed) }
                }
                record("\(number)")
            } reject: { [self] in
                record("rejected \(number)")
            }
            queue.add(job, byteCount: 1 << 20, cost: cost, host: host)
        }

        /// Lets the jobs run, and returns the events once there are `count`.
        func finish(count: Int) -> [String] {
            isReleased.store(true, ordering: .relaxed)
            wait { events.withLock { $0.count >= count } }
            return events.withLock { $0 }
        }
    }

    @Test func clientsTakeTurnsAndOnlyTheGreedyOneIsRejected() {
        let busy = Busy()
        for number in UInt64(1)...5 { busy.add(number, "a") }
        busy.add(10, "b")
        #expect(busy.finish(count: 7) == ["rejected 5", "0", "1", "10", "2", "3", "4"])
    }

    @Test func aCheapTextOvertakesTheExpensiveOnesOfItsAddress() {
        let busy = Busy()
        for number in UInt64(1)...2 { busy.add(number, "a", cost: 8 << 20) }
        busy.add(3, "a")
        #expect(busy.finish(count: 4) == ["0", "3", "1", "2"])
    }

    @Test func aJobIsRejectedAfterSevenSeconds() {
        let busy = Busy()
        busy.add(1, "a")
        busy.time.nanoseconds.store(1, ordering: .relaxed)
        busy.add(2, "a")
        busy.time.nanoseconds.store(7_000_000_000, ordering: .relaxed)
        #expect(busy.finish(count: 3) == ["0", "rejected 1", "2"])
    }

    @Test func aCancellationDropsAWaitingJobAndFollowsARunningOne() {
        let busy = Busy()
        for number in UInt64(1)...2 { busy.add(number, "a") }
        for number in UInt64(0)...1 { busy.queue.cancel(number: number) { busy.record("closed \(number)") } }
        #expect(busy.finish(count: 4) == ["closed 1", "0", "closed 0", "2"])
        busy.add(3, "a")
        #expect(busy.finish(count: 5).last == "3")
    }
}

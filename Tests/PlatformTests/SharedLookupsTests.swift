import Platform
import Synchronization
import Testing

/// Lookups that block until the test releases them.
@Suite struct SharedLookupsTests {
    private final class Log: Sendable {
        let isReleased = Atomic(false)
        let startCount = Atomic(0)
        let results = Mutex<[Int?]>([])
    }

    @Test func threadsAndWaitersAreSharedAndLimited() {
        let lookups = SharedLookups<Int, Int>(maxThreadCount: 2, maxWaiterCount: 3, patienceNanoseconds: .max)
        let log = Log()
        for key in [1, 1, 1, 1, 2, 3] {
            lookups.run(key) {
                log.startCount.add(1, ordering: .relaxed)
                while !log.isReleased.load(ordering: .relaxed) { Pause.sleep(nanoseconds: 1_000_000) }
                return key
            } completion: { value in
                log.results.withLock { $0.append(value) }
            }
        }
        #expect(log.results.withLock { $0 } == [nil, nil])
        log.isReleased.store(true, ordering: .relaxed)
        for _ in 0..<30_000 where log.results.withLock({ $0.count }) < 6 { Pause.sleep(nanoseconds: 1_000_000) }
        let startCount = log.startCount.load(ordering: .relaxed)
        #expect(log.results.withLock { $0.compactMap(\.self).sorted() } == [1, 1, 1, 2] && startCount == 2)
    }

    @Test(arguments: [1, Int.max]) func aWaitEndsWithARepetitionOrItsDeadline(blockedCount: Int) {
        let lookups = SharedLookups<Int, Int>(maxThreadCount: 2, maxWaiterCount: 1, patienceNanoseconds: 1_000_000)
        let log = Log()
        defer { log.isReleased.store(true, ordering: .relaxed) }
        let result = lookups.wait(0, nanoseconds: blockedCount == 1 ? 60_000_000_000 : 20_000_000) {
            let attempt = log.startCount.add(1, ordering: .relaxed).newValue
            while attempt <= blockedCount, !log.isReleased.load(ordering: .relaxed) {
                Pause.sleep(nanoseconds: 1_000_000)
            }
            return attempt
        }
        #expect(blockedCount == 1 ? result ?? 0 > 1 : result == nil)
    }

    @Test func aFurtherThreadCompletesAnOverdueLookup() {
        let lookups = SharedLookups<Int, Int>(maxThreadCount: 2, maxWaiterCount: 1, patienceNanoseconds: 1_000_000)
        let log = Log()
        defer { log.isReleased.store(true, ordering: .relaxed) }
        for attempt in [1, 2] {
            lookups.run(0) {
                while attempt == 1, !log.isReleased.load(ordering: .relaxed) { Pause.sleep(nanoseconds: 1_000_000) }
                return attempt
            } completion: { value in
                log.results.withLock { $0.append(value) }
            }
            Pause.sleep(nanoseconds: 2_000_000)
        }
        for _ in 0..<30_000 where log.results.withLock({ $0.count }) < 2 { Pause.sleep(nanoseconds: 1_000_000) }
        #expect(log.results.withLock { $0 } == [2, 2])
    }
}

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
        let lookups = SharedLookups<Int, Int>(maxThreadCount: 2, maxWaiterCount: 3)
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
}

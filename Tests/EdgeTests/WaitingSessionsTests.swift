import Glibc
import Synchronization
import Testing

@testable import Edge

@Suite struct WaitingSessionsTests {
    private final class Process: Sendable {
        let residentByteCount = Atomic(0)
    }

    @Test func aFullHeapLowersTheLimitUntilItShrinks() throws {
        let process = Process()
        let ceiling = MemoryCeiling(memoryByteCount: 800) { process.residentByteCount.load(ordering: .relaxed) }
        let sessions = WaitingSessions(maxCount: 320, ceiling: ceiling)
        var origin = try #require(Connection.pair()).0.origin
        origin.isSecure = true
        let counts = [0, 650, 790, 0].map { resident in
            process.residentByteCount.store(resident, ordering: .relaxed)
            // The next measurement follows after 5 ms.
            usleep(6000)
            let count = (0..<400).count { _ in sessions.add(origin) }
            for _ in 0..<count { sessions.remove(origin) }
            return count
        }
        #expect(counts == [160, 80, 10, 160], "one network has half of the places")
    }
}

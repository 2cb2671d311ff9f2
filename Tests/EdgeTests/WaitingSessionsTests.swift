import Glibc
import Synchronization
import Testing

@testable import Edge

@Suite struct WaitingSessionsTests {
    private final class Process: Sendable {
        let residentByteCount = Atomic(0)
    }

    private let process = Process()
    private let sessions: WaitingSessions

    init() {
        let ceiling = MemoryCeiling(memoryByteCount: 800) { [process] in
            process.residentByteCount.load(ordering: .relaxed)
        }
        sessions = WaitingSessions(maxCount: 320, ceiling: ceiling)
    }

    private func origin(_ host: String) throws -> ConnectionOrigin {
        var origin = ConnectionOrigin(try SocketName(host: host, port: 1))
        origin.isSecure = true
        return origin
    }

    /// Returns the number of places that a network can take with this resident size.
    private func fill(from origin: ConnectionOrigin, resident: Int) -> Int {
        process.residentByteCount.store(resident, ordering: .relaxed)
        // The next measurement follows after 5 ms.
        usleep(6000)
        return (0..<400).count { _ in sessions.add(origin) }
    }

    @Test func aFullHeapLowersTheLimitUntilItShrinks() throws {
        let origin = try origin("127.0.0.1")
        let counts = [0, 650, 790, 0].map { resident in
            let count = fill(from: origin, resident: resident)
            for _ in 0..<count { sessions.remove(origin) }
            return count
        }
        #expect(counts == [160, 80, 40, 160], "one network has half of the places")
    }

    @Test func aFloodAboveTheLoweredLimitLeavesPlacesForOthers() throws {
        let flood = try origin("127.0.0.1")
        #expect(fill(from: flood, resident: 0) == 160)
        #expect(fill(from: flood, resident: 790) == 0)
        let counts = try (2...11).map { fill(from: try origin("127.0.0.\($0)"), resident: 790) }
        #expect(counts == Array(repeating: 8, count: 10))
    }
}

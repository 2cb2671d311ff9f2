import Apply
import EtcdMessages
import Primitives
import SimulatedPlatform
import Store
import Testing

/// Expiry of leases with a simulated clock.
@Suite struct LeaseClockTests {
    private let lessor: Lessor
    private static let second: UInt64 = 1_000_000_000

    init() throws {
        lessor = try Lessor(store: Store.open(disk: SimulatedDisk(), path: "/db"))
    }

    private func clock(checkpointInterval: UInt64? = nil, now: UInt64 = 0) -> LeaseClock {
        LeaseClock(
            settings: LeaseClock.Settings(
                extensionNanoseconds: Self.second, checkpointIntervalNanoseconds: checkpointInterval),
            now: now)
    }

    private func grant(_ id: Int64, _ ttl: Int64, _ clock: inout LeaseClock, now: UInt64) throws {
        let lease = try lessor.grant(LeaseID(id), ttlSeconds: ttl)
        clock.advance(to: now)
        clock.start(lease, at: try index(id))
        clock.advance(to: now)
    }

    private func renew(_ id: Int64, _ clock: inout LeaseClock, now: UInt64) throws {
        clock.advance(to: now)
        clock.start(try #require(lessor.lease(LeaseID(id))), at: try index(id))
        clock.advance(to: now)
    }

    private func index(_ id: Int64) throws -> Int { try #require(lessor.index(of: LeaseID(id))) }

    private func expired(_ clock: inout LeaseClock, now: UInt64, limit: Int = 500) -> [Int64] {
        clock.advance(to: now)
        return clock.takeExpired(limit: limit).map { lessor.lease(at: $0).id.rawValue }
    }

    @Test func aLeaseExpiresAfterItsTimeToLive() throws {
        for start in [0, 1, 999_999, 1_000_000, 123_456_789_012_345] as [UInt64] {
            var clock = clock(now: start)
            clock.promote(in: Term(3), lessor)
            try grant(7, 60, &clock, now: start)
            let end = start + 60 * Self.second
            #expect(clock.remainingSeconds(of: try index(7)) == 59)
            // The lease expires at the next tick of a millisecond, never earlier.
            let tick = (end + 999_999) / 1_000_000 * 1_000_000
            #expect(expired(&clock, now: end - 1) == [])
            let index = try index(7)
            #expect(clock.remainingSeconds(of: index) == 0 && !clock.isExpired(index))
            clock.advance(to: end)
            #expect(clock.remainingSeconds(of: index) == 0 && clock.isExpired(index))
            #expect(expired(&clock, now: tick) == [7])
            clock.advance(to: end + 2 * Self.second)
            #expect(clock.remainingSeconds(of: index) == 0)
            clock.remove(try #require(lessor.remove(LeaseID(7))))
            #expect(clock.nextDeadline == nil)
        }
    }

    @Test func aFrozenClockReturnsOnlyTheLeasesThatHadExpired() throws {
        var clock = clock()
        clock.promote(in: Term(3), lessor)
        try grant(1, 2, &clock, now: 0)
        try grant(2, 4, &clock, now: 0)
        clock.advance(to: 3 * Self.second)
        clock.freeze()
        #expect(clock.nextDeadline != nil)
        #expect(expired(&clock, now: 60 * Self.second) == [1])
        #expect(clock.nextDeadline == nil)
        try renew(2, &clock, now: 61 * Self.second)
        #expect(expired(&clock, now: 120 * Self.second) == [])
    }

    @Test func aRenewalRestartsTheTimeToLive() throws {
        var clock = clock()
        clock.promote(in: Term(3), lessor)
        try grant(7, 10, &clock, now: 0)
        for seconds in 1...30 as ClosedRange<UInt64> {
            let now = seconds * 9 * Self.second
            #expect(expired(&clock, now: now) == [])
            try renew(7, &clock, now: now)
        }
        let end = (30 * 9 + 10) * Self.second
        #expect(expired(&clock, now: end - 1) == [])
        #expect(expired(&clock, now: end) == [7])
    }

    /// A renewal between two updates of the clock could have arrived just before the second one, so the TTL starts
    /// there.
    @Test func theTimeToLiveStartsAtTheNextClockUpdate() throws {
        var clock = clock()
        clock.promote(in: Term(3), lessor)
        let lease = try lessor.grant(LeaseID(7), ttlSeconds: 10)
        clock.start(lease, at: try index(7))
        #expect(clock.remainingSeconds(of: try index(7)) == 9)
        clock.advance(to: 2 * Self.second)
        #expect(clock.expiry(of: try index(7)) == 12 * Self.second)
        // Several renewals between two updates count once. A lease that replaces a removed one in the same slot counts
        // as well.
        clock.start(lease, at: try index(7))
        clock.start(lease, at: try index(7))
        clock.remove(try #require(lessor.remove(LeaseID(7))))
        clock.start(try lessor.grant(LeaseID(8), ttlSeconds: 10), at: try index(8))
        clock.advance(to: 5 * Self.second)
        #expect(clock.expiry(of: try index(8)) == 15 * Self.second)
        // A removed lease is not started again.
        clock.start(try lessor.grant(LeaseID(9), ttlSeconds: 10), at: try index(9))
        clock.remove(try #require(lessor.remove(LeaseID(9))))
        #expect(expired(&clock, now: 15 * Self.second - 1) == [])
        #expect(expired(&clock, now: 20 * Self.second) == [8])
    }

    @Test func aFailedRevocationIsRetried() throws {
        var clock = clock()
        clock.promote(in: Term(3), lessor)
        try grant(7, 10, &clock, now: 0)
        #expect(expired(&clock, now: 10 * Self.second) == [7])
        #expect(clock.nextDeadline == nil, "a revocation is repeated only after a failure")
        clock.retry(try index(7))
        #expect(expired(&clock, now: 13 * Self.second - 1) == [])
        #expect(expired(&clock, now: 13 * Self.second) == [7])
        #expect(clock.expiry(of: try index(7)) == 10 * Self.second)
    }

    @Test func expiredLeasesAreReturnedInBatches() throws {
        var clock = clock()
        clock.promote(in: Term(3), lessor)
        for id in 1...1200 as ClosedRange<Int64> { try grant(id, 10, &clock, now: UInt64(id)) }
        let now = 11 * Self.second
        #expect(expired(&clock, now: now) == Array(1...500))
        #expect(expired(&clock, now: now) == Array(501...1000))
        #expect(expired(&clock, now: now) == Array(1001...1200))
        #expect(expired(&clock, now: now) == [])
    }

    @Test func leasesExpireOnlyOnALeader() throws {
        var clock = clock()
        try grant(7, 10, &clock, now: 0)
        #expect(clock.nextDeadline == nil && clock.term == nil)
        #expect(expired(&clock, now: 100 * Self.second) == [])
        clock.promote(in: Term(3), lessor)
        #expect(clock.term == Term(3))
        clock.demote()
        #expect(clock.nextDeadline == nil && clock.term == nil)
        #expect(expired(&clock, now: 100 * Self.second) == [])
    }

    @Test func aNewLeaderExtendsLeasesByTheElectionTimeout() throws {
        _ = try lessor.grant(LeaseID(1), ttlSeconds: 600)
        _ = try lessor.grant(LeaseID(2), ttlSeconds: 600)
        lessor.checkpoint(LeaseID(2), remainingTTLSeconds: 100, isPersistent: true)
        let now = 50 * Self.second
        var clock = clock(now: now)
        clock.promote(in: Term(3), lessor)
        #expect(clock.expiry(of: try index(1)) == now + 601 * Self.second)
        #expect(clock.expiry(of: try index(2)) == now + 101 * Self.second)
    }

    @Test(arguments: [999, 1000, 5000]) func aNewLeaderSpreadsTheExpiriesOfManyLeases(count: Int) throws {
        for id in 1...count { _ = try lessor.grant(LeaseID(Int64(id)), ttlSeconds: id % 10 == 0 ? 1000 : 10) }
        var clock = clock()
        clock.promote(in: Term(3), lessor)
        let ends = lessor.indices.map { (clock.expiry(of: $0), lessor.lease(at: $0)) }.sorted { $0.0 < $1.0 }
        #expect(ends.allSatisfy { UInt64($1.grantedTTLSeconds + 1) * Self.second <= $0 }, "no lease expires too early")
        let greatest = ends.indices.map { index in
            ends[index...].prefix { $0.0 < ends[index].0 + Self.second }.count
        }.max()
        if count < 1000 {
            #expect(greatest == 900)
        } else {
            #expect(try #require(greatest) <= 750, "in any second")
            // The expiries are as early as this limit permits.
            let seconds = UInt64((count * 9 / 10 - 1) / 750)
            #expect(ends.filter { $0.1.grantedTTLSeconds == 10 }.last?.0 == (11 + seconds) * Self.second)
        }
    }

    @Test func invalidCheckpointsAreLimited() throws {
        _ = try lessor.grant(LeaseID(1), ttlSeconds: 600)
        for remaining in [.max, .min, 9_000_000_001] as [Int64] {
            lessor.checkpoint(LeaseID(1), remainingTTLSeconds: remaining, isPersistent: true)
            var clock = clock(now: Self.second)
            clock.promote(in: Term(3), lessor)
            #expect(clock.expiry(of: try index(1)) >= 600 * Self.second)
        }
    }

    // MARK: Checkpoints

    private static let interval = 300 * second

    private func checkpoints(_ clock: inout LeaseClock, now: UInt64) -> [Int64: Int64] {
        clock.advance(to: now)
        return clock.takeCheckpoints(lessor).flatMap(\.checkpoints).reduce(into: [:]) { $0[$1.id] = $1.remainingTTL }
    }

    @Test func longLeasesAreCheckpointed() throws {
        var clock = clock(checkpointInterval: Self.interval)
        clock.promote(in: Term(3), lessor)
        try grant(1, 300, &clock, now: 0)
        try grant(2, 301, &clock, now: 0)
        try grant(3, 1000, &clock, now: 0)
        #expect(checkpoints(&clock, now: Self.interval - 1) == [:])
        #expect(checkpoints(&clock, now: Self.interval) == [2: 1, 3: 700])
        // The next checkpoint is due one interval later, whether or not the previous one was recorded.
        lessor.checkpoint(LeaseID(3), remainingTTLSeconds: 700, isPersistent: true)
        clock.advance(to: Self.interval + Self.second)
        clock.recordedCheckpoint(of: try #require(lessor.lease(LeaseID(3))), at: try index(3))
        #expect(checkpoints(&clock, now: 2 * Self.interval) == [:])
        #expect(checkpoints(&clock, now: 2 * Self.interval + Self.second) == [3: 399])
        #expect(checkpoints(&clock, now: 3 * Self.interval + Self.second) == [3: 99])
        #expect(checkpoints(&clock, now: 4 * Self.interval + Self.second) == [:])
    }

    @Test func aRenewalPostponesTheCheckpoint() throws {
        var clock = clock(checkpointInterval: Self.interval)
        clock.promote(in: Term(3), lessor)
        try grant(1, 1000, &clock, now: 0)
        try renew(1, &clock, now: 200 * Self.second)
        #expect(checkpoints(&clock, now: 500 * Self.second - 1) == [:])
        #expect(checkpoints(&clock, now: 500 * Self.second) == [1: 700])
    }

    @Test func aResetDoesNotCoverLaterCheckpoints() throws {
        var clock = clock(checkpointInterval: Self.interval)
        clock.promote(in: Term(3), lessor)
        try grant(1, 1000, &clock, now: 0)
        let (index, lease) = (try index(1), try #require(lessor.lease(LeaseID(1))))
        #expect(clock.checkpointToReset(lease, at: index) == nil)
        #expect(checkpoints(&clock, now: Self.interval).count == 1)
        let first = try #require(clock.checkpointToReset(lease, at: index))
        #expect(checkpoints(&clock, now: 2 * Self.interval).count == 1)
        clock.checkpointReset(first, at: index)
        let second = try #require(clock.checkpointToReset(lease, at: index), "another checkpoint was returned since")
        clock.checkpointReset(second, at: index)
        #expect(clock.checkpointToReset(lease, at: index) == nil)
        lessor.checkpoint(LeaseID(1), remainingTTLSeconds: 500, isPersistent: true)
        #expect(clock.checkpointToReset(try #require(lessor.lease(LeaseID(1))), at: index) == 0)
    }

    @Test func checkpointsAreReturnedInBatches() throws {
        var clock = clock(checkpointInterval: Self.interval)
        clock.promote(in: Term(3), lessor)
        for id in 1...2500 as ClosedRange<Int64> { try grant(id, 1000, &clock, now: 0) }
        clock.advance(to: Self.interval)
        #expect(clock.takeCheckpoints(lessor).map(\.checkpoints.count) == [1000, 1000, 500])
    }

    @Test func checkpointsAreDisabledWithoutAnInterval() throws {
        var clock = clock()
        clock.promote(in: Term(3), lessor)
        try grant(1, 1000, &clock, now: 0)
        #expect(checkpoints(&clock, now: 900 * Self.second) == [:])
    }
}

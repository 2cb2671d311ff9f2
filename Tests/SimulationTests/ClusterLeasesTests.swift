import EtcdMessages
import Primitives
import Testing

@testable import Simulation

/// Verifies that the checker distinguishes early expiries from revocations by clients.
@Suite struct ClusterLeasesTests {
    private static let second: UInt64 = 1_000_000_000
    private let id = LeaseID(7)
    private var leases = ClusterLeases(driftThousandths: 0)

    /// Returns a log entry that revokes the lease.
    private func revocation(at index: UInt64, requestID: UInt64) -> RaftEntry {
        var request = InternalRaftRequest()
        request.header = RequestHeader()
        request.header?.id = requestID
        request.leaseRevoke = LeaseRevokeRequest()
        request.leaseRevoke?.id = id.rawValue
        var entry = RaftEntry()
        (entry.index, entry.term, entry.data) = (index, 1, request.encoded())
        return entry
    }

    @Test mutating func anExpiryBeforeTheTTLIsDetected() throws {
        leases.lasts(id, ttlSeconds: 5, from: Self.second)
        var early = leases
        #expect(throws: SimulationFailure.self) {
            try early.isApplied(id, by: revocation(at: 10, requestID: 1), now: 6 * Self.second - 1)
        }
        try leases.isApplied(id, by: revocation(at: 10, requestID: 1), now: 6 * Self.second)
        #expect(leases.expiryCount == 1)
    }

    @Test mutating func aFormerLeaderMayRenewOnlyWithinTheExtensionOfItsSuccessor() throws {
        for (term, now) in [(1, 0), (2, 5), (2, 6), (3, 7)] as [(UInt64, UInt64)] {
            leases.hasLeader(in: Term(term), now: now * Self.second)
        }
        try leases.checkRenewal(inTerm: Term(1), from: 6 * Self.second, extensionNanoseconds: Self.second)
        #expect(throws: SimulationFailure.self) {
            try leases.checkRenewal(inTerm: Term(1), from: 6 * Self.second + 1, extensionNanoseconds: Self.second)
        }
        try leases.checkRenewal(inTerm: Term(3), from: 60 * Self.second, extensionNanoseconds: Self.second)
    }

    @Test mutating func aClientMayRevokeALeaseAtAnyTime() throws {
        leases.clientRevokes(id, requestID: 1)
        leases.lasts(id, ttlSeconds: 5, from: Self.second)
        try leases.isApplied(id, by: revocation(at: 10, requestID: 1), now: 2 * Self.second)
        #expect(leases.expiryCount == 0)
    }

    /// A member that does not know the client's token yet proposes the revocation later.
    @Test mutating func oneRevocationMayBeDelayed() throws {
        leases.clientRevokes(id, requestID: nil)
        leases.lasts(id, ttlSeconds: 5, from: Self.second)
        try leases.isApplied(id, by: revocation(at: 10, requestID: 1), now: 2 * Self.second)
        leases.lasts(id, ttlSeconds: 5, from: 3 * Self.second)
        #expect(throws: SimulationFailure.self) {
            try leases.isApplied(id, by: revocation(at: 11, requestID: 2), now: 4 * Self.second)
        }
    }

    @Test mutating func aDelayedRevocationMayFollowAnExpiry() throws {
        leases.lasts(id, ttlSeconds: 1, from: Self.second)
        leases.clientRevokes(id, requestID: nil)
        try leases.isApplied(id, by: revocation(at: 10, requestID: 1), now: 2 * Self.second)
        leases.lasts(id, ttlSeconds: 5, from: 3 * Self.second)
        try leases.isApplied(id, by: revocation(at: 12, requestID: 2), now: 4 * Self.second)
        #expect(leases.expiryCount == 1)
    }

    /// A revocation whose client received no response may be applied much later or never.
    @Test mutating func anEarlyExpiryIsDetectedWhileARevocationIsPending() throws {
        leases.clientRevokes(id, requestID: 1)
        leases.lasts(id, ttlSeconds: 5, from: Self.second)
        #expect(throws: SimulationFailure.self) {
            try leases.isApplied(id, by: revocation(at: 10, requestID: 2), now: 2 * Self.second)
        }
    }
}

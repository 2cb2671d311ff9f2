internal import Apply
internal import EtcdMessages
internal import Primitives
internal import Raft

/// Revokes expired leases, and records the remaining time of long ones. Only the leader does this.
extension LeaseKeeper {
    /// Maximum number of expired leases per check (etcd v3.6 `server/lease/lessor.go`, half of `leaseRevokeRate`).
    private static let maxCheckCount = 500
    /// Minimum time between two checks that found expired leases, in nanoseconds.
    private static let checkInterval: UInt64 = 500_000_000
    /// Maximum number of proposed revocations that are not applied yet (etcd v3.6 `server/etcdserver/server.go`,
    /// `maxPendingRevokes`).
    static let maxRevocationCount = 16

    /// Finds leases that have expired, and proposes checkpoints.
    func checkExpiry() {
        let indices = clock.takeExpired(limit: Self.maxCheckCount)
        expired += indices.map { state.applier.leases.lease(at: $0).id }
        let checkpoints = clock.takeCheckpoints(state.applier.leases)
        // A failed checkpoint is not repeated. The next one follows after the usual interval.
        for request in checkpoints {
            proposals.propose(Proposal(.leaseCheckpoint, request), asLeaderIn: clock.term)
        }
        if !indices.isEmpty || !checkpoints.isEmpty { nextCheck = state.now + Self.checkInterval }
    }

    /// Proposes revocations of expired leases, up to the maximum number of pending ones.
    func proposeRevocations() {
        guard let term = clock.term else { return }
        while !expired.isEmpty, revocationCount < Self.maxRevocationCount {
            let id = expired.removeFirst()
            guard expiredIndex(of: id) != nil else { continue }
            var request = LeaseRevokeRequest()
            request.id = id.rawValue
            revocationCount += 1
            // While the leader stays the same, the revocation in its log will be applied. A second one could revoke a
            // lease that was granted again in between. It therefore does not time out.
            proposals.propose(
                Proposal(.leaseRevoke, request), asLeaderIn: term, isPatient: true
            ) { [unowned self] result in revocationCompleted(id, in: term, result) }
        }
    }

    /// Returns the index of a lease if it is still expired. It may have been revoked and granted again since.
    private func expiredIndex(of id: LeaseID) -> Int? {
        guard let index = state.applier.leases.index(of: id), clock.isExpired(index) else { return nil }
        return index
    }

    private func revocationCompleted(
        _ id: LeaseID, in term: Term, _ result: Result<EncodedResponse, EtcdError>
    ) {
        guard term == clock.term else { return }
        revocationCount -= 1
        switch result {
        case .success:
            counters.expired()
            proposeRevocations()
        case .failure:
            // The lease is found again at a later check.
            reached(.nodeRevocationRetried)
            if let index = expiredIndex(of: id) { clock.retry(index) }
        }
    }
}

internal import Apply
internal import DequeModule
internal import Primitives
internal import Raft

/// The latest proof that this member was the leader: a read index. Times are in nanoseconds of the monotonic clock.
///
/// Any later leader was elected after the request for that index, and adds an election timeout to each lease. Until
/// then, a renewal here therefore promises no more than that leader grants, and needs no quorum. This assumes equal
/// timeouts on all members. etcd renews while its Raft loop runs (v3.6 `server/etcdserver/server.go`,
/// `ensureLeadership`).
struct LeadershipConfirmation {
    private var latest: (term: Term, requestTime: UInt64)?
    /// The renewals that wait for the next confirmation; nil unless a read index is pending only for it.
    var waitingRenewals: [LeaseKeeper.Request]?

    mutating func confirmed(in term: Term, requestTime: UInt64) {
        if latest.map({ $0 < (term, requestTime) }) ?? true { latest = (term, requestTime) }
    }

    /// Returns the age of the confirmation; `UInt64.max` if the term has none.
    func age(in term: Term, now: UInt64) -> UInt64 {
        guard let latest, latest.term == term else { return .max }
        return now - latest.requestTime
    }
}

/// The renewal of known leases on the leader, which does not wait for committed entries (like `FastLeaseKeepAlive` in
/// etcd v3.7 `server/etcdserver/v3_server.go`).
extension LeaseKeeper {
    /// Maximum number of renewals that begin in one round, and that wait for one confirmation.
    private static let maxArrivedCount = 1024

    /// Queues a renewal for the next step. Until then, the node's time can be older than the request by any pause of
    /// the process.
    func renewKnownLease(_ renewal: Request, in term: Term) {
        guard state.raft.immediateReadIndex == nil else { return renewAfterReadIndex(renewal, in: term) }
        arrivedRenewals.append(renewal)
        waitingTokens.insert(renewal.token)
    }

    func beginArrivedRenewals() {
        for _ in 0..<min(arrivedRenewals.count, Self.maxArrivedCount) {
            let renewal = arrivedRenewals.removeFirst()
            if waitingTokens.remove(renewal.token) != nil { begin(renewal) }
        }
    }

    /// - Parameter hasWaited: True after the wait for a confirmation, which can have failed or be too old again.
    private func begin(_ renewal: Request, hasWaited: Bool = false) {
        guard let term = clock.term, state.isLeader(in: term), let index = state.applier.leases.index(of: renewal.id)
        else { return state.isLeader ? serveAfterCommittedEntries(renewal) : forward(renewal) }
        let (age, timeout) = (confirmation.age(in: term, now: state.now), state.settings.electionTimeoutNanoseconds)
        // A quarter of the timeout is the margin for different rates of the clocks.
        let isRecent = age <= timeout / 4 * 3 || (age != .max && Canary.confirmationsNeverExpire.isChosen)
        guard isRecent, state.raft.leadTransferee == nil, !hasWaitingRevocation(of: renewal.id) else {
            // The lease must outlast the wait for a quorum.
            extend(at: index)
            return isRecent || hasWaited
                ? renewAfterReadIndex(renewal, in: term) : awaitConfirmation(for: renewal, in: term)
        }
        reached(.nodeRenewalWithoutReadIndex)
        if age > timeout / 8 { refreshConfirmation(in: term) }
        // The reset of a checkpoint needs a quorum, too.
        extend(at: index)
        renew(renewal, at: index)
    }

    /// Continues a renewal after the next confirmation, whose read index may have been requested earlier.
    ///
    /// A read index of its own would follow that one. At a distant quorum, it would then be too old for the next
    /// renewals, so that each of them needed two round trips.
    private func awaitConfirmation(for renewal: Request, in term: Term) {
        refreshConfirmation(in: term)
        guard let count = confirmation.waitingRenewals?.count, count < Self.maxArrivedCount else {
            return renewAfterReadIndex(renewal, in: term)
        }
        reached(.nodeRenewalAwaitedConfirmation)
        confirmation.waitingRenewals?.append(renewal)
        waitingTokens.insert(renewal.token)
    }

    private func refreshConfirmation(in term: Term) {
        guard confirmation.waitingRenewals == nil else { return }
        confirmation.waitingRenewals = []
        reads.afterReadIndex(for: nil, deadline: state.requestDeadline) { [unowned self, now = state.now] result in
            if case .success = result, state.isLeader(in: term) { confirmation.confirmed(in: term, requestTime: now) }
            for renewal in confirmation.waitingRenewals.take() ?? [] where waitingTokens.remove(renewal.token) != nil {
                begin(renewal, hasWaited: true)
            }
        }
    }

    /// Renews a lease once a quorum has confirmed the leadership. The response waits for an entry that may revoke it.
    private func renewAfterReadIndex(_ renewal: Request, in term: Term) {
        reads.afterReadIndex(for: renewal.token, deadline: renewal.deadline) { [unowned self, now = state.now] result in
            if case .failure(let failure) = result { return readFailed(renewal, failure) }
            guard state.isLeader(in: term), let index = state.applier.leases.index(of: renewal.id) else {
                return serveAfterCommittedEntries(renewal)
            }
            confirmation.confirmed(in: term, requestTime: now)
            if state.raft.log.appliedIndex < state.raft.log.committedIndex {
                reached(.nodeRenewalOvertookEntries)
                // The lease must outlast the wait for a revocation that fails, or for the reset of a checkpoint.
                extend(at: index)
                if hasWaitingRevocation(of: renewal.id) { return serveAfterCommittedEntries(renewal) }
            }
            renew(renewal, at: index)
        }
    }

    /// Restarts the time of a lease, unless it has expired.
    private func extend(at index: Int) {
        if !clock.isExpired(index) { clock.start(state.applier.leases.lease(at: index), at: index) }
    }
}

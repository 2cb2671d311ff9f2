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
    /// A pending read index for the next confirmation, and the renewals that wait for it.
    struct Refresh {
        let term: Term
        let requestTime: UInt64
        var renewals: [LeaseKeeper.Request]
    }

    private var latest: (term: Term, requestTime: UInt64)?
    var refresh: Refresh?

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

    /// Maximum time in nanoseconds from the request for a read index to the arrival of a renewal that uses it. A
    /// quarter of the timeout is the margin for different rates of the clocks.
    private var maxConfirmationAge: UInt64 { state.settings.electionTimeoutNanoseconds / 4 * 3 }

    private func begin(_ renewal: Request) {
        guard let term = clock.term, state.isLeader(in: term), let index = state.applier.leases.index(of: renewal.id)
        else { return state.isLeader ? serveAfterCommittedEntries(renewal) : forward(renewal) }
        // The lease must outlast the wait for a quorum, which the reset of a checkpoint needs, too.
        extend(at: index)
        guard state.raft.leadTransferee == nil, !hasWaitingRevocation(of: renewal.id) else {
            return renewAfterReadIndex(renewal, in: term)
        }
        let age = confirmation.age(in: term, now: state.now)
        guard age <= maxConfirmationAge || (age != .max && Canary.confirmationsNeverExpire.isChosen) else {
            return renewAfterRefresh(renewal, in: term)
        }
        reached(.nodeRenewalWithoutReadIndex)
        keepConfirmationRecent(in: term)
        renew(renewal, at: index)
    }

    /// Renews a lease with the next confirmation, whose read index may have been requested shortly before.
    ///
    /// A read index of its own would follow that one. At a distant quorum, it would then be too old for the next
    /// renewals, so that each of them needed two round trips.
    private func renewAfterRefresh(_ renewal: Request, in term: Term) {
        guard let (ownTerm, time, count) = confirmation.refresh.map({ ($0.term, $0.requestTime, $0.renewals.count) })
        else { return refreshConfirmation(in: term, for: [renewal]) }
        guard ownTerm == term, state.now - time <= maxConfirmationAge, count < Self.maxArrivedCount else {
            return renewAfterReadIndex(renewal, in: term)
        }
        reached(.nodeRenewalAwaitedConfirmation)
        confirmation.refresh?.renewals.append(renewal)
        waitingTokens.insert(renewal.token)
    }

    private func keepConfirmationRecent(in term: Term) {
        let isAging = confirmation.age(in: term, now: state.now) > state.settings.electionTimeoutNanoseconds / 8
        if isAging, confirmation.refresh == nil { refreshConfirmation(in: term, for: []) }
    }

    private func refreshConfirmation(in term: Term, for renewals: [Request]) {
        confirmation.refresh = .init(term: term, requestTime: state.now, renewals: renewals)
        waitingTokens.formUnion(renewals.lazy.map(\.token))
        reads.afterReadIndex(for: nil, deadline: state.requestDeadline) { [unowned self] result in
            guard let refresh = confirmation.refresh.take() else { unreachable("a refresh has one result") }
            let isConfirmed = confirm(result, in: term, requestTime: refresh.requestTime)
            for renewal in refresh.renewals where waitingTokens.remove(renewal.token) != nil {
                finish(renewal, result, in: term)
            }
            if isConfirmed, !refresh.renewals.isEmpty { keepConfirmationRecent(in: term) }
        }
    }

    /// Renews a lease once a quorum has confirmed the leadership after the renewal's arrival.
    private func renewAfterReadIndex(_ renewal: Request, in term: Term) {
        reads.afterReadIndex(for: renewal.token, deadline: renewal.deadline) { [unowned self, now = state.now] result in
            confirm(result, in: term, requestTime: now)
            finish(renewal, result, in: term)
        }
    }

    /// Records the result of a read index. Returns whether it confirms the leadership.
    @discardableResult
    private func confirm(_ result: Result<Void, PendingReads.Failure>, in term: Term, requestTime: UInt64) -> Bool {
        guard case .success = result, state.isLeader(in: term) else { return false }
        confirmation.confirmed(in: term, requestTime: requestTime)
        return true
    }

    /// Continues a renewal after its read index. The response waits for an entry that may revoke the lease.
    private func finish(_ renewal: Request, _ result: Result<Void, PendingReads.Failure>, in term: Term) {
        if case .failure(let failure) = result { return readFailed(renewal, failure) }
        guard state.isLeader(in: term), let index = state.applier.leases.index(of: renewal.id) else {
            return serveAfterCommittedEntries(renewal)
        }
        if state.raft.log.appliedIndex < state.raft.log.committedIndex {
            reached(.nodeRenewalOvertookEntries)
            // The lease must outlast the wait for a revocation that fails, or for the reset of a checkpoint.
            extend(at: index)
            if hasWaitingRevocation(of: renewal.id) { return serveAfterCommittedEntries(renewal) }
        }
        renew(renewal, at: index)
    }

    /// Restarts the time of a lease, unless it has expired.
    private func extend(at index: Int) {
        if !clock.isExpired(index) { clock.start(state.applier.leases.lease(at: index), at: index) }
    }
}

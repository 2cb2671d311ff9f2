package import Apply
package import Auth
internal import DequeModule
package import EtcdMessages
internal import MVCC
package import Primitives
internal import Raft

/// Renewal, time to live and expiry of leases (etcd v3.6 `server/etcdserver/v3_server.go`, `server/lease/lessor.go`).
/// Granting and revoking are ordinary proposals.
///
/// Only the leader knows when a lease expires. A renewal therefore needs a recent confirmation of the leadership
/// (`LeadershipConfirmation`). Proposals that only a leader may make are dropped if the term has changed (ordering rule
/// 8). Other members forward their clients' requests to the leader.
package final class LeaseKeeper: Component {
    /// A request that only the leader can serve. It comes from a client of this member, or from another member on
    /// behalf of its client.
    struct Request {
        enum Kind: Equatable {
            /// Renews the lease. The response is a `LeaseKeepAliveResponse`.
            case renewal
            /// Returns the remaining time to live. The response is a `LeaseTimeToLiveResponse`.
            case timeToLive(keys: Bool)
        }

        var id: LeaseID
        var kind: Kind
        var token: RequestToken
        /// Revision for the header of a renewal's response: the one before the renewal (etcd v3.6
        /// `server/etcdserver/api/v3rpc/lease.go`).
        var revision: Int64
        /// Time at which the client stops waiting, in nanoseconds of the monotonic clock.
        var deadline: UInt64
        /// Whether the request comes from another member, on behalf of its client.
        var isForPeer: Bool
        /// The client that requests keys; nil if no permission is needed.
        var reader: Sender?
    }

    let state: NodeState
    let proposals: Proposals
    let reads: Reads
    private let leaderRequests: LeaderRequests
    private let lists: LeaseLists
    /// Remaining times of all leases. Runs only on the leader.
    var clock: LeaseClock
    /// Numbers of granted, renewed, revoked and expired leases since the start.
    package var counters = LeaseCounters()
    /// Expired leases whose revocation has not been proposed yet.
    var expired: [LeaseID] = []
    /// Number of proposed revocations that are not applied yet.
    var revocationCount = 0
    var waitingRevocations = WaitingRevocations()
    /// Earliest time of the next check for expired leases, in nanoseconds of the monotonic clock.
    var nextCheck: UInt64 = 0
    /// Renewals that arrived after their lease had expired. They wait for its revocation.
    private var lateRenewals: [LeaseID: [Request]] = [:]
    /// Renewals of known leases that wait for the next step.
    var arrivedRenewals: Deque<Request> = []
    var confirmation = LeadershipConfirmation()
    /// The tokens of the late, the arrived and the unconfirmed renewals whose clients still wait.
    var waitingTokens: Set<RequestToken> = []
    /// No late renewal has an earlier deadline than this time.
    private var earliestDeadline = UInt64.max

    init(_ state: NodeState, proposals: Proposals, reads: Reads, leaderRequests: LeaderRequests, lists: LeaseLists) {
        self.state = state
        self.proposals = proposals
        self.reads = reads
        self.leaderRequests = leaderRequests
        self.lists = lists
        let settings = state.settings
        clock = LeaseClock(
            settings: LeaseClock.Settings(
                extensionNanoseconds: settings.electionTimeoutNanoseconds,
                checkpointIntervalNanoseconds: settings.checkpointsLeases
                    ? settings.leaseCheckpointIntervalNanoseconds : nil),
            now: state.now)
    }

    // MARK: Requests

    /// Returns an id for a lease whose client left the choice to the server.
    package func nextID() -> LeaseID {
        LeaseID(Int64(state.requestIDs.next() & UInt64(Int64.max)))
    }

    /// Renews a lease. The response is a `LeaseKeepAliveResponse`, with time to live 0 if the lease does not exist.
    ///
    /// An expired lease is not renewed. The response is then delayed until the lease is revoked.
    package func keepAlive(_ id: LeaseID, _ token: RequestToken) {
        route(request(id, .renewal, token))
    }

    /// Renews a lease for a client of another member. The response is a `LeaseKeepAliveResponse` or the error
    /// `leaseNotFound`. If this member is not the leader, it returns `notPrimary` and does not forward the request.
    package func keepAliveForPeer(_ id: LeaseID, _ token: RequestToken) {
        route(request(id, .renewal, token, isForPeer: true))
    }

    /// Returns the remaining time to live of a lease and optionally its sorted keys. The response is a
    /// `LeaseTimeToLiveResponse`, with time to live -1 if the lease does not exist.
    package func timeToLive(_ message: LeaseTimeToLiveRequest, from sender: Sender = .anonymous, _ token: RequestToken)
    {
        // A stranger must not wait in the queue of lists.
        guard permits(.leaseTimeToLive(LeaseTimeToLiveRequest()), sender, token) else { return }
        var request = request(LeaseID(message.id), .timeToLive(keys: message.keys), token)
        guard message.keys, state.applier.auth.isEnabled else { return route(request) }
        request.reader = sender
        // The check can take time for each key, so it waits for its turn like the list.
        lists.respond(token, count: listCount(of: request.id)) { [unowned self, request] in
            if permits(.leaseTimeToLive(message), sender, token) { route(request) }
            return nil
        }
    }

    /// Returns the remaining time to live of a lease to another member, with the same errors as `keepAliveForPeer`. Any
    /// member may report that a lease does not exist, after it has confirmed this with a read index from the leader.
    package func timeToLiveForPeer(_ message: LeaseTimeToLiveRequest, _ token: RequestToken) {
        let request = request(LeaseID(message.id), .timeToLive(keys: message.keys), token, isForPeer: true)
        if state.applier.leases.index(of: request.id) == nil {
            serveAfterCommittedEntries(request)
        } else {
            route(request)
        }
    }

    /// Returns all leases that this member knows. The leader sorts them by expiry. The response is a
    /// `LeaseLeasesResponse`.
    package func list(from sender: Sender = .anonymous, _ token: RequestToken) {
        // A stranger must not cause work for each lease.
        guard permits(.leaseList([]), sender, token) else { return }
        // The check of the permissions can visit each key.
        let keyCount = state.applier.auth.isEnabled ? state.mvcc.keyCount : 0
        lists.respond(token, count: state.applier.leases.leaseCount + keyCount) { [unowned self] in
            let lessor = state.applier.leases
            let leases = lessor.indices.map { index in
                (expiry: clock.term == nil ? 0 : clock.expiry(of: index), id: lessor.lease(at: index).id)
            }
            return permits(.leaseList(leases.map(\.id)), sender, token) ? .leases(leases) : nil
        }
    }

    /// Returns whether a sender may make a request. Rejects the request otherwise.
    private func permits(_ request: @autoclosure () -> AuthorizedRequest, _ sender: Sender, _ token: RequestToken)
        -> Bool
    {
        do throws(EtcdError) {
            try state.check(request(), sender)
            return true
        } catch {
            state.reject(token, error)
            return false
        }
    }

    private func request(
        _ id: LeaseID, _ kind: Request.Kind, _ token: RequestToken, isForPeer: Bool = false
    ) -> Request {
        Request(
            id: id, kind: kind, token: token, revision: state.mvcc.currentRevision, deadline: state.requestDeadline,
            isForPeer: isForPeer)
    }

    /// Serves a request if this member is the leader, and forwards it otherwise.
    private func route(_ request: Request) {
        guard state.isLeader else { return forward(request) }
        guard request.kind == .renewal, state.applier.leases.exists(request.id), let term = clock.term else {
            return serveAfterCommittedEntries(request)
        }
        renewKnownLease(request, in: term)
    }

    func serveAfterCommittedEntries(_ request: Request) {
        afterCommittedEntries(request) { [unowned self] in serve(request) }
    }

    /// Continues a request once all committed entries are applied. It starts again if the leader changes.
    private func afterCommittedEntries(_ request: Request, _ action: @escaping () -> Void) {
        reads.afterCommittedEntries(for: request.token, deadline: request.deadline) { [unowned self] result in
            switch result {
            case .success: action()
            case .failure(let failure): readFailed(request, failure)
            }
        }
    }

    func readFailed(_ request: Request, _ failure: PendingReads.Failure) {
        switch failure {
        case .leaderChanged: forward(request)
        case .timeout: state.reject(request.token, state.hasLeader ? .timeout : .noLeader)
        }
    }

    /// Forwards a client's request to the leader, because this member is not the leader. Requests of other members are
    /// rejected instead, so that no request is forwarded twice.
    func forward(_ request: Request) {
        if request.isForPeer { return state.reject(request.token, .notPrimary) }
        let usesOwnKeys = request.kind == .timeToLive(keys: true) && hasLongKeys(request.id)
        let kind: PeerRequest.Kind
        switch request.kind {
        case .renewal: kind = .renewLease(request.id)
        case .timeToLive(let wantsKeys):
            var message = LeaseTimeToLiveRequest()
            message.id = request.id.rawValue
            message.keys = wantsKeys && !usesOwnKeys
            kind = .leaseTimeToLive(message)
        }
        leaderRequests.forward(kind, request.token, deadline: request.deadline) { [unowned self] outcome in
            switch outcome {
            case .isLeader: route(request)
            case .response(.success(.leaseRenewed(let ttlSeconds))): respondRenewal(request, ttlSeconds: ttlSeconds)
            case .response(.success(.leaseTimeToLive(var response))):
                response.header = nil
                if usesOwnKeys {
                    respond(request, addingKeysTo: response)
                } else if mayRead(request, keys: response.keys) {
                    state.respond(request.token, response)
                }
            case .response(.failure(.rejected(status: 404, text: _))): respondNoLease(request)
            case .response: return false
            }
            return true
        }
    }

    /// Adds this member's keys to the leader's response. A long list would need memory outside the budgets of both
    /// members if the leader sent it.
    private func respond(_ request: Request, addingKeysTo response: LeaseTimeToLiveResponse) {
        let list = { [unowned self] in
            lists.respond(request.token, count: listCount(of: request.id)) { [unowned self] in
                if let lease = state.applier.leases.lease(request.id) { return keys(of: lease, response, request) }
                respondNoLease(request)
                return nil
            }
        }
        if Canary.leaseKeysOutdated.isChosen { list() } else { afterCommittedEntries(request, list) }
    }

    private func hasLongKeys(_ id: LeaseID) -> Bool {
        var remaining = state.settings.maxForwardedKeyByteCount
        // Each key also needs memory for its array.
        return state.applier.leases.lease(id)?.keys.contains { key in
            remaining -= key.count + 32
            return remaining < 0
        } == true
    }

    /// Returns the keys of a lease, which can be newer than those at the request's arrival. Rejects the request if it
    /// lacks their permissions.
    private func keys(of lease: Lease, _ response: LeaseTimeToLiveResponse, _ request: Request) -> LeaseList? {
        var message = LeaseTimeToLiveRequest()
        message.id = lease.id.rawValue
        message.keys = true
        if let reader = request.reader, !permits(.leaseTimeToLive(message), reader, request.token) { return nil }
        return .keys(response, lease)
    }

    /// Checks the permissions for the keys in the leader's response. Rejects the request if it lacks one.
    private func mayRead(_ request: Request, keys: [Bytes]) -> Bool {
        guard let reader = request.reader else { return true }
        return keys.allSatisfy { key in
            var range = RangeRequest()
            range.key = key
            return permits(.operation(.range(range)), reader, request.token)
        }
    }

    private func listCount(of id: LeaseID) -> Int { state.applier.leases.lease(id).map(LeaseLists.count) ?? 0 }

    /// Serves a request, after this member has confirmed that it was the leader when the request arrived.
    private func serve(_ request: Request) {
        guard let index = indexToServe(request) else { return }
        switch request.kind {
        case .renewal: renew(request, at: index)
        case .timeToLive(keys: false): state.respond(request.token, timeToLive(at: index))
        case .timeToLive(keys: true):
            lists.respond(request.token, count: listCount(of: request.id)) { [unowned self] in
                indexToServe(request).flatMap {
                    keys(of: state.applier.leases.lease(at: $0), timeToLive(at: $0), request)
                }
            }
        }
    }

    /// Returns the index of a request's lease. If there is no such lease or its clock does not run, it responds to the
    /// request or forwards it, and returns nil.
    private func indexToServe(_ request: Request) -> Int? {
        guard let index = state.applier.leases.index(of: request.id) else {
            respondNoLease(request)
            return nil
        }
        if clock.term != nil { return index }
        if request.kind == .renewal { forward(request) } else { state.reject(request.token, .leaderChanged) }
        return nil
    }

    private func timeToLive(at index: Int) -> LeaseTimeToLiveResponse {
        let lease = state.applier.leases.lease(at: index)
        var response = LeaseTimeToLiveResponse()
        response.id = lease.id.rawValue
        response.ttl = clock.remainingSeconds(of: index)
        response.grantedTTL = lease.grantedTTLSeconds
        return response
    }

    private func respondNoLease(_ request: Request) {
        if request.isForPeer { return state.reject(request.token, .leaseNotFound) }
        switch request.kind {
        case .renewal: respondRenewal(request, ttlSeconds: 0)
        case .timeToLive:
            var response = LeaseTimeToLiveResponse()
            response.id = request.id.rawValue
            response.ttl = -1
            state.respond(request.token, response)
        }
    }

    private func respondRenewal(_ renewal: Request, ttlSeconds: Int64) {
        var response = LeaseKeepAliveResponse()
        response.id = renewal.id.rawValue
        response.ttl = ttlSeconds
        state.respond(renewal.token, .success(EncodedResponse(revision: renewal.revision, body: response.encoded())))
    }

    // MARK: Renewal

    func renew(_ renewal: Request, at index: Int) {
        let lease = state.applier.leases.lease(at: index)
        if clock.isExpired(index) {
            if Canary.expiredLeaseRenewed.isChosen {
                return respondRenewal(renewal, ttlSeconds: lease.grantedTTLSeconds)
            }
            reached(.nodeRenewalTooLate)
            lateRenewals[renewal.id, default: []].append(renewal)
            waitingTokens.insert(renewal.token)
            earliestDeadline = min(earliestDeadline, renewal.deadline)
        } else if let last = clock.checkpointToReset(lease, at: index) {
            resetCheckpoint(last, for: renewal)
        } else {
            clock.start(lease, at: index)
            counters.renewed()
            respondRenewal(renewal, ttlSeconds: lease.grantedTTLSeconds)
        }
    }

    /// Resets the checkpoint of a lease, so that a new leader does not continue with the remaining time before the
    /// renewal. Then continues the renewal.
    private func resetCheckpoint(_ last: UInt64, for renewal: Request) {
        var checkpoint = LeaseCheckpoint()
        checkpoint.id = renewal.id.rawValue
        var request = LeaseCheckpointRequest()
        request.checkpoints = [checkpoint]
        proposals.propose(Proposal(.leaseCheckpoint, request), asLeaderIn: clock.term) { [unowned self] result in
            switch result {
            case .failure(.notPrimary): forward(renewal)
            case .failure(let error): state.reject(renewal.token, error)
            case .success:
                if let index = state.applier.leases.index(of: renewal.id) { clock.checkpointReset(last, at: index) }
                // The lease may have changed meanwhile, for example by another checkpoint.
                serve(renewal)
            }
        }
    }

    func cancel(_ token: RequestToken) { waitingTokens.remove(token) }

    /// Removes the late renewals of a lease that meet a condition, and returns them. Drops its cancelled renewals.
    private func takeLateRenewals(of id: LeaseID, where isDue: (Request) -> Bool = { _ in true }) -> [Request] {
        let renewals = (lateRenewals.removeValue(forKey: id) ?? []).filter { waitingTokens.contains($0.token) }
        let (due, waiting) = (renewals.filter(isDue), renewals.filter { !isDue($0) })
        if !waiting.isEmpty { lateRenewals[id] = waiting }
        for renewal in due { waitingTokens.remove(renewal.token) }
        return due
    }

    // MARK: Time

    /// Time of the next scheduled work, in nanoseconds of the monotonic clock.
    var nextDeadline: UInt64 {
        if !arrivedRenewals.isEmpty { return 0 }
        // Only a leader's clock runs.
        guard clock.term != nil else { return earliestDeadline }
        if !expired.isEmpty && revocationCount < Self.maxRevocationCount { return 0 }
        return min(earliestDeadline, clock.nextDeadline.map { max($0, nextCheck) } ?? .max)
    }

    /// Advances the clock after each wait. Leases that are granted or renewed until the next call start now.
    func advanceClock() { clock.advance(to: state.now) }

    /// Rejects late renewals that have timed out. Revocations may be rejected for any length of time, for example
    /// because of an alarm.
    func tick() {
        guard state.now >= earliestDeadline else { return }
        earliestDeadline = .max
        for id in lateRenewals.keys.sorted() {
            for renewal in takeLateRenewals(of: id, where: { $0.deadline <= state.now }) {
                state.reject(renewal.token, .timeout)
            }
            earliestDeadline = min(earliestDeadline, lateRenewals[id]?.lazy.map(\.deadline).min() ?? .max)
        }
    }

    func step() {
        beginArrivedRenewals()
        guard let term = clock.term else { return }
        guard state.isLeader(in: term) || Canary.leaseRevokeByStaleLeader.isChosen else {
            reached(.nodeLeaseClockStopped)
            return stopClock()
        }
        if state.now >= nextCheck { checkExpiry() }
        proposeRevocations()
    }

    /// Lets no further lease expire, because this member shuts down and refuses new connections, so that clients may be
    /// unable to renew. The next leader restarts the time of all leases.
    ///
    /// Leases that have already expired are still revoked, because their renewals wait for that.
    package func stopExpiry() { clock.freeze() }

    func storeReplaced() { stopClock() }

    /// Stops the clock because this member is no longer the leader, or its leases were replaced by a snapshot.
    private func stopClock() {
        clock.demote()
        expired = []
        revocationCount = 0
        earliestDeadline = .max
        for id in lateRenewals.keys.sorted() {
            for renewal in takeLateRenewals(of: id) { forward(renewal) }
        }
    }

    // MARK: Apply

    /// Starts the clock of all leases when the leader applies the first entry of its own term: it then knows all
    /// leases.
    func startClockIfLeading(entryTerm: Term) {
        guard state.isLeader(in: entryTerm), clock.term != entryTerm else { return }
        clock.promote(in: entryTerm, state.applier.leases)
    }

    /// Updates the clock and the counters after an entry changed leases.
    func applied(_ change: LeaseChange) {
        switch change {
        case .granted(let index):
            let lease = state.applier.leases.lease(at: index)
            clock.start(lease, at: index)
            counters.granted(ttlSeconds: lease.grantedTTLSeconds)
        case .removed(let id, let index):
            clock.remove(index)
            counters.revoked()
            for renewal in takeLateRenewals(of: id) { respondNoLease(renewal) }
        case .checkpointed(let ids):
            for id in ids {
                guard let index = state.applier.leases.index(of: id) else { continue }
                clock.recordedCheckpoint(of: state.applier.leases.lease(at: index), at: index)
            }
        }
    }
}

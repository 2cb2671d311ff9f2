internal import EtcdMessages
internal import Primitives

/// Checks that leases of a cluster do not expire too early, according to the responses that clients received.
///
/// A lease lasts for its TTL from some time after the call that granted or renewed it, measured by the leader's clock,
/// and longer if the leader changes. It must therefore not expire before its TTL has elapsed since the call on the
/// fastest possible clock. The time during which a member's shutdown rejects new calls does not count.
struct ClusterLeases {
    /// For each lease, the virtual time in nanoseconds before which no member may propose its expiry.
    private var earliestEnds: [LeaseID: UInt64] = [:]
    /// Request IDs of the proposed revocations of clients that are not applied. They may end a lease at any time.
    private var clientRevocations: Set<UInt64> = []
    /// For each lease, the number of clients' revocations without a proposal at once: the member rejected the request,
    /// or waits for the client's token or for committed entries. Each explains one early revocation.
    private var delayedRevocations: [LeaseID: Int] = [:]
    /// Time at which the latest revocation of each lease was applied.
    private var lastEnds: [LeaseID: UInt64] = [:]
    /// Times at which leaders appended revocations to their log, by index and term of the log entry.
    private var proposals: [[UInt64]: UInt64] = [:]
    /// Time at which the leader of each term was elected.
    private var elections: [Term: UInt64] = [:]
    private let driftThousandths: UInt64
    private(set) var renewalCount = 0
    private(set) var expiryCount = 0

    init(driftThousandths: Int) {
        self.driftThousandths = UInt64(driftThousandths)
    }

    /// Records an acknowledged grant or renewal that was requested at the time `call`.
    mutating func lasts(_ id: LeaseID, ttlSeconds: Int64, from call: UInt64) {
        // The response may refer to an earlier lease with the same ID.
        guard ttlSeconds > 0, lastEnds[id] ?? 0 < call else { return }
        let time = onFastestClock(UInt64(ttlSeconds) * 1_000_000_000)
        earliestEnds[id] = max(earliestEnds[id] ?? 0, call + time)
    }

    mutating func renewed(_ id: LeaseID, ttlSeconds: Int64, from call: UInt64) {
        if ttlSeconds > 0 { renewalCount += 1 }
        lasts(id, ttlSeconds: ttlSeconds, from: call)
    }

    /// Records that a term has a leader.
    mutating func hasLeader(in term: Term, now: UInt64) {
        if elections[term] == nil { elections[term] = now }
    }

    /// Checks a renewal that the leader of a term has acknowledged. A later leader does not know of it, and keeps the
    /// promise only through the time that it adds to each lease. Few broken promises end in an early expiry, because
    /// clients usually renew or revoke the lease again.
    func checkRenewal(inTerm term: Term, from call: UInt64, extensionNanoseconds: UInt64) throws(SimulationFailure) {
        guard let election = elections.lazy.filter({ $0.key > term }).map(\.value).min(),
            call > election + onFastestClock(extensionNanoseconds)
        else { return }
        throw SimulationFailure("the leader of term \(term) renewed a lease \(call - election) ns after a new election")
    }

    /// Returns the virtual time in which the fastest clock advances by a duration.
    private func onFastestClock(_ nanoseconds: UInt64) -> UInt64 { nanoseconds * 1000 / (1000 + driftThousandths) }

    /// Records a client's revocation. It may be applied at any time or never, whatever response the client receives.
    ///
    /// - Parameter requestID: The proposal's request ID; nil if the member has not proposed the revocation yet.
    mutating func clientRevokes(_ id: LeaseID, requestID: UInt64?) {
        if let requestID { clientRevocations.insert(requestID) } else { delayedRevocations[id, default: 0] += 1 }
    }

    /// Records that a leader appends a revocation to its log. If it is no longer the leader, the revocation may have no
    /// effect.
    ///
    /// - Parameter time: The current time, or the time since which the leader's shutdown rejects new calls.
    mutating func isProposed(_ revocation: SimulatedMember.Revocation, at time: UInt64) {
        proposals[[revocation.index, revocation.term]] = time
    }

    /// Checks a revocation when the first member applies it. It comes from a client or from a leader.
    mutating func isApplied(_ id: LeaseID, by entry: RaftEntry, now: UInt64) throws(SimulationFailure) {
        let time = proposals[[entry.index, entry.term]] ?? now
        // A proposal from before the previous revocation was meant for the previous lease.
        let end = max(earliestEnds.removeValue(forKey: id) ?? 0, lastEnds.updateValue(now, forKey: id) ?? 0)
        if let requestID = entry.request?.header?.id, clientRevocations.remove(requestID) != nil { return }
        guard time < end else {
            expiryCount += 1
            return
        }
        guard let count = delayedRevocations[id], count > 0 else {
            throw SimulationFailure("lease \(id) was revoked at \(time), before its earliest expiry at \(end)")
        }
        delayedRevocations[id] = count - 1
    }
}

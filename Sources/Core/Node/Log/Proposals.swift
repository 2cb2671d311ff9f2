internal import Apply
package import Auth
internal import DequeModule
internal import Environment
package import EtcdMessages
internal import MVCC
package import Primitives
internal import Raft
internal import Store

/// Proposes requests to Raft, and reports their results.
///
/// If this member is a follower, Raft forwards a proposal to the leader. Its result is available when the entry is
/// applied here. The request ID in the entry identifies the proposal. Without a leader, proposals wait, as in etcd
/// (etcd v3.6 `server/etcdserver/v3_server.go`).
package final class Proposals: Component {
    typealias Completion = (Result<EncodedResponse, EtcdError>) -> Void

    /// The receiver of a proposal's result.
    enum Waiter {
        case client(RequestToken)
        /// A component of this member.
        ///
        /// - Parameter isPatient: Whether the proposal cannot time out while this member leads in the given term.
        case component(Completion, patientInTerm: Term?)
    }

    /// A proposal that waits for a leader. It has not been sent to any member.
    private struct Held {
        var requestID: UInt64
        var data: Bytes
    }

    private let state: NodeState
    private let leadership: Leadership
    private var pending = PendingProposals()
    private var appended = AppendedRequests()
    private var held: [Held] = []
    private var heldByteCount = 0

    /// Maximum number and size in bytes of proposals that wait for a leader. Further ones are rejected.
    static let maxHeldCount = Int(Limits.maxApplyLag)
    static let maxHeldByteCount = 64 << 20
    /// Total size in bytes of the pool `other`, above which large proposals are rejected.
    private static let maxOtherByteCount = 32 << 20

    init(_ state: NodeState, leadership: Leadership) {
        self.state = state
        self.leadership = leadership
    }

    /// Number of proposals that wait to be applied, including the member's own.
    package var pendingCount: Int { pending.count }

    /// Approximate size in bytes of the pending puts, deletions and transactions of clients. A proposal remains after
    /// its client has cancelled the call.
    package var writeByteCount: Int { pending.byteCount(of: .writes) }

    /// Request ID of the latest proposal of this member.
    package var lastRequestID: UInt64 { state.requestIDs.last }

    // MARK: Proposing

    /// Proposes a client's change.
    ///
    /// - Parameters:
    ///   - operation: The operation that the proposal encodes, if the caller has it.
    ///   - sender: The client, whose permissions are checked when the entry is applied.
    ///   - token: Identifies the client's request. It receives a response when the change is applied or rejected.
    package func propose(
        _ proposal: Proposal, of operation: RaftOperation? = nil, from sender: Sender = .anonymous,
        _ token: RequestToken
    ) {
        do throws(EtcdError) {
            try propose(proposal, of: operation, from: sender, waiter: .client(token))
        } catch {
            state.reject(token, error)
        }
    }

    /// Proposes a change of the member itself.
    ///
    /// - Parameters:
    ///   - sender: The user in the entry; by default root, because the member may do everything.
    ///   - completion: Receives the result, also if the proposal is rejected at once.
    func propose(
        _ proposal: Proposal, from sender: Sender = .user(AuthStore.root), completion: @escaping Completion
    ) {
        do throws(EtcdError) {
            try checkAlarms(for: proposal)
            try propose(proposal, from: sender, waiter: .component(completion, patientInTerm: nil))
        } catch {
            completion(.failure(error))
        }
    }

    /// Proposes a change that only the leader may make, and only in the term of its decision. It is not forwarded to
    /// another leader, and not proposed after this member is elected again. No other method checks this (ordering rule
    /// 8).
    ///
    /// - Parameters:
    ///   - term: Term of the decision; nil if this member is not the leader.
    ///   - isPatient: Whether the proposal cannot time out in this term.
    ///   - completion: Receives the result, also if the proposal is rejected at once.
    func propose(
        _ proposal: Proposal, asLeaderIn term: Term?, isPatient: Bool = false,
        completion: @escaping Completion = { _ in }
    ) {
        guard let term, state.isLeader(in: term) || Canary.leaseRevokeByStaleLeader.isChosen else {
            return completion(.failure(.notPrimary))
        }
        do throws(EtcdError) {
            try checkAlarms(for: proposal)
            try propose(
                proposal, from: .user(AuthStore.root),
                waiter: .component(completion, patientInTerm: isPatient ? term : nil))
        } catch {
            completion(.failure(error))
        }
    }

    /// Rejects a change of the member itself that an alarm forbids. A member of etcd 3.5 would execute it if another
    /// alarm has changed since. `ClientProposals` does the same for clients.
    private func checkAlarms(for proposal: Proposal) throws(EtcdError) {
        if state.applier.alarms.hasCorrupt, proposal.field == .leaseRevoke || proposal.field == .compaction {
            throw .corrupt
        }
    }

    private func propose(
        _ proposal: Proposal, of operation: RaftOperation? = nil, from sender: Sender, waiter: Waiter
    ) throws(EtcdError) {
        let unappliedCount = state.raft.log.committedIndex.rawValue - state.raft.log.appliedIndex.rawValue
        guard unappliedCount <= state.settings.maxApplyLag || proposal.isCleanup else {
            reached(.nodeTooManyRequests)
            throw .tooManyRequests
        }
        var header = RequestHeader()
        header.id = state.requestIDs.next()
        let credentials = try state.applier.auth.credentials(of: sender)
        header.username = credentials.username
        header.authRevision = credentials.authRevision
        let data = ProposalEncoder.entry(field: proposal.field.rawValue, payload: proposal.payload, header: header)
        guard data.count <= state.settings.maxRequestByteCount else { throw .requestTooLarge }
        let pool = PendingProposals.Pool(proposal, waiter)
        try checkRoom(in: pool, forByteCount: data.count)
        do throws(Raft.ProposalError) {
            if let index = try state.raft.propose(type: .normal, data: data), let operation {
                appended.append(operation, header: header, data: data, at: index)
            }
        } catch {
            try hold(header.id, data, error)
        }
        pending.add(header.id, waiter, byteCount: data.count, in: pool, deadline: state.requestDeadline)
    }

    /// Limits the memory of clients' proposals while the disk is slower than the clients. Small proposals have twice
    /// the room, so that large proposals cannot exclude leases and locks.
    private func checkRoom(in pool: PendingProposals.Pool, forByteCount byteCount: Int) throws(EtcdError) {
        let limit =
            switch pool {
            case .writes: state.settings.maxPendingWriteByteCount
            case .other: Self.maxOtherByteCount
            case .own: Int.max
            }
        let factor = byteCount > Limits.smallRequestByteCount ? 1 : 2
        guard pending.byteCount(of: pool) / factor < limit || Canary.proposalsExceedLimit.isChosen else {
            reached(.nodeProposalPoolFull)
            throw .tooManyRequests
        }
    }

    /// Holds a proposal if there is no leader. Throws if Raft rejected it for another reason.
    private func hold(_ requestID: UInt64, _ data: Bytes, _ error: Raft.ProposalError) throws(EtcdError) {
        guard case .noLeader = error else { throw countFailure(error) }
        guard held.count < Self.maxHeldCount, heldByteCount + data.count <= Self.maxHeldByteCount else {
            throw .tooManyRequests
        }
        reached(.nodeProposalHeld)
        held.append(Held(requestID: requestID, data: data))
        heldByteCount += data.count
    }

    /// Counts a proposal that Raft has rejected, and returns the error for its waiter.
    private func countFailure(_ error: Raft.ProposalError) -> EtcdError {
        state.measurements.failedProposalCount &+= 1
        return error == .logFull ? .tooManyRequests : .proposalDropped
    }

    /// Handles a new connection to a member. Proposals for the leader may have been lost with the previous one.
    package func connected(_ member: MemberID) {
        if member == state.raft.leader { pending.forgetSizes() }
    }

    /// Proposes the held proposals in their original order, except those that have timed out.
    func leaderChanged() {
        // Proposals that were lost with the previous leader must not delay new writes until they time out.
        pending.forgetSizes()
        guard !held.isEmpty else { return }
        let proposals = held
        held = []
        heldByteCount = 0
        for proposal in proposals where pending.contains(proposal.requestID) {
            do throws(Raft.ProposalError) {
                _ = try state.raft.propose(type: .normal, data: proposal.data)
            } catch {
                complete(proposal.requestID, .failure(countFailure(error)))
            }
        }
    }

    // MARK: Results

    /// Returns the request of the next committed entry if this member has kept it; nil if the entry must be decoded.
    func takeRequest(of entry: RaftEntry) -> LoggedRequest? { appended.take(for: entry) }

    /// Returns the room for records in the response to a proposal.
    func recordAllowance(_ requestID: UInt64) -> RecordAllowance {
        switch pending[requestID] {
        case .client(let token): .bytes(state.responses.maxRecordByteCount(for: token))
        case .component: .bytes(.max)
        case nil: .unwanted
        }
    }

    /// Removes and returns the waiter of an applied proposal; nil if there is none.
    func take(_ requestID: UInt64) -> Waiter? { pending.take(requestID) }

    /// Reports the result of a proposal to its waiter.
    func complete(_ waiter: Waiter, _ result: Result<EncodedResponse, EtcdError>) {
        switch waiter {
        case .client(let token) where Canary.executedWritesRejected.isChosen && result == .failure(.responseOmitted):
            state.reject(token, .responseTooLarge)
        case .client(let token): state.respond(token, result, isWrite: true)
        case .component(let completion, _): completion(result)
        }
    }

    private func complete(_ requestID: UInt64, _ result: Result<EncodedResponse, EtcdError>) {
        if let waiter = pending.take(requestID) { complete(waiter, result) }
    }

    var nextDeadline: UInt64 { pending.earliestDeadline }

    /// Rejects the proposals that were not applied in time.
    func tick() {
        let timeout = state.settings.requestTimeoutNanoseconds
        let leaderTerm = state.isLeader ? state.raft.term : nil
        for expired in pending.takeExpired(now: state.now, timeout: timeout, leaderTerm: leaderTerm) {
            state.measurements.failedProposalCount &+= 1
            // Without a leader, etcd times out before it has proposed the request, and returns a different error.
            let error =
                removeHeld(expired.requestID)
                ? EtcdError.contextDeadlineExceeded : leadership.timeoutError(since: expired.deadline - timeout)
            complete(expired.waiter, .failure(error))
        }
    }

    /// Removes a proposal that waits for a leader. Returns whether it was found.
    private func removeHeld(_ requestID: UInt64) -> Bool {
        // Proposals time out in their original order, so this is usually the first one.
        guard let index = held.firstIndex(where: { $0.requestID == requestID }) else { return false }
        heldByteCount -= held.remove(at: index).data.count
        return true
    }
}

/// Waiters for proposals that are not applied yet, by request ID, with their deadlines.
struct PendingProposals {
    /// Proposals that share a limit, so that no kind can exclude another.
    enum Pool: Int, CaseIterable {
        /// The requests that wait for admission before they are proposed.
        case writes
        /// All other requests of clients.
        case other
        /// Changes of the member itself, and cleanups.
        case own

        init(_ proposal: Proposal, _ waiter: Proposals.Waiter) {
            self =
                switch (waiter, proposal.field) {
                case (.component, _): .own
                case _ where proposal.isCleanup: .own
                case (.client(let token), .put), (.client(let token), .deleteRange), (.client(let token), .txn):
                    token.requester == .call ? .writes : .other
                case (.client, _): .other
                }
        }
    }

    private struct Entry {
        var waiter: Proposals.Waiter
        let pool: Pool
        var byteCount: Int
        var deadline: UInt64
    }

    /// A waiter that has timed out.
    struct Expired {
        var requestID: UInt64
        var waiter: Proposals.Waiter
        var deadline: UInt64
    }

    /// Approximate memory of a proposal in bytes, in addition to its data.
    static let overheadByteCount = 256

    private var entries: [UInt64: Entry] = [:]
    /// Approximate memory of the proposals in bytes, by the raw value of their `Pool`.
    private var byteCounts = Pool.allCases.map { _ in 0 }
    /// Request IDs in the order of their deadlines. All proposals have the same timeout, so this is also the order of
    /// their arrival. Applied proposals are removed once they are the first.
    private var queue: Deque<UInt64> = []
    /// No deadline is earlier than this time.
    private(set) var earliestDeadline = UInt64.max

    var count: Int { entries.count }

    func byteCount(of pool: Pool) -> Int { byteCounts[pool.rawValue] }

    /// Stops counting the memory of the current proposals.
    mutating func forgetSizes() {
        for requestID in queue { entries[requestID]?.byteCount = 0 }
        byteCounts = Pool.allCases.map { _ in 0 }
    }

    /// - Parameter deadline: In nanoseconds of the monotonic clock; not earlier than those added before.
    mutating func add(_ requestID: UInt64, _ waiter: Proposals.Waiter, byteCount: Int, in pool: Pool, deadline: UInt64)
    {
        let entry = Entry(waiter: waiter, pool: pool, byteCount: byteCount + Self.overheadByteCount, deadline: deadline)
        entries[requestID] = entry
        byteCounts[pool.rawValue] += entry.byteCount
        queue.append(requestID)
        earliestDeadline = min(earliestDeadline, deadline)
    }

    func contains(_ requestID: UInt64) -> Bool { entries[requestID] != nil }
    subscript(requestID: UInt64) -> Proposals.Waiter? { entries[requestID]?.waiter }

    /// Removes and returns the waiter of a proposal; nil if there is none.
    mutating func take(_ requestID: UInt64) -> Proposals.Waiter? {
        guard let entry = entries.removeValue(forKey: requestID) else { return nil }
        byteCounts[entry.pool.rawValue] -= entry.byteCount
        // Most proposals are applied in the order of their arrival.
        if queue.first == requestID { queue.removeFirst() }
        if entries.isEmpty {
            assertAlways(byteCount(of: entry.pool) == 0, "only pending proposals have memory")
            queue.removeAll(keepingCapacity: true)
            earliestDeadline = .max
        }
        return entry.waiter
    }

    /// Removes and returns the waiters that have timed out, in the order of their arrival. Patient ones wait for
    /// another `timeout`.
    ///
    /// - Parameter leaderTerm: Term in which this member is the leader; nil if it is not.
    mutating func takeExpired(now: UInt64, timeout: UInt64, leaderTerm: Term?) -> [Expired] {
        guard now >= earliestDeadline else { return [] }
        var expired: [Expired] = []
        earliestDeadline = .max
        while let requestID = queue.first {
            if let entry = entries[requestID] {
                if entry.deadline > now {
                    earliestDeadline = entry.deadline
                    break
                }
                if case .component(_, let term?) = entry.waiter, term == leaderTerm {
                    entries[requestID]?.deadline = now + timeout
                    queue.append(requestID)
                } else {
                    expired.append(Expired(requestID: requestID, waiter: entry.waiter, deadline: entry.deadline))
                    entries[requestID] = nil
                    byteCounts[entry.pool.rawValue] -= entry.byteCount
                }
            }
            queue.removeFirst()
        }
        return expired
    }
}

/// A change to propose: one encoded field of an `InternalRaftRequest`.
///
/// A client's request is always encoded again. etcd's releases interpret some valid encodings differently: up to 3.6, a
/// `range_end` that is present but empty selects all following keys.
package struct Proposal: Sendable {
    /// The field of `InternalRaftRequest` that contains the request.
    package var field: Field
    /// The encoded request.
    package var payload: Bytes
    /// Whether the proposal reverts a change of a cancelled call. Only a full log rejects it, because it is not
    /// retried.
    package var isCleanup = false

    package init(_ field: Field, payload: Bytes) {
        self.field = field
        self.payload = payload
    }

    package init(_ field: Field, _ message: some EtcdMessage) {
        self.init(field, payload: message.encoded())
    }

    /// The fields of `InternalRaftRequest` that are proposed (etcd v3.6 `api/etcdserverpb/raft_internal.proto`).
    package enum Field: Int, Sendable {
        case put = 4
        case deleteRange = 5
        case txn = 6
        case compaction = 7
        case leaseGrant = 8
        case leaseRevoke = 9
        case alarm = 10
        case leaseCheckpoint = 11
        case authEnable = 1000
        case authDisable = 1011
        case authenticate = 1012
        case authUserAdd = 1100
        case authUserDelete = 1101
        case authUserChangePassword = 1103
        case authUserGrantRole = 1104
        case authUserRevokeRole = 1105
        case authRoleAdd = 1200
        case authRoleDelete = 1201
        case authRoleGrantPermission = 1203
        case authRoleRevokePermission = 1204
        case clusterVersionSet = 1300
        case clusterMemberAttrSet = 1301
        case downgradeInfoSet = 1302
    }
}

/// Generates request IDs that a member never repeats, not even after a restart.
///
/// etcd combines 2 bytes of the member id, 5 bytes of the time in milliseconds, and a 1-byte counter that overflows
/// into the time (etcd v3.6 `pkg/idutil/id.go`). IDs repeat after a restart if the server generated more than 256 per
/// millisecond, or if its clock was set back. A client of the new process could then receive the result of an old
/// proposal that this member's log has lost but the leader's log still has. Therefore each process starts its counter
/// at one of 2^47 values, derived from two clocks and the member id. For a million proposals, the probability of a
/// repeated ID is below 10^-8.
struct RequestIDGenerator {
    private let prefix: UInt64
    private var suffix: UInt64

    private static let suffixMask: UInt64 = (1 << 48) - 1

    /// - Parameters:
    ///   - unixNanoseconds: Start time of the wall clock, which may be set back.
    ///   - monotonicNanoseconds: Start time of the monotonic clock, which restarts with the machine.
    init(member: MemberID, unixNanoseconds: Int64, monotonicNanoseconds: UInt64) {
        prefix = (member.rawValue & 0xffff) << 48
        var entropy = SeededEntropy(seed: member.rawValue ^ UInt64(bitPattern: unixNanoseconds))
        var own = SeededEntropy(seed: entropy.next() ^ monotonicNanoseconds)
        suffix = own.next() & (Self.suffixMask >> 1)
        if Canary.requestNumbersReused.isChosen {
            suffix = UInt64(max(0, unixNanoseconds)) / 1_000_000 << 8 & Self.suffixMask
        }
    }

    /// The ID that `next` returned last.
    var last: UInt64 { prefix | suffix }

    mutating func next() -> UInt64 {
        suffix = (suffix + 1) & Self.suffixMask
        return prefix | suffix
    }
}

internal import Apply
package import Auth
package import EtcdMessages
internal import MVCC
internal import Primitives
internal import Raft
internal import Store

/// Checks the requests of clients before they are proposed.
///
/// Some etcd releases execute entries that current ones reject (`docs/internals/apply-rules.md`). Such an entry would
/// make the members of a mixed cluster diverge, so this member rejects the request without proposing it.
package final class ClientProposals: Component {
    /// Number of pending proposals above which the permissions of small requests are checked before the proposal, too.
    /// A flood of denied requests would otherwise fill the disk, and exclude permitted requests.
    private static let maxUncheckedCount = 1024
    /// Maximum memory in bytes of the requests that wait for a second check.
    private static let maxWaitingByteCount = 32 << 20

    private let state: NodeState
    private let proposals: Proposals
    private let reads: Reads
    /// Memory in bytes of each request that waits for a second check, and their sum.
    private var waitingByteCounts: [RequestToken: Int] = [:]
    private var waitingByteCount = 0

    init(_ state: NodeState, proposals: Proposals, reads: Reads) {
        self.state = state
        self.proposals = proposals
        self.reads = reads
    }

    /// Proposes a client's request, or rejects it.
    ///
    /// - Parameter proposal: The encoded operation.
    package func propose(_ operation: RaftOperation, as proposal: Proposal, from sender: Sender, _ token: RequestToken)
    {
        do throws(EtcdError) {
            try state.check(.operation(operation), at: .proposal, sender)
        } catch {
            return state.reject(token, error)
        }
        if let error = responseRejection(of: operation, sender, token) { return state.reject(token, error) }
        if rewritesIntoReserve(operation, sender) { return state.reject(token, .noSpace) }
        // The error about the size takes precedence.
        guard proposal.payload.count <= state.settings.maxRequestByteCount,
            mayDeleteTooManyKeys(operation, sender) || rejection(of: operation, proposal, sender) != nil
                || mayHaveTooLargeChanges(operation)
        else { return proposals.propose(proposal, of: operation, from: sender, token) }
        guard waitingByteCount < Self.maxWaitingByteCount else { return state.reject(token, .tooManyRequests) }
        // This member may be behind: another one may have disarmed the alarm, granted the permission or changed keys.
        let byteCount = Self.memoryByteCount(of: operation, proposal)
        waitingByteCount += byteCount
        assertAlways(waitingByteCounts.updateValue(byteCount, forKey: token) == nil, "a request waits for one check")
        // Admission limits the cost of the checks only while their calls exist.
        reads.afterCommittedEntries(for: token, deadline: state.requestDeadline) { [unowned self] result in
            endWait(of: token)
            if case .failure(let failure) = result { return state.reject(token, failure.etcdError) }
            guard let error = rejection(of: operation, proposal, sender) else {
                return proposals.propose(proposal, of: operation, from: sender, token)
            }
            state.reject(token, error)
        }
    }

    func cancel(_ token: RequestToken) { endWait(of: token) }

    private func endWait(of token: RequestToken) {
        waitingByteCount -= waitingByteCounts.removeValue(forKey: token) ?? 0
    }

    /// Returns the memory in bytes of a waiting request, which is kept both encoded and decoded.
    private static func memoryByteCount(of operation: RaftOperation, _ proposal: Proposal) -> Int {
        let structureByteCount = if case .txn(let request) = operation { request.structureByteCount } else { 0 }
        return 2 * proposal.payload.count + structureByteCount + PendingProposals.overheadByteCount
    }

    /// Returns an error if the response to a permitted write would not fit. The client then knows that nothing has
    /// changed.
    private func responseRejection(of operation: RaftOperation, _ sender: Sender, _ token: RequestToken) -> EtcdError? {
        let byteCount: Int
        switch operation {
        case .deleteRange(let request) where request.prevKv:
            byteCount = state.mvcc.estimatedByteCount(of: RangeRequest(key: request.key, rangeEnd: request.rangeEnd))
        case .txn(let request) where request.listsRecords:
            // The compares must not cost time or reveal values before the permissions are checked.
            guard isPermitted(operation, sender) else { return nil }
            // An error of the store stops the member when it applies the entry.
            byteCount = (try? state.mvcc.estimatedRecordByteCount(of: request)) ?? 0
        default: return nil
        }
        guard let error = state.responses.rejection(ofRecords: byteCount, for: token) else { return nil }
        return isPermitted(operation, sender) ? error : nil
    }

    /// Returns true if the values that a permitted request stores again with `ignore_value` would use the reserve of
    /// the quota. `QuotaGuard` knows only the length of the request, as in etcd.
    private func rewritesIntoReserve(_ operation: RaftOperation, _ sender: Sender) -> Bool {
        guard state.settings.space.reservePercent > 0 else { return false }
        let byteCount =
            switch operation {
            case .put(let request) where request.ignoreValue: state.mvcc.recordByteCount(of: request.key)
            case .txn(let request): request.rewrittenByteCount(state.mvcc.recordByteCount)
            default: 0
            }
        let (quota, reserve) = (state.applier.settings.quota, state.reservedByteCount(forCost: byteCount))
        return reserve > 0
            && !quota.admits(cost: byteCount, databaseByteCount: quota.byteCount(of: state.store) + reserve)
            && isPermitted(operation, sender)
    }

    /// Maximum number of bytes that a transaction may rewrite with `ignore_value`. An entry is applied at once, so a
    /// larger one would exhaust the memory of every member, and again at every start.
    private var maxRewrittenByteCount: Int { state.settings.responses.maxByteCount / 2 }

    /// Returns true if a transaction exceeds `maxRewrittenByteCount` with values of the maximum length.
    private func mayHaveTooLargeChanges(_ operation: RaftOperation) -> Bool {
        guard case .txn(let request) = operation else { return false }
        // The lengths are limited, so that their sum cannot overflow with any `--max-request-bytes`.
        return request.rewrittenByteCount { _ in min(state.settings.maxRequestByteCount, Int(Int32.max)) }
            > maxRewrittenByteCount
    }

    /// Returns an error if a transaction exceeds `maxRewrittenByteCount`, or may do so after the entries in the log.
    private func sizeRejection(of operation: RaftOperation) -> EtcdError? {
        guard case .txn(let request) = operation else { return nil }
        let room = maxRewrittenByteCount - request.rewrittenByteCount(state.mvcc.recordByteCount)
        if room < 0 { return .requestTooLarge }
        return room < state.raft.log.pendingByteCount && mayHaveTooLargeChanges(operation) ? .tooManyRequests : nil
    }

    /// Half of the memory that the responses and the key index leave. Small deletions are always possible, because only
    /// they can make the index smaller.
    private var maxDeletionByteCount: Int {
        let byteCount = state.settings.maxDeletionByteCount
        return max(byteCount - state.mvcc.indexByteCount / 2, byteCount / 24)
    }

    /// Returns true if a permitted request exceeds `maxDeletionByteCount` with all its branches.
    private func mayDeleteTooManyKeys(_ operation: RaftOperation, _ sender: Sender) -> Bool {
        let deletions: [DeleteRangeRequest] =
            switch operation {
            case .deleteRange(let request) where !request.rangeEnd.isEmpty: [request]
            case .txn(let request): request.rangeDeletions
            default: []
            }
        // Counting must not cost time or reveal keys before the permissions are checked.
        return !deletions.isEmpty && isPermitted(operation, sender) && areTooLarge(deletions, sender)
    }

    /// Returns true if a permitted request would exceed `maxDeletionByteCount` now.
    private func deletesTooManyKeys(_ operation: RaftOperation, _ sender: Sender) -> Bool {
        guard mayDeleteTooManyKeys(operation, sender) else { return false }
        guard case .txn(let request) = operation else { return true }
        // An error of the store stops the member when it applies the entry.
        let deletions = (try? state.mvcc.deletions(of: request)) ?? []
        return areTooLarge(deletions, sender)
    }

    /// Counts only the ranges that the sender may read. Requests near the limit would reveal the names of other keys.
    private func areTooLarge(_ deletions: [DeleteRangeRequest], _ sender: Sender) -> Bool {
        let readable = deletions.filter {
            isPermitted(.range(RangeRequest(key: $0.key, rangeEnd: $0.rangeEnd)), sender)
        }
        return state.mvcc.memoryByteCount(of: readable) > maxDeletionByteCount
    }

    private func isPermitted(_ operation: RaftOperation, _ sender: Sender) -> Bool {
        (try? state.check(.operation(operation), sender)) != nil
    }

    private func rejection(of operation: RaftOperation, _ proposal: Proposal, _ sender: Sender) -> EtcdError? {
        do throws(EtcdError) {
            let credentials = try state.applier.auth.credentials(of: sender)
            // This comes first, because the next check can execute deletions on a copy of the index.
            if deletesTooManyKeys(operation, sender), !Canary.deletionsExceedLimit.isChosen {
                reached(.largeDeletionRejected)
                return .deletionTooLarge
            }
            if let error = state.applier.disputedRejection(of: operation, credentials) { return error }
            // The backups keep every entry, so a stranger may create none, not even a transaction without keys.
            let isStranger = state.applier.auth.isEnabled && sender == .anonymous
            if isStranger, case .txn = operation { return .userEmpty }
            // A revocation in the log delays the renewals of its lease.
            let isRevocation = if case .leaseRevoke = operation { true } else { false }
            if isStranger || isRevocation || proposal.payload.count > Limits.smallRequestByteCount
                || proposals.pendingCount > Self.maxUncheckedCount
            {
                try state.check(.operation(operation), sender)
            }
            guard let error = sizeRejection(of: operation), isPermitted(operation, sender) else { return nil }
            return error
        } catch {
            return error
        }
    }
}

extension NodeState {
    /// Maximum cost of a request that may use the reserve: a lease, a lock, or a leader election or compaction of
    /// Kubernetes.
    private static let smallCost = 1280

    /// Returns the part of the quota that a request with this cost may not use. Both are in bytes.
    fileprivate func reservedByteCount(forCost cost: Int) -> Int {
        cost <= Self.smallCost
            ? 0 : Int(applier.settings.quota.limitByteCount ?? 0) / 100 * settings.space.reservePercent
    }
}

/// Checks the size of the database before a request is proposed (etcd v3.6 `server/etcdserver/api/v3rpc/quota.go`).
package final class QuotaGuard {
    private let state: NodeState
    private let backend: Backend
    private let proposals: Proposals
    /// Requests rejected for lack of space. Their responses wait until the NOSPACE alarm is applied.
    private var rejected: [RequestToken] = []
    /// Their cost in bytes. No other limit counts the cancelled ones.
    private var rejectedByteCount = 0
    private var isRaisingAlarm = false

    init(_ state: NodeState, backend: Backend, proposals: Proposals) {
        self.state = state
        self.backend = backend
        self.proposals = proposals
    }

    /// Number of requests that wait for the alarm, for the simulator.
    package var waitingCount: Int { rejected.count }

    /// Returns whether the quota allows a request. If not, this method rejects the request itself, after the NOSPACE
    /// alarm is raised on all members, unless too many requests wait for that. A client that lacks credentials raises
    /// no alarm.
    ///
    /// - Parameter cost: The size in bytes, as estimated by `QuotaCost`.
    package func admits(cost: Int, from sender: @autoclosure () -> Sender, _ token: RequestToken) -> Bool {
        let quota = state.applier.settings.quota
        let byteCount = quota.byteCount(of: state.store)
        let reserve = state.reservedByteCount(forCost: cost)
        if quota.admits(cost: cost, databaseByteCount: byteCount + reserve) {
            guard isExhaustedByPendingEntries(cost: cost) else { return true }
            state.reject(token, .tooManyRequests)
            return false
        }
        var alarm = AlarmMember()
        alarm.memberID = state.memberID.rawValue
        alarm.alarm = .noSpace
        let isStranger = if case .user = sender() { false } else { state.applier.auth.isEnabled }
        // An alarm would also block the requests for which the reserve is kept.
        if reserve == 0, !isStranger, !state.applier.alarms.alarms.contains(alarm) {
            rejectAfterAlarm(cost: cost, token)
        } else {
            state.reject(token, .noSpace)
        }
        return false
    }

    /// Returns true if the entries behind a full backend may exceed the quota by far. They precede the alarm, so the
    /// retries during a hung commit could fill the volume. This raises no alarm, because their compares may still fail.
    private func isExhaustedByPendingEntries(cost: Int) -> Bool {
        let byteCount = state.raft.log.pendingByteCount - state.settings.quotaExcessByteCount
        guard byteCount > 0, backend.isFull else { return false }
        return !state.applier.settings.quota.admits(
            cost: cost, databaseByteCount: state.store.sizeInUseByteCount + byteCount)
    }

    private func rejectAfterAlarm(cost: Int, _ token: RequestToken) {
        guard rejectedByteCount < state.settings.maxAlarmWaitingByteCount || Canary.alarmKeepsAllRequests.isChosen
        else {
            assertAlways(isRaisingAlarm, "requests wait only for a proposed alarm")
            reached(.quotaRejectedBeforeAlarm)
            return state.reject(token, .noSpace)
        }
        rejected.append(token)
        rejectedByteCount += max(cost, Limits.callByteCount)
        raiseAlarm()
    }

    /// Handles an entry whose result is `NoSpace`. The quota also limits a member whose entries come from other members
    /// (etcd v3.6 `server/etcdserver/server.go`, `applyEntryNormal`).
    func entryLackedSpace() {
        if !state.applier.alarms.hasNoSpace { raiseAlarm() }
    }

    /// Proposes the NOSPACE alarm, unless its proposal is already in progress.
    private func raiseAlarm() {
        if exchange(&isRaisingAlarm, with: true) { return }
        var request = AlarmRequest()
        request.action = .activate
        request.memberID = state.memberID.rawValue
        request.alarm = .noSpace
        proposals.propose(Proposal(.alarm, request)) { [unowned self] _ in
            isRaisingAlarm = false
            let tokens = rejected
            rejected = []
            rejectedByteCount = 0
            for token in tokens { state.reject(token, .noSpace) }
        }
    }
}

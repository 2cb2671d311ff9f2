internal import Apply
internal import EtcdMessages
internal import MVCC
internal import Primitives
internal import Raft

/// Compares the hashes of all members' keys, and raises the CORRUPT alarm if a member is corrupt (etcd v3.6
/// `server/etcdserver/corrupt.go`).
///
/// ```
/// own hash ─> others' hashes at that revision ─> committed entries applied ─> own hash again ─> alarm
/// ```
/// The hashes are computed by the reader thread, without blocking other requests.
final class CorruptionChecks: Component {
    private enum Kind {
        /// Before the member participates in Raft.
        case initial
        /// Every `--corrupt-check-time`.
        case periodic
        /// Compares the stored hashes of a compaction.
        case compaction
    }

    /// A check in progress.
    private struct Check {
        let kind: Kind
        /// Term in which the check started. The result is dropped if the term has changed.
        let term: Term
        /// This member's hash; nil until it is computed.
        var own: KeyspaceHash?
        /// The hashes of the other members; nil for a member that did not respond.
        var others: [(id: MemberID, hash: KeyspaceHash?)] = []
    }

    private let state: NodeState
    private let clock: RaftClock
    private let proposals: Proposals
    private let reads: Reads
    private let peerRequests: PeerRequests
    private var check: Check?
    /// Times of the next checks by the leader, in nanoseconds of the monotonic clock.
    private var nextPeriodicCheck: UInt64 = .max
    private var nextCompactionCheck: UInt64 = .max
    /// Last compaction for which all members have the same hash. Earlier ones are not checked again.
    private var checkedRevision: Int64 = 0
    /// Hashes of compactions that remain to be compared, newest first, and the number of those compared before them.
    private var compactionHashes: ArraySlice<KeyspaceHash> = []
    private var comparedCount = 0

    /// Identifies the hashes that the member computes for itself.
    static let token = RequestToken(.member, 0)

    init(_ state: NodeState, clock: RaftClock, proposals: Proposals, reads: Reads, peerRequests: PeerRequests) {
        self.state = state
        self.clock = clock
        self.proposals = proposals
        self.reads = reads
        self.peerRequests = peerRequests
        schedulePeriodicCheck()
        scheduleCompactionCheck()
    }

    // MARK: Schedule

    private func schedulePeriodicCheck() {
        let interval = state.settings.corruptionCheckIntervalNanoseconds
        if interval > 0 { nextPeriodicCheck = state.now + interval }
    }

    private func scheduleCompactionCheck() {
        guard state.settings.checksCompactionHashes else { return }
        nextCompactionCheck = state.now + state.settings.compactionHashCheckIntervalNanoseconds
    }

    var nextDeadline: UInt64 { min(nextPeriodicCheck, nextCompactionCheck) }

    /// Starts the initial check. The member participates in Raft only after it has passed (etcd v3.6
    /// `server/embed/etcd.go`, `StartEtcd`).
    ///
    /// - Returns: False if there is nothing to compare.
    func startInitialCheck() -> Bool {
        guard !others.isEmpty, hasComparableKeys else { return false }
        start(.initial)
        return true
    }

    /// Starts a check if one is scheduled and none is in progress. Every check ends, because every request receives a
    /// response or an error.
    func step() {
        if state.now >= nextPeriodicCheck {
            schedulePeriodicCheck()
            if check == nil, state.isLeader, !others.isEmpty, hasComparableKeys { start(.periodic) }
        }
        if state.now >= nextCompactionCheck {
            scheduleCompactionCheck()
            if check == nil, state.isLeader { checkCompactions() }
        }
    }

    private func start(_ kind: Kind) {
        check = Check(kind: kind, term: state.raft.term)
        hashOwnKeys()
    }

    private var others: [ClusterMember] { state.applier.cluster.members.filter { $0.id != state.memberID } }

    /// Whether members with the same keys compute the same hash. If there are no keys, etcd's hash includes the records
    /// that a compaction has not removed yet (`RecordHasher`), and the progress of the compaction differs between
    /// members. etcd raises a false alarm in this case.
    private var hasComparableKeys: Bool { state.mvcc.keyCount > 0 || state.mvcc.compactedRevision <= 0 }

    // MARK: Steps

    /// Requests a hash of the current keys. It does not use the hash that clients get for revision 0: after a
    /// compaction at revision 0, that is the stored hash of the compaction, which members that have restarted since do
    /// not have. etcd raises a false alarm in this case, too.
    private func hashOwnKeys() {
        state.emit(.read(.hash(HashJob(token: Self.token, kind: .keys(state.mvcc.beginCurrentHashKV())))))
    }

    /// Handles this member's own hash.
    func hashed(_ result: Result<EncodedResponse, EtcdError>) {
        guard let check else { return }
        switch result {
        case .failure(let error) where check.kind == .initial:
            state.stop(.inconsistent("the keys cannot be compared with those of the other members: \(error.message)"))
        case .success(let response) where check.kind == .initial || state.isLeader(in: check.term):
            guard let hash = KeyspaceHash(response) else { unreachable("the member's own response is valid") }
            if let first = check.own {
                self.check = nil
                let others = check.others.compactMap { other in other.hash.map { (id: other.id, hash: $0) } }
                let corrupt = HashComparison.corruptMember(
                    own: state.memberID, before: first, after: hash, others: others)
                if let corrupt { raiseAlarm(for: corrupt) }
            } else {
                self.check?.own = hash
                requestHashes(revision: hash.hashRevision)
            }
        // The hash failed for a temporary reason, or this member is no longer the leader.
        default: self.check = nil
        }
    }

    /// Requests the hashes of all other members.
    private func requestHashes(revision: Int64) {
        let members = others
        if members.isEmpty { check = nil }
        for member in members {
            peerRequests.send(.hashKV(revision: revision), to: member) { [unowned self] result in
                var hash: KeyspaceHash?
                if case .success(.hashKV(let received)) = result { hash = received }
                check?.others.append((member.id, hash))
                if let check, check.others.count == members.count { compare(check) }
            }
        }
    }

    /// Compares the hashes after all members have responded or failed to.
    private func compare(_ finished: Check) {
        guard let own = finished.own else { unreachable("the own hash is computed before the requests") }
        switch finished.kind {
        case .initial:
            check = nil
            if HashComparison.differs(own: own, others: finished.others.compactMap(\.hash)) {
                state.stop(.corrupt(state.memberID))
            } else {
                clock.start()
            }
        case .periodic:
            guard state.isLeader(in: finished.term) else { return check = nil }
            // Then all entries that the other members had applied are applied here, too.
            reads.afterCommittedEntries(deadline: state.requestDeadline) { [unowned self] result in
                if case .success = result, state.isLeader(in: finished.term) { hashOwnKeys() } else { check = nil }
            }
        case .compaction:
            check = nil
            if state.isLeader(in: finished.term) { compareCompaction(own, finished.others) }
        }
    }

    // MARK: Compactions

    private func checkCompactions() {
        compactionHashes = state.mvcc.hashes(after: checkedRevision)[...]
        comparedCount = 0
        state.emit(.event(.startedCompactionCheck))
        checkNextCompaction()
    }

    private func checkNextCompaction() {
        guard !others.isEmpty, let known = compactionHashes.popFirst() else { return finishCompactionCheck() }
        comparedCount += 1
        var next = Check(kind: .compaction, term: state.raft.term)
        next.own = known
        check = next
        requestHashes(revision: known.hashRevision)
    }

    private func compareCompaction(_ own: KeyspaceHash, _ others: [(id: MemberID, hash: KeyspaceHash?)]) {
        switch HashComparison.result(own: state.memberID, own, others: others) {
        case .consistent:
            checkedRevision = max(checkedRevision, own.hashRevision)
            finishCompactionCheck()
        case .incomplete: checkNextCompaction()
        case .corrupt(let members):
            for member in members { raiseAlarm(for: member) }
            finishCompactionCheck()
        }
    }

    private func finishCompactionCheck() {
        state.emit(.event(.finishedCompactionCheck(count: comparedCount)))
    }

    // MARK: Alarm

    /// Raises the CORRUPT alarm for a member. If this fails, the next check repeats it.
    private func raiseAlarm(for member: MemberID) {
        var alarm = AlarmMember()
        alarm.memberID = member.rawValue
        alarm.alarm = .corrupt
        guard !state.applier.alarms.alarms.contains(alarm) else { return }
        var request = AlarmRequest()
        request.action = .activate
        request.memberID = member.rawValue
        request.alarm = .corrupt
        proposals.propose(Proposal(.alarm, request), asLeaderIn: state.raft.term)
    }
}

/// Compares the hashes of all members' keys (etcd v3.6 `server/etcdserver/corrupt.go`).
///
/// All members apply the same log with the same result. Two members must therefore have the same hash if they hash the
/// same revisions and have the same compact revision. The leader hashes its own keys again after it has received the
/// other hashes. No follower may then be ahead of it.
enum HashComparison {
    /// Compares the leader's own hashes with those of the other members.
    ///
    /// - Parameters:
    ///   - before: The leader's hash before it sent the requests.
    ///   - after: The leader's hash after it received the responses.
    ///   - others: The hashes of the other members, requested for the revision of `before`.
    /// - Returns: The first member that must be corrupt; nil if no corruption was found.
    static func corruptMember(
        own id: MemberID, before: KeyspaceHash, after: KeyspaceHash, others: [(id: MemberID, hash: KeyspaceHash)]
    ) -> MemberID? {
        if after.hash != before.hash, after.hashRevision == before.hashRevision,
            after.compactRevision == before.compactRevision
        {
            return id
        }
        for (other, hash) in others {
            if hash.headerRevision > after.headerRevision { return other }
            if hash.compactRevision > after.compactRevision { return other }
            if hash.compactRevision == before.compactRevision, hash.hash != before.hash { return other }
        }
        return nil
    }

    /// Returns whether the hash of a starting member differs from that of any other member with the same compact
    /// revision.
    static func differs(own: KeyspaceHash, others: [KeyspaceHash]) -> Bool {
        others.contains { $0.compactRevision == own.compactRevision && $0.hash != own.hash }
    }

    /// The result of comparing the hashes of a compaction.
    enum Result: Equatable {
        /// All members have the same hash.
        case consistent
        /// All comparable hashes are equal, but some are missing. An older compaction may be comparable on all members.
        case incomplete
        /// These members differ from the majority. `.none` stands for the whole cluster if there is no majority.
        case corrupt([MemberID])
    }

    /// Compares the hashes that all members computed during the same compaction.
    ///
    /// - Parameter others: The hashes of the other members; nil for a member that did not respond.
    static func result(own id: MemberID, _ own: KeyspaceHash, others: [(id: MemberID, hash: KeyspaceHash?)]) -> Result {
        var comparable = [(id: id, hash: own.hash)]
        for (other, hash) in others {
            if let hash, hash.compactRevision == own.compactRevision { comparable.append((other, hash.hash)) }
        }
        if comparable.allSatisfy({ $0.hash == own.hash }) {
            return comparable.count == others.count + 1 ? .consistent : .incomplete
        }
        let quorum = (others.count + 1) / 2 + 1
        let majority = comparable.first { candidate in
            comparable.count { $0.hash == candidate.hash } >= quorum
        }
        guard let majority else { return .corrupt([.none]) }
        return .corrupt(comparable.filter { $0.hash != majority.hash }.map(\.id).sorted())
    }
}

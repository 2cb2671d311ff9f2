package import Apply
internal import DequeModule
package import EtcdMessages
internal import MVCC
package import Primitives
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
        for index in indices { expired.append(state.applier.leases.lease(at: index).id) }
        let checkpoints = clock.takeCheckpoints(state.applier.leases)
        // A failed checkpoint is not repeated. The next one follows after the usual interval.
        for var request in checkpoints {
            request.checkpoints.removeAll { hasWaitingRevocation(of: LeaseID($0.id)) }
            if request.checkpoints.isEmpty { continue }
            proposals.propose(Proposal(.leaseCheckpoint, request), asLeaderIn: clock.term)
        }
        if !indices.isEmpty || !checkpoints.isEmpty { nextCheck = state.now + Self.checkInterval }
    }

    /// Proposes revocations of expired leases, up to the maximum number of pending ones.
    func proposeRevocations() {
        guard let term = clock.term else { return }
        while !expired.isEmpty, revocationCount < Self.maxRevocationCount {
            let id = expired.removeFirst()
            guard let index = expiredIndex(of: id) else { continue }
            guard !hasWaitingRevocation(of: id) else {
                reached(.nodeRevocationPostponed)
                clock.retry(index)
                continue
            }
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

    /// Returns whether this leader's log has a revocation of a lease that is not applied. A later entry may grant the
    /// ID again, and a proposal would then affect the new lease.
    func hasWaitingRevocation(of id: LeaseID) -> Bool {
        waitingRevocations.contains(id, in: state.raft.log) && !Canary.waitingRevocationsIgnored.isChosen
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

/// The revocations in the log that are not applied.
struct WaitingRevocations {
    /// In the order of the log, up to `searchedIndex`.
    private var found: Deque<(index: LogIndex, id: LeaseID)> = []
    /// The index of each lease's last revocation in `found`.
    private var lastIndexes: [LeaseID: LogIndex] = [:]
    private var searchedIndex = LogIndex.zero
    private var searchedTerm = Term.zero

    /// Returns whether one of them names a lease. Examines each entry at most once.
    mutating func contains(_ id: LeaseID, in log: RaftLog) -> Bool {
        // The entries were compacted, or replaced by another leader.
        if log.term(at: searchedIndex) != searchedTerm { self = WaitingRevocations() }
        while let first = found.first, first.index <= log.appliedIndex {
            found.removeFirst()
            if lastIndexes[first.id] == first.index { lastIndexes[first.id] = nil }
        }
        for entry in log.entries(
            after: max(searchedIndex, log.appliedIndex, log.compactedIndex), through: log.lastIndex)
        {
            if entry.type == .normal, let data = entry.data,
                data.protobufFieldCount(number: Proposal.Field.leaseRevoke.rawValue) > 0,
                case .leaseRevoke(let request)? = try? InternalRaftRequest(decoding: data).operation
            {
                found.append((LogIndex(entry.index), LeaseID(request.id)))
                lastIndexes[LeaseID(request.id)] = LogIndex(entry.index)
            }
        }
        searchedIndex = log.lastIndex
        searchedTerm = log.lastTerm
        return lastIndexes[id] != nil
    }
}

/// Sends the responses that list leases or their keys. Jobs sort long lists, one at a time, so that they do not block
/// the loop.
///
/// A request waits without its list, which can be large, and sees the state at the start of its job.
final class LeaseLists: Component {
    /// Returns the current list. Returns nil if it has responded to the request instead, or passed it on.
    typealias Source = () -> LeaseList?

    /// Maximum length of a list that the loop sorts itself. Thousands of requests can arrive in one round.
    private static let maxShortCount = 128

    private let state: NodeState
    /// The requests that wait for their job, unless they have been cancelled.
    private var sources: [RequestToken: Source] = [:]
    /// In the order of arrival. Deadlines are in nanoseconds of the monotonic clock.
    private var waiting: Deque<(token: RequestToken, deadline: UInt64)> = []
    private var hasJob = false

    init(_ state: NodeState) {
        self.state = state
    }

    /// Returns the length of a lease's list of keys, as far as `respond` needs it. A long key counts once for each KiB.
    static func count(of lease: Lease) -> Int {
        lease.keys.prefix(maxShortCount + 1).reduce(0) { $0 + 1 + $1.count >> 10 }
    }

    /// Responds to a request with a list, or with `timeout` if its job cannot start in time.
    ///
    /// - Parameter count: The number of leases and keys that the source and the sort visit at most.
    func respond(_ token: RequestToken, count: Int, source: @escaping Source) {
        if count > Self.maxShortCount {
            sources[token] = source
            waiting.append((token, state.requestDeadline))
        } else if let list = source() {
            state.respond(token, .success(list.response(revision: state.mvcc.currentRevision)))
        }
    }

    func cancel(_ token: RequestToken) { sources[token] = nil }

    /// Sends the response of a job.
    func sorted(_ token: RequestToken, _ response: EncodedResponse) {
        assertAlways(hasJob, "a job has started")
        hasJob = false
        state.responses.free(token)
        state.respond(token, .success(response))
    }

    var nextDeadline: UInt64 { waiting.first.map { hasJob ? $0.deadline : 0 } ?? .max }

    func tick() {
        while let (token, deadline) = waiting.first, deadline <= state.now {
            waiting.removeFirst()
            if sources.removeValue(forKey: token) != nil { state.reject(token, .timeout) }
        }
    }

    /// Calls at most one source, because a source can check a permission for each key.
    func step() {
        while !hasJob, let token = waiting.popFirst()?.token {
            guard let source = sources.removeValue(forKey: token) else { continue }
            guard let list = source() else { return }
            do throws(EtcdError) {
                let size = list.size
                if state.responses.isLarge(byteCount: size.byteCount, token) {
                    try state.responses.reserve(size, for: token, pace: nil)
                }
            } catch {
                return state.reject(token, error)
            }
            hasJob = true
            state.emit(.read(.leaseList(token, list, revision: state.mvcc.currentRevision)))
        }
    }
}

/// The unsorted contents of a response.
package enum LeaseList: Sendable {
    /// A response that lacks only the keys of this lease.
    case keys(LeaseTimeToLiveResponse, Lease)
    /// Leases with their times of expiry, which are all 0 on a follower.
    case leases([(expiry: UInt64, id: LeaseID)])

    /// Maximum length in bytes of a lease in a response.
    private static let leaseByteCount = 13
    /// Memory in bytes of a lease before and after the sort, and in the message.
    private static let sortedLeaseByteCount = 40

    /// The length of the list in the response, and the memory to build it.
    var size: ResponseBudget.Size {
        switch self {
        case .keys(_, let lease):
            .init(byteCount: lease.keys.encodedByteCount, memoryByteCount: lease.keys.encodedByteCount)
        case .leases(let leases):
            .init(
                byteCount: leases.count * Self.leaseByteCount,
                memoryByteCount: leases.count * (Self.leaseByteCount + Self.sortedLeaseByteCount))
        }
    }

    /// Sorts and encodes the list, on any thread.
    func response(revision: Int64) -> EncodedResponse {
        switch self {
        case .keys(var response, let lease):
            response.keys = lease.sortedKeys
            return EncodedResponse(revision: revision, body: response.encoded())
        case .leases(let leases):
            var response = LeaseLeasesResponse()
            response.leases = leases.sorted { ($0.expiry, $0.id) < ($1.expiry, $1.id) }.map { lease in
                var status = LeaseStatus()
                status.id = lease.id.rawValue
                return status
            }
            return EncodedResponse(revision: revision, body: response.encoded())
        }
    }
}

internal import ClientAPI
internal import Environment
internal import EtcdMessages
internal import Primitives
internal import SimulatedPlatform

/// Clients of the Lock and Election services, which compete for a few names.
///
/// A response that names an owner is compared with `LockModel`.
struct LockClients {
    typealias Request = (method: EtcdMethod, message: any EtcdMessage)

    /// A client with a short timeout, which cancels its call and repeats it.
    private enum Retry {
        case cancelling(CallNumber, Request)
        case repeating(Request)
    }

    /// A call without a response.
    private struct Call {
        let number: CallNumber
        let host: Int
        let method: EtcdMethod
        /// The revision of the cluster when the call started.
        let revision: Int64
    }

    /// Maximum number of calls without a response.
    private let maxCallCount: Int
    private var entropy: SeededEntropy
    private var calls: [Call] = []
    private var locks: [Bytes] = []
    private var leaders: [LeaderKey] = []
    /// The create revisions of the keys whose clients have called Resign.
    private var resigned: Set<Int64> = []
    private var retry: Retry?
    private(set) var model = LockModel()
    /// Number of times that a client acquired a lock or became leader.
    private(set) var acquisitionCount = 0

    init(maxCallCount: Int, entropy: SeededEntropy) {
        self.maxCallCount = maxCallCount
        self.entropy = entropy
    }

    /// True if a client waits for a lock, for leadership, or for the response to another unary call.
    var isWaiting: Bool { calls.contains { $0.method != .observe } }

    /// True if the next step should follow while a member still writes the key of the last call.
    var isRetrying: Bool { retry != nil }

    // MARK: Requests

    /// Returns the next call; nil if there is none now.
    mutating func next(_ leases: [LeaseID]) -> Request? {
        if case .repeating(let request) = exchange(&retry, with: nil) { return request }
        guard calls.count < maxCallCount else { return nil }
        let name = LockModel.namePrefix + Bytes(text: "\(entropy.below(3))")
        switch entropy.below(10) {
        case 0..<3:
            var request = LockRequest()
            (request.name, request.lease) = (name, lease(leases))
            return (.lock, request)
        case 3, 4:
            var request = CampaignRequest()
            (request.name, request.lease, request.value) = (name, lease(leases), value())
            return (.campaign, request)
        case 5:
            var request = LeaderRequest()
            request.name = name
            return (entropy.below(2) == 0 ? .leader : .observe, request)
        case 6:
            guard !leaders.isEmpty else { return nil }
            var request = ProclaimRequest()
            (request.leader, request.value) = (leaders[entropy.below(leaders.count)], value())
            return (.proclaim, request)
        case 7:
            guard !leaders.isEmpty else { return nil }
            var request = ResignRequest()
            let leader = leaders.remove(at: entropy.below(leaders.count))
            request.leader = leader
            resigned.insert(leader.rev)
            return (.resign, request)
        default:
            guard !locks.isEmpty else { return nil }
            var request = UnlockRequest()
            request.key = locks.remove(at: entropy.below(locks.count))
            return (.unlock, request)
        }
    }

    /// Returns an existing lease in most cases, and rarely none, so that the member grants one.
    private mutating func lease(_ leases: [LeaseID]) -> Int64 {
        if entropy.below(20) == 0 { return 0 }
        return leases.isEmpty ? 1 : leases[entropy.below(leases.count)].rawValue
    }

    private mutating func value() -> Bytes { Bytes(text: "\(entropy.below(3))") }

    mutating func started(_ request: Request, _ number: CallNumber, at host: Int, revision: Int64) {
        calls.append(Call(number: number, host: host, method: request.method, revision: revision))
        if [.lock, .campaign].contains(request.method), entropy.below(5) == 0 { retry = .cancelling(number, request) }
    }

    /// Selects a call that its client cancels; nil for none.
    mutating func cancelled() -> (number: CallNumber, host: Int)? {
        if case .cancelling(let number, let request) = retry {
            retry = .repeating(request)
            return calls.firstIndex { $0.number == number }.map { (number, calls.remove(at: $0).host) }
        }
        guard !calls.isEmpty, entropy.below(10) == 0 else { return nil }
        let call = calls.remove(at: entropy.below(calls.count))
        return (call.number, call.host)
    }

    mutating func gaveUp(_ number: CallNumber) {
        calls.removeAll { $0.number == number }
    }

    /// Records that a member is gone, with all its connections.
    mutating func disconnected(from host: Int) {
        calls.removeAll { $0.host == host }
    }

    // MARK: Responses

    func isAwaited(_ number: CallNumber) -> Bool { calls.contains { $0.number == number } }

    /// Records the changes of a revision, and checks that no member has released an uncontended lock.
    mutating func changed(
        _ changes: [(key: Bytes, record: KeyValue?)], at revision: Int64, by operation: RaftOperation
    ) throws(SimulationFailure) {
        if case .txn(let txn) = operation, txn.compare.first?.key.starts(with: LockModel.namePrefix) == true {
            for (key, record) in changes where record == nil {
                guard let created = model.createRevision(ofUncontended: key), !resigned.contains(created) else {
                    continue
                }
                throw SimulationFailure("revision \(revision) deletes \(key.text), whose owner has not released it")
            }
        }
        model.changed(changes, at: revision)
    }

    /// Checks the response to a call, or a message of an Observe call.
    mutating func received(_ number: CallNumber, _ result: Result<EncodedResponse, EtcdError>)
        throws(SimulationFailure)
    {
        guard let position = calls.firstIndex(where: { $0.number == number }) else { return }
        let call = calls[position]
        switch result {
        case .failure(let error):
            calls.remove(at: position)
            guard Self.isExpected(error) else { throw SimulationFailure("\(call.method) failed: \(error)") }
        case .success(let response):
            if call.method != .observe { calls.remove(at: position) }
            guard let owner = try? owner(call.method, response.body) else {
                throw SimulationFailure("invalid response to \(call.method): \(response)")
            }
            guard !owner.isEmpty else { return }
            guard model.wasOwner(owner, since: call.revision) else {
                throw SimulationFailure("\(call.method) returned \(owner.text), which is not the oldest key")
            }
        }
    }

    /// Returns the key of the owner that a response names; an empty key if it names none.
    private mutating func owner(_ method: EtcdMethod, _ body: Bytes) throws(MessageError) -> Bytes {
        switch method {
        case .lock:
            let key = try LockResponse(decoding: body).key
            locks.append(key)
            acquisitionCount += 1
            return key
        case .campaign:
            guard let leader = try CampaignResponse(decoding: body).leader else { return [] }
            leaders.append(leader)
            acquisitionCount += 1
            return leader.key
        case .leader, .observe: return try LeaderResponse(decoding: body).kv?.key ?? []
        default: return []
        }
    }

    /// Returns whether clients must expect this error. These services return the errors of their requests to the core
    /// with another code, as in etcd.
    private static func isExpected(_ error: EtcdError) -> Bool {
        ClusterHistory.isExpected(error)
            || [EtcdError.sessionExpired, .notLeaderOfElection, .noLeaderOfElection].contains(error)
            || [
                EtcdError.leaseNotFound, .tooManyRequests, .noSpace, .timeout, .timeoutDueToLeaderFail,
                .timeoutDueToConnectionLost, .noLeader, .leaderChanged, .stopped, .notSupportedForLearner,
                .contextDeadlineExceeded, .userEmpty, .authOldRevision,
            ].contains { $0.message == error.message }
    }
}

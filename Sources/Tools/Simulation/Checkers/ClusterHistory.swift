internal import EtcdMessages
internal import Node
internal import Primitives

/// The requests and responses of the clients of a cluster, checked as they arrive, and the pending requests.
struct ClusterHistory {
    /// A request without a response.
    struct Pending {
        var token: CallNumber
        var client: Int
        /// The position of the host that received the request.
        var host: Int
        var request: WorkloadRequest
        var call: UInt64
        /// Time at which the client stops waiting.
        var deadline: UInt64
        var sender = CallSender.administrator
        /// The state of the log at `call`.
        var start = UserHistory.Start()
        /// Index of the operation in `history`; nil if the history is not recorded.
        var index: Int?
    }

    /// The complete history; empty unless `keepsHistory`.
    private(set) var history = History()
    /// True if the complete history is recorded.
    let keepsHistory: Bool
    private var checker = IncrementalChecker()
    /// Deadlines of the pending requests.
    private var deadlines = Deadlines()
    private var pending: [CallNumber: Pending] = [:]
    private(set) var acknowledgedWriteCount = 0
    private(set) var readCount = 0
    private(set) var unknownCount = 0

    init(keepsHistory: Bool) {
        self.keepsHistory = keepsHistory
    }

    var awaitedCount: Int { pending.count }

    func isAwaited(_ token: CallNumber) -> Bool { pending[token] != nil }

    /// Returns a pending request; nil if no client waits for it.
    subscript(token: CallNumber) -> Pending? { pending[token] }

    /// The pending requests, ordered by token.
    var waiting: [Pending] { pending.values.sorted { $0.token.rawValue < $1.token.rawValue } }

    /// The earliest deadline of a pending request; nil if there is none.
    var nextDeadline: UInt64? { deadlines.first }

    // MARK: Requests

    mutating func requested(_ pendingCall: Pending) {
        var pendingCall = pendingCall
        if let request = pendingCall.request.operation {
            checker.recordCall(
                request, number: pendingCall.token.rawValue, client: pendingCall.client, at: pendingCall.call)
            if keepsHistory {
                pendingCall.index = history.operations.count
                history.operations.append(
                    HistoryOperation(client: pendingCall.client, call: pendingCall.call, request, .unknown))
            }
        }
        pending[pendingCall.token] = pendingCall
        deadlines.add(pendingCall.token, pendingCall.deadline)
    }

    /// Checks a new revision that was created by an entry of the committed log.
    mutating func changed(by operation: RaftOperation, _ model: KeyValueModel, now: UInt64) throws(SimulationFailure) {
        let request: HistoryOperation.Request
        switch operation {
        case .put(let put): request = .put(put)
        case .deleteRange(let deletion): request = .deleteRange(deletion)
        case .txn(let txn): request = .txn(txn)
        case .leaseRevoke(let revoke): request = .leaseRevoke(revoke)
        default: unreachable("nothing else changes keys")
        }
        let changes = model.changes(at: model.revision)
        if Self.isOwnChange(operation, changes) {
            checker.recordPossibleChange(request)
            if keepsHistory { history.operations.append(HistoryOperation(client: -1, call: now, request, .unknown)) }
        }
        try orFail { (checker: inout IncrementalChecker) throws(HistoryViolation) in
            try checker.recordRevision(createdBy: request, changes)
        }
    }

    /// Returns whether a member may propose this change itself. The Lock and Election services write their keys, and
    /// the leader revokes expired leases, whose time `ClusterLeases` checks.
    private static func isOwnChange(_ operation: RaftOperation, _ changes: [(key: Bytes, record: KeyValue?)]) -> Bool {
        if case .leaseRevoke = operation { return true }
        return changes.allSatisfy { $0.key.starts(with: LockModel.namePrefix) }
    }

    // MARK: Responses

    /// Checks a response. Returns its request, or nil if the client no longer waits for it.
    mutating func completed(
        _ token: CallNumber, _ result: Result<EncodedResponse, EtcdError>, now: UInt64
    ) throws(SimulationFailure) -> Pending? {
        guard let pendingCall = removePending(token) else { return nil }
        let isRecorded = pendingCall.request.isRecorded
        switch result {
        case .success(let reply):
            guard isRecorded else { return pendingCall }
            let response = try response(to: pendingCall, reply)
            if let index = pendingCall.index { history.operations[index].outcome = .completed(response, at: now) }
            try orFail { (checker: inout IncrementalChecker) throws(HistoryViolation) in
                try checker.check(response, to: token.rawValue, at: now)
            }
            if case .range = pendingCall.request { readCount += 1 } else { acknowledgedWriteCount += 1 }
        case .failure(let error):
            guard Self.isExpected(error) else { throw SimulationFailure("\(pendingCall.request) failed: \(error)") }
            guard isRecorded else { return pendingCall }
            if Self.provesFailure(error) {
                if let index = pendingCall.index { history.operations[index].outcome = .failed }
                try orFail { (checker: inout IncrementalChecker) throws(HistoryViolation) in
                    try checker.recordFailure(of: token.rawValue)
                }
            } else {
                checker.recordUnknownOutcome(of: token.rawValue)
                unknownCount += 1
            }
        }
        return pendingCall
    }

    private mutating func removePending(_ token: CallNumber) -> Pending? {
        guard let pendingCall = pending.removeValue(forKey: token) else { return nil }
        deadlines.removeFirst(where: { pending[$0] == nil })
        return pendingCall
    }

    private mutating func orFail(
        _ body: (inout IncrementalChecker) throws(HistoryViolation) -> Void
    ) throws(SimulationFailure) {
        do throws(HistoryViolation) {
            try body(&checker)
        } catch {
            throw SimulationFailure("not linearizable: \(error.text)")
        }
    }

    private func response(to pendingCall: Pending, _ reply: EncodedResponse) throws(SimulationFailure)
        -> HistoryOperation.Response
    {
        do {
            switch pendingCall.request {
            case .put: return .put(try PutResponse(reply))
            case .deleteRange: return .deleteRange(try DeleteRangeResponse(reply))
            case .compareAndPut, .txn: return .txn(try TxnResponse(reply))
            case .range: return .range(try RangeResponse(reply))
            case .compact: return .compact(try CompactionResponse(reply))
            case .leaseRevoke: return .leaseRevoke(try LeaseRevokeResponse(reply))
            case .leaseGrant, .leaseExpiry, .leaseRenewal: break
            }
        } catch {
            throw SimulationFailure("invalid response to \(pendingCall.request): \(reply)")
        }
        throw SimulationFailure("responses to \(pendingCall.request) are not in the history")
    }

    /// Returns whether clients of a cluster with faults must expect this error.
    static func isExpected(_ error: EtcdError) -> Bool {
        provesFailure(error) || error.code == .unavailable || error.code == .deadlineExceeded
            // The outcome is unknown, because the error can occur while the request is being applied.
            || [.noSpace, .notPrimary, EtcdError(.unknown, "raft proposal dropped")].contains(error)
    }

    private static func provesFailure(_ error: EtcdError) -> Bool {
        [
            .keyNotFound, .leaseNotFound, .leaseExist, .compacted, .futureRev, .tooManyRequests,
            .notSupportedForLearner,
        ].contains(error) || isDenial(error)
    }

    /// Returns whether a member rejected a request because of its sender.
    static func isDenial(_ error: EtcdError) -> Bool {
        [.permissionDenied, .userEmpty, .userNotFound, .authOldRevision, .invalidAuthToken].contains(error)
    }

    // MARK: Timeouts

    /// Records that a client stopped waiting, or that its member is gone. The request may still be applied.
    mutating func gaveUp(_ token: CallNumber) -> Pending? {
        guard let pendingCall = removePending(token) else { return nil }
        checker.recordUnknownOutcome(of: token.rawValue)
        unknownCount += 1
        return pendingCall
    }
}

extension WorkloadRequest {
    /// The request as recorded in the history; nil if the history does not contain this kind of request.
    fileprivate var operation: HistoryOperation.Request? {
        switch self {
        case .put(let request): .put(request)
        case .deleteRange(let request): .deleteRange(request)
        case .compareAndPut(let key, let modRevision, let value):
            .txn(Self.transaction(key: key, modRevision: modRevision, value: value))
        case .txn(let request): .txn(request)
        case .range(let request): .range(request)
        case .compact(let request): .compact(request)
        case .leaseRevoke(let request): .leaseRevoke(request)
        case .leaseGrant, .leaseExpiry, .leaseRenewal: nil
        }
    }
}

extension WorkloadRequest {
    /// True if the history contains this kind of request.
    fileprivate var isRecorded: Bool {
        switch self {
        case .put, .deleteRange, .compareAndPut, .txn, .range, .compact, .leaseRevoke: true
        case .leaseGrant, .leaseExpiry, .leaseRenewal: false
        }
    }
}

/// A response with a header.
private protocol ResponseMessage: EtcdMessage {
    var header: ResponseHeader? { get set }
}

extension PutResponse: ResponseMessage {}
extension DeleteRangeResponse: ResponseMessage {}
extension TxnResponse: ResponseMessage {}
extension RangeResponse: ResponseMessage {}
extension CompactionResponse: ResponseMessage {}
extension LeaseRevokeResponse: ResponseMessage {}

extension ResponseMessage {
    /// Decodes a response and adds its header, as a client receives it.
    fileprivate init(_ reply: EncodedResponse) throws(MessageError) {
        try self.init(decoding: reply.body)
        var header = ResponseHeader()
        header.revision = reply.revision
        self.header = header
    }
}

internal import EtcdMessages
internal import Node
internal import Primitives

/// Checks the responses of a single member against the model.
///
/// The log contains writes in the order in which they were proposed. A response to a write therefore implies that all
/// earlier proposals are applied. After a crash, the member must have the effects of a prefix of the proposals that
/// includes all acknowledged ones.
struct ClientHistory {
    private struct Write {
        var token: CallNumber
        var request: WorkloadRequest
        /// True if the client is still waiting for the response.
        var isAwaited = true
        /// The expected response; nil until the write is known to be applied.
        var expected: Expected?
    }

    private struct Expected {
        var revision: Int64
        var body: Result<Bytes, EtcdError>
    }

    private struct Read {
        var request: RangeRequest
        /// The response to a read of a past revision if it was readable at the request. A long read survives a later
        /// compaction.
        var pastResponse: RangeResponse?
        /// Lowest revision that is not stale.
        var leastRevision: Int64
    }

    /// The state after the last write that is known to be applied.
    private(set) var model = KeyValueModel()
    /// Earlier states by revision, which slow reads may return.
    private var pastModels: [Int64: KeyValueModel] = [:]
    /// Writes that are not known to be applied, or whose clients are still waiting, in log order.
    private var writes: [Write] = []
    private var reads: [CallNumber: Read] = [:]
    /// Read-only transactions, each with the lowest revision that is not stale.
    private var readOnlyTxns: [CallNumber: (txn: TxnRequest, leastRevision: Int64)] = [:]
    /// Transactions that the member checks again before it proposes or rejects them (`ClientProposals`), oldest first.
    private var unproposed: [(token: CallNumber, txn: TxnRequest)] = []
    private(set) var acknowledgedWriteCount = 0
    private(set) var readCount = 0

    /// Number of requests without a response.
    var awaitedCount: Int { writes.count { $0.isAwaited } + reads.count + readOnlyTxns.count + unproposed.count }

    mutating func proposed(_ request: WorkloadRequest, _ token: CallNumber) {
        writes.append(Write(token: token, request: request))
    }

    /// Records a transaction that the member did not propose at once.
    mutating func delayed(_ txn: TxnRequest, _ token: CallNumber) { unproposed.append((token, txn)) }

    /// Records that the member proposed a transaction after its second check.
    mutating func proposedLate(_ txn: TxnRequest) throws(SimulationFailure) {
        guard let position = unproposed.firstIndex(where: { $0.txn == txn }) else {
            throw SimulationFailure("the member proposed \(txn), which no client waits for")
        }
        proposed(.txn(txn), unproposed.remove(at: position).token)
    }

    /// Records that the member itself proposed to revoke an expired lease.
    mutating func memberRevokes(_ id: LeaseID) {
        var write = Write(token: CallNumber(rawValue: 0), request: .leaseExpiry(id))
        write.isAwaited = false
        writes.append(write)
    }

    /// Returns a client's write request; nil if it has no such request pending.
    func request(of token: CallNumber) -> WorkloadRequest? {
        writes.first { $0.token == token && $0.isAwaited }?.request
    }

    mutating func requested(_ request: RangeRequest, _ token: CallNumber) {
        reads[token] = Read(
            request: request, pastResponse: request.revision > 0 ? try? model.range(request).get() : nil,
            leastRevision: request.serializable ? 1 : model.revision)
    }

    /// Records a linearizable transaction whose ranges read the current revision.
    mutating func requested(readOnly txn: TxnRequest, _ token: CallNumber) {
        readOnlyTxns[token] = (txn, model.revision)
    }

    /// Checks a response.
    ///
    /// - Throws: The rule that the response violates.
    mutating func completed(_ token: CallNumber, _ result: Result<EncodedResponse, EtcdError>)
        throws(SimulationFailure)
    {
        if let read = reads.removeValue(forKey: token) {
            try check(read, result)
            readCount += 1
        } else if let (txn, leastRevision) = readOnlyTxns.removeValue(forKey: token) {
            try check(readOnly: txn, leastRevision: leastRevision, result)
            readCount += 1
        } else if let position = writes.firstIndex(where: { $0.token == token && $0.isAwaited }) {
            try acknowledge(position, result)
        } else if let position = unproposed.firstIndex(where: { $0.token == token }) {
            try checkRejection(ofUnproposed: unproposed.remove(at: position).txn, result)
        } else {
            throw SimulationFailure("a response without a request, or a second response")
        }
    }

    // MARK: Writes

    private mutating func acknowledge(_ position: Int, _ result: Result<EncodedResponse, EtcdError>)
        throws(SimulationFailure)
    {
        switch result {
        case .failure(.tooManyRequests):
            writes.remove(at: position)
            return
        case .failure(.timeout):
            writes[position].isAwaited = false
            return
        default: break
        }
        applyWrites(through: position)
        for write in writes[..<position] where write.isAwaited && !write.request.isCompletedLate {
            throw SimulationFailure("\(write.request) got no response, although a later entry did")
        }
        try compare(writes[position], result)
        acknowledgedWriteCount += 1
        writes.remove(at: position)
        writes.removeAll { $0.expected != nil && !$0.isAwaited }
    }

    /// Checks that a transaction without an entry has the error that it would have in the current state.
    private mutating func checkRejection(ofUnproposed txn: TxnRequest, _ result: Result<EncodedResponse, EtcdError>)
        throws(SimulationFailure)
    {
        guard case .failure(let error) = result else { throw SimulationFailure("\(txn) succeeded without an entry") }
        if error == .tooManyRequests || error == .timeout { return }
        repeat {
            let (_, body) = WorkloadRequest.txn(txn).expected(of: model)
            if body == .failure(error) { return }
        } while applySilentWrite()
        throw SimulationFailure("\(txn) was rejected with \(error), which it does not have at \(model.revision)")
    }

    private mutating func applyWrites(through position: Int) {
        for index in 0...position where writes[index].expected == nil {
            let (next, body) = writes[index].request.expected(of: model)
            advance(to: next)
            writes[index].expected = Expected(revision: model.revision, body: body)
        }
    }

    private mutating func advance(to next: KeyValueModel) {
        pastModels[model.revision] = model
        pastModels[model.revision - 100] = nil
        model = next
    }

    private func compare(_ write: Write, _ result: Result<EncodedResponse, EtcdError>) throws(SimulationFailure) {
        guard let expected = write.expected else { unreachable("an acknowledged write is applied") }
        switch (expected.body, result) {
        case (.success(let body), .success(let reply)) where body == reply.body && expected.revision == reply.revision:
            break
        case (.failure(let expected), .failure(let error)) where expected == error: break
        default: throw SimulationFailure("\(write.request): expected \(expected), got \(result)")
        }
    }

    // MARK: Reads

    private mutating func check(_ read: Read, _ result: Result<EncodedResponse, EtcdError>) throws(SimulationFailure) {
        guard case .success(let reply) = result else {
            try checkRejection(read, result)
            return
        }
        let seen = try state(at: reply.revision, readBy: read.request, leastRevision: read.leastRevision)
        guard let response = read.pastResponse ?? (try? seen.range(read.request).get()),
            response.encoded() == reply.body
        else {
            throw SimulationFailure(
                "\(read.request) at \(reply.revision): got \(reply), expected \(seen.range(read.request))")
        }
    }

    private mutating func check(
        readOnly txn: TxnRequest, leastRevision: Int64, _ result: Result<EncodedResponse, EtcdError>
    ) throws(SimulationFailure) {
        if result == .failure(.timeout) { return }
        guard case .success(let reply) = result else { throw SimulationFailure("\(txn): got \(result)") }
        let seen = try state(at: reply.revision, readBy: txn, leastRevision: leastRevision)
        guard WorkloadRequest.txn(txn).expected(of: seen).1 == .success(reply.body) else {
            throw SimulationFailure("\(txn) at \(reply.revision): got \(reply), expected \(seen.txn(txn).result)")
        }
    }

    /// Returns the state that a read has seen according to its response.
    private mutating func state(
        at revision: Int64, readBy request: some EtcdMessage, leastRevision: Int64
    ) throws(SimulationFailure) -> KeyValueModel {
        while model.revision < revision, applySilentWrite() {}
        guard revision >= leastRevision else {
            throw SimulationFailure("\(request) returned the stale revision \(revision)")
        }
        guard let seen = revision == model.revision ? model : pastModels[revision] else {
            throw SimulationFailure("\(request) returned revision \(revision), which never existed")
        }
        return seen
    }

    /// Checks that the contents of a snapshot match a state that existed.
    mutating func check(_ state: RecoveredState, leastRevision: Int64) throws(SimulationFailure) {
        while model.revision < state.revision, applySilentWrite() {}
        guard state.revision >= leastRevision else {
            throw SimulationFailure(
                "a snapshot at \(state.revision) lacks revision \(leastRevision), which a client had received")
        }
        let seen = state.revision == model.revision ? model : pastModels[state.revision]
        guard let seen, state.holdsRecords(of: seen) else {
            throw SimulationFailure("a snapshot at \(state.revision) contains a state that never existed")
        }
    }

    /// Marks the next write as applied if this is possible without a response: its client timed out, or its response is
    /// sent later. A read can be the first to show the effects of such a write. Returns false if the next write cannot
    /// be applied yet.
    private mutating func applySilentWrite() -> Bool {
        guard let next = writes.firstIndex(where: { $0.expected == nil }),
            !writes[next].isAwaited || writes[next].request.isCompletedLate
        else { return false }
        applyWrites(through: next)
        return true
    }

    private mutating func checkRejection(_ read: Read, _ result: Result<EncodedResponse, EtcdError>)
        throws(SimulationFailure)
    {
        guard case .failure(let error) = result, error != .timeout else { return }
        while rejection(of: read.request) != error, applySilentWrite() {}
        guard rejection(of: read.request) == error else {
            throw SimulationFailure("\(read.request): got \(error), expected \(model.range(read.request))")
        }
    }

    private func rejection(of request: RangeRequest) -> EtcdError? {
        if case .failure(let error) = model.range(request) { error } else { nil }
    }

    // MARK: Leases

    /// Checks the response to a renewal: the lease must exist with this TTL, or must not exist if the TTL is 0.
    mutating func renewed(_ id: LeaseID, ttlSeconds: Int64) throws(SimulationFailure) {
        let expected = ttlSeconds > 0 ? ttlSeconds : nil
        while model.leases[id] != expected, applySilentWrite() {}
        guard model.leases[id] == expected else {
            throw SimulationFailure(
                "lease \(id) was renewed with \(ttlSeconds), but is granted \(model.leases[id] ?? 0)")
        }
    }

    // MARK: Crashes

    /// Handles a crash after which the member recovered the state `recovered`. The history continues after the prefix
    /// of proposals that produces this state.
    ///
    /// - Throws: If there is no such prefix, because an acknowledged write was lost or the state contains changes that
    ///   nobody requested.
    mutating func crashed(_ recovered: RecoveredState) throws(SimulationFailure) {
        reads = [:]
        readOnlyTxns = [:]
        unproposed = []
        var candidates = writes[...]
        writes = []
        var candidate = model
        while !recovered.matches(candidate) {
            guard let write = candidates.popFirst() else {
                throw SimulationFailure(
                    "recovered revision \(recovered.revision) (compacted \(recovered.compactedRevision)), "
                        + "which no beginning of the proposals after \(model.revision) leads to")
            }
            if write.expected == nil { candidate = write.request.expected(of: candidate).next }
        }
        model = candidate.compacted(to: recovered.compactedRevision)
        pastModels = [:]
    }
}

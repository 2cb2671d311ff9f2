internal import Apply
internal import Auth
internal import EtcdMessages
internal import MVCC
internal import Node
internal import Primitives

/// Locks and elections as server calls (etcd v3.6 `server/etcdserver/api/v3lock`, `v3election`). They are implemented
/// with the node's transactions, reads, watches and leases.
///
/// Each client that wants a lock puts a key with the lock's name as prefix, attached to a lease. The client with the
/// oldest key holds the lock. Every other client watches only the key before its own, so releasing a lock wakes a
/// single client. An election works in the same way, but its keys have values.
///
/// As in etcd, errors of these services have no status code of their own. Clients receive `Unknown` with the error's
/// text.
final class LockManager {
    /// An action that the owner must execute for a client.
    enum Effect: Equatable {
        /// Sends the response to a call.
        case respond(RequestToken, Result<EncodedResponse, EtcdError>)
        /// Notifies the stream of an Observe call that there may be a message. The stream then calls `nextLeader`.
        case streamReady(RequestToken)
    }

    let node: Node
    private let identify: (RequestToken) -> Sender
    /// The calls in progress, by the token of their requests to the node.
    private var calls: [RequestToken: LockCall] = [:]
    /// The tokens of the requests to the node, by the client's token.
    private var tokens: [RequestToken: RequestToken] = [:]
    private var effects: [Effect] = []
    private var nextTokenNumber: UInt64 = 1

    /// - Parameter identify: Returns the sender of a client's call.
    init(node: Node, identify: @escaping (RequestToken) -> Sender) {
        self.node = node
        self.identify = identify
    }

    /// Number of calls in progress.
    var callCount: Int { calls.count }

    // MARK: Events

    /// Processes the node's response to a request.
    func responseReceived(_ token: RequestToken, _ result: Result<EncodedResponse, EtcdError>) {
        // The deletion of a cancelled call's key belongs to no call.
        guard let call = calls[token] else { return }
        do throws(EtcdError) {
            let response = try result.get()
            switch call.progress {
            case .unlocking, .resigning: respond(token, revision: response.revision)
            case .findingLeader: try leaderFound(token, response)
            case .proclaiming(let proclamation): try advance(proclamation, token, response)
            case .acquiring(let acquisition): try advance(acquisition, token, response)
            case .observing(let observation): leaderRead(observation, token, response)
            }
        } catch {
            fail(token, error)
        }
    }

    /// Processes the node's notification that a watch has messages.
    func streamReady(_ token: RequestToken) {
        guard let call = calls[token] else { return }
        do throws(EtcdError) {
            switch call.progress {
            case .acquiring(let acquisition): try watchReady(acquisition, token)
            case .observing(let observation): watchReady(observation, token)
            default: break
            }
        } catch {
            fail(token, error)
        }
    }

    /// Cancels a client's call, and deletes the key that waits for a lock or leadership.
    func cancel(_ caller: RequestToken) {
        guard !tokens.isEmpty, let token = tokens[caller] else { return }
        let sender = sender(token)
        if let call = remove(token) { cleanUp(call, from: sender, token) }
        node.cancel(token)
    }

    /// Ends all calls with an error before the member shuts down.
    func endAll(_ error: EtcdError) {
        for caller in tokens.keys.sorted(by: { $0.rawValue < $1.rawValue }) {
            cancel(caller)
            effects.append(.respond(caller, .failure(error)))
        }
    }

    /// Removes and returns the effects since the last call, in order.
    func takeEffects() -> [Effect] {
        defer { effects = [] }
        return effects
    }

    // MARK: Calls in progress

    /// Starts a call.
    ///
    /// - Returns: The token for its requests to the node.
    func begin(_ caller: RequestToken, _ progress: LockCall.Progress) -> RequestToken {
        let token = nextToken()
        calls[token] = LockCall(caller: caller, sender: identify(caller), progress: progress)
        tokens[caller] = token
        return token
    }

    /// Returns a new token. If it belongs to no call, the node's response is ignored.
    func nextToken() -> RequestToken {
        defer { nextTokenNumber = (nextTokenNumber + 1) & RequestToken.greatestNumber }
        return RequestToken(.lock, nextTokenNumber)
    }

    /// Returns the user on whose behalf a call makes its next request. Like etcd, the client is identified for each
    /// request, because authentication may have been enabled, or the client's token may have become invalid.
    func sender(_ token: RequestToken) -> Sender {
        guard let call = calls[token] else { return .anonymous }
        let sender = identify(call.caller)
        if sender != .invalidToken { calls[token]?.sender = sender }
        return sender
    }

    func update(_ token: RequestToken, _ progress: LockCall.Progress) {
        calls[token]?.progress = progress
        guard case .observing(let observation) = progress, let caller = caller(token) else { return }
        node.responses.hold(byteCount: observation.heldByteCount, on: caller)
    }

    /// Returns the token of the client's call for which a request was made; nil if the call has ended.
    func caller(_ token: RequestToken) -> RequestToken? { calls[token]?.caller }

    /// Returns the Observe call of a client with the token of its requests to the node; nil if there is none.
    func observation(of caller: RequestToken) -> (token: RequestToken, observation: Observation)? {
        guard let token = tokens[caller], case .observing(let observation)? = calls[token]?.progress else { return nil }
        return (token, observation)
    }

    /// Notifies the stream of an Observe call that there may be a message.
    func notifyStream(_ token: RequestToken) {
        if let call = calls[token] { effects.append(.streamReady(call.caller)) }
    }

    /// Ends a call with a response.
    func respond(_ token: RequestToken, revision: Int64, body: Bytes = []) {
        guard let call = remove(token) else { return }
        effects.append(.respond(call.caller, .success(EncodedResponse(revision: revision, body: body))))
    }

    /// Ends a call with an error, and deletes the key that waits for a lock or leadership.
    func fail(_ token: RequestToken, _ error: EtcdError) {
        guard let call = remove(token) else { return }
        cleanUp(call, from: call.sender, token)
        reject(call.caller, error)
    }

    private func cleanUp(_ call: LockCall, from sender: Sender, _ token: RequestToken) {
        node.watches.close(token)
        if case .acquiring(let acquisition) = call.progress { leaveQueue(acquisition, from: sender) }
    }

    /// Sends an error to a client whose call is not, or no longer, in progress.
    func reject(_ caller: RequestToken, _ error: EtcdError) {
        effects.append(.respond(caller, .failure(EtcdError(.unknown, error.message))))
    }

    private func remove(_ token: RequestToken) -> LockCall? {
        guard let call = calls.removeValue(forKey: token) else { return nil }
        tokens[call.caller] = nil
        return call
    }

    // MARK: Requests

    /// Validates a transaction like that of any client, and proposes it.
    func propose(_ txn: TxnRequest, _ token: RequestToken) throws(EtcdError) {
        try RequestChecks.check(txn, maxTxnOperations: Limits.maxTxnOperations)
        propose(valid: txn, token)
    }

    /// Proposes a transaction that is valid for all arguments of the client.
    func propose(valid txn: TxnRequest, _ token: RequestToken) {
        guard node.quota.admits(cost: QuotaCost.of(txn), from: sender(token), token) else { return }
        node.clientProposals.propose(.txn(txn), as: Proposal(.txn, txn), from: sender(token), token)
    }

    /// Grants a lease for a client that provided none. The lease is never renewed.
    func grantLease(_ token: RequestToken) {
        var request = LeaseGrantRequest()
        request.id = node.leases.nextID().rawValue
        request.ttl = LockRequests.leaseTTLSeconds
        guard node.quota.admits(cost: QuotaCost.of(request), from: sender(token), token) else { return }
        node.clientProposals.propose(
            .leaseGrant(request), as: Proposal(.leaseGrant, request), from: sender(token), token)
    }

    /// Decodes the response to a proposal, whose entry can come from another member.
    func decodeApplied<Response: EtcdMessage>(_ type: Response.Type, _ body: Bytes) throws(EtcdError) -> Response {
        guard let response = try? Response(decoding: body) else { throw .foreignResponse }
        return response
    }

    /// Decodes the response to a read or a watch message of the node.
    func decode<Response: EtcdMessage>(_ type: Response.Type, _ body: Bytes) -> Response {
        guard let response = try? Response(decoding: body) else { unreachable("the node's responses are valid") }
        return response
    }
}

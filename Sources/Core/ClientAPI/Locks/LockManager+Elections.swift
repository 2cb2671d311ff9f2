internal import EtcdMessages
internal import MVCC
internal import Node
package import Primitives

/// The calls that do not wait for a lock or for leadership. Except for Observe, they trust the keys in the request.
extension LockManager {
    // MARK: Unlock and Resign

    func unlock(_ request: UnlockRequest, _ caller: RequestToken) {
        var delete = DeleteRangeRequest()
        delete.key = request.key
        do throws(EtcdError) {
            try RequestChecks.check(delete)
            let token = begin(caller, .unlocking)
            node.clientProposals.propose(
                .deleteRange(delete), as: Proposal(.deleteRange, delete), from: sender(token), token)
        } catch {
            reject(caller, error)
        }
    }

    /// Deletes the leader's key. Succeeds even if the client is no longer the leader.
    func resign(_ request: ResignRequest, _ caller: RequestToken) {
        guard let leader = request.leader else {
            reject(caller, .missingLeader)
            return
        }
        let txn = LockRequests.delete(leader.key, createRevision: leader.rev)
        do throws(EtcdError) {
            try RequestChecks.check(txn, maxTxnOperations: Limits.maxTxnOperations)
            try propose(txn, begin(caller, .resigning))
        } catch {
            reject(caller, error)
        }
    }

    // MARK: Proclaim

    func proclaim(_ request: ProclaimRequest, _ caller: RequestToken) {
        guard let leader = request.leader else {
            reject(caller, .missingLeader)
            return
        }
        let proclamation = Proclamation(request: request, isGranting: leader.lease == 0)
        do throws(EtcdError) {
            try RequestChecks.check(updateRequest(request, leader), maxTxnOperations: Limits.maxTxnOperations)
            let token = begin(caller, .proclaiming(proclamation))
            if proclamation.isGranting { grantLease(token) } else { try propose(updateRequest(request, leader), token) }
        } catch {
            reject(caller, error)
        }
    }

    private func updateRequest(_ request: ProclaimRequest, _ leader: LeaderKey) -> TxnRequest {
        LockRequests.update(leader.key, createRevision: leader.rev, request.value, LeaseID(leader.lease))
    }

    /// Processes the response to the grant of a lease or to the update of the value.
    func advance(_ proclamation: Proclamation, _ token: RequestToken, _ response: EncodedResponse) throws(EtcdError) {
        if proclamation.isGranting, var leader = proclamation.request.leader {
            leader.lease = try decodeApplied(LeaseGrantResponse.self, response.body).id
            var next = proclamation
            next.request.leader = leader
            next.isGranting = false
            update(token, .proclaiming(next))
            try propose(updateRequest(next.request, leader), token)
            return
        }
        guard try decodeApplied(TxnResponse.self, response.body).succeeded else { throw .notLeaderOfElection }
        respond(token, revision: response.revision)
    }

    // MARK: Leader

    func leader(_ request: LeaderRequest, _ caller: RequestToken) {
        let token = begin(caller, .findingLeader)
        node.reads.range(LockRequests.leader(LockRequests.prefix(request.name)), from: sender(token), token)
    }

    func leaderFound(_ token: RequestToken, _ response: EncodedResponse) throws(EtcdError) {
        guard let kv = decode(RangeResponse.self, response.body).kvs.first else { throw .noLeaderOfElection }
        respond(token, revision: response.revision, body: leaderResponse(kv))
    }

    private func leaderResponse(_ kv: KeyValue) -> Bytes {
        var response = LeaderResponse()
        response.kv = kv
        return response.encoded()
    }

    // MARK: Observe

    /// Streams the current leader and its values (etcd v3.6 `client/v3/concurrency/election.go`, `observe`).
    ///
    /// Messages are read from the watch only after the stream has sent the previous ones, so nothing accumulates in
    /// memory.
    func observe(_ request: LeaderRequest, _ caller: RequestToken) {
        let observation = Observation(prefix: LockRequests.prefix(request.name))
        readLeader(observation, begin(caller, .observing(observation)))
    }

    private func readLeader(_ observation: Observation, _ token: RequestToken, reserving byteCount: Int = 0) {
        var observation = observation
        observation.step = .readingLeader(reservedByteCount: byteCount)
        observation.isWatchReady = false
        update(token, .observing(observation))
        node.reads.range(LockRequests.leader(observation.prefix), from: sender(token), token)
    }

    /// Processes the response to `readLeader`.
    func leaderRead(_ observation: Observation, _ token: RequestToken, _ response: EncodedResponse) {
        var observation = observation
        let byteCount = response.body.count
        if byteCount > observation.reservedByteCount, let caller = caller(token),
            node.responses.isLarge(byteCount: byteCount, caller)
        {
            observation.step = .waitingForMemory(byteCount: byteCount)
            update(token, .observing(observation))
            // The budget admits every stream that holds memory, so the pending messages must be sent first.
            guard observation.pending.isEmpty, node.responses.admitMessage(on: caller) else { return }
        }
        if let kv = decode(RangeResponse.self, response.body).kvs.first {
            watchLeader(kv, revision: response.revision, &observation, token)
        } else {
            observation.step = .waitingForCandidate
            update(token, .observing(observation))
            node.watches.open(token)
            node.watches.create(
                LockRequests.watchPuts(observation.prefix, after: response.revision), from: sender(token), on: token)
        }
    }

    private func watchLeader(
        _ kv: KeyValue, revision: Int64, _ observation: inout Observation, _ token: RequestToken
    ) {
        observation.step = .watchingLeader
        observation.isWatchReady = false
        observation.pending.append(EncodedResponse(revision: revision, body: leaderResponse(kv)))
        update(token, .observing(observation))
        node.watches.open(token)
        node.watches.create(LockRequests.watch(kv.key, after: revision), from: sender(token), on: token)
        notifyStream(token)
    }

    func watchReady(_ observation: Observation, _ token: RequestToken) {
        var observation = observation
        observation.isWatchReady = true
        update(token, .observing(observation))
        notifyStream(token)
    }

    /// Returns the next message when the stream can send one; nil if there is none. `Effect.streamReady` then reports
    /// when there may be a message again.
    func nextLeader(_ caller: RequestToken) -> EncodedResponse? {
        guard case (let token, var observation)? = observation(of: caller) else { return nil }
        if observation.pending.isEmpty, case .waitingForMemory(let byteCount) = observation.step {
            if node.responses.admitMessage(on: caller) { readLeader(observation, token, reserving: byteCount) }
            return nil
        }
        while observation.pending.isEmpty, observation.isWatchReady {
            guard let message = node.watches.nextMessage(token) else {
                observation.isWatchReady = false
                update(token, .observing(observation))
                return nil
            }
            guard process(decode(WatchResponse.self, message.body), &observation, token) else { return nil }
        }
        guard !observation.pending.isEmpty else { return nil }
        defer { update(token, .observing(observation)) }
        return observation.pending.removeFirst()
    }

    /// Processes a message of the watch.
    ///
    /// - Returns: False if the caller must not read further messages now.
    private func process(_ response: WatchResponse, _ observation: inout Observation, _ token: RequestToken) -> Bool {
        if response.canceled && response.compactRevision == 0 {
            fail(token, EtcdError(.unknown, "election: observe closed early"))
            return false
        }
        for event in response.events {
            guard let kv = event.kv else { continue }
            switch (observation.step, event.type) {
            case (.waitingForCandidate, .put):
                node.watches.close(token)
                watchLeader(kv, revision: kv.modRevision, &observation, token)
                return true
            case (.watchingLeader, .put):
                observation.pending.append(EncodedResponse(revision: kv.modRevision, body: leaderResponse(kv)))
            case (.watchingLeader, .delete):
                return readLeaderAgain(&observation, token)
            default: break
            }
        }
        return response.compactRevision == 0 || readLeaderAgain(&observation, token)
    }

    /// Reads the leader's key again, because it was deleted or a compaction cancelled the watch. Pending messages are
    /// still sent.
    ///
    /// - Returns: True if there are pending messages.
    private func readLeaderAgain(_ observation: inout Observation, _ token: RequestToken) -> Bool {
        node.watches.close(token)
        readLeader(observation, token)
        observation.isWatchReady = false
        observation.step = .readingLeader(reservedByteCount: 0)
        return !observation.pending.isEmpty
    }
}

extension EtcdError {
    /// The client's lease expired while the client waited for a lock.
    package static let sessionExpired = EtcdError(.unknown, "mutex: session is expired")
    package static let notLeaderOfElection = EtcdError(.unknown, "election: not leader")
    package static let noLeaderOfElection = EtcdError(.unknown, "election: no leader")
    /// A faulty leader has committed another request with the ID of this member's proposal.
    static let foreignResponse = EtcdError(.unknown, "etcdserver: the applied request is not the proposed one")
    static let missingLeader = EtcdError(.unknown, "\"leader\" field must be provided")
}

internal import Auth
internal import EtcdMessages
internal import Node
internal import Primitives

/// Lock and Campaign: put a key, then wait until it is the oldest one (etcd v3.6 `client/v3/concurrency/mutex.go`,
/// `election.go`, `key.go`).
extension LockManager {
    func lock(_ request: LockRequest, _ caller: RequestToken) {
        begin(
            Acquisition(purpose: .lock, prefix: LockRequests.prefix(request.name), lease: LeaseID(request.lease)),
            caller)
    }

    func campaign(_ request: CampaignRequest, _ caller: RequestToken) {
        begin(
            Acquisition(
                purpose: .campaign(name: request.name, value: request.value),
                prefix: LockRequests.prefix(request.name), lease: LeaseID(request.lease)), caller)
    }

    private func begin(_ acquisition: Acquisition, _ caller: RequestToken) {
        let token = begin(caller, .acquiring(acquisition))
        if acquisition.lease == .none { grantLease(token) } else { putKey(acquisition, token) }
    }

    /// Processes the node's response to the current step.
    func advance(_ acquisition: Acquisition, _ token: RequestToken, _ response: EncodedResponse) throws(EtcdError) {
        var acquisition = acquisition
        switch acquisition.step {
        case .grantingLease:
            acquisition.lease = LeaseID(try decodeApplied(LeaseGrantResponse.self, response.body).id)
            putKey(acquisition, token)
        case .puttingKey:
            try keyPut(&acquisition, token, decodeApplied(TxnResponse.self, response.body), revision: response.revision)
        case .comparingValue:
            if decode(TxnResponse.self, response.body).succeeded { return readQueue(acquisition, token) }
            acquisition.step = .updatingValue
            update(token, .acquiring(acquisition))
            try propose(
                LockRequests.update(
                    acquisition.key, createRevision: acquisition.createRevision, acquisition.value, acquisition.lease),
                token)
        case .updatingValue:
            guard try decodeApplied(TxnResponse.self, response.body).succeeded else { throw .notLeaderOfElection }
            readQueue(acquisition, token)
        case .readingQueue:
            try queueRead(&acquisition, token, decode(TxnResponse.self, response.body), revision: response.revision)
        case .watchingPredecessor:
            unreachable("a watch has messages, but no response")
        }
    }

    private func putKey(_ acquisition: Acquisition, _ token: RequestToken) {
        var acquisition = acquisition
        acquisition.step = .puttingKey
        update(token, .acquiring(acquisition))
        var txn = LockRequests.putIfMissing(acquisition.key, acquisition.value, acquisition.lease)
        // Both branches need permissions. As in etcd, a client that may not read the queue of a lock then puts no key.
        if acquisition.purpose == .lock { txn.failure.append(LockRequests.count(acquisition.prefix)) }
        propose(valid: txn, token)
    }

    /// Processes the response to `putKey`: the key was put, or already existed.
    private func keyPut(
        _ acquisition: inout Acquisition, _ token: RequestToken, _ response: TxnResponse, revision: Int64
    ) throws(EtcdError) {
        acquisition.entryRevision = revision
        acquisition.createRevision = revision
        if !response.succeeded {
            guard case .range(let range)? = response.responses.first?.response, let own = range.kvs.first else {
                throw .foreignResponse
            }
            acquisition.createRevision = own.createRevision
        }
        guard !response.succeeded, acquisition.purpose != .lock else { return readQueue(acquisition, token) }
        acquisition.step = .comparingValue
        update(token, .acquiring(acquisition))
        // This member has just applied the entry that found the key.
        node.reads.readOnlyTxn(
            LockRequests.compareValue(acquisition.key, acquisition.value), isSerializable: true, from: sender(token),
            token)
    }

    private func readQueue(_ acquisition: Acquisition, _ token: RequestToken) {
        var acquisition = acquisition
        acquisition.step = .readingQueue
        update(token, .acquiring(acquisition))
        // The first read follows the call's own entry. It needs no leader, whose loss would fail an owner's call.
        node.reads.readOnlyTxn(
            LockRequests.readQueue(acquisition.prefix, before: acquisition.createRevision, own: acquisition.key),
            isSerializable: !acquisition.hasWaited, from: sender(token), token)
    }

    /// Processes the response to `readQueue`: responds to the client if it is the first one, or waits for the client
    /// before it.
    private func queueRead(
        _ acquisition: inout Acquisition, _ token: RequestToken, _ response: TxnResponse, revision: Int64
    ) throws(EtcdError) {
        let keys = response.responses.map { operation -> KeyValue? in
            guard case .range(let range)? = operation.response else { return nil }
            return range.kvs.first
        }
        guard keys.count == 2 else { unreachable("the transaction has two operations") }
        guard keys[1]?.createRevision == acquisition.createRevision else {
            throw acquisition.purpose == .lock ? .sessionExpired : .notLeaderOfElection
        }
        guard let predecessor = Canary.locksShared.isChosen ? nil : keys[0] else {
            respond(acquisition, token, queueRevision: revision)
            return
        }
        acquisition.hasWaited = true
        acquisition.step = .watchingPredecessor
        update(token, .acquiring(acquisition))
        node.watches.open(token)
        node.watches.create(
            LockRequests.watch(predecessor.key, after: revision, without: [.noPut]), from: sender(token),
            on: token)
    }

    private func respond(_ acquisition: Acquisition, _ token: RequestToken, queueRevision: Int64) {
        switch acquisition.purpose {
        case .lock:
            var response = LockResponse()
            response.key = acquisition.key
            let revision = acquisition.hasWaited ? queueRevision : acquisition.entryRevision
            respond(token, revision: revision, body: response.encoded())
        case .campaign(let name, _):
            var leader = LeaderKey()
            leader.name = name
            leader.key = acquisition.key
            leader.rev = acquisition.createRevision
            leader.lease = acquisition.lease.rawValue
            var response = CampaignResponse()
            response.leader = leader
            respond(token, revision: acquisition.entryRevision, body: response.encoded())
        }
    }

    /// Processes the messages of the watch on the key before the client's key.
    func watchReady(_ acquisition: Acquisition, _ token: RequestToken) throws(EtcdError) {
        guard acquisition.step == .watchingPredecessor else { return }
        while let message = node.watches.nextMessage(token) {
            let response = decode(WatchResponse.self, message.body)
            // If a compaction cancelled the watch, the queue must be read again, too.
            guard response.events.contains(where: { $0.type == .delete }) || response.compactRevision != 0 else {
                guard !response.canceled else { throw EtcdError(.unknown, "lost watcher waiting for delete") }
                continue
            }
            node.watches.close(token)
            readQueue(acquisition, token)
            return
        }
    }

    // MARK: Cancellation

    /// Deletes the key of a client that no longer waits. The result is ignored, because the key is deleted at the
    /// latest when its lease expires.
    ///
    /// Calls with the same lease share their key, and a retry can overtake the deletion. As in etcd, the key therefore
    /// remains if the call ends during its put, or if the client need not wait.
    func leaveQueue(_ acquisition: Acquisition, from sender: Sender) {
        let txn: TxnRequest
        switch acquisition.step {
        case .puttingKey where Canary.cancellationUnlocks.isChosen:
            txn = LockRequests.deleteUnlessOldest(acquisition.key, createRevision: .max, in: acquisition.prefix)
        case .grantingLease, .puttingKey:
            return
        case .readingQueue where acquisition.hasWaited, .watchingPredecessor:
            txn = LockRequests.delete(acquisition.key, createRevision: acquisition.createRevision)
        case .comparingValue, .updatingValue, .readingQueue:
            txn = LockRequests.deleteUnlessOldest(
                acquisition.key, createRevision: acquisition.createRevision, in: acquisition.prefix)
        }
        var proposal = Proposal(.txn, txn)
        proposal.isCleanup = true
        node.clientProposals.propose(.txn(txn), as: proposal, from: sender, nextToken())
    }
}

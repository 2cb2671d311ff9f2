internal import ClientAPI
internal import Environment
internal import EtcdMessages
internal import HTTPMessages
internal import MVCC
internal import Node
internal import Primitives
internal import Raft
internal import SimulatedPlatform
internal import Store

/// The clients: selecting requests and members, and handling responses.
extension ClusterSimulation {
    // MARK: Requests

    func sendRequest(_ client: Int) throws(SimulationFailure) {
        // Most clients stay with one member. The others may reach a member that has not received their previous write
        // yet.
        let index = choices.below(10) < 7 ? client % hosts.count : choices.below(hosts.count)
        guard hosts[index].isUp else {
            nextRequestTimes[client] = now + 50_000_000
            return
        }
        nextRequestTimes[client] = nil
        let token = takeToken()
        countRequest()
        if token.rawValue.isMultiple(of: 64) { try requestLeaseKeys(index) }
        let draw = choices.below(10_000)
        if draw < settings.hashPerTenThousand {
            try requestHash(index, token)
        } else if draw < settings.hashPerTenThousand + settings.maintenancePerTenThousand {
            try maintain(index, token)
        } else {
            let pause = UInt64(choices.below(1000)) * settings.thinkNanoseconds / 1000
            earliestRequestTimes[client] = now + (load.isBehind(now: now) ? pause / 8 : pause)
            let pendingCall = ClusterHistory.Pending(
                token: token, client: client, host: index, request: request(of: client, to: index), call: now,
                deadline: now + patience(), sender: users.sender(ofClient: client), start: logStart(at: index))
            return try start(pendingCall)
        }
        nextRequestTimes[client] = now + 10_000_000
    }

    /// Records a request, and sends it to its member.
    func start(_ pendingCall: ClusterHistory.Pending) throws(SimulationFailure) {
        let (number, host) = (pendingCall.token.rawValue, hosts[pendingCall.host])
        clients.requested(pendingCall)
        trace.add("call", [now, number, UInt64(pendingCall.host)], "\(number) \(host.name) \(pendingCall.request)")
        if host.isPaused(at: now) { host.held.append(.request(pendingCall)) } else { try deliver(pendingCall) }
    }

    /// Returns the timeout of a request. Some are very short, so that the client cancels the request while it is
    /// processed.
    func patience() -> UInt64 {
        choices.below(100) < settings.cancelPercent
            ? UInt64(choices.below(50)) * 1_000_000 : settings.patienceNanoseconds
    }

    private func request(of client: Int, to index: Int) -> WorkloadRequest {
        let request = retries.removeValue(forKey: client) ?? workload.next(committed.model)
        guard case .range(var range) = request, hosts[index].member?.node.isLearner == true else { return request }
        // A learner serves only serializable reads.
        range.serializable = true
        return .range(range)
    }

    /// Passes a client's request to its member.
    func deliver(_ pendingCall: ClusterHistory.Pending) throws(SimulationFailure) {
        let host = hosts[pendingCall.host]
        guard let member = host.member else { return }
        host.wake(now: now)
        let token = pendingCall.token
        var request = pendingCall.request
        if case .range(var range) = request {
            if Canary.readsAreNotConfirmed.isChosen { range.serializable = true }
            request = .range(range)
            if isStreamed(range, token) {
                streams[token] = []
                member.call(.rangeStream, range, token, as: pendingCall.sender)
                return try drain(pendingCall.host)
            }
        }
        let call = request.call
        let requestID = member.call(call.method, call.message, token, as: pendingCall.sender)
        if case .leaseRevoke(let revoke) = request { leases.clientRevokes(LeaseID(revoke.id), requestID: requestID) }
        try drain(pendingCall.host)
    }

    func requestHash(_ index: Int, _ token: CallNumber) throws(SimulationFailure) {
        guard !hosts[index].isPaused(at: now), let member = hosts[index].member else { return }
        trace.add("hash", [now, token.rawValue, UInt64(index)], "\(token.rawValue) \(hosts[index].name)")
        purposes[token] = .hash
        hosts[index].wake(now: now)
        member.call(.hashKV, HashKVRequest(), token)
        try drain(index)
    }

    /// Requests the keys of the lease that the latest put has used.
    private func requestLeaseKeys(_ index: Int) throws(SimulationFailure) {
        guard !hosts[index].isPaused(at: now), let member = hosts[index].member,
            let lease = committed.model.records([0], [0], at: committed.model.revision).filter({ $0.lease != 0 })
                .max(by: { $0.modRevision < $1.modRevision })?.lease
        else { return }
        let token = takeToken()
        trace.add("lease keys", [now, token.rawValue, UInt64(index)], "\(token.rawValue) \(hosts[index].name)")
        purposes[token] = .leaseKeys(leastRevision: committed.model.revision)
        var request = LeaseTimeToLiveRequest()
        (request.id, request.keys) = (lease, true)
        hosts[index].wake(now: now)
        member.call(.leaseTimeToLive, request, token)
        try drain(index)
    }

    /// Checks that the keys of a lease are those at a revision between the request and the response.
    private func checkLeaseKeys(_ reply: EncodedResponse, leastRevision: Int64) throws(SimulationFailure) {
        guard let response = try? LeaseTimeToLiveResponse(decoding: reply.body) else {
            throw SimulationFailure("the time to live of a lease cannot be decoded")
        }
        let model = committed.model
        guard response.ttl >= 0, leastRevision >= model.compactedRevision else { return }
        for revision in leastRevision...model.revision {
            let keys = model.records([0], [0], at: revision).filter { $0.lease == response.id }.map(\.key)
            if keys == response.keys { return }
        }
        throw SimulationFailure("lease \(response.id) has keys that it did not have since revision \(leastRevision)")
    }

    func maintain(_ index: Int, _ token: CallNumber) throws(SimulationFailure) {
        guard !hosts[index].isPaused(at: now), let member = hosts[index].member else { return }
        hosts[index].wake(now: now)
        if choices.below(4) == 0 {
            requestHealth(index, token, member)
        } else if choices.below(2) == 0 {
            trace.add("defragment", [now, token.rawValue], "\(token.rawValue) \(hosts[index].name)")
            purposes[token] = .maintenance
            member.call(.defragment, DefragmentRequest(), token)
        } else {
            trace.add("snapshot", [now, token.rawValue], "\(token.rawValue) \(hosts[index].name)")
            purposes[token] = .snapshot(leastRevision: member.node.mvcc.currentRevision)
            member.call(.snapshot, SnapshotRequest(), token)
        }
        try drain(index)
    }

    /// Requests a member's health.
    ///
    /// - Parameter isRequired: True if the member must be healthy.
    func requestHealth(_ index: Int, _ token: CallNumber, _ member: SimulatedMember, isRequired: Bool = false) {
        trace.add("health", [now, token.rawValue, UInt64(index)], "\(token.rawValue) \(hosts[index].name)")
        purposes[token] = .health(isRequired: isRequired)
        member.requestHealth(token)
    }

    // MARK: Responses

    func handleHealth(_ token: CallNumber, _ response: HTTPResponse, _ host: SimulatedHost) throws(SimulationFailure) {
        guard case .health(let isRequired)? = purposes.removeValue(forKey: token) else { return }
        trace.add("healthy", [now, token.rawValue, UInt64(response.status)], "\(host.name) \(response.body.text)")
        guard response.status == 200 || (response.status == 503 && !isRequired) else {
            throw SimulationFailure("\(host.name) reports \(response.status) \(response.body.text)")
        }
    }

    func handleResult(
        _ token: CallNumber, _ result: Result<EncodedResponse, EtcdError>, _ host: SimulatedHost
    ) throws(SimulationFailure) {
        trace.add("result", [now, token.rawValue, Self.hash(of: result)], "\(token.rawValue) \(host.name) \(result)")
        var result = result
        if case .failure(let error) = result { result = .failure(try checkLimit(error, token)) }
        // A member with a damaged disk may fail a request, and one that shuts down rejects and ends calls. The client
        // then treats the outcome as unknown.
        if case .failure(let error) = result,
            host.damage != nil || (error == .stopped && host.member?.acceptsCalls == false)
        {
            if locks.isAwaited(token) { return locks.gaveUp(token) }
            if users.isAwaited(token) { return users.gaveUp(token) }
            if purposes.removeValue(forKey: token) == nil { abandon(token) }
            return
        }
        if locks.isAwaited(token) { return try locks.received(token, result) }
        if users.isAwaited(token) { return try completedUserCall(token, result, host) }
        if let purpose = purposes.removeValue(forKey: token) {
            try completed(purpose, result, host)
            return
        }
        streams[token] = nil
        guard let pendingCall = try clients.completed(token, result, now: now) else { return }
        try checkPermissions(pendingCall, result, host)
        if pendingCall.client == operatorClient, case .success = result { lastGranted = token }
        next(pendingCall.client)
        try noteLease(pendingCall, result, host)
    }

    private static func hash(of result: Result<EncodedResponse, EtcdError>) -> UInt64 {
        var hash = TraceHash()
        switch result {
        case .success(let reply):
            hash.mix(UInt64(bitPattern: reply.revision))
            unsafe hash.mix(reply.body.span.bytes)
        case .failure(let error): hash.mix(error.message)
        }
        return hash.value
    }

    private func noteLease(
        _ pendingCall: ClusterHistory.Pending, _ result: Result<EncodedResponse, EtcdError>, _ host: SimulatedHost
    ) throws(SimulationFailure) {
        switch (pendingCall.request, result) {
        case (.leaseGrant(let grant), .success(let reply)):
            guard let response = try? LeaseGrantResponse(decoding: reply.body) else { break }
            leases.lasts(LeaseID(grant.id), ttlSeconds: response.ttl, from: pendingCall.call)
        case (.leaseRenewal(let id), .success(let reply)):
            guard let response = try? LeaseKeepAliveResponse(decoding: reply.body) else { break }
            leases.renewed(id, ttlSeconds: response.ttl, from: pendingCall.call)
            guard response.ttl > 0, let state = host.member?.node.state, state.raft.role == .leader else { break }
            try leases.checkRenewal(
                inTerm: state.raft.term, from: pendingCall.call, extensionNanoseconds: settings.electionNanoseconds)
        default: break
        }
    }

    private func completed(
        _ purpose: Purpose, _ result: Result<EncodedResponse, EtcdError>, _ host: SimulatedHost
    ) throws(SimulationFailure) {
        if case .failure(.notSupportedForLearner) = result { return }
        switch purpose {
        case .hash:
            guard case .success(let response) = result, let hash = KeyspaceHash(response) else {
                throw SimulationFailure("a hash failed: \(result)")
            }
            try hashes.note(hash, committed.model)
        case .maintenance:
            guard case .success = result else { throw SimulationFailure("a defragmentation failed: \(result)") }
        case .snapshot:
            guard host.expectsStop else { throw SimulationFailure("a snapshot failed: \(result)") }
        case .leaseKeys(let least):
            if case .success(let reply) = result { try checkLeaseKeys(reply, leastRevision: least) }
        case .removal(let id): if case .success = result { try host.checkConfirmedRemoval(of: id) }
        case .memberChange, .stranger: break
        case .health: unreachable("health requests are not gRPC calls")
        }
    }

    /// Schedules the next request of a client.
    private func next(_ client: Int) {
        guard nextRequestTimes.indices.contains(client) else { return }
        nextRequestTimes[client] = max(now, earliestRequestTimes[client])
    }

    /// Ends the requests whose deadline has passed. They may still be applied.
    func endOverdueCalls() {
        for pendingCall in clients.waiting where pendingCall.deadline <= now {
            trace.add("timeout", [now, pendingCall.token.rawValue], "\(pendingCall.token.rawValue)")
            abandon(pendingCall.token)
        }
    }

    func abandon(_ token: CallNumber) {
        guard let pendingCall = clients.gaveUp(token) else { return }
        cancel(pendingCall)
        next(pendingCall.client)
        // Some clients repeat the request, as clients do that assume all calls are idempotent.
        if isFaulty, choices.below(100) < settings.retryPercent { retries[pendingCall.client] = pendingCall.request }
    }

    // MARK: Snapshots

    func takeSnapshots(_ member: SimulatedMember) throws(SimulationFailure) {
        _ = member.takeStartedSnapshots()
        for (token, bytes) in member.takeSnapshots() {
            guard case .snapshot(let least)? = purposes.removeValue(forKey: token) else { continue }
            trace.add("read", [now, token.rawValue, UInt64(bytes.count)], "\(token.rawValue) \(bytes.count)")
            let state = try RecoveredState(snapshot: bytes)
            guard state.revision >= least, state.revision <= committed.model.revision,
                state.holdsRecords(of: committed.model)
            else {
                throw SimulationFailure(
                    "a snapshot at revision \(state.revision), requested at \(least), contains a state that never existed"
                )
            }
        }
    }
}

/// Clients that read ranges in chunks. Other clients can write and compact between two chunks. A client that times out
/// closes its stream early.
extension ClusterSimulation {
    /// The time at which a client reads the next chunk.
    struct ScheduledRead {
        var time: UInt64
        var token: CallNumber
        var host: Int
    }

    private static let readDelayNanoseconds: UInt64 = 3_000_000

    /// Returns whether the client reads the range as a stream. This applies to some of the requests that support it.
    func isStreamed(_ range: RangeRequest, _ token: CallNumber) -> Bool {
        let isPlain = range.sortTarget == .key && range.sortOrder == .none && !range.countOnly
        let isFiltered =
            max(range.minModRevision, range.maxModRevision, range.minCreateRevision, range.maxCreateRevision) > 0
        return settings.member.mix.transaction > 0 && isPlain && !isFiltered && token.rawValue % 4 == 0
    }

    /// Schedules reads from the streams of a member that have data.
    func noteReady(_ tokens: [CallNumber], at index: Int) {
        for token in tokens where streams[token] != nil {
            scheduledReads.append(ScheduledRead(time: now + Self.readDelayNanoseconds, token: token, host: index))
        }
    }

    /// Reads the scheduled chunks.
    func readChunks() throws(SimulationFailure) {
        while let read = scheduledReads.first, read.time <= now {
            scheduledReads.removeFirst()
            guard var body = streams[read.token], let member = hosts[read.host].member,
                !hosts[read.host].isPaused(at: now)
            else { continue }
            hosts[read.host].wake(now: now)
            if let chunk = member.read(read.token) {
                body += chunk.message.body
                streams[read.token] = chunk.isLast ? nil : body
                trace.add(
                    "chunk", [now, read.token.rawValue, UInt64(body.count)], "\(read.token.rawValue) \(body.count)")
                if chunk.isLast {
                    try handleResult(
                        read.token, .success(EncodedResponse(revision: chunk.message.revision, body: body)),
                        hosts[read.host])
                }
            }
            try drain(read.host)
        }
    }

    /// Cancels the call of a client that has stopped waiting.
    func cancel(_ pendingCall: ClusterHistory.Pending) {
        streams[pendingCall.token] = nil
        hosts[pendingCall.host].member?.cancel(pendingCall.token)
    }
}

/// Clients of locks and elections. Each call goes to any member.
extension ClusterSimulation {
    /// Lets a client start or cancel a call.
    func useLocks() throws(SimulationFailure) {
        let stepCount = UInt64(1 + choices.below(20))
        defer { nextLockTime = now + stepCount * (locks.isRetrying && !usableHosts.isEmpty ? 200_000 : 30_000_000) }
        if let call = locks.cancelled() {
            // A paused process notices the end of the connection when it continues.
            guard !hosts[call.host].isPaused(at: now), let member = hosts[call.host].member else { return }
            hosts[call.host].wake(now: now)
            trace.add("lock cancel", [now, call.number.rawValue], "\(call.number.rawValue)")
            member.cancel(call.number)
            return try drain(call.host)
        }
        let usable = usableHosts
        guard !usable.isEmpty, let call = locks.next(committed.model.leases.keys.sorted()) else { return }
        let index = usable[choices.below(usable.count)]
        guard let member = hosts[index].member else { return }
        let number = takeToken()
        trace.add("lock", [now, number.rawValue], "\(number.rawValue) \(hosts[index].name) \(call)")
        locks.started(call, number, at: index, revision: committed.model.revision)
        hosts[index].wake(now: now)
        member.call(call.method, call.message, number)
        try drain(index)
    }

    /// Reads the messages of Observe calls.
    func readLeaders(_ ready: [CallNumber], _ member: SimulatedMember) throws(SimulationFailure) {
        for number in ready where locks.isAwaited(number) {
            guard let response = member.read(number)?.message else { continue }
            trace.add("leader", [now, number.rawValue], "\(number.rawValue) \(response)")
            try locks.received(number, .success(response))
        }
    }
}

internal import Apply
internal import Auth
package import EtcdMessages
internal import MVCC
package import Node
package import Primitives
package import Store

/// etcd's gRPC services for one node: decodes and validates requests, passes them to the node, and sends the responses.
///
/// Like the transport and the node, it belongs to the loop's thread.
package final class EtcdServices: CallHandler {
    /// Maximum number of requests of a queue that a tick executes.
    private static let maxQueueTurnCount = 256

    let node: Node
    let settings: EtcdServicesSettings
    let decoder = MessageDecoder()
    package let admission: Admission
    let locks: LockManager
    private let transports: Transports
    let responder: Responder
    private let rangeStreams: RangeStreamService
    private let watches: WatchService
    let renewals: LeaseKeepAliveService
    private let snapshots: SnapshotService
    private let observations: ObserveService
    private var journal = RequestJournal()
    let audit: AuditTrail?
    private var earlyMessages = EarlyMessages()
    private var leaders: LeaderMonitor
    private var leaderless: LeaderlessRequests
    private var unadmitted: UnadmittedRequests
    private var clientVersions = ClientVersionCounts()
    private var failedWatchStreamCount: UInt64 = 0
    private var failedRenewalStreamCount: UInt64 = 0

    package var status: ServicesStatus {
        ServicesStatus(
            runningCost: admission.runningCost, waitingCount: admission.waitingCount,
            rejectedCount: admission.rejectedCount, clientVersions: clientVersions.versions,
            failedWatchStreamCount: failedWatchStreamCount, failedRenewalStreamCount: failedRenewalStreamCount)
    }

    /// - Parameter post: Schedules a result for `Node.complete`. Called on any thread.
    package init(
        node: Node, transports: Transports, settings: EtcdServicesSettings,
        post: @escaping @Sendable (JobResult) -> Void
    ) {
        self.node = node
        self.transports = transports
        self.settings = settings
        leaders = LeaderMonitor(electionTimeoutNanoseconds: node.settings.electionTimeoutNanoseconds)
        leaderless = LeaderlessRequests(timeoutNanoseconds: node.settings.requestTimeoutNanoseconds)
        unadmitted = UnadmittedRequests(maxByteCount: settings.maxUnadmittedByteCount)
        admission = Admission(
            capacity: settings.capacityByteCount, logByteCount: node.settings.maxPendingLogByteCount,
            proposedByteCount: { node.proposals.writeByteCount }, report: settings.reportOverload)
        responder = Responder(
            node: node, transports: transports, acceptsCommonNames: settings.acceptsCommonNames, post: post)
        audit = settings.audit.map { [responder] in
            AuditTrail(output: $0, node: node, responder: responder)
        }
        rangeStreams = RangeStreamService(node: node, responder: responder)
        watches = WatchService(node: node, responder: responder)
        renewals = LeaseKeepAliveService(node: node, responder: responder)
        snapshots = SnapshotService(node: node, responder: responder)
        locks = LockManager(node: node) { [responder] in responder.sender(of: CallID($0)) }
        observations = ObserveService(locks: locks, responder: responder)
        node.nameClients { [unowned self] in clientName(of: $0) }
        node.nameConnections { [unowned self] in connectionName(of: $0) }
    }

    /// Number of calls of the Lock and Election services whose requests are in memory.
    package var lockCallCount: Int { locks.callCount }

    // MARK: Calls

    package func unaryCall(_ call: CallID, method: MethodIndex, message: RawSpan) {
        guard let method = EtcdMethod(rawValue: method.rawValue) else {
            unreachable("all methods are registered")
        }
        guard isServed(call, method, message) else { return fail(call, .notSupportedForLearner) }
        guard countClient(of: call, isStream: false) else { return }
        let readable = isReadable(message, of: call) ? message : RawSpan()
        journal.begin(call, method, readable, now: transports[call].arrivalNanoseconds)
        guard beginRecord(of: call, method, message) else { return }
        guard node.hasLeader || admitWithoutLeader(call, byteCount: message.byteCount) else {
            return fail(call, .noLeader)
        }
        if !isEarly(call, method, message) { execute(method, message, call) }
    }

    /// Begins the audit record of a call with a single request. If the log accepts none, it rejects the call and
    /// returns false.
    private func beginRecord(of call: CallID, _ method: EtcdMethod, _ message: RawSpan) -> Bool {
        guard let audit else { return true }
        let isAccepted = audit.acceptsRequests
        if isAccepted { audit.begin(call, method, message) } else { fail(call, AuditTrail.unavailable) }
        return isAccepted
    }

    /// Counts the memory of a call that arrives while there is no leader, and returns whether the call is served.
    private func admitWithoutLeader(_ call: CallID, byteCount: Int) -> Bool {
        !responder.requiresLeader(call) && leaderless.admit(byteCount: byteCount, now: node.now)
    }

    func execute(_ method: EtcdMethod, _ message: RawSpan, _ call: CallID) {
        do throws(EtcdError) {
            try countIfUnadmitted(call, method, message)
            try dispatch(method, message, RequestToken(call))
            executeLockEffects()
        } catch {
            fail(call, error)
        }
    }

    private func countIfUnadmitted(_ call: CallID, _ method: EtcdMethod, _ message: RawSpan) throws(EtcdError) {
        try unadmitted.add(call, method, byteCount: message.byteCount, isFromStranger: !permitsLargeMessage(on: call))
    }

    /// Returns true if a message must wait until this member knows the call's token. It is then executed later.
    private func isEarly(_ call: CallID, _ method: EtcdMethod, _ message: RawSpan) -> Bool {
        // Authenticate ignores the token. A substitute must fail with the token's error, on which clients retry.
        guard node.applier.auth.isEnabled, method != .authenticate, !CallLimits.isSubstitute(message),
            let index = responder.missingEntry(of: call)
        else { return false }
        return earlyMessages.add(
            EarlyMessages.Message(
                call: call, method: method, bytes: Bytes(copying: message), index: index,
                deadline: node.now + node.settings.requestTimeoutNanoseconds))
    }

    /// Executes waiting messages whose tokens are known now, and messages whose deadline has passed. The latter fail.
    private func executeEarlyMessages() {
        // One at a time, because executing a message can end other calls.
        executeForOneTurn(next: { earlyMessages.takeReady(appliedIndex: node.appliedIndex, now: node.now) }) {
            message in
            // The entry after the one in the token can create the token, too.
            if message.deadline > node.now, unsafe isEarly(message.call, message.method, message.bytes.span.bytes) {
                return
            }
            guard let stream = stream(message.call) else {
                return unsafe execute(message.method, message.bytes.span.bytes, message.call)
            }
            unsafe deliver(message.method, message.bytes.span.bytes, message.call, stream)
        }
    }

    /// Executes the ready requests of a queue, until none is left or a limit of the turn is reached.
    func executeForOneTurn<Request>(next: () -> Request?, _ execute: (Request) -> Void) {
        // Most ticks have no ready request, and need not read the clock.
        guard let first = next() else { return }
        let end = transports.grpc.clockNanoseconds + settings.queueTurnNanoseconds
        execute(first)
        for _ in 1..<Self.maxQueueTurnCount {
            guard transports.grpc.clockNanoseconds < end, let request = next() else { return }
            execute(request)
        }
    }

    /// Returns true if this member may serve a call. A learner only serves requests that need no other member (etcd
    /// v3.6 `server/etcdserver/api/v3rpc/interceptor.go`).
    private func isServed(_ call: CallID, _ method: EtcdMethod, _ message: RawSpan) -> Bool {
        guard node.isLearner else { return true }
        switch method {
        case .status, .snapshot: return true
        // An unreadable or malformed request is rejected later with its own error.
        case .range where !isReadable(message, of: call): return true
        case .range: return (try? decoder.decode(RangeRequest.self, message))?.serializable ?? true
        default: return false
        }
    }

    /// Counts a call by its client's version. If the version is not valid UTF-8, it rejects the call and returns false.
    private func countClient(of call: CallID, isStream: Bool) -> Bool {
        var isValid = true
        transports[call].withMetadata(call, "client-api-version") { version in
            if let version {
                isValid = clientVersions.count(version, isStream: isStream)
            } else {
                clientVersions.countUnknown(isStream: isStream)
            }
        }
        if !isValid { fail(call, .invalidClientAPIVersion) }
        return isValid
    }

    /// Sends the node's response to a request. The renewal service and the lock manager process the responses to their
    /// own requests.
    package func respond(to token: RequestToken, _ result: Result<EncodedResponse, EtcdError>) {
        if case .lock = token.requester {
            locks.responseReceived(token, result)
            executeLockEffects()
            return
        }
        if case .renewal = token.requester {
            if let call = renewals.complete(token, result) { send(on: call) }
            return
        }
        let call = CallID(token)
        if case .success = result { assertAlways(stream(call) == nil, "a stream fetches its messages") }
        switch result {
        // The node has charged its own responses, but not those of the lock manager.
        case .success(let response) where node.responses.isLarge(byteCount: response.body.count, token):
            node.responses.respond(token, response)
        case .success(let response):
            if let stats = statsIfSlow(call, response) { settings.reportRequest(stats) }
            release(call, .success(response.revision))
            responder.respond(to: call, response)
        case .failure(let error): fail(call, error)
        }
    }

    /// Sends a response that is charged to the budget.
    package func respond(to token: RequestToken, _ response: LargeResponse) {
        let call = CallID(token)
        if var stats = statsIfSlow(call, response.outline) {
            stats.responseByteCount += response.body.count - response.outline.body.count
            settings.reportRequest(stats)
        }
        release(call, .success(response.outline.revision))
        responder.respond(to: call, response)
    }

    /// Ends a call whose client does not read, and drops its unsent messages.
    package func discardResponses(_ token: RequestToken) {
        let call = CallID(token)
        if stream(call) != nil { fail(call, .unreadResponses) }
        transports[call].discard(call)
    }

    /// Ends any call with an error.
    func fail(_ call: CallID, _ error: EtcdError) {
        if let stats = statsIfSlow(call, nil) { settings.reportRequest(stats) }
        release(call, .failure(error))
        transports[call].fail(call, error)
    }

    /// Handles a client that disconnected or cancelled its call. A proposed request is still applied.
    package func callEnded(_ call: CallID) { release(call, .failure(.callCanceled)) }

    /// Releases all state of a call. Every end of a call passes through this function, while the transport still knows
    /// the call's method.
    ///
    /// - Parameter outcome: The revision of the response, or the error.
    private func release(_ call: CallID, _ outcome: Result<Int64, EtcdError>) {
        leaders.remove(call)
        if !Canary.earlyMessagesOutliveCalls.isChosen || outcome == .failure(.callCanceled) {
            earlyMessages.remove(call)
        }
        stream(call)?.ended(call)
        locks.cancel(RequestToken(call))
        if case .failure = outcome { node.cancel(RequestToken(call)) }
        node.users.release(RequestToken(call))
        admission.end(call)
        unadmitted.end(call)
        audit?.end(call, outcome)
        responder.release(call)
    }

    /// Returns the statistics of a request that took longer than `reportedRequestNanoseconds`. Must run before the
    /// response is sent, which ends the call.
    ///
    /// - Parameter response: The response; nil for an error.
    private func statsIfSlow(_ call: CallID, _ response: EncodedResponse?) -> RequestStats? {
        guard let start = journal.start(call), case let now = transports.grpc.clockNanoseconds,
            now > start, now - start > settings.reportedRequestNanoseconds
        else { return nil }
        return journal.stats(
            call, peer: transports[call].peer(call) ?? "", now: now, response: response?.body,
            headerByteCount: response.map { responder.headerBytes(revision: $0.revision).count } ?? 0)
    }

    /// Returns the text of a unary call's request for the log, or an empty text if the token belongs to another kind of
    /// request.
    package func requestText(of token: RequestToken) -> String {
        guard token.requester == .call, case let call = CallID(token), journal.start(call) != nil else { return "" }
        return journal.text(call)
    }

    /// Executes the pending effects of the lock manager.
    private func executeLockEffects() {
        while case let effects = locks.takeEffects(), !effects.isEmpty {
            for effect in effects {
                switch effect {
                case .respond(let caller, let result): respond(to: caller, result)
                // `streamReady` can cause further effects.
                case .streamReady(let caller): streamReady(caller)
                }
            }
        }
    }

    // MARK: Streams

    /// Executes messages that waited, and ends the streams that require a leader if there has been none for too long.
    package func tick() {
        executeEarlyMessages()
        executeWaitingRequests()
        leaders.tick(now: node.now, hasLeader: node.hasLeader)
        executeForOneTurn(next: { leaders.nextExpired() }) { call in fail(call, .noLeader) }
    }

    /// Time of the next call of `tick` that is necessary, in nanoseconds of the monotonic clock.
    package var nextDeadline: UInt64 {
        min(
            admission.nextDeadline, leaders.nextDeadline,
            earlyMessages.nextDeadline(appliedIndex: node.appliedIndex))
    }

    /// Ends the endless streams and the pending lock requests, because the member is shutting down. Their clients
    /// reconnect to other members.
    ///
    /// - Parameter keepingRenewals: Whether the lease keep-alive streams continue.
    package func endStreams(keepingRenewals: Bool = false) {
        for call in transports.openCalls {
            guard let method = method(of: call), method.isEndless else { continue }
            if !keepingRenewals || method != .leaseKeepAlive { fail(call, .stopped) }
        }
        locks.endAll(.stopped)
        executeLockEffects()
    }

    /// Ends all calls, because the node responds no more. Other members can still apply a write that it has proposed.
    package func endCalls() {
        for call in transports.openCalls where method(of: call) != nil { fail(call, .stopped) }
    }

    /// Releases the cost of a range that waits for other ranges.
    package func rangeWaits(_ token: RequestToken) {
        if token.requester == .call { admission.releaseEstimate(of: CallID(token)) }
    }

    /// Sends the next message of a stream, if the client can receive it.
    package func streamReady(_ token: RequestToken) {
        if case .lock = token.requester {
            locks.streamReady(token)
            executeLockEffects()
            return
        }
        send(on: CallID(token))
    }

    /// Starts to send a snapshot that the node opened, unless the client has disconnected.
    package func snapshotOpened(_ token: RequestToken, _ snapshot: StoreSnapshot) {
        let call = CallID(token)
        guard stream(call) != nil else { return }
        snapshots.opened(call, snapshot)
        send(on: call)
    }

    /// Continues a snapshot with the next chunk, which the node has read.
    package func snapshotRead(_ token: RequestToken, _ result: Result<SnapshotChunk, EtcdError>) {
        let call = CallID(token)
        guard stream(call) != nil else { return }
        switch result {
        case .success(let chunk):
            snapshots.received(chunk, call)
            send(on: call)
        case .failure(let error): fail(call, error)
        }
    }

    package func serverStreamCall(_ call: CallID, method: MethodIndex, message: RawSpan) {
        guard let stream = stream(call), let method = EtcdMethod(rawValue: method.rawValue),
            admit(call, method, message)
        else { return }
        do throws(EtcdError) {
            try countIfUnadmitted(call, method, message)
        } catch {
            return fail(call, error)
        }
        stream.opened(call)
        if !isEarly(call, method, message) { deliver(method, message, call, stream) }
    }

    package func streamOpened(_ call: CallID, method: MethodIndex) {
        guard let stream = stream(call), let method = EtcdMethod(rawValue: method.rawValue),
            admit(call, method, RawSpan())
        else { return }
        stream.opened(call)
    }

    package func streamMessage(_ call: CallID, message: RawSpan) {
        guard let stream = stream(call), let method = method(of: call) else { return }
        if isEarly(call, method, message) { updateReads(call, stream) } else { deliver(method, message, call, stream) }
    }

    package func streamHalfClosed(_ call: CallID) {
        if let stream = stream(call) { update(call, stream, to: stream.requestsEnded(call, error: nil)) }
    }

    package func sendCompleted(_ call: CallID) {
        send(on: call)
        executeLockEffects()
    }

    private func deliver(_ method: EtcdMethod, _ message: RawSpan, _ call: CallID, _ stream: any StreamService) {
        if let audit, !audit.acceptsRequests { return fail(call, AuditTrail.unavailable) }
        responder.repeatTrustIfEarly(call)
        do throws(EtcdError) {
            if message.byteCount > CallLimits.maxUncheckedByteCount {
                try node.check(.largeMessage, responder.sender(of: call))
            }
            try stream.received(message, call)
            audit?.streamReceived(call, method, message, nil)
            updateReads(call, stream)
        } catch {
            audit?.streamReceived(call, method, message, error)
            if stream === watches { failedWatchStreamCount &+= 1 }
            if stream === renewals { failedRenewalStreamCount &+= 1 }
            update(call, stream, to: stream.requestsEnded(call, error: error))
        }
    }

    /// Sends the next message of a stream, if there is one and the transport accepts it.
    private func send(on call: CallID) {
        guard let stream = stream(call), transports[call].canSend(call) else { return }
        audit?.end(call, .success(node.mvcc.currentRevision))
        update(call, stream, to: stream.sendNext(call))
    }

    private func update(_ call: CallID, _ stream: any StreamService, to state: StreamState) {
        switch state {
        case .open: updateReads(call, stream)
        case .complete: finish(call)
        case .failed(let error): fail(call, error)
        }
    }

    /// Pauses or resumes the client's messages. While a message waits for its token, neither a later message nor the
    /// end of the messages may overtake it.
    private func updateReads(_ call: CallID, _ stream: any StreamService) {
        guard method(of: call)?.kind == .bidirectional else { return }
        if stream.acceptsMessage(call), !earlyMessages.contains(call) {
            transports[call].resumeReads(call)
        } else {
            transports[call].pauseReads(call)
        }
    }

    /// Ends a stream successfully after its last message.
    private func finish(_ call: CallID) {
        release(call, .success(node.mvcc.currentRevision))
        transports[call].finish(call)
    }

    /// Registers a new stream. Rejects it and returns false if this member cannot serve it.
    private func admit(_ call: CallID, _ method: EtcdMethod, _ message: RawSpan) -> Bool {
        guard isServed(call, method, message) else {
            fail(call, .notSupportedForLearner)
            return false
        }
        guard countClient(of: call, isStream: true) else { return false }
        guard method.kind == .bidirectional || beginRecord(of: call, method, message) else { return false }
        guard node.hasLeader || admitWithoutLeader(call, byteCount: message.byteCount) else {
            fail(call, .noLeader)
            return false
        }
        if responder.requiresLeader(call) { leaders.add(call) }
        responder.trustIfUser(call)
        return true
    }

    /// Returns the method of a call, or nil if the call has ended.
    private func method(of call: CallID) -> EtcdMethod? {
        transports[call].method(of: call).flatMap { EtcdMethod(rawValue: $0.rawValue) }
    }

    /// Returns the service of a stream, or nil if the call is not a stream or has ended.
    private func stream(_ call: CallID) -> (any StreamService)? {
        switch method(of: call) {
        case .rangeStream: return rangeStreams
        case .watch: return watches
        case .leaseKeepAlive: return renewals
        case .snapshot: return snapshots
        case .observe: return observations
        default: return nil
        }
    }
}

/// The state of the services at one moment, for metrics. The shell cannot change the services through it.
package struct ServicesStatus {
    /// Estimated cost in bytes of the KV requests in progress.
    package let runningCost: Int
    /// Number of KV requests that wait for capacity.
    package let waitingCount: Int
    /// Total number of requests that were rejected for overload.
    package let rejectedCount: Int
    package let clientVersions: [ClientVersionCounts.Version]
    /// Number of watch and lease keep-alive streams that ended because of an invalid request.
    package let failedWatchStreamCount: UInt64
    package let failedRenewalStreamCount: UInt64
}

internal import ClientAPI
internal import Environment
internal import EtcdMessages
internal import HTTPMessages
internal import Node
internal import Primitives
internal import Raft
internal import RaftStorage
internal import Replica
internal import SimulatedPlatform

/// A follower that forwards its clients' renewals, while the leader's first peer URL has one fault after another.
///
/// Raft's streams are open and keep working. Times are in milliseconds. The rules:
/// * Once the fault has ended, or its errors have revealed a working URL, each renewal succeeds soon.
/// * This also holds beside a client with thousands of renewals, whose leases may be missing, and beside
///   many clients that never pause.
/// * A request that is only slow is not repeated.
/// * The number of connections is limited, and none outlasts its client for long.
/// * As in etcd, an outdated URL decides only after an error of the first, and rare errors divert no other requests.
/// * Soon after its last failure, requests begin at the first URL again.
final class ForwardingSimulation {
    /// A request of the follower, or the trial of a detour.
    private struct Exchange {
        let request: PeerRequest
        let isTrial: Bool
        let startTime: Int
        var attempts: PeerAttempts
        /// Whether the first URL has failed or has dropped the request.
        var hasFailed = false
        /// The first time at which the request's client had gone.
        var abandonedTime: Int?
    }

    private enum Event {
        case message(RaftMessage)
        case request(exchange: UInt64)
        case timeout(exchange: UInt64)
        case result(exchange: UInt64, Result<PeerResponse, PeerRequestError>)
    }

    private static let round = 10
    /// Ten loss probes and a trial per second, until their timeouts.
    private static let maxExchangeCount = PeerRequest.maxForwardedCount + 110

    var trace = SimulationTrace()
    private let settings: ForwardingRun.Settings
    private var entropy: SeededEntropy
    private let clock = SimulatedClock(unixNanoseconds: 1_700_000_000_000_000_000)
    private var members: [SimulatedMember] = []
    private var now = 0
    private var events: [Int: [Event]] = [:]
    /// By twice the number of the request, plus one for a trial.
    private var exchanges: [UInt64: Exchange] = [:]
    private var detour = PeerDetour()
    private var clients = RenewingClients()
    private var fault: (kind: URLFault, endTime: Int)?
    /// The time from which new renewals must succeed.
    private var servedTime = 0
    /// The latest end of a fault, or of a request with a failed attempt.
    private var failureTime = 0

    private var leader: SimulatedMember { members[members[0].node.state.raft.role == .leader ? 0 : 1] }
    private var follower: SimulatedMember { members[members[0].node.state.raft.role == .leader ? 1 : 0] }
    /// A second until a loss probe or a trial, and the time to send all waiting requests. At a distant leader, the
    /// trial, a last diverted attempt, the wait for the window and the renewal itself take five round trips. The
    /// leader needs a read index for a missing lease, so two of these steps then take twice as long.
    private var maxWait: Int {
        max(2500, 1500 + (settings.missingLeaseCount > 0 ? 14 : 10) * settings.delayMilliseconds)
    }
    /// The leases with higher IDs do not exist.
    private var leaseCount: Int { settings.clientCount + max(0, settings.greedyCallCount - settings.missingLeaseCount) }
    private var workingURLCount: Int { max(1, settings.urlCount - settings.outdatedURLCount) }

    init(seed: UInt64, settings: ForwardingRun.Settings) throws(SimulationFailure) {
        self.settings = settings
        entropy = SeededEntropy(seed: ~seed)
        let initial = ["a", "b"].map { name in
            InitialMember(name: name, peerURLs: (1...max(1, settings.urlCount)).map { "http://\(name):\($0)" })
        }
        for member in initial {
            var node = NodeSettings(dataDirectory: "/data")
            (node.name, node.peerURLs, node.clusterStart) = (member.name, member.peerURLs, .newCluster(initial))
            node.logSettings.segmentByteCount = 500_000
            do throws(NodeError) {
                members.append(try SimulatedMember(disk: SimulatedDisk(), clock: clock, settings: node))
            } catch {
                throw SimulationFailure("a member does not start: \(error)")
            }
        }
    }

    func run() throws(SimulationFailure) -> RunOutcome {
        defer { for member in members { member.close() } }
        var faultCounts: [String: Int] = [:]
        do throws(SimulationFailure) {
            try grantLeases()
            let kinds = zip(URLFault.allCases, settings.faultWeights).flatMap { repeatElement($0, count: max(0, $1)) }
            for _ in 0..<settings.faultCount where !kinds.isEmpty {
                let kind = kinds[entropy.below(kinds.count)]
                faultCounts[kind.rawValue, default: 0] += 1
                try inject(kind)
            }
        } catch var failure {
            failure.trace = trace.lines
            throw failure
        }
        return RunOutcome(
            traceHash: trace.hash, virtualNanoseconds: clock.monotonicNanoseconds(), leastNanoseconds: 0,
            operationCount: clients.callCount, faultCounts: faultCounts, counts: [:])
    }

    private func grantLeases() throws(SimulationFailure) {
        while !members.allSatisfy(\.isReady) {
            guard now < 60_000 else { throw SimulationFailure("the members do not become ready") }
            try advance(Self.round)
        }
        for index in 0..<leaseCount {
            var request = LeaseGrantRequest()
            (request.id, request.ttl) = (Int64(index + 1), 3600)
            leader.call(.leaseGrant, request, CallNumber(rawValue: UInt64(index)))
            if index % 100 == 99 { try advance(4 * settings.delayMilliseconds) }
        }
        try advance(1000)
        clients = RenewingClients(settings, now: now)
        try advance(entropy.below(2000))
    }

    private func inject(_ kind: URLFault) throws(SimulationFailure) {
        let duration = [200, 1500, 4000, 8000, 16_000][entropy.below(kind == .stall ? 3 : 5)]
        (fault, servedTime) = ((kind, now + duration), now + duration + Self.round)
        let patience = settings.patienceMilliseconds
        if workingURLCount > 1, let time = kind.failureTime, patience == 0 || time < patience {
            servedTime = min(servedTime, now + time + 1000)
        }
        trace.add("fault", "\(now): \(kind.rawValue) for \(duration) ms")
        try advance(duration)
        (fault, failureTime) = (nil, now)
        // Dropped requests have timed out before the next fault.
        try advance(8000)
    }

    // MARK: Events

    private func advance(_ duration: Int) throws(SimulationFailure) {
        for _ in 0..<duration / Self.round {
            now += Self.round
            clock.advance(nanoseconds: UInt64(Self.round) * 1_000_000)
            for member in members { member.tick() }
            for event in events.removeValue(forKey: now / Self.round) ?? [] { try handle(event) }
            try clients.step(follower, now: now, servedTime: servedTime, maxWait: maxWait)
            for member in members { try collect(member) }
            if now.isMultiple(of: 100) { try checkConnections() }
            trace.add("round", [UInt64(now), UInt64(exchanges.count)], "\(now): \(exchanges.count) requests")
        }
    }

    private func schedule(_ event: Event, after delay: Int) {
        events[(now + max(Self.round, delay)) / Self.round, default: []].append(event)
    }

    private func handle(_ event: Event) throws(SimulationFailure) {
        switch event {
        case .message(let message):
            members.first { $0.node.memberID.rawValue == message.to }?.handle(.peer(.messages([message], byteCount: 0)))
        case .request(let key):
            guard let kind = exchanges[key]?.request.kind else { return }
            leader.receive(kind.httpRequest(clusterID: leader.node.clusterID), key)
        case .timeout(let key):
            exchanges[key]?.attempts.timedOut(now: clock.monotonicNanoseconds())
            try proceed(key)
        case .result(let key, let result):
            exchanges[key]?.attempts.completed(result, &detour, now: clock.monotonicNanoseconds())
            try proceed(key)
        }
    }

    private func collect(_ member: SimulatedMember) throws(SimulationFailure) {
        while let actor = member.runnableActors.first { member.run(actor) }
        if let error = member.stopError { throw SimulationFailure("a member has stopped: \(error)") }
        let outgoing = member.takeOutgoing()
        for message in outgoing.messages { schedule(.message(message), after: settings.delayMilliseconds) }
        for request in outgoing.requests { try send(request, from: member) }
        for number in outgoing.cancelledRequests {
            guard let exchange = exchanges.removeValue(forKey: 2 * number) else { continue }
            if !exchange.hasFailed, isAwaited(exchange) { throw SimulationFailure("a slow request is repeated") }
        }
        for (key, response) in member.takePeerResponses() {
            guard let kind = exchanges[key]?.request.kind else { continue }
            let stall = fault.map { $0.kind == .stall ? $0.endTime - now : 0 } ?? 0
            let result = kind.result(status: response.status, body: response.body)
            schedule(.result(exchange: key, result), after: stall + settings.delayMilliseconds)
        }
    }

    // MARK: Requests

    private func send(_ request: PeerRequest, from member: SimulatedMember) throws(SimulationFailure) {
        guard case .renewLease = request.kind else {
            let response = PeerResponse.version(server: "3.6.14", cluster: "3.6.0")
            return member.handle(.peer(.responded(request.number, .success(response))))
        }
        let time = clock.monotonicNanoseconds()
        if fault?.kind == .rareGatewayErrors, detour.route(now: time) != .direct {
            throw SimulationFailure("rare errors have diverted a request")
        }
        // A trial needs a request, so it can follow a pause of all clients.
        if fault == nil, now > failureTime + RenewingClients.interval + maxWait, detour.route(now: time) != .direct {
            throw SimulationFailure("a request is diverted \(now - failureTime) ms after the last failure")
        }
        for route in (detour.takeTrial(now: time) ? [.trial] : []) + [detour.route(now: time)] {
            let key = 2 * request.number + (route == .trial ? 1 : 0)
            exchanges[key] = Exchange(
                request: request, isTrial: route == .trial, startTime: now,
                attempts: PeerAttempts(request, at: PeerEndpoints(request.peerURLs), route: route, now: time))
            try proceed(key)
        }
    }

    /// Sends a request to its next URL, or ends it.
    private func proceed(_ key: UInt64) throws(SimulationFailure) {
        guard let exchange = exchanges[key] else { return }
        guard let port = exchange.attempts.endpoint?.authority.last?.wholeNumberValue else {
            exchanges[key] = nil
            if exchange.hasFailed { failureTime = now }
            if case .failure(.rejected(404, _)) = exchange.attempts.result,
                case .renewLease(let id) = exchange.request.kind, id.rawValue <= leaseCount,
                !exchange.hasFailed || fault?.kind == .droppedRequests
            {
                throw SimulationFailure("a lease is reported as missing without an error of the first URL")
            }
            if !exchange.isTrial {
                follower.handle(.peer(.responded(exchange.request.number, exchange.attempts.result)))
            }
            return
        }
        let delay = settings.delayMilliseconds
        guard port <= workingURLCount else {
            let rejection = PeerRequestError.rejected(status: 404, text: "lease not found")
            return schedule(.result(exchange: key, .failure(rejection)), after: 2 * delay)
        }
        switch port == 1 ? fault?.kind : nil {
        case nil, .stall: schedule(.request(exchange: key), after: delay)
        case .someDroppedRequests where entropy.below(2) == 0, .rareGatewayErrors where entropy.below(50) > 0:
            schedule(.request(exchange: key), after: delay)
        case .gatewayErrors, .rareGatewayErrors: fail(key, .rejected(status: 503, text: "no server"), after: 2 * delay)
        case .refusal: fail(key, .unreachable("connection refused"), after: 2 * delay)
        case .droppedDials: fail(key, .unreachable("i/o timeout"), after: 2000)
        case .droppedRequests, .someDroppedRequests:
            exchanges[key]?.hasFailed = true
            schedule(.timeout(exchange: key), after: 5000)
        }
    }

    private func fail(_ key: UInt64, _ error: PeerRequestError, after delay: Int) {
        exchanges[key]?.hasFailed = true
        schedule(.result(exchange: key, .failure(error)), after: delay)
    }

    private func isAwaited(_ exchange: Exchange) -> Bool {
        guard case .renewLease(let id) = exchange.request.kind else { unreachable("only renewals are exchanges") }
        return clients.isWaiting(for: id, since: exchange.startTime)
    }

    private func checkConnections() throws(SimulationFailure) {
        guard exchanges.count <= Self.maxExchangeCount else {
            throw SimulationFailure("the follower has \(exchanges.count) requests at the leader")
        }
        for (key, exchange) in exchanges where !exchange.isTrial && exchange.abandonedTime == nil {
            if !isAwaited(exchange) { exchanges[key]?.abandonedTime = now }
        }
        let count = exchanges.values.count { now - ($0.abandonedTime ?? now) > 1200 }
        guard count == 0 else { throw SimulationFailure("\(count) requests outlast their clients") }
    }
}

package import HTTPMessages
package import Node
internal import Primitives

/// The attempts of one `PeerRequest` at the URLs of a member.
///
/// As in etcd, the first URL with a conclusive response decides (v3.6 `server/etcdserver/v3_server.go`, `LeaseRenew`).
/// Times are in nanoseconds of the monotonic clock.
package struct PeerAttempts: Sendable {
    private let kind: PeerRequest.Kind
    private let isLeaseKnown: Bool
    private let route: PeerDetour.Route
    private let first: HTTPEndpoint?
    /// The endpoint of the next attempt; nil if the request has ended.
    package private(set) var endpoint: HTTPEndpoint?
    /// The endpoints after that one. They share their memory, because a member can have any number of them.
    private var remaining: ArraySlice<HTTPEndpoint>
    private let startTime: UInt64
    /// The end of the latest failed attempt.
    private var failureTime: UInt64?
    private var hasTimedOut = false
    /// The result of the latest attempt, and of the request once `endpoint` is nil.
    package private(set) var result = Result<PeerResponse, PeerRequestError>.failure(
        .unreachable("the peer has no URL"))

    /// - Parameter route: A detour is ignored unless its endpoint is one of `endpoints`.
    package init(_ request: PeerRequest, at endpoints: PeerEndpoints, route: PeerDetour.Route, now: UInt64) {
        (kind, isLeaseKnown) = (request.kind, request.isLeaseKnown)
        (self.route, first, startTime) = (route, endpoints.all.first, now)
        remaining = route == .trial ? endpoints.all.prefix(1) : endpoints.all[...]
        if case .detour(let detour) = route, remaining.contains(detour) {
            endpoint = detour
        } else {
            endpoint = remaining.popFirst()
        }
    }

    /// Selects the next endpoint, and returns that of the attempt that has ended.
    private mutating func advance() -> HTTPEndpoint {
        guard let ended = endpoint else { unreachable("an ended request makes no attempt") }
        remaining = remaining.drop { route == .detour($0) }
        endpoint = remaining.popFirst()
        return ended
    }

    /// Whether the next attempt may use an open connection. A firewall can admit these and drop all new ones.
    package var reusesConnection: Bool { kind.isRepeatable && route != .trial }

    /// Handles the timeout of the response at `endpoint`.
    ///
    /// From now on, only a success counts. etcd would still wait here, and so would not ask an outdated URL, whose
    /// server knows none of the leases.
    package mutating func timedOut(now: UInt64) {
        _ = advance()
        (result, failureTime) = (.failure(.unreachable("i/o timeout")), now)
        hasTimedOut = !Canary.rejectionOverridesTimeout.isChosen
    }

    /// Handles the result of the attempt at `endpoint`, and updates the member's detour.
    package mutating func completed(
        _ result: Result<PeerResponse, PeerRequestError>, _ detour: inout PeerDetour, now: UInt64
    ) {
        let endpoint = advance()
        if case .failure = result, hasTimedOut { return failureTime = now }
        if route == .detour(endpoint), endpoint != first, suggestsOutdatedURL(result) {
            // etcd would ask the earlier URLs first.
            return self.result = .failure(.unreachable("the peer URL may be outdated"))
        }
        self.result = result
        guard isConclusive(result) else { return failureTime = now }
        self.endpoint = nil
        if endpoint == first {
            return detour.firstURLResponded(endsDetour: route != .direct && !Canary.detoursNeverEnd.isChosen, now: now)
        }
        guard let failureTime, !suggestsOutdatedURL(result) else { return }
        detour.responded(at: endpoint, wastedNanoseconds: failureTime - startTime, now: now)
    }

    /// Whether a result denies a lease that this member knows, as the server of another cluster would.
    private func suggestsOutdatedURL(_ result: Result<PeerResponse, PeerRequestError>) -> Bool {
        guard case .failure(.rejected(404, _)) = result else { return false }
        return isLeaseKnown && !Canary.rejectionsBeginDetours.isChosen
    }

    /// Whether a result concerns the request itself. Other ones can come from a proxy.
    private func isConclusive(_ result: Result<PeerResponse, PeerRequestError>) -> Bool {
        switch (result, kind) {
        case (.success, _): true
        // The member itself is busy. The core repeats the request soon, whereas the next URL may be silent.
        case (.failure(.rejected(503, PeerAPI.overloadText)), _): true
        case (.failure(.rejected(404, _)), .renewLease), (.failure(.rejected(404, _)), .leaseTimeToLive): true
        case (.failure(.rejected(let status, _)), .promote): status == 404 || status == 412
        case (.failure, _): false
        }
    }
}

/// The URL that replaces a member's first one while too many requests wait for that to fail.
///
/// etcd always begins at the first URL, but has no limit of requests or connections. The other URLs can be slow or
/// outdated, so only these limits justify a detour.
///
/// This is a circuit breaker (Nygard, 2007): once per interval, a copy of a request goes to the first URL, and a
/// response from there ends the detour. So does a pause of the requests. Times are in nanoseconds of the monotonic
/// clock.
package struct PeerDetour: Sendable {
    /// The beginning of a request.
    package enum Route: Equatable, Sendable {
        /// The first URL, without a detour.
        case direct
        /// Only the first URL, although it has failed. No client waits for the result.
        case trial
        case detour(HTTPEndpoint)
    }

    /// The requests that have ended in one interval.
    private struct Counts {
        var startTime: UInt64 = 0
        var directCount = 0
        /// The requests that another URL has served, and the total time of their failed attempts.
        var divertedCount = 0
        var wastedNanoseconds: UInt64 = 0
    }

    private struct Current {
        let endpoint: HTTPEndpoint
        var trialTime: UInt64
        var endTime: UInt64
    }

    static let intervalNanoseconds: UInt64 = 1_000_000_000
    /// Time after which a detour without a trial ends. A fault synchronizes the clients, which then pause together.
    private static let maxPauseNanoseconds = 10 * intervalNanoseconds
    /// Average number of failing attempts from which a detour begins. A member can always open about as many
    /// connections.
    static let maxFailingCount: UInt64 = 32

    private var current: Current?
    private var counts = Counts()

    package init() {}

    /// Returns the route of a new request.
    package func route(now: UInt64) -> Route {
        guard let current, now < current.endTime else { return .direct }
        return .detour(current.endpoint)
    }

    /// Returns whether a trial must begin now, and then continues the detour.
    package mutating func takeTrial(now: UInt64) -> Bool {
        guard let old = current, now >= old.trialTime, now < old.endTime else { return false }
        current?.trialTime = now + Self.intervalNanoseconds
        current?.endTime = now + Self.maxPauseNanoseconds
        return true
    }

    fileprivate mutating func firstURLResponded(endsDetour: Bool, now: UInt64) {
        if endsDetour { self = PeerDetour() }
        advance(to: now)
        counts.directCount += 1
    }

    /// Counts a request that another URL has served. A detour begins if a fifth of the requests need it, and if they
    /// occupy many connections.
    fileprivate mutating func responded(at endpoint: HTTPEndpoint, wastedNanoseconds: UInt64, now: UInt64) {
        advance(to: now)
        counts.divertedCount += 1
        counts.wastedNanoseconds += wastedNanoseconds
        let isNeeded =
            4 * counts.divertedCount >= counts.directCount
            && counts.wastedNanoseconds >= Self.maxFailingCount * Self.intervalNanoseconds
        guard isNeeded || Canary.rareErrorsBeginDetours.isChosen, route(now: now) != .detour(endpoint) else { return }
        reached(.peerDetourBegan)
        current = Current(
            endpoint: endpoint, trialTime: now + Self.intervalNanoseconds, endTime: now + Self.maxPauseNanoseconds)
    }

    private mutating func advance(to now: UInt64) {
        if now >= counts.startTime + Self.intervalNanoseconds { counts = Counts(startTime: now) }
    }
}

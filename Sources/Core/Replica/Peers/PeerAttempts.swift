package import HTTPMessages
package import Node
internal import Primitives

/// The attempts of one `PeerRequest` at the URLs of a member.
///
/// As in etcd, the first URL with a conclusive response decides (v3.6 `server/etcdserver/v3_server.go`, `LeaseRenew`).
package struct PeerAttempts: Sendable {
    private let kind: PeerRequest.Kind
    private let route: PeerDetour.Route
    private let first: HTTPEndpoint?
    private var remaining: ArraySlice<HTTPEndpoint>
    private let startTime: UInt64
    private var hasFailed = false
    /// The result of the latest attempt, and of the request once `endpoint` is nil.
    package private(set) var result = Result<PeerResponse, PeerRequestError>.failure(
        .unreachable("the peer has no URL"))

    /// - Parameters:
    ///   - route: A detour is ignored unless its endpoint is one of the request's.
    ///   - now: Monotonic time in nanoseconds.
    package init(_ request: PeerRequest, route: PeerDetour.Route, now: UInt64) {
        let all = request.peerURLs.compactMap { HTTPEndpoint($0) }
        (kind, self.route, first, startTime) = (request.kind, route, all.first, now)
        let order = all.filter { route == .detour($0) } + all.filter { route != .detour($0) }
        remaining = route == .trial ? order.prefix(1) : order[...]
    }

    /// The endpoint of the next attempt; nil if the request has ended.
    package var endpoint: HTTPEndpoint? { remaining.first }

    /// Whether the next attempt may use an open connection. A firewall can admit these and drop all new ones.
    package var reusesConnection: Bool { kind.isRepeatable && route != .trial }

    /// Handles the result of the attempt at `endpoint`, and updates the member's detour.
    ///
    /// An outdated URL can lead to a server that knows none of the leases. A rejection therefore begins a detour only
    /// if the first URL has been silent for long, which would block the core's other requests.
    ///
    /// - Parameter now: Monotonic time in nanoseconds.
    package mutating func completed(
        _ result: Result<PeerResponse, PeerRequestError>, _ detour: inout PeerDetour, now: UInt64
    ) {
        guard let endpoint = remaining.popFirst() else { unreachable("an attempt has an endpoint") }
        self.result = result
        switch result {
        case .success: if hasFailed { detour.begin(to: endpoint, now: now) }
        case .failure(.rejected(let status, _)) where isConclusive(status):
            let isSilent = detour.firstResponseTime <= startTime && now >= startTime + PeerDetour.intervalNanoseconds
            if hasFailed, isSilent { detour.begin(to: endpoint, now: now) }
        // The member itself is busy. The core repeats the request soon, whereas the next URL may be silent.
        case .failure(.rejected(503, PeerAPI.overloadText)): break
        case .failure:
            hasFailed = true
            return
        }
        remaining = []
        guard endpoint == first else { return }
        if route != .direct { detour = PeerDetour() }
        detour.firstResponseTime = now
    }

    /// Whether a rejection concerns the request itself. Other ones can come from a proxy.
    private func isConclusive(_ status: Int) -> Bool {
        switch kind {
        case .renewLease, .leaseTimeToLive: status == 404
        case .promote: status == 404 || status == 412
        case .version, .hashKV: false
        }
    }
}

/// The URL that replaces a member's first one while that fails, so that few requests wait for its timeouts.
///
/// This is a circuit breaker (Nygard, 2007): once per interval, a copy of a request goes to the first URL, and a
/// response from there ends the detour. So does an interval without such a trial.
package struct PeerDetour: Sendable {
    /// The beginning of a request.
    package enum Route: Equatable, Sendable {
        /// The first URL, without a detour.
        case direct
        /// Only the first URL, although it has failed. No client waits for the result.
        case trial
        case detour(HTTPEndpoint)
    }

    /// Below the default minimum TTL, because an outdated URL can lead to a copy of the cluster with the same leases.
    static let intervalNanoseconds: UInt64 = 1_000_000_000

    private var current: (endpoint: HTTPEndpoint, trialTime: UInt64)?
    /// The time of the first URL's latest conclusive response.
    fileprivate var firstResponseTime: UInt64 = 0

    package init() {}

    /// Returns the route of a new request.
    ///
    /// - Parameter now: Monotonic time in nanoseconds.
    package func route(now: UInt64) -> Route {
        guard let (endpoint, trialTime) = current, now < trialTime + Self.intervalNanoseconds else { return .direct }
        return .detour(endpoint)
    }

    /// Returns whether a trial must begin now, and then continues the detour for another interval.
    package mutating func takeTrial(now: UInt64) -> Bool {
        guard let (endpoint, trialTime) = current, now >= trialTime, route(now: now) != .direct else { return false }
        begin(to: endpoint, now: now)
        return true
    }

    fileprivate mutating func begin(to endpoint: HTTPEndpoint, now: UInt64) {
        current = (endpoint, now + Self.intervalNanoseconds)
    }
}

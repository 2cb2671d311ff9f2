internal import Edge
internal import Environment
internal import EtcdMessages
internal import HTTP
package import HTTPMessages
internal import NIOCore
internal import Node
internal import Primitives
internal import Replica

/// Sends the core's requests to another member, at the URLs that `PeerAttempts` chooses.
enum PeerRequests {
    /// Maximum length in bytes of a list of members. An ordinary member needs 200.
    static let maxMemberListByteCount = 4 << 20

    static func send(_ request: PeerRequest, _ hub: PeerHub) {
        guard let identity = hub.identity else { return }
        let message = request.kind.httpRequest(clusterID: identity.clusterID)
        var httpRequest = HTTPClientRequest(
            path: message.path, timeoutMilliseconds: hub.settings.responseTimeoutMilliseconds)
        httpRequest.method = message.method
        httpRequest.fields = message.fields
        if message.method == "POST" || !message.body.isEmpty { httpRequest.body = message.body }
        switch request.kind {
        case .renewLease, .leaseTimeToLive: httpRequest.group = .leader(request.to)
        case .promote: httpRequest.maxResponseByteCount = maxMemberListByteCount
        case .version, .hashKV: break
        }
        // An etcd leader closes the connection of a dropped renewal after this time, which leaves time for a retry.
        if case .renewLease = request.kind { httpRequest.timeoutMilliseconds = hub.settings.readTimeoutMilliseconds }
        // The response can contain all keys of a lease.
        if case .leaseTimeToLive(let message) = request.kind, message.keys {
            httpRequest.maxResponseByteCount = 1 << 30
        }
        let (link, now) = (hub.link(request.to), hub.settings.clock.monotonicNanoseconds())
        let endpoints = link?.endpoints(of: request.peerURLs) ?? PeerEndpoints(request.peerURLs)
        if request.kind.isRepeatable, link?.detour.takeTrial(now: now) == true {
            let trial = PeerAttempts(request, at: endpoints, route: .trial, now: now)
            proceed(request, httpRequest, trial, hub) { _ in }
        }
        httpRequest.tag = request.number
        let attempts = PeerAttempts(request, at: endpoints, route: link?.detour.route(now: now) ?? .direct, now: now)
        proceed(request, httpRequest, attempts, hub) { hub.sink(.responded(request.number, $0)) }
    }

    private static func proceed(
        _ request: PeerRequest, _ httpRequest: HTTPClientRequest, _ attempts: PeerAttempts, _ hub: PeerHub,
        completion: @escaping (Result<PeerResponse, PeerRequestError>) -> Void
    ) {
        // During a stop, each attempt would fail at once, and the calls for many URLs would overflow the stack.
        guard let endpoint = attempts.endpoint, hub.client.canConnect else { return completion(attempts.result) }
        var httpRequest = httpRequest
        httpRequest.isRepeatable = attempts.reusesConnection
        hub.client.send(httpRequest, to: endpoint).assumeIsolated().whenComplete { [httpRequest] outcome in
            let (link, now) = (hub.link(request.to), hub.settings.clock.monotonicNanoseconds())
            var (attempts, detour) = (attempts, link?.detour ?? PeerDetour())
            switch outcome {
            case .failure(HTTPClientError.cancelled): return completion(.failure(.unreachable("context canceled")))
            case .failure(HTTPClientError.timeout): attempts.timedOut(now: now)
            case .failure(let error):
                attempts.completed(.failure(.unreachable(HTTPClient.describe(error))), &detour, now: now)
            case .success(let response):
                attempts.completed(request.kind.result(status: response.status, body: response.body), &detour, now: now)
            }
            link?.detour = detour
            proceed(request, httpRequest, attempts, hub, completion: completion)
        }
    }
}

/// A request to a member's peer port from a server that is not a member yet.
package enum ClusterQuery {
    /// The reason why there is no response, in Go's words.
    package struct Failure: Error {
        package let reason: String
    }

    /// Sends a GET request, and blocks the calling thread until its end.
    package static func get(
        _ path: String, from url: String, timeoutNanoseconds: UInt64, settings: PeerTransportSettings
    ) -> Result<HTTPResponse, Failure> {
        guard let endpoint = HTTPEndpoint(Bytes(text: url)) else { return .failure(Failure(reason: "invalid URL")) }
        var request = HTTPClientRequest(path: path, timeoutMilliseconds: Int64(timeoutNanoseconds / 1_000_000))
        request.maxResponseByteCount = PeerRequests.maxMemberListByteCount
        return Result { try send(request, to: endpoint, settings) }
            .map { HTTPResponse($0.status, fields: $0.fields, body: $0.body) }
            .mapError { Failure(reason: HTTPClient.describe($0)) }
    }

    private static func send(_ request: HTTPClientRequest, to endpoint: HTTPEndpoint, _ settings: PeerTransportSettings)
        throws -> HTTPClientResponse
    {
        let poller = try Poller()
        defer { poller.close() }
        let client = HTTPClient(on: poller, dialer: Dialer(settings.dialer, on: poller))
        defer { client.stop() }
        var outcome: Result<HTTPClientResponse, any Error>?
        client.send(request, to: endpoint).assumeIsolated().whenComplete { outcome = $0 }
        while true {
            if let outcome { return try outcome.get() }
            poller.poll(timeoutNanoseconds: .max)
        }
    }
}

internal import EtcdMessages
internal import HTTP
internal import HTTPMessages
internal import NIOCore
internal import Node
internal import PeerProtocol
internal import Primitives
internal import Replica

/// Sends the core's requests to another member, at each of its URLs until one responds.
enum PeerRequests {
    static func send(_ request: PeerRequest, _ hub: PeerHub) {
        guard let identity = hub.identity else { return }
        let message = request.kind.httpRequest(clusterID: identity.clusterID)
        var httpRequest = HTTPClientRequest(
            path: message.path, timeoutMilliseconds: hub.settings.responseTimeoutMilliseconds)
        httpRequest.method = message.method
        httpRequest.fields = message.fields
        if message.method == "POST" || !message.body.isEmpty { httpRequest.body = message.body }
        httpRequest.isRepeatable = request.kind.isRepeatable
        // The response can contain all keys of a lease.
        if case .leaseTimeToLive(let message) = request.kind, message.keys {
            httpRequest.maxResponseByteCount = 1 << 30
        }
        var endpoints = PeerEndpoints(request.peerURLs).all
        // Starts with the URL that has not failed yet. Otherwise, each request would wait for the timeouts of earlier
        // URLs.
        if let working = hub.link(request.to)?.endpoints.current, let index = endpoints.firstIndex(of: working) {
            endpoints.swapAt(0, index)
        }
        tryNext(request, httpRequest, endpoints[...], hub, lastError: "the peer has no URL")
    }

    private static func tryNext(
        _ request: PeerRequest, _ httpRequest: HTTPClientRequest, _ endpoints: ArraySlice<HTTPEndpoint>, _ hub: PeerHub,
        lastError: String
    ) {
        guard let endpoint = endpoints.first else {
            hub.sink(.responded(request.number, .failure(.unreachable(lastError))))
            return
        }
        hub.client.send(httpRequest, to: endpoint).assumeIsolated().whenComplete { result in
            let lastError: String
            switch result {
            case .failure(let error):
                hub.link(request.to)?.endpoints.failed(endpoint)
                lastError = HTTPClient.describe(error)
            case .success(let response):
                let result = request.kind.result(status: response.status, body: response.body)
                guard case .failure(.unreachable(let text)) = result else {
                    return hub.sink(.responded(request.number, result))
                }
                lastError = text
            }
            tryNext(request, httpRequest, endpoints.dropFirst(), hub, lastError: lastError)
        }
    }
}

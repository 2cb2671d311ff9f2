internal import Edge
internal import HTTP
package import HTTPMessages
internal import NIOCore
internal import Primitives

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
        let request = HTTPClientRequest(path: path, timeoutMilliseconds: Int64(timeoutNanoseconds / 1_000_000))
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

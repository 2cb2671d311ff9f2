package import Apply
internal import Edge
internal import HTTP
internal import HTTPMessages
internal import NIOCore
internal import PeerProtocol
package import Primitives

/// Queries members of a cluster before this member has joined it or knows that it has (etcd v3.6
/// `server/etcdserver/cluster_util.go`). The methods block the calling thread.
package struct ClusterQuery: Sendable {
    /// The members of a cluster as reported by one of them.
    package struct Members: Sendable {
        package let clusterID: ClusterID
        package let members: [ClusterMember]
    }

    private let settings: PeerTransportSettings
    /// Response timeout for each URL, in milliseconds.
    private let timeoutMilliseconds: Int64

    package init(settings: PeerTransportSettings, timeoutMilliseconds: Int64 = 10_000) {
        self.settings = settings
        self.timeoutMilliseconds = timeoutMilliseconds
    }

    /// Returns the member list from the first URL with a valid response, or nil if there is none.
    package func members(of urls: [Bytes]) -> Members? {
        first(urls, "/members") { response in
            guard let text = response.fields.value(of: PeerHeader.clusterID), let id = UInt64(text, radix: 16),
                let members = PeerReports.readMembers(response.body)
            else { return nil }
            return Members(clusterID: ClusterID(id), members: members)
        }
    }

    /// Returns the cluster version from the first URL with a valid response, or nil if there is none.
    package func clusterVersion(of urls: [Bytes]) -> EtcdVersion? {
        first(urls, "/version") { VersionReport($0.body) }?.cluster
    }

    /// Returns whether a downgrade of the cluster is in progress, from the first URL with a valid response. Returns nil
    /// if there is none.
    package func isDowngrading(of urls: [Bytes]) -> Bool? {
        first(urls, "/downgrade/enabled") { ["true": true, "false": false][$0.body.text] }
    }

    private func first<Value>(_ urls: [Bytes], _ path: String, _ parse: (HTTPClientResponse) -> Value?) -> Value? {
        let request = HTTPClientRequest(path: path, timeoutMilliseconds: timeoutMilliseconds)
        for endpoint in PeerEndpoints(urls).all {
            do {
                let response = try send(request, to: endpoint)
                if response.status == 200, let value = parse(response) { return value }
                log(endpoint, path, "status \(response.status)")
            } catch {
                log(endpoint, path, HTTPClient.describe(error))
            }
        }
        return nil
    }

    private func send(_ request: HTTPClientRequest, to endpoint: HTTPEndpoint) throws -> HTTPClientResponse {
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

    private func log(_ endpoint: HTTPEndpoint, _ path: String, _ error: String) {
        settings.log(
            PeerLogLine(
                .warning, "failed to get cluster response", [("address", endpoint.authority + path), ("error", error)]))
    }
}

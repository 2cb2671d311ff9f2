internal import EtcdMessages
package import HTTPMessages
package import Node
internal import PeerProtocol
package import Primitives

/// The HTTP form of the core's requests to other members (etcd v3.6 `server/lease/leasehttp/http.go`,
/// `server/etcdserver/{cluster_util,corrupt}.go`). `PeerAPI` is the other side.
extension PeerRequest.Kind {
    /// Whether a second delivery of the request has no effect.
    package var isRepeatable: Bool { if case .promote = self { false } else { true } }

    /// Returns the HTTP request.
    ///
    /// - Parameter clusterID: The cluster of the requester.
    package func httpRequest(clusterID: ClusterID) -> HTTPRequest {
        switch self {
        case .version: return HTTPRequest(method: "GET", path: "/version")
        case .hashKV(let revision):
            return HTTPRequest(
                method: "GET", path: "/members/hashkv",
                fields: [.json, HTTPField(PeerHeader.clusterID, "\(clusterID)")],
                body: PeerReports.hashRequest(revision: revision))
        case .renewLease(let id):
            var renewal = LeaseKeepAliveRequest()
            renewal.id = id.rawValue
            return HTTPRequest(method: "POST", path: "/leases", fields: [.protobuf], body: renewal.encoded())
        case .leaseTimeToLive(let inner):
            var outer = LeaseInternalRequest()
            outer.leaseTimeToLiveRequest = inner
            return HTTPRequest(method: "POST", path: "/leases/internal", fields: [.protobuf], body: outer.encoded())
        case .promote(let id, let userToken):
            // If the cluster has users, the leader requires the token (etcd pull request 20792).
            let fields = userToken.map { [HTTPField("Authorization", $0.text)] } ?? []
            return HTTPRequest(method: "POST", path: "/members/promote/\(id.rawValue)", fields: fields)
        }
    }

    /// Returns the result that a response contains. If the response is invalid, the requester tries the member's next
    /// URL.
    package func result(status: Int, body: Bytes) -> Result<PeerResponse, PeerRequestError> {
        guard status == 200 else {
            // Go adds a line feed to error texts.
            let text = body.last == UInt8(ascii: "\n") ? Bytes(body.dropLast()).text : body.text
            return .failure(.rejected(status: status, text: text))
        }
        return response(body).map { .success($0) } ?? .failure(.unreachable("invalid response"))
    }

    /// Decodes the body of a response with status 200. Returns nil if it is invalid.
    private func response(_ body: Bytes) -> PeerResponse? {
        switch self {
        case .version:
            guard let versions = VersionReport(body) else { return nil }
            return .version(server: "\(versions.server)", cluster: versions.cluster?.description ?? "not_decided")
        case .hashKV: return PeerReports.readHash(body).map { .hashKV($0) }
        case .renewLease(let id):
            guard let response = try? LeaseKeepAliveResponse(decoding: body), response.id == id.rawValue else {
                return nil
            }
            return .leaseRenewed(ttlSeconds: response.ttl)
        case .leaseTimeToLive(let request):
            guard let response = try? LeaseInternalResponse(decoding: body),
                let inner = response.leaseTimeToLiveResponse, inner.id == request.id
            else { return nil }
            return .leaseTimeToLive(inner)
        case .promote: return PeerReports.readMembers(body).map { .promoted($0) }
        }
    }
}

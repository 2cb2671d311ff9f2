package import Apply
internal import Auth
package import EtcdMessages
package import HTTPMessages
package import Node
package import Primitives

/// Handles the peer requests other than Raft messages. Used only on the thread of the core's loop, like the member.
///
/// Requests that the member completes later are pending under their own number. The member limits their duration.
package final class PeerAPI {
    private struct PendingRequest {
        let route: PeerRoute.Core
        let call: HTTPCall
    }

    private let member: any PeerMember
    private var pending: [UInt64: PendingRequest] = [:]
    private var nextNumber: UInt64 = 0

    /// Maximum number of pending requests. Requests from closed connections remain pending until the member completes
    /// them.
    static let maxPendingCount = 1024

    /// The text of the status 503 above `maxPendingCount`. etcd has no such limit.
    static let overloadText = "too many requests"

    package init(member: any PeerMember) {
        self.member = member
    }

    // MARK: Requests

    package func handle(_ call: HTTPCall) {
        switch PeerRoute.table.match(call.request) {
        case .response(let response): call.respond(response)
        case .route(.core(let route)): handle(route, call)
        // Only the transport handles Raft messages.
        case .route: call.respond(.notFound)
        }
    }

    private func handle(_ route: PeerRoute.Core, _ call: HTTPCall) {
        switch route {
        case .version: call.respond(member.versions.response)
        case .members: call.respond(members())
        case _ where pending.count >= Self.maxPendingCount: call.respond(.error(503, Self.overloadText))
        case .promotion: promote(call)
        case .hashKV:
            guard let revision = PeerReports.readHashRequest(call.request.body) else { return reject(call) }
            member.hashKV(revision: revision, token(for: route, call))
        case .leaseRenewal:
            guard let request = try? LeaseKeepAliveRequest(decoding: call.request.body) else { return reject(call) }
            member.keepLeaseAliveForPeer(LeaseID(request.id), token(for: route, call))
        case .leaseTimeToLive:
            // On a request without the inner message, etcd's handler panics.
            guard let request = try? LeaseInternalRequest(decoding: call.request.body),
                let inner = request.leaseTimeToLiveRequest
            else { return reject(call) }
            member.leaseTimeToLiveForPeer(inner, token(for: route, call))
        case .downgradeEnabled: member.memberList(isLinearizable: true, token(for: route, call))
        }
    }

    private func promote(_ call: HTTPCall) {
        let name = call.request.path.dropFirst("/members/promote/".count)
        guard name.utf8.allSatisfy({ (0x30...0x39).contains($0) }), let id = UInt64(name) else {
            call.respond(.error(404, "member \(name) not found in cluster", fields: [cluster]))
            return
        }
        let field = call.request.value(of: "Authorization")
        let userToken = field.isEmpty ? nil : Bytes(text: field)
        // A follower has checked its client already, and has no token if the client used a certificate.
        guard call.hasVerifiedClient || member.permitsMemberChanges(userToken: userToken) else {
            return call.respond(promotion(.failure(.permissionDenied)))
        }
        member.promoteMember(MemberID(id), userToken: userToken, token(for: .promotion, call))
    }

    private func reject(_ call: HTTPCall) { call.respond(.error(400, "error unmarshalling request")) }

    private func token(for route: PeerRoute.Core, _ call: HTTPCall) -> RequestToken {
        let number = nextNumber
        nextNumber = (nextNumber + 1) & RequestToken.greatestNumber
        pending[number] = PendingRequest(route: route, call: call)
        return RequestToken(.peer, number)
    }

    // MARK: Responses

    /// Handles the member's result for a pending request.
    package func complete(_ token: RequestToken, _ result: Result<EncodedResponse, EtcdError>) {
        guard let request = pending.removeValue(forKey: token.number) else {
            unreachable("a result belongs to a pending request")
        }
        let response = response(request.route, result)
        switch response.status {
        case 404: reached(.peerRequestNotFound)
        case 412: reached(.peerRequestPreconditionFailed)
        case 500: reached(.peerRequestFailed)
        default: break
        }
        request.call.respond(response)
    }

    private func response(_ route: PeerRoute.Core, _ result: Result<EncodedResponse, EtcdError>) -> HTTPResponse {
        switch route {
        case .version, .members: unreachable("these requests have an immediate response")
        case .promotion: promotion(result)
        case .hashKV: hash(result)
        case .leaseRenewal: renewal(result)
        case .leaseTimeToLive: timeToLive(result)
        case .downgradeEnabled: downgrade(result)
        }
    }

    private func members() -> HTTPResponse {
        HTTPResponse(200, fields: [cluster, .json], body: PeerReports.members(member.clusterMembers))
    }

    /// etcd v3.6 `server/etcdserver/api/etcdhttp/peer.go`.
    private func promotion(_ result: Result<EncodedResponse, EtcdError>) -> HTTPResponse {
        switch result {
        case .success: members()
        case .failure(.memberNotFound): .error(404, "membership: ID not found", fields: [cluster])
        case .failure(.memberNotLearner):
            .error(412, "membership: can only promote a learner member", fields: [cluster])
        case .failure(.learnerNotReady): .error(412, EtcdError.learnerNotReady.message, fields: [cluster])
        // etcd's response to errors without a specific status (etcd v3.6 `server/etcdserver/api/etcdhttp/types`).
        case .failure:
            HTTPResponse(500, fields: [cluster, .json], body: Bytes(text: #"{"message":"Internal Server Error"}"#))
        }
    }

    /// etcd v3.6 `server/etcdserver/corrupt.go`, `hashKVHandler`.
    private func hash(_ result: Result<EncodedResponse, EtcdError>) -> HTTPResponse {
        switch result {
        case .failure(let error): return .error(400, Self.coreText(error))
        case .success(let response):
            guard let hash = KeyspaceHash(response) else { unreachable("the member's own response is valid") }
            return HTTPResponse(200, fields: [cluster, .json], body: PeerReports.hash(hash))
        }
    }

    /// etcd v3.6 `server/lease/leasehttp/http.go`.
    private func renewal(_ result: Result<EncodedResponse, EtcdError>) -> HTTPResponse {
        switch result {
        case .failure(let error): leaseFailure(error, otherwise: 400)
        case .success(let reply): HTTPResponse(200, fields: [.protobuf], body: reply.body)
        }
    }

    private func timeToLive(_ result: Result<EncodedResponse, EtcdError>) -> HTTPResponse {
        switch result {
        case .failure(let error): return leaseFailure(error, otherwise: 500)
        case .success(let reply):
            // Field 1 of a `LeaseInternalResponse`, which begins with an empty header.
            var prefix = ProtoWriter(byteCount: 13)
            prefix.field(1, contentByteCount: 2 + reply.body.count)
            prefix.field(1, contentByteCount: 0)
            return HTTPResponse(200, fields: [.protobuf], body: prefix.bytes + reply.body)
        }
    }

    private func leaseFailure(_ error: EtcdError, otherwise status: Int) -> HTTPResponse {
        switch error {
        case .leaseNotFound: .error(404, "lease not found")
        case .timeout: .error(408, "waiting for node to catch up its applied index has timed out")
        // etcd v3.6 `server/lease/errors.go`.
        case .notPrimary, .leaderChanged, .notLeader: .error(status, "not a primary lessor")
        default: .error(status, Self.coreText(error))
        }
    }

    /// etcd v3.6 `server/etcdserver/server.go`, `downgradeEnabledHandler`.
    private func downgrade(_ result: Result<EncodedResponse, EtcdError>) -> HTTPResponse {
        switch result {
        case .failure(let error): .error(500, "failed linearized read: \(error.message)", fields: [cluster])
        case .success:
            HTTPResponse(
                200, fields: [cluster, HTTPField("Content-Type", "text/plain")],
                body: Bytes(text: "\(member.isDowngrading)"))
        }
    }

    private var cluster: HTTPField { HTTPField(PeerHeader.clusterID, "\(member.clusterID)") }

    /// Returns the text of an error as in etcd's core, without the prefix that its API adds.
    private static func coreText(_ error: EtcdError) -> String {
        let prefix = "etcdserver: "
        return error.message.hasPrefix(prefix + "mvcc") ? String(error.message.dropFirst(prefix.count)) : error.message
    }
}

/// An event of the connections to the other members.
package enum PeerEvent: Sendable {
    /// Raft messages. Once they are processed, the shell reports their size to `PeerTransport.processed`, because too
    /// many unprocessed bytes pause reading.
    case messages([RaftMessage], byteCount: Int)
    /// A message to this member was lost or could not be sent.
    case unreachable(MemberID)
    case connected(MemberID)
    case disconnected(MemberID)
    /// A snapshot was received. The database file at `path` is synced.
    indirect case snapshotReceived(RaftMessage, path: String)
    /// A snapshot was sent or has failed.
    case snapshotSent(RequestToken, MemberID, succeeded: Bool)
    /// A request to a peer was completed. The first value is its number.
    indirect case responded(UInt64, Result<PeerResponse, PeerRequestError>)
    /// A peer sent a request that only the core can handle.
    indirect case call(HTTPCall)
    /// A peer reports that this member was removed from the cluster.
    case removed
}

/// The core as used by peer requests: `Node`, or a replacement in tests. Used only on the thread of the core's loop.
/// Methods with a token respond asynchronously.
package protocol PeerMember: AnyObject {
    var clusterID: ClusterID { get }
    var isDowngrading: Bool { get }
    var clusterMembers: [ClusterMember] { get }
    var versions: VersionReport { get }
    func memberList(isLinearizable: Bool, _ token: RequestToken)
    /// Returns whether the user of a token may change the members. Everybody may while authentication is disabled.
    func permitsMemberChanges(userToken: Bytes?) -> Bool
    func promoteMember(_ id: MemberID, userToken: Bytes?, _ token: RequestToken)
    func hashKV(revision: Int64, _ token: RequestToken)
    func keepLeaseAliveForPeer(_ id: LeaseID, _ token: RequestToken)
    func leaseTimeToLiveForPeer(_ request: LeaseTimeToLiveRequest, _ token: RequestToken)
}

extension Node: PeerMember {
    package var isDowngrading: Bool { applier.cluster.isDowngradeInProgress }

    package var clusterMembers: [ClusterMember] { applier.cluster.members }

    package func memberList(isLinearizable: Bool, _ token: RequestToken) {
        reads.memberList(isLinearizable: isLinearizable, token)
    }

    package func permitsMemberChanges(userToken: Bytes?) -> Bool {
        (try? check(.memberChange, sender(token: userToken))) != nil
    }

    package func promoteMember(_ id: MemberID, userToken: Bytes?, _ token: RequestToken) {
        members.promote(id, userToken: userToken, token)
    }

    package func hashKV(revision: Int64, _ token: RequestToken) { hashes.hashKV(revision: revision, token) }

    package func keepLeaseAliveForPeer(_ id: LeaseID, _ token: RequestToken) { leases.keepAliveForPeer(id, token) }

    package func leaseTimeToLiveForPeer(_ request: LeaseTimeToLiveRequest, _ token: RequestToken) {
        leases.timeToLiveForPeer(request, token)
    }
}

extension Node {
    /// The identity that this member presents to the others.
    package var peerIdentity: PeerIdentity {
        PeerIdentity(
            memberID: memberID, clusterID: clusterID, version: etcdVersion,
            peerURLs: settings.peerURLs.map { Bytes(text: $0) })
    }
}

/// The HTTP form of the core's requests to other members (etcd v3.6 `server/lease/leasehttp/http.go`,
/// `server/etcdserver/{cluster_util,corrupt}.go`). `PeerAPI` is the other side.
extension PeerRequest.Kind {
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

    /// Returns the result that a response contains.
    package func result(status: Int, body: Bytes) -> Result<PeerResponse, PeerRequestError> {
        guard status == 200 else { return .failure(.rejected(status: status, text: HTTPResponse.errorText(in: body))) }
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

package import EtcdMessages
package import HTTPMessages
package import Node
internal import PeerProtocol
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
        case _ where pending.count >= Self.maxPendingCount: call.respond(.error(503, "too many requests"))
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
            guard var response = try? LeaseTimeToLiveResponse(decoding: reply.body) else {
                unreachable("the member's own response is valid")
            }
            response.header = ResponseHeader()
            var outer = LeaseInternalResponse()
            outer.leaseTimeToLiveResponse = response
            return HTTPResponse(200, fields: [.protobuf], body: outer.encoded())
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

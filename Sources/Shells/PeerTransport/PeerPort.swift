internal import Environment
internal import EtcdMessages
internal import HTTP
internal import HTTPMessages
internal import NIOCore
internal import Primitives
internal import Replica

/// The requests on the peer port.
extension PeerHub {
    /// Decides how to handle a request.
    func action(for request: HTTPRequest, on connection: HTTPConnection) -> HTTPAction {
        guard !isStopped, let identity else { return .respond(.error(503, "not ready")) }
        let decision = PeerRouter.route(request, identity, directory)
        if let notice = decision.notice { log(notice, request, identity) }
        if let sender = decision.sender { addRemote(sender) }
        switch decision.action {
        case .respond(let response):
            if request.path == "/raft/snapshot" { counts.countUnknownSnapshotFailure() }
            return .respond(response)
        case .receiveMessage:
            return .call(maxBodyByteCount: settings.server.maxBufferedByteCount) { [self] call in
                call.respond(receive(call.request.body, identity))
            }
        case .receiveSnapshot: return .receive(SnapshotReception(connection: connection, hub: self))
        case .sendStream(let kind, let id):
            guard let writer = link(id)?.writer(for: kind) else {
                return .respond(.error(404, "error sender not found"))
            }
            return .stream([identity.clusterField, HTTPField(PeerHeader.version, "\(identity.version)")], writer)
        case .reportTime:
            return .respond(ProbingReport(unixNanoseconds: settings.clock.unixNanoseconds()).response)
        case .callCore(let maxBodyByteCount):
            return .call(maxBodyByteCount: maxBodyByteCount) { [self] call in sink(.call(call)) }
        }
    }

    /// Handles a single Raft message (etcd v3.6 `server/etcdserver/api/rafthttp/http.go`, `pipelineHandler`).
    private func receive(_ body: Bytes, _ identity: PeerIdentity) -> HTTPResponse {
        // The limit for unprocessed messages applies to single messages as well as to streams.
        guard !isReadingPaused else { return .error(503, "not ready") }
        let message: RaftMessage
        do throws(PeerProtocolError) {
            message = try unsafe decoder.peerMessage(body.span.bytes)
        } catch {
            log(.warning, "failed to unmarshal Raft message", [("error", "\(error)")])
            counts.count(.none) { $0.receiveFailureCount &+= 1 }
            return .error(400, "error unmarshalling raft message", fields: [identity.clusterField])
        }
        deliver([message], byteCount: body.count, from: MemberID(message.from))
        guard isValid(message) else {
            var response = HTTPResponse.error(500, "error processing raft message", fields: [identity.clusterField])
            response.closesConnection = true
            return response
        }
        return HTTPResponse(204, fields: [identity.clusterField])
    }

    private func log(_ notice: PeerRouter.Notice, _ request: HTTPRequest, _ identity: PeerIdentity) {
        let local = [("local-member-id", "\(identity.memberID)"), ("local-member-cluster-id", "\(identity.clusterID)")]
        let from = request.value(of: PeerHeader.from)
        switch notice {
        case .mismatch(.version(let version)):
            log(
                .warning, "failed version compatibility check",
                local + [
                    ("local-member-server-version", "\(identity.version)"), ("remote-peer-server-name", from),
                    ("remote-peer-server-version", version),
                ])
        case .mismatch(.cluster(let cluster)):
            log(
                .warning, "request cluster ID mismatch",
                local + [("remote-peer-server-name", from), ("remote-peer-cluster-id", cluster)])
        case .removed(let id):
            log(
                .warning, "rejected stream from remote peer because it was removed",
                local + [("remote-peer-id-from", "\(id)")])
        case .unknownSender(let id):
            log(.warning, "failed to find remote peer in cluster", local + [("remote-peer-id-from", "\(id)")])
        case .otherReceiver(let header):
            log(.warning, "ignored streaming request; ID mismatch", local + [("remote-peer-id-header", header)])
        }
    }
}

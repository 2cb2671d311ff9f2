internal import EtcdMessages
internal import HTTP
internal import HTTPMessages
internal import NIOCore
internal import Primitives
internal import Replica

/// Sends messages as separate HTTP requests while there is no stream (etcd v3.6
/// `server/etcdserver/api/rafthttp/pipeline.go`). Used only on the transport's event loop.
final class Pipeline {
    private let link: PeerLink
    private let hub: PeerHub
    private var queue = CircularBuffer<RaftMessage>()
    private var inProgressCount = 0
    private var isStopped = false

    init(link: PeerLink, hub: PeerHub) {
        self.link = link
        self.hub = hub
    }

    /// Queues a message. Returns false if the queue is full.
    func enqueue(_ message: RaftMessage) -> Bool {
        guard queue.count < hub.settings.maxPipelineQueueCount else { return false }
        queue.append(message)
        sendNext()
        return true
    }

    func stop() {
        isStopped = true
        queue.removeAll()
    }

    private func sendNext() {
        while !isStopped, inProgressCount < hub.settings.maxPipelineCount, let message = queue.popFirst() {
            inProgressCount += 1
            send(message)
        }
    }

    private func send(_ message: RaftMessage) {
        guard let identity = hub.identity, let endpoint = link.endpoints.current else {
            ended(nil, 0, .failure(HTTPClientError.closed))
            return
        }
        let body = message.encoded()
        var request = HTTPClientRequest(
            path: "/raft", timeoutMilliseconds: hub.settings.responseTimeoutMilliseconds)
        request.method = "POST"
        request.fields = [.protobuf] + identity.fields()
        request.body = body
        // A proposal that arrives twice would be applied twice, possibly with other changes in between.
        request.isRepeatable = message.type != .prop
        hub.client.send(request, to: endpoint).assumeIsolated().whenComplete { [self] result in
            ended(endpoint, body.count, result)
        }
    }

    private func ended(_ endpoint: HTTPEndpoint?, _ byteCount: Int, _ result: Result<HTTPClientResponse, any Error>) {
        inProgressCount -= 1
        guard !isStopped else { return }
        if let reason = rejection(result) {
            if let endpoint { link.endpoints.failed(endpoint) }
            link.failed("failed to write \(link.id) on pipeline (\(reason))")
            link.sendFailed()
        } else {
            hub.counts.count(link.id) { $0.sentByteCount &+= UInt64(byteCount) }
            link.succeeded()
        }
        sendNext()
    }

    /// Returns the reason why a message was rejected or lost; nil if it was accepted (etcd v3.6 `http.go`,
    /// `checkPostResponse`).
    private func rejection(_ result: Result<HTTPClientResponse, any Error>) -> String? {
        switch result {
        case .failure(let error): return HTTPClient.describe(error)
        case .success(let response):
            switch response.status {
            case 204: return nil
            // Another server may have taken the address of a member.
            case 403 where response.fields.value(of: PeerHeader.clusterID) != nil:
                hub.reportRemoval(link.id)
                return "the member has been permanently removed from the cluster"
            case 412:
                link.logRejection(response.text, [])
                return response.text
            default: return "unexpected http status \(response.status) while posting"
            }
        }
    }
}

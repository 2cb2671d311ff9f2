internal import EtcdMessages
internal import HTTP
internal import HTTPMessages
internal import NIOCore
internal import NIOHTTP1
internal import Node
internal import Platform
internal import Primitives
internal import Replica
internal import Store

/// Sends a snapshot to a peer: its message, followed by the database file (etcd v3.6
/// `server/etcdserver/api/rafthttp/snapshot_sender.go`). A worker thread reads the file in chunks as the socket accepts
/// them. Used only on the transport's event loop.
///
/// ```
/// worker   | read 0 | read 1 |        | read 2 |
/// socket            | send 0 | send 1 |        | send 2 | ... end, 204
/// ```
/// While the socket sends a chunk, the worker reads the next one.
final class SnapshotSending {
    let peer: MemberID
    private let hub: PeerHub
    private let message: RaftMessage
    private let snapshot: StoreSnapshot
    private let token: RequestToken
    private var channel: (any Channel)?
    private var endpoint: HTTPEndpoint?
    private var offset = 0
    /// Checksum of the data read so far.
    private var checksum = CRC32C()
    private var chunksInFlight = 0
    private var isReading = false
    private var isFinished = false
    private var lastProgress = NIODeadline.now()
    private let start = NIODeadline.now()
    private var timer: Scheduled<Void>?

    private static let maxChunksInFlight = 2

    init(to peer: MemberID, _ message: RaftMessage, _ snapshot: StoreSnapshot, _ token: RequestToken, hub: PeerHub) {
        self.peer = peer
        self.hub = hub
        self.message = message
        self.snapshot = snapshot
        self.token = token
    }

    func begin() {
        guard let link = hub.link(peer), let endpoint = link.endpoints.current else {
            end("the peer is not known")
            return
        }
        self.endpoint = endpoint
        hub.counts.count(peer) { $0.sentSnapshots.inProgressCount += 1 }
        hub.log(
            .info, "sending database snapshot",
            link.fields() + [
                ("snapshot-index", "\(message.snapshot?.metadata.index ?? 0)"), ("bytes", "\(snapshot.byteCount)"),
            ])
        watch()
        hub.client.connect(to: endpoint, SnapshotSendingHandler(sending: self)).assumeIsolated().whenFailure { [self] in
            end(HTTPClient.describe($0))
        }
    }

    func stop() {
        isFinished = true
        timer?.cancel()
        channel?.close(promise: nil)
    }

    // MARK: Sending

    func connected(_ channel: any Channel) {
        guard !isFinished, let identity = hub.identity, let endpoint else {
            channel.close(promise: nil)
            return
        }
        self.channel = channel
        let start = SnapshotBodyDecoder.head(message)
        // Uses chunked encoding like etcd. It allows a checksum of the file in a trailer.
        let fields =
            [
                HTTPField("Content-Type", "application/octet-stream"), HTTPField("Transfer-Encoding", "chunked"),
                HTTPField("Trailer", PeerHeader.snapshotChecksum),
            ] + identity.fields()
        let head = HTTPClient.head("POST", "/raft/snapshot", endpoint, fields)
        channel.write(HTTPClientRequestPart.head(head), promise: nil)
        let body = channel.allocator.buffer(bytes: start)
        channel.writeAndFlush(HTTPClientRequestPart.body(.byteBuffer(body)), promise: nil)
        readNext()
    }

    private func readNext() {
        guard !isFinished, !isReading, chunksInFlight < Self.maxChunksInFlight else { return }
        guard offset < snapshot.byteCount else {
            if chunksInFlight == 0, offset == snapshot.byteCount {
                offset += 1  // Ends the request only once.
                let trailers = HTTPHeaders([(PeerHeader.snapshotChecksum, String(checksum.value, radix: 16))])
                channel?.writeAndFlush(HTTPClientRequestPart.end(trailers), promise: nil)
            }
            return
        }
        isReading = true
        let bound = NIOLoopBound(self, eventLoop: hub.loop)
        let (loop, snapshot, offset, count) = (hub.loop, snapshot, offset, hub.settings.snapshotChunkByteCount)
        hub.diskWorker.submit {
            let result: Result<Bytes, StoreError>
            do throws(StoreError) {
                result = .success(try snapshot.read(offset: offset, count: count))
            } catch {
                result = .failure(error)
            }
            loop.execute { bound.value.read(result) }
        }
    }

    private func read(_ result: Result<Bytes, StoreError>) {
        isReading = false
        guard !isFinished, let channel else { return }
        switch result {
        case .failure(let error): end("\(error)")
        case .success(let bytes):
            guard !bytes.isEmpty else { return end("unexpected EOF") }
            offset += bytes.count
            checksum.update(bytes)
            chunksInFlight += 1
            let chunk = HTTPClientRequestPart.body(.byteBuffer(channel.allocator.buffer(bytes: bytes)))
            channel.writeAndFlush(chunk).assumeIsolated().whenSuccess { [self] in
                chunksInFlight -= 1
                lastProgress = .now()
                hub.counts.count(peer) { $0.sentByteCount &+= UInt64(bytes.count) }
                readNext()
            }
            readNext()
        }
    }

    // MARK: Completion

    func received(_ head: HTTPResponseHead, _ text: String) {
        switch head.status.code {
        case 204: end(nil)
        case 403 where head.headers.contains(name: PeerHeader.clusterID):
            hub.reportRemoval(peer)
            end("the member has been permanently removed from the cluster")
        default: end(text.isEmpty ? "unexpected http status \(head.status.code) while posting" : text)
        }
    }

    /// Ends the transfer and reports the result.
    ///
    /// - Parameter reason: The reason of a failure; nil if the transfer succeeded.
    func end(_ reason: String?) {
        guard !isFinished else { return }
        stop()
        let time = UInt64(max(0, (NIODeadline.now() - start).nanoseconds))
        hub.counts.count(peer) {
            if endpoint != nil { $0.sentSnapshots.inProgressCount -= 1 }
            if reason == nil {
                $0.sentSnapshots.successCount &+= 1
                $0.sentSnapshots.durations.observe(nanoseconds: time)
            } else {
                $0.sentSnapshots.failureCount &+= 1
            }
        }
        let link = hub.link(peer)
        var fields = link?.fields() ?? [("remote-peer-id", "\(peer)")]
        fields.append(("snapshot-index", "\(message.snapshot?.metadata.index ?? 0)"))
        if let reason {
            hub.log(.warning, "failed to send database snapshot", fields + [("error", reason)])
            if let endpoint { link?.endpoints.failed(endpoint) }
            link?.failed("failed to post \(peer) on sendMsgSnap (\(reason))")
            link?.sendFailed()
        } else {
            hub.log(.info, "sent database snapshot", fields + [("bytes", "\(snapshot.byteCount)")])
            link?.succeeded()
        }
        hub.sink(.snapshotSent(token, peer, succeeded: reason == nil))
        hub.finished(self)
    }

    private func watch() {
        let limit = TimeAmount.milliseconds(hub.settings.snapshotStallMilliseconds)
        timer = hub.loop.assumeIsolated().scheduleTask(deadline: lastProgress + limit) { [weak self] in
            guard let self else { return }
            if NIODeadline.now() - lastProgress < limit { watch() } else { end("i/o timeout") }
        }
    }
}

/// Handler of the connection that transfers a snapshot.
private final class SnapshotSendingHandler: ChannelInboundHandler {
    typealias InboundIn = HTTPClientResponsePart

    private let sending: SnapshotSending
    private var head: HTTPResponseHead?
    private var body: Bytes = []
    private static let maxBodyByteCount = 1024

    init(sending: SnapshotSending) {
        self.sending = sending
    }

    func channelActive(context: ChannelHandlerContext) {
        sending.connected(context.channel)
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        switch unwrapInboundIn(data) {
        case .head(let head): self.head = head
        case .body(let chunk): body += chunk.readableBytesView.prefix(Self.maxBodyByteCount - body.count)
        case .end:
            guard let head else { return }
            sending.received(head, Bytes(body.prefix { $0 != UInt8(ascii: "\n") }).text)
        }
    }

    func channelInactive(context: ChannelHandlerContext) {
        sending.end("EOF")
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        sending.end(HTTPClient.describe(error))
        context.close(promise: nil)
    }
}

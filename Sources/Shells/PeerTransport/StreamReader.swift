internal import EtcdMessages
internal import HTTP
internal import HTTPMessages
internal import NIOCore
internal import NIOHTTP1
internal import Primitives
internal import Replica

/// One of the two streams from a peer. Connects to the peer, reads messages, and reconnects when the connection is
/// lost. Used only on the transport's event loop.
///
/// ```
///            connected        200
///   dialling ---------> waiting --> reading
///      ^  | failed         | other     | lost, or no data for too long
///      |  v                v           v
///      +------------- pause <----------+      at least 100 ms between two attempts
/// ```
final class StreamReader {
    let kind: PeerStreamKind
    private let link: PeerLink
    private let hub: PeerHub
    private var channel: (any Channel)?
    private var isStopped = false
    private var lastDial = NIODeadline.uptimeNanoseconds(0)
    private var nextDial: Scheduled<Void>?

    init(kind: PeerStreamKind, link: PeerLink, hub: PeerHub) {
        self.kind = kind
        self.link = link
        self.hub = hub
    }

    func start() {
        hub.log(.info, "started stream reader with remote peer", link.fields(of: .reader, kind))
        dial()
    }

    func stop() {
        isStopped = true
        nextDial?.cancel()
        channel?.close(promise: nil)
        channel = nil
    }

    private func dial() {
        guard !isStopped else { return }
        lastDial = .now()
        guard let endpoint = link.endpoints.current else {
            ended(.dial("no URL that can be dialled"), nil)
            return
        }
        let handler = StreamReaderHandler(reader: self, endpoint: endpoint, peer: link.id, hub: hub)
        hub.client.connect(to: endpoint, handler).assumeIsolated().whenComplete { [self] result in
            switch result {
            case .failure(let error): ended(.dial(HTTPClient.describe(error)), endpoint)
            case .success(let channel):
                guard !isStopped else {
                    channel.close(promise: nil)
                    return
                }
                self.channel = channel
            }
        }
    }

    // MARK: Events of the connection

    /// Reason why a connection ended.
    enum End {
        case dial(String)
        /// The peer rejected the stream, with this text.
        case rejected(String)
        /// The peer reports that this member was removed from the cluster.
        case removed
        /// The peer closed the connection.
        case closed
        case lost(String)
    }

    func established() {
        guard !isStopped else { return }
        hub.log(.info, "established TCP streaming connection with remote peer", link.fields(of: .reader, kind))
        link.readerConnected()
    }

    func received(_ messages: [RaftMessage], byteCount: Int) {
        guard !isStopped else { return }
        hub.deliver(messages, byteCount: byteCount, from: link.id)
    }

    func ended(_ end: End, _ endpoint: HTTPEndpoint?) {
        channel = nil
        guard !isStopped else { return }
        switch end {
        case .dial(let reason), .rejected(let reason):
            if let endpoint { link.endpoints.failed(endpoint) }
            link.failed("failed to dial \(link.id) on \(kind.logName) (\(reason))")
        case .removed:
            if let endpoint { link.endpoints.failed(endpoint) }
            hub.reportRemoval(link.id)
        case .closed:
            hub.log(.warning, "lost TCP streaming connection with remote peer", link.fields(of: .reader, kind, "EOF"))
        case .lost(let reason):
            hub.log(.warning, "lost TCP streaming connection with remote peer", link.fields(of: .reader, kind, reason))
            link.failed("failed to read \(link.id) on \(kind.logName) (\(reason))")
        }
        let pause = TimeAmount.milliseconds(hub.settings.dialPauseMilliseconds)
        nextDial = hub.loop.assumeIsolated().scheduleTask(deadline: lastDial + pause) { [weak self] in self?.dial() }
    }

    /// Logs the reason of a rejection. A repeated reason is logged only once.
    func logRejection(_ text: String, _ fields: [(name: String, text: String)]) {
        if !isStopped { link.logRejection(text, fields) }
    }
}

/// Handler of the connection of a stream reader.
final class StreamReaderHandler: ChannelInboundHandler, ChannelOutboundHandler {
    typealias InboundIn = HTTPClientResponsePart
    typealias OutboundIn = HTTPClientRequestPart
    typealias OutboundOut = HTTPClientRequestPart

    private enum State {
        case waiting
        /// The peer rejected the stream. The values are the head and the received part of the body.
        case rejected(HTTPResponseHead, Bytes)
        case reading(StreamDecoder)
        case ended
    }

    private let reader: StreamReader
    private let endpoint: HTTPEndpoint
    private let peer: MemberID
    private let hub: PeerHub
    private var state = State.waiting
    private var lastRead = NIODeadline.now()
    private var timer: Scheduled<Void>?
    /// Whether reading is paused because the core has too many unprocessed messages.
    private var isReadPaused = false
    /// Messages from the current read, to be passed to the core together.
    private var messages: [RaftMessage] = []
    private var messageByteCount = 0

    /// Maximum length of an error text, in bytes. The rest is ignored.
    private static let maxErrorByteCount = 1024

    init(reader: StreamReader, endpoint: HTTPEndpoint, peer: MemberID, hub: PeerHub) {
        self.reader = reader
        self.endpoint = endpoint
        self.peer = peer
        self.hub = hub
    }

    func channelActive(context: ChannelHandlerContext) {
        guard let identity = hub.identity else {
            context.close(promise: nil)
            return
        }
        let path = reader.kind.prefix + "\(identity.memberID)"
        let head = HTTPClient.head("GET", path, endpoint, identity.fields(to: peer))
        context.write(wrapOutboundOut(.head(head)), promise: nil)
        context.writeAndFlush(wrapOutboundOut(.end(nil)), promise: nil)
        watch(context)
    }

    func channelInactive(context: ChannelHandlerContext) {
        switch state {
        case .waiting: end(.dial("EOF"), context)
        case .rejected(let head, let body): handleRejection(head, body, context)
        case .reading: end(.closed, context)
        case .ended: break
        }
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        let reason = HTTPClient.describe(error)
        if case .reading = state { end(.lost(reason), context) } else { end(.dial(reason), context) }
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        lastRead = .now()
        switch (unwrapInboundIn(data), state) {
        case (.head(let head), .waiting): begin(head)
        case (.body(let chunk), .reading(let decoder)): decode(chunk, decoder, context)
        case (.body(let chunk), .rejected(let head, var body)):
            body += chunk.readableBytesView.prefix(Self.maxErrorByteCount - body.count)
            state = .rejected(head, body)
        case (.end, .reading): end(.closed, context)
        case (.end, .rejected(let head, let body)): handleRejection(head, body, context)
        default: break
        }
    }

    func read(context: ChannelHandlerContext) {
        if hub.isReadingPaused, case .reading = state {
            isReadPaused = true
            hub.pause(self, context)
        } else {
            context.read()
        }
    }

    /// Continues reading after the core has caught up.
    func resume(_ context: ChannelHandlerContext) {
        guard isReadPaused else { return }
        isReadPaused = false
        lastRead = .now()
        context.read()
    }

    // MARK: Responses

    private func begin(_ head: HTTPResponseHead) {
        guard head.status == .ok else {
            state = .rejected(head, [])
            return
        }
        guard let identity = hub.identity else { return }
        state = .reading(StreamDecoder(reader.kind, from: peer, to: identity.memberID, hub.decoder))
        reader.established()
    }

    private func decode(_ chunk: ByteBuffer, _ decoder: StreamDecoder, _ context: ChannelHandlerContext) {
        messageByteCount += chunk.readableBytes
        do throws(PeerProtocolError) {
            try decoder.decode(chunk.readableBytesSpan, into: &messages)
        } catch {
            hub.counts.count(peer) { $0.receiveFailureCount &+= 1 }
            end(.lost("\(error)"), context)
        }
    }

    func channelReadComplete(context: ChannelHandlerContext) {
        deliver()
        context.fireChannelReadComplete()
    }

    private func deliver() {
        guard messageByteCount > 0 else { return }
        let (received, byteCount) = (messages, messageByteCount)
        messages = []
        messageByteCount = 0
        reader.received(received, byteCount: byteCount)
    }

    /// Handles the rejection of a stream (etcd v3.6 `server/etcdserver/api/rafthttp/stream.go`, `streamReader.dial`).
    private func handleRejection(_ head: HTTPResponseHead, _ body: Bytes, _ context: ChannelHandlerContext) {
        let text = HTTPResponse.errorText(in: body)
        switch head.status.code {
        // Another server may have taken the address of a member.
        case 410 where head.headers.contains(name: PeerHeader.version): end(.removed, context)
        case 404:
            let local = hub.identity.map { "\($0.memberID)" } ?? ""
            end(.rejected("peer \(peer) failed to find local node \(local)"), context)
        case 412:
            reader.logRejection(
                text,
                [
                    ("remote-peer-server-version", head.headers.first(name: PeerHeader.version) ?? "2.0.0"),
                    ("remote-peer-cluster-id", head.headers.first(name: PeerHeader.clusterID) ?? ""),
                ])
            end(.rejected(text), context)
        default: end(.rejected("unhandled stream status \(head.status.code)"), context)
        }
    }

    private func end(_ end: StreamReader.End, _ context: ChannelHandlerContext) {
        if case .ended = state { return }
        state = .ended
        timer?.cancel()
        deliver()
        context.close(promise: nil)
        reader.ended(end, endpoint)
    }

    // MARK: Timeout

    private func watch(_ context: ChannelHandlerContext) {
        let limit = TimeAmount.milliseconds(hub.settings.readTimeoutMilliseconds)
        let deadline = lastRead + limit
        timer = hub.loop.assumeIsolated().scheduleTask(deadline: deadline) { [self] in
            // If the process was suspended, data that arrived in the meantime has not been read yet.
            let wasSuspended = NIODeadline.now() - deadline > .nanoseconds(limit.nanoseconds / 4)
            if isReadPaused || wasSuspended { lastRead = .now() }
            if NIODeadline.now() - lastRead < limit {
                watch(context)
            } else if case .reading = state {
                end(.lost("i/o timeout"), context)
            } else {
                end(.dial("i/o timeout"), context)
            }
        }
    }
}

/// Decoder for both kinds of streams.
final class StreamDecoder {
    /// Modified in place, so that a message received in many chunks is not copied with each of them.
    private var decoder: any PeerStreamDecoder

    init(_ kind: PeerStreamKind, from remote: MemberID, to local: MemberID, _ decoder: MessageDecoder) {
        self.decoder =
            switch kind {
            case .append: AppendStreamDecoder(from: remote, to: local, decoder)
            case .message: MessageStreamDecoder(decoder)
            }
    }

    /// Decodes a chunk of the stream and appends the completed messages.
    func decode(_ chunk: RawSpan, into messages: inout [RaftMessage]) throws(PeerProtocolError) {
        try decoder.decode(chunk, into: &messages)
    }
}

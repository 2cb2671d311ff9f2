internal import EtcdMessages
internal import Primitives
internal import Replica

/// The connection to one peer: two streams in each direction, a pipeline and a prober (etcd v3.6
/// `server/etcdserver/api/rafthttp/peer.go`). Used only on the transport's event loop.
///
/// A remote, in etcd's terms, is a sender that is in no configuration known to this member. It has only a pipeline. A
/// member that lags behind the configuration can thus respond to the members that bring it up to date.
final class PeerLink {
    let id: MemberID
    let isRemote: Bool
    private let hub: PeerHub
    var endpoints: PeerEndpoints
    /// Used only for the core's requests.
    var detour = PeerDetour()
    private var peerURLs: [Bytes]
    private(set) var isStopped = false
    /// Whether the peer is reachable, according to the last attempt (etcd v3.6
    /// `server/etcdserver/api/rafthttp/peer_status.go`).
    private var isActive = false
    private var writers: [PeerStreamKind: StreamWriter] = [:]
    private var readers: [StreamReader] = []
    private var pipeline: Pipeline?
    private var prober: Prober?
    /// The last reason for which the peer rejected streams. Each reason is logged once.
    private var lastRejection: String?

    init(id: MemberID, peerURLs: [Bytes], hub: PeerHub, isRemote: Bool) {
        self.id = id
        self.isRemote = isRemote
        self.hub = hub
        self.peerURLs = peerURLs
        endpoints = PeerEndpoints(peerURLs)
    }

    func start() {
        pipeline = Pipeline(link: self, hub: hub)
        guard !isRemote else {
            hub.log(.info, "added new remote peer", fields())
            return
        }
        hub.log(.info, "starting remote peer", fields())
        for kind in PeerStreamKind.allCases { writers[kind] = StreamWriter(kind: kind, link: self, hub: hub) }
        readers = PeerStreamKind.allCases.map { StreamReader(kind: $0, link: self, hub: hub) }
        for reader in readers { reader.start() }
        let prober = Prober(link: self, hub: hub)
        self.prober = prober
        prober.start()
        hub.log(.info, "started remote peer", fields())
    }

    /// Closes all connections. Data that was already written is still sent.
    func stop() {
        isStopped = true
        for reader in readers { reader.stop() }
        for writer in writers.values { writer.stop() }
        prober?.stop()
        pipeline?.stop()
        // These objects reference the link. Releasing them breaks the reference cycle.
        readers = []
        writers = [:]
        prober = nil
        pipeline = nil
        if isActive {
            isActive = false
            hub.counts.count(id) { $0.isActive = false }
            hub.sink(.disconnected(id))
        }
        if !isRemote { hub.log(.info, "stopped remote peer", fields()) }
    }

    /// Updates the URLs of the peer.
    func update(peerURLs: [Bytes]) {
        guard peerURLs != self.peerURLs else { return }
        self.peerURLs = peerURLs
        endpoints = PeerEndpoints(peerURLs)
        hub.log(.info, "updated remote peer", fields())
    }

    /// Returns the endpoints of these URLs, which are normally the peer's and so are already parsed.
    func endpoints(of urls: [Bytes]) -> PeerEndpoints { urls == peerURLs ? endpoints : PeerEndpoints(urls) }

    /// Returns the writer of a stream; nil for a remote.
    func writer(for kind: PeerStreamKind) -> StreamWriter? { writers[kind] }

    // MARK: Messages

    /// Queues a message (etcd v3.6 `peer.go`, `pick`). MsgApps use the append stream if it is connected, all other
    /// messages the message stream. Without a stream, the pipeline sends the message.
    func send(_ message: RaftMessage) {
        let isQueued: Bool
        if message.type == .app, let writer = writers[.append], writer.isConnected {
            isQueued = writer.enqueue(message)
        } else if let writer = writers[.message], writer.isConnected {
            isQueued = writer.enqueue(message)
        } else {
            isQueued = pipeline?.enqueue(message) ?? false
        }
        if !isQueued { dropped(message) }
    }

    /// Writes the queued messages to the streams.
    func flush() {
        for kind in PeerStreamKind.allCases { writers[kind]?.flush() }
    }

    private func dropped(_ message: RaftMessage) {
        hub.log(
            .debug, "dropped internal Raft message since sending buffer is full",
            fields() + [("message-type", "\(message.type.rawValue)"), ("remote-peer-active", "\(isActive)")])
        sendFailed()
    }

    /// Reports that a message, or a connection with unsent messages, was lost.
    func sendFailed() {
        hub.counts.count(id) { $0.sendFailureCount &+= 1 }
        hub.sink(.unreachable(id))
    }

    // MARK: Status

    /// Reports that the peer accepted a stream.
    func readerConnected() {
        lastRejection = nil
        succeeded()
    }

    /// Reports successful communication with the peer.
    func succeeded() {
        guard !isRemote, !isStopped, !isActive else { return }
        isActive = true
        hub.log(.info, "peer became active", [("peer-id", "\(id)")])
        hub.counts.count(id) {
            $0.isActive = true
            $0.wasActive = true
        }
        hub.sink(.connected(id))
    }

    /// Reports failed communication with the peer.
    func failed(_ reason: String) {
        guard !isRemote, !isStopped else { return }
        guard isActive else {
            hub.log(.debug, "peer deactivated again", [("peer-id", "\(id)"), ("error", reason)])
            return
        }
        isActive = false
        hub.log(
            .warning, "peer became inactive (message send to peer failed)", [("peer-id", "\(id)"), ("error", reason)])
        hub.counts.count(id) {
            $0.isActive = false
            $0.disconnectionCount &+= 1
        }
        hub.sink(.disconnected(id))
    }

    /// Logs that the peer rejects this member for a reason that only an operator can resolve.
    func logRejection(_ text: String, _ details: [(name: String, text: String)]) {
        guard lastRejection != text else { return }
        lastRejection = text
        let message =
            switch text {
            case "cluster ID mismatch": "request sent was ignored by remote peer due to cluster ID mismatch"
            case "incompatible version": "request sent was ignored by remote peer due to server version incompatibility"
            default: "request sent was ignored by remote peer"
            }
        let cluster = hub.identity.map { "\($0.clusterID)" } ?? ""
        hub.log(.warning, message, fields() + details + [("local-member-cluster-id", cluster), ("error", text)])
    }

    // MARK: Log

    func fields() -> [(name: String, text: String)] {
        [("local-member-id", hub.identity.map { "\($0.memberID)" } ?? ""), ("remote-peer-id", "\(id)")]
    }

    /// - Parameter end: The end of the stream on this member.
    func fields(
        of end: StreamEnd, _ kind: PeerStreamKind, _ error: String? = nil
    ) -> [(name: String, text: String)] {
        [(end.rawValue, kind.logName)] + fields() + (error.map { [("error", $0)] } ?? [])
    }

    /// The ends of a stream, with the field names in etcd's log.
    enum StreamEnd: String {
        case reader = "stream-reader-type"
        case writer = "stream-writer-type"
    }
}

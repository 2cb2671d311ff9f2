internal import EtcdMessages
internal import HTTP
internal import NIOCore
internal import Primitives
internal import Replica

/// One of the two streams to a peer. Writes messages to the most recent connection that the peer opened for the stream.
/// Used only on the transport's event loop.
///
/// Messages are encoded when the socket accepts data, several of them in one HTTP chunk. Other messages wait in a
/// queue; their entries are in the memory of the Raft log anyway. If the queue is full, messages are dropped.
final class StreamWriter: HTTPBodyWriter {
    private let kind: PeerStreamKind
    private let link: PeerLink
    private let hub: PeerHub
    private var stream: HTTPResponseStream?
    private var encoder = AppendStreamEncoder()
    private var queue = CircularBuffer<RaftMessage>()
    private var queuedByteCount = 0
    private var heartbeat: Scheduled<Void>?
    /// Number of heartbeat intervals since the socket last accepted data.
    private var stalledHeartbeatCount = 0
    /// Size in bytes of the undelivered data at the last heartbeat that could not be sent.
    private var stalledByteCount = 0

    /// Maximum number of heartbeat intervals without accepted data: 5 s, etcd's write timeout.
    private static let maxStalledHeartbeatCount = 3
    /// Size of encoded data after which a new chunk begins, in bytes.
    private static let chunkByteCount = 512 << 10

    init(kind: PeerStreamKind, link: PeerLink, hub: PeerHub) {
        self.kind = kind
        self.link = link
        self.hub = hub
    }

    /// Whether the stream has a connection.
    var isConnected: Bool { stream != nil }

    // MARK: Connections

    /// Uses a connection that the peer opened for the stream. It replaces the previous connection.
    func begin(_ stream: HTTPResponseStream) {
        guard !link.isStopped else { return stream.close() }
        if let old = self.stream {
            hub.log(.warning, "closed TCP streaming connection with remote peer", link.fields(of: .writer, kind))
            forget()
            old.close()
            // Messages in flight may be lost with the old connection.
            link.sendFailed()
        }
        self.stream = stream
        encoder = AppendStreamEncoder()
        stalledHeartbeatCount = 0
        hub.log(.info, "established TCP streaming connection with remote peer", link.fields(of: .writer, kind))
        link.succeeded()
        scheduleHeartbeat()
    }

    /// Handles the end of a connection.
    func closed(_ stream: HTTPResponseStream) {
        guard self.stream === stream else { return }
        forget()
        guard !link.isStopped else { return }
        hub.log(.warning, "lost TCP streaming connection with remote peer", link.fields(of: .writer, kind))
        link.failed("failed to write \(link.id) on \(kind.logName) (connection closed)")
        link.sendFailed()
    }

    func stop() {
        let stream = stream
        forget()
        stream?.close()
    }

    private func forget() {
        stream = nil
        heartbeat?.cancel()
        heartbeat = nil
        queue.removeAll()
        queuedByteCount = 0
    }

    // MARK: Messages

    /// Queues a message for the next `flush`. Returns false if the queue is full.
    func enqueue(_ message: RaftMessage) -> Bool {
        let byteCount = message.approximateByteCount
        guard queue.count < hub.settings.maxQueuedMessageCount,
            queue.isEmpty || queuedByteCount + byteCount <= hub.settings.maxQueuedByteCount
        else { return false }
        queue.append(message)
        queuedByteCount += byteCount
        return true
    }

    /// Writes the queued messages until the socket accepts no more data.
    func flush() {
        guard let stream, stream.isWritable, !queue.isEmpty else { return }
        repeat {
            hub.output.removeAll(keepingCapacity: true)
            while hub.output.count < Self.chunkByteCount, let message = queue.popFirst() {
                queuedByteCount -= message.approximateByteCount
                switch kind {
                case .append: encoder.append(message, &hub.sections, to: &hub.output)
                case .message: message.appendFrame(to: &hub.output)
                }
            }
            write(hub.output, to: stream)
        } while !queue.isEmpty && stream.isWritable
        stream.flush()
        hub.trimOutput()
    }

    func becameWritable(_ stream: HTTPResponseStream) {
        guard self.stream === stream else { return }
        stalledHeartbeatCount = 0
        flush()
    }

    private func write(_ bytes: Bytes, to stream: HTTPResponseStream) {
        hub.counts.count(link.id) { $0.sentByteCount &+= UInt64(bytes.count) }
        stream.write(bytes)
    }

    // MARK: Heartbeats

    private func scheduleHeartbeat() {
        let interval = TimeAmount.milliseconds(hub.settings.heartbeatMilliseconds)
        heartbeat = hub.loop.assumeIsolated().scheduleTask(in: interval) { [weak self] in self?.sendHeartbeat() }
    }

    private func sendHeartbeat() {
        guard let stream else { return }
        scheduleHeartbeat()
        guard stream.isWritable else {
            // A slow link can need many intervals for one message.
            let byteCount = stream.undeliveredByteCount
            stalledHeartbeatCount = byteCount < stalledByteCount ? 1 : stalledHeartbeatCount + 1
            stalledByteCount = byteCount
            // The peer accepts no data. Closing the connection frees its memory and lets the peer open a new one.
            if stalledHeartbeatCount >= Self.maxStalledHeartbeatCount { stream.close() }
            return
        }
        var output: Bytes = []
        switch kind {
        case .append: AppendStreamEncoder.appendLinkHeartbeat(to: &output)
        case .message: RaftMessage.linkHeartbeat.appendFrame(to: &output)
        }
        write(output, to: stream)
        stream.flush()
    }
}

extension RaftMessage {
    /// Approximate size of the message in memory, in bytes.
    var approximateByteCount: Int {
        entries.reduce(64 + (context?.count ?? 0)) { $0 + 48 + ($1.data?.count ?? 0) }
    }
}

package import Edge
package import Environment
package import EtcdMessages
package import HTTP
internal import HTTPMessages
internal import NIOCore
package import Node
internal import Platform
package import Primitives
package import Replica
package import Store

/// Communicates with the other members over etcd's peer protocol (docs/internals/peer-protocol.md).
///
/// It runs in the poll of the core's thread, so that a Raft message needs no other thread. Only new connections and the
/// files of snapshots have their own threads.
///
/// Methods for the core never block. Messages that a peer cannot receive are dropped and the peer is reported as
/// unreachable, as Raft expects from a network.
package final class PeerTransport: Sendable {
    package let counts = PeerCounts()
    private let settings: PeerTransportSettings
    private let poller: Poller
    private let acceptor: Acceptor
    private let server: HTTPServer
    private let hub: NIOLoopBound<PeerHub>

    /// Creates a transport, on the thread that owns the poller.
    ///
    /// - Parameter sink: Receives the events in a poll, and during calls of the transport. It must only queue them.
    package init(
        settings: PeerTransportSettings, on poller: Poller, sink: @escaping @Sendable (PeerEvent) -> Void
    ) throws(NetworkError) {
        self.settings = settings
        self.poller = poller
        let budget = try DescriptorBudget(.peers)
        acceptor = try Acceptor(name: "peer-acceptor", settings: settings.acceptor, budget: budget)
        server = HTTPServer(settings: settings.server.limited(by: budget), on: poller)
        let dialer = Dialer(settings.dialer, on: acceptor.poller)
        hub = NIOLoopBound(
            PeerHub(settings: settings, poller: poller, dialer: dialer, counts: counts, sink: sink), eventLoop: poller)
    }

    /// Runs an action on the poller's thread, after all earlier ones. On that thread, it usually runs at once.
    private func perform(_ action: @escaping @Sendable (PeerHub) -> Void) {
        if poller.isCurrent, !poller.hasTasks { return action(hub.value) }
        poller.enqueue { [hub] in action(hub.value) }
    }

    // MARK: Lifecycle

    /// Opens a listener. Connections are accepted only after `start`.
    ///
    /// - Parameter isSecure: Whether peers must use TLS.
    /// - Returns: The port, which the system chooses if it is 0.
    @discardableResult
    package func listen(on address: ListenAddress, isSecure: Bool = false) throws(NetworkError) -> Int {
        assertAlways(!isSecure || settings.serverTLS != nil, "a secure listener requires certificates")
        let port = HTTPPort { [hub] request, connection in hub.value.action(for: request, on: connection) }
        var services = PortServices(http: server.sink(port, servesHTTP2: false))
        (services.tls, services.acceptsPlain) = (isSecure ? settings.serverTLS : nil, !isSecure)
        return Int(try acceptor.listen(on: address, serving: services))
    }

    /// Sets the identity of this member and starts to accept connections.
    package func start(identity: PeerIdentity) {
        perform { $0.start(identity) }
        acceptor.start()
    }

    /// Closes the listeners. The connections and the threads end in the next poll, or when the poller closes.
    package func stop() {
        acceptor.close()
        perform { $0.stop() }
        server.close()
    }

    // MARK: Requests of the core

    /// Sets the other members and the IDs of removed members. Connections to members that are no longer listed are
    /// closed.
    package func setPeers(_ peers: [Peer], removed: [MemberID]) {
        perform { $0.setPeers(peers, removed: removed) }
    }

    /// Sends messages to their recipients. Messages to the same recipient keep their order.
    package func send(_ messages: [RaftMessage]) {
        perform { $0.send(messages) }
    }

    /// Sends a snapshot: its message and the database file, which must not change until `PeerEvent.snapshotSent`.
    package func sendSnapshot(
        to peer: MemberID, _ message: RaftMessage, _ snapshot: StoreSnapshot, _ token: RequestToken
    ) {
        perform { $0.sendSnapshot(SnapshotSending(to: peer, message, snapshot, token, hub: $0)) }
    }

    /// Sends a request to another member. `PeerEvent.responded` returns the result.
    package func send(_ request: PeerRequest) {
        perform { PeerRequests.send(request, $0) }
    }

    /// Fails the requests with these numbers, and closes their connections.
    package func cancelRequests(_ numbers: [UInt64]) {
        perform { $0.client.cancelRequests(tagged: Set(numbers)) }
    }

    /// Fails the repeatable requests that were forwarded to former leaders and closes their connections, after
    /// `formerLeaderMilliseconds`. The requests to the new leader need the descriptors, here and on the former leader.
    package func leaderChanged(to leader: MemberID) {
        perform { $0.leaderChanged(to: leader) }
    }

    /// Reports that the core has processed messages of this total size (`PeerEvent.messages`).
    package func processed(byteCount: Int) {
        perform { $0.processed(byteCount: byteCount) }
    }
}

/// Settings of the peer transport. Defaults are those of etcd where it has the same setting (etcd v3.6
/// `server/etcdserver/api/rafthttp`).
package struct PeerTransportSettings: Sendable {
    /// The disk for received snapshots.
    package var disk: any Disk
    package var snapshotDirectory: String
    package var clock: any Clock
    /// Receives log entries, on any thread.
    package var log: @Sendable (PeerLogLine) -> Void = { _ in }

    /// Encrypts the connections of secure listeners; nil if there are none.
    package var serverTLS: TLSContext?
    package var acceptor = AcceptorSettings()
    /// Settings of the connections to peers.
    package var dialer = Dialer.Settings()

    /// Minimum time between two connection attempts for the same stream, in milliseconds.
    package var dialPauseMilliseconds: Int64 = 100
    /// Maximum time in milliseconds without data on a stream, or without the response to a renewal. Then the connection
    /// counts as lost.
    package var readTimeoutMilliseconds: Int64 = 5000
    /// Interval between link heartbeats, in milliseconds.
    package var heartbeatMilliseconds: Int64 = 1667
    /// Interval between probes of a peer, in milliseconds.
    package var probeMilliseconds: Int64 = 4000
    /// Timeout for the response to a message or request, in milliseconds. Some requests wait on the other member for
    /// its log.
    package var responseTimeoutMilliseconds: Int64 = 10_000
    /// Time in milliseconds for which a leader must remain before the connections to former ones close. While the
    /// leadership changes faster, new handshakes could take longer than each term.
    package var formerLeaderMilliseconds: Int64 = 1000
    /// Maximum time without progress while sending a snapshot, in milliseconds. This includes the receiver's final
    /// write to disk.
    package var snapshotStallMilliseconds: Int64 = 60_000

    /// Maximum number of messages that wait for a stream; `maxQueuedByteCount` limits their total size in bytes.
    /// Further messages are dropped.
    package var maxQueuedMessageCount = 4096
    package var maxQueuedByteCount = 64 << 20
    /// Maximum number of pipeline messages in flight to a peer; `maxPipelineQueueCount` limits the queued ones.
    package var maxPipelineCount = 4
    package var maxPipelineQueueCount = 64
    /// Maximum number of idle connections to a peer. With a smaller pool, each burst of forwarded requests would
    /// reconnect.
    package var maxIdleConnectionCount = PeerRequest.maxForwardedCount
    /// Maximum size of received messages that the core has not processed, in bytes. Above it, reading pauses.
    package var maxUnprocessedByteCount = 64 << 20

    /// Limits of the peer port.
    package var server: HTTPServerSettings
    /// Maximum number of senders that are in no configuration known to this member.
    package var maxRemoteCount = 64

    /// Maximum length of a received database file, in bytes.
    package var maxSnapshotByteCount = 1 << 40
    /// Chunk size for reading database files, in bytes.
    package var snapshotChunkByteCount = 1 << 20
    /// Maximum size of received snapshot data that waits for the disk, in bytes.
    package var maxUnwrittenByteCount = 8 << 20

    package init(disk: any Disk, snapshotDirectory: String, clock: any Clock) {
        self.disk = disk
        self.snapshotDirectory = snapshotDirectory
        self.clock = clock
        server = HTTPServerSettings()
        server.readByteCount = 64 << 10
        // No budget counts this output. Members read each response before their next request.
        server.maxUnsentByteCount = 8 << 10
        // Snapshots have their own limit.
        server.maxBodyByteCount = .max
        server.progressExtendsTimeout = true
    }
}

/// A log entry, with etcd's wording where operators may search for it.
package struct PeerLogLine: Sendable {
    /// Severity of the log entry.
    package enum Level: Sendable {
        case debug, info, warning, error
    }

    package let level: Level
    package let message: String
    /// Names and values of the fields, in the order of the log entry.
    package let fields: [(name: String, text: String)]

    init(_ level: Level, _ message: String, _ fields: [(name: String, text: String)] = []) {
        self.level = level
        self.message = message
        self.fields = fields
    }
}

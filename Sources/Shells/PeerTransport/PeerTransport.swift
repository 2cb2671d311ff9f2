package import Edge
package import EtcdMessages
internal import HTTP
internal import HTTPMessages
internal import NIOCore
package import Node
package import PeerProtocol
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
        // Interrupted snapshots remove their files on this worker.
        perform { $0.diskWorker.stop() }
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

    /// Reports that the core has processed messages of this total size (`PeerEvent.messages`).
    package func processed(byteCount: Int) {
        perform { $0.processed(byteCount: byteCount) }
    }
}

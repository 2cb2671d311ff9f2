internal import Glibc
internal import Primitives

/// Settings for accepting connections.
package struct AcceptorSettings: Sendable {
    /// Time in nanoseconds in which a client must complete the TLS handshake and send its first bytes.
    package var handshakeTimeoutNanoseconds: UInt64 = 10_000_000_000
    /// Maximum number of TLS handshakes in progress, including complete ones whose clients have sent no request.
    /// `HandshakeBudget` selects the handshakes that end above a limit.
    package var maxHandshakeCount = 4096
    /// Maximum memory of the handshakes in progress, in bytes. An ordinary handshake needs about 80 KiB, but a few
    /// bytes of input can cost hundreds.
    package var maxHandshakeByteCount = 256 << 20
    /// Whether listeners set SO_REUSEPORT (`--socket-reuse-port`).
    package var sharesPorts = false

    package init() {}
}

/// The services at a listening address.
package struct PortServices: Sendable {
    /// The servers that take the connections with HTTP/2, in turn. If there are none, `http` takes these connections.
    package var grpc: [any ConnectionSink]
    /// The server that takes the other connections; nil rejects them.
    package var http: (any ConnectionSink)?
    /// The certificates for connections with TLS; nil rejects them.
    package var tls: TLSContext?
    package var acceptsPlain = true

    package init(grpc: [any ConnectionSink] = [], http: (any ConnectionSink)? = nil) {
        self.grpc = grpc
        self.http = http
    }
}

/// Accepts connections, performs their TLS handshakes, and passes each to the server of its protocol.
///
/// It has a separate thread, so that handshakes and certificates never delay established connections. Clients, peers
/// and probes have separate acceptors.
///
/// `@unchecked Sendable`: `listeners` changes only before the start, and only the acceptor's thread uses `loop`.
package final class Acceptor: @unchecked Sendable {
    struct Listener {
        let descriptor: Int32
        let address: ListenAddress
        let services: PortServices
    }

    private let settings: AcceptorSettings
    private let thread: PollerThread
    private let loop: AcceptorLoop
    private var listeners: [Listener] = []
    private var isStarted = false

    /// - Parameter name: The name of the thread, at most 15 bytes.
    package init(name: String, settings: AcceptorSettings, budget: DescriptorBudget) throws(NetworkError) {
        self.settings = settings
        thread = try PollerThread(name: name)
        loop = AcceptorLoop(settings: settings, budget: budget, poller: thread.poller)
    }

    /// The poller of the acceptor's thread, which can also establish outgoing connections.
    package var poller: Poller { thread.poller }

    /// Adds a listening address. Returns the port, which the system chooses if it is 0. Only before `start`.
    @discardableResult
    package func listen(on address: ListenAddress, serving services: PortServices) throws(NetworkError) -> UInt16 {
        assertAlways(!isStarted, "an address was added after the start")
        do {
            let descriptor = try address.openListener(sharesPort: settings.sharesPorts)
            listeners.append(Listener(descriptor: descriptor, address: address, services: services))
            return SocketName(of: descriptor, isRemote: false).port
        } catch {
            throw .listen(address, error)
        }
    }

    /// Starts accepting connections.
    package func start() {
        assertAlways(!exchange(&isStarted, with: true), "an acceptor was started twice")
        poller.enqueue { [loop, listeners] in loop.start(listeners) }
    }

    /// Stops the thread, and closes the listeners and the connections that no server has taken. Repeated calls have no
    /// effect.
    package func close() {
        poller.enqueue { [loop] in loop.stop() }
        thread.stop()
        for listener in exchange(&listeners, with: []) {
            _ = Glibc.close(listener.descriptor)
            listener.address.removeName()
        }
    }
}

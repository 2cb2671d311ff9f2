internal import CGRPCShim
internal import Glibc
internal import Primitives

/// Settings for accepting connections.
package struct AcceptorSettings: Sendable {
    /// Time in nanoseconds after which a connection with an unknown protocol is closed.
    package var decisionTimeoutNanoseconds: UInt64 = 10_000_000_000
    /// Maximum number of connections with an unknown protocol. A further one closes the oldest.
    package var maxUndecidedConnections = 1024
    /// Lowest descriptor that is not used for connections, so that files can still be opened. By default, the process's limit
    /// minus 150, as in etcd (etcd v3.6 `server/embed/etcd.go`).
    package var maxDescriptor: Int32?
    /// Maximum number of connections that wait to be accepted.
    package var backlog: Int32 = 4096
    /// Whether listeners set SO_REUSEPORT (`--socket-reuse-port`).
    package var sharesPorts = false

    package init() {}
}

/// The services at a listening address.
package struct AcceptedProtocols: Sendable {
    /// Whether the gRPC core takes HTTP/2 connections.
    package var servesGRPC: Bool
    /// Takes all other connections; nil closes them.
    package var sink: (any ConnectionSink)?
    /// Whether connections with and without TLS are accepted.
    package var acceptsTLS: Bool
    package var acceptsPlain: Bool

    package init(
        servesGRPC: Bool, sink: (any ConnectionSink)?, acceptsTLS: Bool = false, acceptsPlain: Bool = true
    ) {
        self.servesGRPC = servesGRPC
        self.sink = sink
        self.acceptsTLS = acceptsTLS
        self.acceptsPlain = acceptsPlain
    }
}

/// Accepts connections on the client port. HTTP/2 connections go to the gRPC core, all others to a sink.
///
/// Like etcd, the server uses one port for gRPC and HTTP/1. The acceptor peeks at the first bytes (`MSG_PEEK`) on its own
/// thread. A client that connects and sends nothing occupies one descriptor for ten seconds, and the number of such connections
/// is limited.
///
/// On a TLS port, the first message names the protocols that the client supports. HTTP clients such as curl, browsers and Go's
/// `net/http` offer `http/1.1`, or nothing. gRPC clients offer only `h2`. The services perform the handshake.
///
/// `@unchecked Sendable`: `listeners` changes only before the thread starts.
package final class Acceptor: @unchecked Sendable {
    private let settings: AcceptorSettings
    private let ports: [GRPCConnectionPort]
    private let stopEvent: Int32
    private var listeners: [(descriptor: Int32, address: ListenAddress, serves: AcceptedProtocols)] = []
    private var thread: pthread_t?
    private var isClosed = false

    /// Creates an acceptor that gives gRPC connections to the ports in turn.
    package init(settings: AcceptorSettings, ports: [GRPCConnectionPort]) throws(GRPCError) {
        self.settings = settings
        self.ports = ports
        stopEvent = martlet_event_create()
        guard stopEvent >= 0 else {
            isClosed = true
            throw .system(call: "eventfd", errorNumber: errno)
        }
    }

    deinit {
        assertAlways(isClosed, "an acceptor must be closed")
    }

    /// Adds a listening address. Returns the port, which the system chooses if it is 0. Only before `start`.
    @discardableResult
    package func listen(
        on address: ListenAddress, serving serves: AcceptedProtocols = AcceptedProtocols(servesGRPC: true, sink: nil)
    ) throws(GRPCError) -> UInt16 {
        assertAlways(thread == nil && !isClosed, "an address was added after the start")
        let listener = try address.openListener(backlog: settings.backlog, sharesPort: settings.sharesPorts)
        listeners.append((listener, address, serves))
        return try ListenAddress.boundPort(of: listener)
    }

    /// Starts accepting connections.
    package func start() throws(GRPCError) {
        assertAlways(thread == nil && !isClosed, "an acceptor was started twice")
        let loop = try AcceptorLoop(
            settings: settings, ports: ports, stopEvent: stopEvent,
            listeners: Dictionary(uniqueKeysWithValues: listeners.map { ($0.descriptor, $0.serves) }))
        let context = unsafe Unmanaged.passRetained(loop)
        var thread = pthread_t()
        let outcome = unsafe pthread_create(
            &thread, nil,
            { context in
                unsafe Unmanaged<AcceptorLoop>.fromOpaque(context!).takeRetainedValue().run()
                return nil
            }, context.toOpaque())
        guard outcome == 0 else {
            unsafe context.release()
            throw .system(call: "pthread_create", errorNumber: outcome)
        }
        self.thread = thread
    }

    /// Stops the thread, and closes the listeners and the undecided connections. Repeated calls have no effect.
    package func close() {
        if isClosed { return }
        isClosed = true
        if let thread {
            _ = martlet_event_signal(stopEvent)
            _ = pthread_join(thread, nil)
        }
        for listener in listeners {
            _ = Glibc.close(listener.descriptor)
            listener.address.removeName()
        }
        _ = Glibc.close(stopEvent)
    }
}

internal import DNS
internal import Glibc
package import HTTPMessages
internal import Platform
internal import Primitives
internal import X509

/// Establishes outgoing connections on the thread of a poller, including their TLS handshakes.
package struct Dialer: Sendable {
    /// Receives a connection, or the reason why there is none.
    package typealias Completion = @Sendable (Result<Connection, NetworkError>) -> Void

    /// Ends a dial with `closed` and frees its descriptors, unless it has ended. Can be called on any thread.
    package typealias Cancellation = @Sendable () -> Void

    /// Settings of outgoing connections.
    package struct Settings: Sendable {
        /// The certificates for `https` and `unixs` endpoints; nil to reject these.
        package var tls: TLSContext?
        /// The source address of TCP connections; nil lets the routing table decide.
        package var localHost: String?
        /// Timeout in nanoseconds of the lookup and the TCP handshake.
        package var connectNanoseconds: UInt64 = 2_000_000_000
        /// Timeout in nanoseconds of the TLS handshake. It is etcd's timeout for each read from a peer.
        package var handshakeNanoseconds: UInt64 = 5_000_000_000
        /// The limit of open files; nil for that of the process.
        package var descriptorLimit: Int32?

        package init(tls: TLSContext? = nil) {
            self.tls = tls
        }
    }

    private let settings: Settings
    private let poller: Poller

    /// Creates a dialer. Its connections end when changed files no longer permit their server, as long as the poller
    /// runs.
    package init(_ settings: Settings, on poller: Poller) {
        self.settings = settings
        self.poller = poller
        settings.tls?.watchFiles(on: poller)
    }

    /// Whether the poller has closed. Each dial then fails before `connect` returns.
    package var isClosed: Bool { poller.isClosed }

    /// Connects to an endpoint. Can be called on any thread.
    ///
    /// - Parameters:
    ///   - isOptional: True if the dial fails with `descriptorsReserved` while few descriptors are free.
    ///   - completion: Called once on any thread, also if the poller closes. The connection has no poller.
    @discardableResult
    package func connect(to endpoint: HTTPEndpoint, isOptional: Bool = false, completion: @escaping Completion)
        -> Cancellation
    {
        nonisolated(unsafe) let dial = Dial(to: endpoint, settings, poller, completion)
        // Timers with equal times run in their order, so the start precedes a cancellation.
        poller.schedule(at: 0) { isDue in
            if isDue { unsafe dial.start(isOptional: isOptional) } else { unsafe dial.cancel() }
        }
        return { [poller] in poller.schedule(at: 0) { if $0 { unsafe dial.cancel() } } }
    }

    /// Connects to an endpoint on the calling thread. The connection has no poller.
    static func connect(to endpoint: HTTPEndpoint, _ settings: Settings) throws(NetworkError) -> Connection {
        let poller = try Poller()
        defer { poller.close() }
        var outcome: Result<Connection, NetworkError>?
        Dial(to: endpoint, settings, poller) { outcome = $0 }.start(isOptional: false)
        while true {
            if let outcome { return try outcome.get() }
            poller.poll(timeoutNanoseconds: .max)
        }
    }

    /// Connects to an endpoint on the calling thread, and closes the connection. Returns the reason of a failure.
    package static func failure(connectingTo endpoint: HTTPEndpoint, _ settings: Settings) -> NetworkError? {
        do {
            try connect(to: endpoint, settings).close()
            return nil
        } catch {
            return error
        }
    }
}

/// The establishment of one connection. Used only on the thread of its poller.
private final class Dial {
    /// Time in nanoseconds after which the next address of a host is tried in addition (RFC 8305), as in Go.
    private static let fallbackNanoseconds: UInt64 = 300_000_000

    /// The lowest descriptor that the connection may not use.
    private var maxDescriptor = Int32.max
    private let endpoint: HTTPEndpoint
    private let settings: Dialer.Settings
    private let poller: Poller
    /// Nil after the end.
    private var completion: ((Result<Connection, NetworkError>) -> Void)?
    /// The addresses that have not been tried, and the connections to the others.
    private var remaining: ArraySlice<(name: SocketName, text: String)> = []
    private var attempts: [Connection] = []
    private var firstError: NetworkError?
    private var timeout: Poller.Timer?
    private var fallback: Poller.Timer?
    /// Whether a timer will continue the handshake. Each event would otherwise start a further chain of steps.
    private var isStepQueued = false

    init(
        to endpoint: HTTPEndpoint, _ settings: Dialer.Settings, _ poller: Poller,
        _ completion: @escaping (Result<Connection, NetworkError>) -> Void
    ) {
        self.endpoint = endpoint
        self.settings = settings
        self.poller = poller
        self.completion = completion
    }

    func start(isOptional: Bool) {
        if isOptional { maxDescriptor = DescriptorBudget.maxOptionalDescriptor(limit: settings.descriptorLimit) }
        if endpoint.isSecure, settings.tls == nil {
            return finish(.failure(.tlsNotConfigured(authority: endpoint.authority)))
        }
        restartTimeout(nanoseconds: settings.connectNanoseconds)
        switch endpoint.address {
        case .socketFile(let path):
            guard let name = try? SocketName(path: path) else { return finish(.failure(.malformedAddress(path))) }
            remaining = [(name, "unix \(path)")]
            tryNext()
        case .host(let host, let port):
            if (try? SocketName(host: host, port: 0)) != nil {
                return resolved(.success(HostAddress.destinations(of: host)), port)
            }
            nonisolated(unsafe) let proceed = { [self] in resolved($0, port) }
            NameResolver.lookUp(host) { [poller] result in poller.enqueue { unsafe proceed(result) } }
        }
    }

    private func resolved(_ result: Result<[String], LookupError>, _ port: Int) {
        if case .failure(let error) = result { firstError = .dial(address: "tcp", .failedLookup(error.description)) }
        let port = UInt16(clamping: port)
        remaining =
            ((try? result.get()) ?? []).compactMap { address in
                (try? SocketName(host: address, port: port)).map {
                    ($0, "tcp \(ListenAddress(host: address, port: port))")
                }
            }[...]
        tryNext()
    }

    private func restartTimeout(nanoseconds: UInt64) {
        if let timeout { poller.cancel(timeout) }
        timeout = poller.schedule(at: Poller.time() + nanoseconds) { [self] in finish(.failure($0 ? .timeout : .closed))
        }
    }

    // MARK: TCP

    private func tryNext() {
        guard completion != nil else { return }
        if let fallback = fallback.take() { poller.cancel(fallback) }
        while let (name, text) = remaining.popFirst() {
            do {
                let connection = try connect(to: name)
                guard connection.attach(to: poller, { [self] in advance(connection, text) }) else { continue }
                attempts.append(connection)
                if remaining.isEmpty { return }
                fallback = poller.schedule(at: Poller.time() + Self.fallbackNanoseconds) { [self] in if $0 { tryNext() }
                }
                return
            } catch {
                firstError = firstError ?? .dial(address: text, error)
            }
        }
        if attempts.isEmpty { finish(.failure(firstError ?? .closed)) }
    }

    private func connect(to name: SocketName) throws(NetworkError) -> Connection {
        let descriptor = try name.openSocket()
        let connection = Connection(descriptor, origin: ConnectionOrigin(name))
        guard descriptor < maxDescriptor else { throw .descriptorsReserved }
        if name.family != AF_UNIX {
            SocketOptions.configureTCP(descriptor)
            if let host = settings.localHost {
                let local = try SocketName(host: host, port: 0)
                guard unsafe local.pass(to: { unsafe bind(descriptor, $0, $1) }) == 0 else {
                    throw NetworkError(call: "bind")
                }
            }
        }
        guard unsafe name.pass(to: { unsafe Glibc.connect(descriptor, $0, $1) }) == 0 || errno == EINPROGRESS else {
            throw NetworkError(call: "connect")
        }
        return connection
    }

    private func advance(_ connection: Connection, _ text: String) {
        guard !connection.isClosed, completion != nil, !isStepQueued else { return }
        if connection.tls != nil { return continueHandshake(connection, text) }
        var (number, length) = (Int32(0), socklen_t(MemoryLayout<Int32>.size))
        _ = unsafe getsockopt(connection.socket.descriptor, SOL_SOCKET, SO_ERROR, &number, &length)
        if number != 0 {
            firstError = firstError ?? .dial(address: text, .system(call: "connect", errorNumber: number))
            attempts.removeAll { $0 === connection }
            connection.close()
            return tryNext()
        }
        guard SocketName(of: connection.socket.descriptor, isRemote: true).family != AF_UNSPEC else { return }
        guard endpoint.isSecure, let tls = settings.tls else { return finish(.success(connection)) }
        abandonAttempts(except: connection)
        restartTimeout(nanoseconds: settings.handshakeNanoseconds)
        connection.tls = TLSSession(tls, socket: connection.socket, party: .server(host: endpoint.serverName))
        continueHandshake(connection, text)
    }

    // MARK: TLS

    private func continueHandshake(_ connection: Connection, _ text: String) {
        switch connection.tls?.continueHandshake() {
        case .inProgress?:
            guard connection.mayHaveInput else { return }
            isStepQueued = true
            // Unlike a task, a timer does not delay the poller's close.
            poller.schedule(at: Poller.time()) { [self] isDue in
                isStepQueued = false
                if isDue { advance(connection, text) }
            }
        case .complete?:
            connection.origin.isSecure = true
            finish(.success(connection))
        case .failed(let error)?: finish(.failure(error))
        case nil: unreachable("a handshake has a session")
        }
    }

    // MARK: End

    func cancel() { finish(.failure(.closed)) }

    private func abandonAttempts(except kept: Connection?) {
        if let fallback = fallback.take() { poller.cancel(fallback) }
        for attempt in attempts where attempt !== kept { attempt.close() }
        (attempts, remaining) = (kept.map { [$0] } ?? [], [])
    }

    private func finish(_ result: Result<Connection, NetworkError>) {
        guard let completion = completion.take() else { return }
        if let timeout { poller.cancel(timeout) }
        let connection = try? result.get()
        abandonAttempts(except: connection)
        attempts = []
        connection?.detach()
        completion(result)
    }
}

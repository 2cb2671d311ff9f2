internal import CPlatform
internal import Glibc
internal import HTTP2Filter
package import Primitives
internal import X509

/// A connection with or without TLS. Reads and writes never block.
///
/// An `Acceptor` or a `Dialer` establishes the connection on its own thread, and passes it to its owner. The owner
/// attaches it to a poller, and must close it.
///
/// `@unchecked Sendable`: one thread at a time owns the connection.
package final class Connection: @unchecked Sendable {
    /// The result of a read.
    package enum Input {
        /// This number of bytes, which is not 0.
        case bytes(Int)
        case wouldBlock
        /// The other side sends no more.
        case end
        case failed(NetworkError)
    }

    package internal(set) var origin: ConnectionOrigin
    let socket: Socket
    var tls: TLSSession?
    /// Input that has been read to find the protocol or the end.
    var prefix: Bytes = []
    /// The budget in which the connection counts; nil for an outgoing connection.
    private let budget: DescriptorBudget?
    private var poller: Poller?
    private var isOutputClosing = false
    package private(set) var isClosed = false

    init(_ descriptor: Int32, origin: ConnectionOrigin? = nil, budget: DescriptorBudget? = nil) {
        socket = Socket(descriptor)
        self.origin = origin ?? ConnectionOrigin(SocketName(of: descriptor, isRemote: true))
        self.budget = budget
    }

    deinit {
        close()
    }

    /// Creates two connections with each other in memory. Returns nil if no descriptors are available.
    ///
    /// - Parameter client: The connection whose requests the pair forwards. The pair uses the client's origin and
    ///   budget.
    package static func pair(for client: Connection? = nil) -> (Connection, Connection)? {
        var descriptors: [Int32] = [-1, -1]
        guard unsafe socketpair(AF_UNIX, SocketOptions.type, 0, &descriptors) == 0 else { return nil }
        let ends = descriptors.compactMap { descriptor -> Connection? in
            if let client, let budget = client.budget,
                budget.admit(descriptor, from: client.origin.network) != .admitted
            {
                _ = Glibc.close(descriptor)
                return nil
            }
            return Connection(descriptor, origin: client?.origin, budget: client?.budget)
        }
        return ends.count == 2 ? (ends[0], ends[1]) : nil
    }

    /// Memory in bytes of the fingerprints of the other side's certificates, which stay with the connection.
    package var chainByteCount: Int { tls?.chainByteCount ?? 0 }

    // MARK: Events

    /// Calls `observer` in a poll whenever the connection may have input or accept output. Returns false if the system
    /// has no memory for this.
    ///
    /// - Parameter reportsStart: True to call it also once at the start, which costs an iteration of the owner's loop.
    package func attach(to poller: Poller, reportsStart: Bool = true, _ observer: @escaping () -> Void) -> Bool {
        assertAlways(self.poller == nil && !isClosed, "a connection has one poller")
        let watchesOutput = reportsStart || !socket.acceptsOutput
        let isObserved = poller.observe(socket.descriptor, watchesOutput: watchesOutput) { [self] readiness in
            socket.update(readiness)
            observer()
        }
        guard isObserved else { return false }
        self.poller = poller
        if !watchesOutput { socket.inputPoller = poller }
        return true
    }

    /// Ends the notifications, so that another thread can take the connection.
    func detach() {
        socket.inputPoller = nil
        poller.take()?.forget(socket.descriptor)
    }

    // MARK: Input

    /// Whether a read may return something. If this is true, the observer is not called for that input.
    package var mayHaveInput: Bool {
        !isClosed && (!prefix.isEmpty || socket.mayHaveInput || tls?.mayHaveInput == true)
    }

    /// Whether the other side has ended its output or the connection has failed. Input may be left.
    package var hasHungUp: Bool { socket.hasHungUp }

    /// Whether the connection was reset, or ended because its certificate is no longer permitted. Input may be left,
    /// but a server must not keep its requests for later.
    package var isBroken: Bool { socket.isBroken }

    package func read(into buffer: UnsafeMutableBufferPointer<UInt8>) -> Input {
        guard !isClosed else { return .end }
        let target = UnsafeMutableRawBufferPointer(buffer)
        guard !prefix.isEmpty else { return unsafe readAfterPrefix(into: target) }
        let count = min(prefix.count, target.count)
        unsafe target.copyBytes(from: prefix[..<count])
        prefix = Bytes(prefix[count...])
        guard count < target.count else { return .bytes(count) }
        switch unsafe readAfterPrefix(into: .init(rebasing: target[count...])) {
        case .bytes(let further): return .bytes(count + further)
        // The next read reports an end of the input again.
        case .wouldBlock, .end: return .bytes(count)
        // A failed TLS session can keep memory until the connection is closed.
        case .failed(let error): return .failed(error)
        }
    }

    /// Reads one byte, which a later `read` returns. This finds the end of the input without taking any.
    package func readAhead() -> Input {
        var byte: UInt8 = 0
        let input = unsafe withUnsafeMutableBytes(of: &byte) { isClosed ? .end : unsafe readAfterPrefix(into: $0) }
        if case .bytes = input { prefix.append(byte) }
        return input
    }

    /// Whether input waits that has already been read.
    package var hasReadAhead: Bool { !prefix.isEmpty }

    private func readAfterPrefix(into target: UnsafeMutableRawBufferPointer) -> Input {
        unsafe tls?.read(into: target) ?? socket.read(into: target)
    }

    // MARK: Output

    /// Size in bytes of the output that the system has not accepted. The owner must limit it.
    package var unsentByteCount: Int { socket.unsentByteCount }

    /// Size in bytes of the output that the other side has not acknowledged, including that in the system's buffer.
    package var undeliveredByteCount: Int {
        isClosed ? 0 : unsentByteCount + Int(max(0, martlet_unacknowledged_count(socket.descriptor)))
    }

    /// The error of a write; nil if there was none. Later output is dropped.
    package var writeFailure: NetworkError? { socket.writeFailure ?? tls?.writeFailure }

    /// Sends parts, or copies them as far as the system does not accept them.
    package func write(_ parts: [UnsafeRawBufferPointer]) {
        guard !isClosed, !isOutputClosing else { return }
        if let tls { unsafe tls.write(parts) } else { unsafe socket.write(parts) }
    }

    package func write(_ bytes: UnsafeRawBufferPointer) {
        guard !isClosed, !isOutputClosing, unsafe !bytes.isEmpty else { return }
        if let tls { unsafe tls.write(bytes) } else { unsafe socket.write(bytes) }
    }

    package func write(_ bytes: Bytes) { unsafe bytes.withUnsafeBytes { unsafe write($0) } }

    /// Sends as much of the unsent output as the system accepts.
    package func flush() {
        guard !isClosed, unsentByteCount > 0 else { return }
        socket.flush()
        if isOutputClosing, unsentByteCount == 0 { _ = shutdown(socket.descriptor, Int32(SHUT_WR)) }
    }

    /// Ends the output after its unsent part. Input can still arrive.
    package func closeOutput() {
        guard !isClosed, !exchange(&isOutputClosing, with: true) else { return }
        tls?.notifyOfClose()
        if unsentByteCount == 0 { _ = shutdown(socket.descriptor, Int32(SHUT_WR)) } else { flush() }
    }

    /// Closes the connection, and drops its unsent output. Like Go, it does not wait for the other side. Repeated calls
    /// have no effect.
    package func close() {
        guard !exchange(&isClosed, with: true) else { return }
        if let tls = tls.take() {
            if !socket.hasHungUp { tls.notifyOfClose() }
            socket.flush()
            tls.end()
        }
        detach()
        socket.dropOutput()
        _ = Glibc.close(socket.descriptor)
        budget?.release(socket.descriptor, from: origin.network)
    }
}

extension Connection {
    /// Starts or continues a TLS handshake on a connection from `pair`, for the fuzzer. Returns true once it is
    /// complete.
    package func continueHandshake(_ context: TLSContext, asServer: Bool) throws(NetworkError) -> Bool {
        guard !isClosed else { throw .closed }
        let session =
            tls ?? TLSSession(context, socket: socket, party: asServer ? .client(address: nil) : .server(host: nil))
        tls = session
        switch session.continueHandshake() {
        case .inProgress: return false
        case .complete: return true
        case .failed(let error): throw error
        }
    }
}

/// The other side of a connection.
package struct ConnectionOrigin: Sendable {
    /// The IP address; nil for a Unix socket.
    package let host: String?
    package let port: UInt16
    /// A number for the IPv4 address or the IPv6 network (64 bits); 0 for a Unix socket.
    package let network: UInt64
    package internal(set) var isSecure = false
    /// The common name in the verified certificate, which can be empty; nil without a certificate.
    package internal(set) var commonName: Bytes?

    init(_ name: SocketName) {
        host = name.host
        port = name.port
        network = name.address.prefix(8).reduce(0) { $0 << 8 | UInt64($1) }
    }

    /// The address for the log, such as `127.0.0.1:49152`; empty for a Unix socket.
    package var address: String { host.map { ListenAddress(host: $0, port: port).description } ?? "" }

    /// The address in the format of `CallTransport.peer`, such as `ipv4:127.0.0.1:49152`.
    package var peer: String { host.map { ($0.contains(":") ? "ipv6:" : "ipv4:") + address } ?? "unix:" }
}

/// The protocol of a connection, determined from its first bytes after TLS, like in etcd's cmux (etcd v3.6
/// `server/embed/serve.go`).
///
/// The protocol that a TLS client has negotiated does not matter. Proxies offer both, and some clients offer none.
package enum ConnectionProtocol: Hashable, Sendable {
    /// The preface of HTTP/2.
    case http2
    /// HTTP/2 that `HTTP2Filter` has written.
    case filteredHTTP2
    /// A request line of HTTP/1.
    case http1
    case unknown

    /// Maximum number of bytes needed for the decision.
    static let maxPrefixByteCount = HTTP2.preface.count
    /// Length of the longest HTTP/1 method that is recognized.
    private static let maxMethodByteCount = 16

    /// Returns the protocol; nil if more bytes are needed.
    init?(prefix: Bytes) {
        if HTTP2.preface.starts(with: prefix.prefix(Self.maxPrefixByteCount)) {
            guard prefix.count >= Self.maxPrefixByteCount else { return nil }
            self = .http2
            return
        }
        let method = prefix.prefix { UInt8(ascii: "A")...UInt8(ascii: "Z") ~= $0 }
        if method.count == prefix.count, method.count <= Self.maxMethodByteCount { return nil }
        self = !method.isEmpty && prefix.dropFirst(method.count).first == UInt8(ascii: " ") ? .http1 : .unknown
    }
}

/// A server that takes established connections.
package protocol ConnectionSink: Sendable {
    /// Takes ownership of a connection that has no poller. Called on any thread.
    func take(_ connection: Connection, speaking: ConnectionProtocol)

    /// Whether new connections must stay in the system's backlog. The acceptor then polls without a pause, so only a
    /// server on its thread may be congested.
    var isCongested: Bool { get }
}

extension ConnectionSink {
    package var isCongested: Bool { false }
}

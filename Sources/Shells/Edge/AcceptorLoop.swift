internal import CPlatform
internal import Glibc
internal import Primitives
internal import X509

/// The state of an acceptor's thread.
///
/// ```
///            first byte                  certificate with host names
///   silent ─────────────> handshaking ────────────────────────────> resolving
///      │                       │                                        │
///      └───── no TLS ──────────┴────────> sniffing <────────────────────┘
///                                            │ first bytes
///                                            v
///                                      ConnectionSink
/// ```
final class AcceptorLoop {
    /// A connection that no server has taken yet.
    private final class Arrival {
        enum State {
            case silent, handshaking, resolving, sniffing
            /// The connection is closed, or a server has taken it.
            case ended
        }

        let number: UInt64
        let connection: Connection
        let services: PortServices
        var state = State.silent
        var isQueued = false
        var timer: Poller.Timer?
        var network: UInt64 { connection.origin.network }

        init(number: UInt64, _ connection: Connection, _ services: PortServices) {
            self.number = number
            self.connection = connection
            self.services = services
        }
    }

    /// The content type of a TLS record with a handshake (RFC 8446, section 5.1).
    private static let handshakeRecord: UInt8 = 0x16
    /// Memory in bytes of an established TLS session with an incomplete record, measured with OpenSSL 3.0.
    private static let minSessionByteCount = 36 << 10
    /// Pause in nanoseconds of a listener after the system has run out of descriptors or memory.
    private static let retryNanoseconds: UInt64 = 50_000_000
    /// The response of Go's HTTP server to an unreadable request.
    private static let badRequest = Bytes(
        text:
            "HTTP/1.1 400 Bad Request\r\nContent-Type: text/plain; charset=utf-8\r\nConnection: close\r\n\r\n400 Bad Request"
    )

    private let settings: AcceptorSettings
    private let budget: DescriptorBudget
    private let poller: Poller
    private var arrivals = EvictionOrder<Arrival>()
    private var handshakes: HandshakeBudget<Arrival>
    private var steps = HandshakeQueue<Arrival>()
    /// Number of connections that have ended in `steps` since it was last cleaned.
    private var endedStepCount = 0
    /// The listeners whose latest batch has left connections waiting.
    private(set) var backlogs = Set<Int32>()
    private var backlogPause = BacklogPause()
    private var isTurnQueued = false
    /// The timer for the end of a pause.
    private var pause: Poller.Timer?
    private var nextNumber: UInt64 = 0
    private var nextServer = 0
    private var isStopped = false

    init(settings: AcceptorSettings, budget: DescriptorBudget, poller: Poller) {
        self.settings = settings
        self.budget = budget
        self.poller = poller
        handshakes = HandshakeBudget(maxCount: settings.maxHandshakeCount, maxByteCount: settings.maxHandshakeByteCount)
    }

    func start(_ listeners: [Acceptor.Listener]) {
        for listener in listeners { observe(listener) }
        let contexts = listeners.compactMap(\.services.tls).filter(\.store.requiresClientCertificate)
        for (index, context) in contexts.enumerated() where !contexts[..<index].contains(where: { $0 === context }) {
            context.watchFiles(on: poller)
        }
    }

    func stop() {
        isStopped = true
        while let arrival = arrivals.first { drop(arrival) }
    }

    // MARK: Listeners

    private func observe(_ listener: Acceptor.Listener) {
        if poller.observe(listener.descriptor, watchesOutput: false, { [self] _ in accept(listener) }) { return }
        later { $0.observe(listener) }
    }

    private func later(_ action: @escaping (AcceptorLoop) -> Void) {
        poller.schedule(at: Poller.time() + Self.retryNanoseconds) { [self] isDue in if isDue { action(self) } }
    }

    private func accept(_ listener: Acceptor.Listener) {
        backlogs.remove(listener.descriptor)
        let count = listener.services.http?.isCongested == true ? 0 : budget.batchCount
        for _ in 0..<count where !isStopped {
            let descriptor = martlet_accept(listener.descriptor)
            if descriptor >= 0 {
                admit(descriptor, listener.services)
            } else if errno == EAGAIN {
                return
            } else if [EMFILE, ENFILE, ENOBUFS, ENOMEM].contains(errno) {
                poller.forget(listener.descriptor)
                return later { $0.observe(listener) }
            }
        }
        // Without a further connection, no event would end the backlog.
        var request = pollfd(fd: listener.descriptor, events: Int16(POLLIN), revents: 0)
        guard unsafe poll(&request, 1, 0) != 0 else { return }
        backlogs.insert(listener.descriptor)
        // A new observation reports the remaining connections in the next poll.
        poller.forget(listener.descriptor)
        if !isStopped { observe(listener) }
    }

    private func admit(_ accepted: Int32, _ services: PortServices) {
        let name = SocketName(of: accepted, isRemote: true)
        // A connection that was reset has no address. Its input would count as that of a local client.
        guard name.family != AF_UNSPEC else { return _ = close(accepted) }
        let origin = ConnectionOrigin(name)
        var descriptor = accepted
        let yieldingCount = arrivals.count - arrivals.count(of: origin.network)
        let decision = budget.admit(accepted, from: origin.network, yieldingCount: yieldingCount)
        if decision != .admitted {
            // A connection that has not sent a request yields its descriptor, but not from a small to a large network.
            defer { _ = close(accepted) }
            guard let first = arrivals.first,
                decision == .exhausted || budget.count(of: first.network) >= budget.count(of: origin.network)
            else { return }
            drop(first)
            descriptor = fcntl(accepted, F_DUPFD_CLOEXEC, 0)
            guard descriptor >= 0 else { return }
            guard budget.admit(descriptor, from: origin.network, yieldingCount: yieldingCount) == .admitted else {
                return _ = close(descriptor)
            }
        }
        let arrival = Arrival(number: nextNumber, Connection(descriptor, origin: origin, budget: budget), services)
        nextNumber += 1
        guard arrival.connection.attach(to: poller, reportsStart: false, { [self] in advance(arrival) }) else { return }
        arrivals.append(arrival, number: arrival.number, from: arrival.network)
        startTimeout(of: arrival)
    }

    /// As in etcd, the lookups for a peer's host names have only their own timeouts. The first can use all of this one.
    private func startTimeout(of arrival: Arrival) {
        arrival.timer = poller.schedule(at: Poller.time() + settings.handshakeTimeoutNanoseconds) { [self] isDue in
            if isDue, arrival.state == .resolving { startTimeout(of: arrival) } else { drop(arrival) }
        }
    }

    // MARK: Connections

    private func advance(_ arrival: Arrival) {
        switch arrival.state {
        case .silent: readFirstByte(arrival)
        case .handshaking: enqueue(arrival)
        // Records without data can cost as much as a step of a handshake.
        case .sniffing: arrival.connection.tls == nil ? sniff(arrival) : enqueue(arrival)
        case .resolving, .ended: break
        }
    }

    private func readFirstByte(_ arrival: Arrival) {
        var first: UInt8 = 0
        switch unsafe withUnsafeMutableBytes(
            of: &first, { unsafe arrival.connection.socket.read(into: $0, keepsInput: true) })
        {
        case .wouldBlock: break
        case .bytes where first == Self.handshakeRecord && arrival.services.tls != nil:
            arrival.state = .handshaking
            enqueue(arrival)
        case .bytes where first != Self.handshakeRecord && arrival.services.acceptsPlain:
            arrival.state = .sniffing
            sniff(arrival)
        case .bytes:
            let reason = "tls: first record does not look like a TLS handshake"
            arrival.services.tls?.store.reportRejection(arrival.connection.origin.address, reason)
            reject(arrival)
        case .end, .failed: drop(arrival)
        }
    }

    private func enqueue(_ arrival: Arrival) {
        guard !exchange(&arrival.isQueued, with: true) else { return }
        steps.append(arrival, from: arrival.network, isFirstStep: arrival.connection.tls == nil)
        scheduleTurn()
    }

    private func scheduleTurn(afterPoll: Bool = false) {
        guard let time = steps.nextTime, !isTurnQueued else { return }
        if let pause = pause.take() { poller.cancel(pause) }
        let now = Poller.time()
        guard time <= now, !afterPoll else {
            pause = poller.schedule(at: max(time, now)) { [self] isDue in
                pause = nil
                if isDue { scheduleTurn() }
            }
            return
        }
        isTurnQueued = true
        poller.enqueue { [self] in
            let start = Self.cpuNanoseconds()
            let yieldsToBacklog = !backlogs.isEmpty && start < backlogPause.end
            if !yieldsToBacklog { takeTurn(start: start) }
            isTurnQueued = false
            scheduleTurn(afterPoll: yieldsToBacklog)
        }
    }

    /// - Parameter start: The thread's current CPU time.
    private func takeTurn(start: UInt64) {
        guard let arrival = steps.next(now: Poller.time()) else { return }
        defer {
            let end = Self.cpuNanoseconds()
            steps.charge(duration: end - start, now: Poller.time())
            backlogPause.charge(duration: end - start, now: end)
        }
        arrival.isQueued = false
        if arrival.state == .sniffing { return sniff(arrival) }
        guard arrival.state == .handshaking, let context = arrival.services.tls else { return }
        let connection = arrival.connection
        if connection.tls == nil {
            // After a long wait, many clients have given up.
            guard !connection.hasHungUp else { return drop(arrival) }
            connection.tls = TLSSession(
                context, socket: connection.socket, party: .client(address: connection.origin.host))
        }
        continueHandshake(arrival)
    }

    /// Returns the CPU time of this thread.
    private static func cpuNanoseconds() -> UInt64 {
        var time = timespec()
        _ = unsafe clock_gettime(CLOCK_THREAD_CPUTIME_ID, &time)
        return UInt64(time.tv_sec) * 1_000_000_000 + UInt64(time.tv_nsec)
    }

    private func continueHandshake(_ arrival: Arrival) {
        let connection = arrival.connection
        switch connection.tls?.continueHandshake() {
        case .inProgress?:
            if connection.mayHaveInput { enqueue(arrival) }
            countHandshake(of: arrival)
        case .complete(let identity)?:
            countHandshake(of: arrival)
            guard arrival.state != .ended else { return }
            (connection.origin.isSecure, connection.origin.commonName) = (true, identity?.commonName)
            guard let hosts = identity?.hostsToResolve, !hosts.isEmpty, let host = connection.origin.host else {
                return verified(arrival, rejection: nil)
            }
            // The lookups follow the proof of the key, so that a stranger cannot cause them with a member's
            // certificate.
            arrival.state = .resolving
            nonisolated(unsafe) let finish = { [self] (reason: String?) in verified(arrival, rejection: reason) }
            HostNameCheck.run(address: host, hosts: hosts) { [poller] reason in
                poller.enqueue { unsafe finish(reason) }
            }
        case .failed(.tls(let reason))?: verified(arrival, rejection: reason)
        case .failed?, nil: drop(arrival)
        }
    }

    /// Records the memory of a TLS session, which counts until a server takes the connection. May drop any connection.
    private func countHandshake(of arrival: Arrival) {
        let byteCount = max(arrival.connection.tls?.addedByteCount ?? 0, Self.minSessionByteCount)
        handshakes.update(arrival, number: arrival.number, from: arrival.network, byteCount: byteCount)
        while let excess = handshakes.excess { drop(excess) }
    }

    private func verified(_ arrival: Arrival, rejection: String?) {
        guard arrival.state != .ended else { return }
        if let rejection {
            arrival.services.tls?.store.reportRejection(arrival.connection.origin.address, rejection)
            return reject(arrival)
        }
        if arrival.connection.origin.commonName != nil { steps.markKnown(arrival.network) }
        arrival.state = .sniffing
        sniff(arrival)
    }

    private func sniff(_ arrival: Arrival) {
        let connection = arrival.connection
        connection.flush()
        var prefix = exchange(&connection.prefix, with: [])
        let buffer = unsafe UnsafeMutableBufferPointer(
            rebasing: poller.readBuffer[..<ConnectionProtocol.maxPrefixByteCount])
        switch unsafe connection.read(into: buffer) {
        case .bytes(let count): unsafe prefix += buffer[..<count]
        case .wouldBlock: break
        case .end, .failed: return drop(arrival)
        }
        let (speaks, hasMore) = (ConnectionProtocol(prefix: prefix), connection.mayHaveInput)
        connection.prefix = prefix
        guard let speaks else {
            if hasMore { enqueue(arrival) }
            if connection.tls != nil { countHandshake(of: arrival) }
            return
        }
        guard let server = server(for: speaks, arrival.services) else {
            if speaks == .http1 { connection.write(Self.badRequest) }
            return reject(arrival)
        }
        end(arrival)
        connection.detach()
        server.take(connection, speaking: speaks)
    }

    private func server(for speaks: ConnectionProtocol, _ services: PortServices) -> (any ConnectionSink)? {
        guard speaks == .http2, !services.grpc.isEmpty else { return speaks == .unknown ? nil : services.http }
        nextServer += 1
        return services.grpc[nextServer % services.grpc.count]
    }

    /// Closes a connection so that its last output arrives. With unread input, the system would reset the connection
    /// instead.
    private func reject(_ arrival: Arrival) {
        _ = unsafe arrival.connection.socket.read(into: UnsafeMutableRawBufferPointer(poller.readBuffer))
        drop(arrival)
    }

    private func drop(_ arrival: Arrival) {
        guard arrival.state != .ended else { return }
        end(arrival)
        arrival.connection.close()
    }

    private func end(_ arrival: Arrival) {
        arrival.state = .ended
        arrivals.remove(number: arrival.number)
        handshakes.remove(number: arrival.number)
        if let timer = arrival.timer { poller.cancel(timer) }
        // A network can end connections faster than it has turns. A cleaning visits all steps, so it waits for as many
        // ended ones.
        if arrival.isQueued { endedStepCount += 1 }
        guard endedStepCount > arrivals.count else { return }
        endedStepCount = 0
        steps.removeAll { $0.state == .ended }
    }
}

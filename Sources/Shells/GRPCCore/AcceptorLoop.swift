internal import CGRPCShim
internal import DequeModule
internal import Glibc
internal import HTTPMessages
internal import Primitives

/// The state of the acceptor's thread.
final class AcceptorLoop {
    /// A connection whose protocol is not known yet.
    private struct Undecided {
        let serial: UInt64
        let listener: Int32
    }

    /// The timeout of an undecided connection.
    private struct Expiry {
        let descriptor: Int32
        let serial: UInt64
        /// In nanoseconds on CLOCK_MONOTONIC.
        let time: UInt64
    }

    private let settings: AcceptorSettings
    private let ports: [GRPCConnectionPort]
    private var nextPort = 0
    private let stopEvent: Int32
    private let listeners: [Int32: AcceptedProtocols]
    private let maxDescriptor: Int32
    private let epoll: Int32
    private var undecided: [Int32: Undecided] = [:]
    private var expiries = Deque<Expiry>()
    private var nextSerial: UInt64 = 0
    /// Memory for the first bytes of a connection.
    private var prefix = Bytes(repeating: 0, count: ClientHello.maxByteCount)
    /// When to accept connections again after the system ran out of descriptors or memory; nil while accepting.
    private var resumeTime: UInt64?

    private static let resumeDelayNanoseconds: UInt64 = 50_000_000
    private static let descriptorReserve: Int32 = 150
    /// Idle time in seconds before the system probes whether a client still exists, and between two probes (etcd v3.6
    /// `client/pkg/transport/keepalive_listener.go`).
    private static let keepaliveSeconds: Int32 = 30
    /// Time in milliseconds after which a connection that accepts no output is closed. Cancelling a call does not release a response
    /// that is being written. Linux's nine keepalive probes take the same time.
    private static let writeTimeoutMilliseconds: Int32 = 300_000

    init(
        settings: AcceptorSettings, ports: [GRPCConnectionPort], stopEvent: Int32,
        listeners: [Int32: AcceptedProtocols]
    ) throws(GRPCError) {
        self.settings = settings
        self.ports = ports
        self.stopEvent = stopEvent
        self.listeners = listeners
        if let chosen = settings.maxDescriptor {
            maxDescriptor = chosen
        } else {
            maxDescriptor = try Self.defaultMaxDescriptor()
        }
        epoll = martlet_epoll_create()
        guard epoll >= 0 else { throw .system(call: "epoll_create1", errorNumber: errno) }
        for descriptor in listeners.keys + [stopEvent] where martlet_epoll_add(epoll, descriptor, 0) != 0 {
            let error = GRPCError.system(call: "epoll_ctl", errorNumber: errno)
            _ = close(epoll)
            throw error
        }
    }

    private static func defaultMaxDescriptor() throws(GRPCError) -> Int32 {
        var limits = rlimit()
        guard unsafe getrlimit(__rlimit_resource_t(RLIMIT_NOFILE.rawValue), &limits) == 0 else { return .max }
        return try maxDescriptor(limit: Int32(clamping: limits.rlim_cur))
    }

    /// Returns the lowest descriptor that connections may not use, given the process's limit of open files.
    static func maxDescriptor(limit: Int32) throws(GRPCError) -> Int32 {
        guard limit > descriptorReserve else { throw .descriptorLimitTooLow(limit) }
        return limit - descriptorReserve
    }

    private static func now() -> UInt64 {
        var time = timespec()
        _ = unsafe clock_gettime(CLOCK_MONOTONIC, &time)
        return UInt64(time.tv_sec) * 1_000_000_000 + UInt64(time.tv_nsec)
    }

    /// Accepts connections until the stop event is signalled.
    func run() {
        var ready = [Int32](repeating: 0, count: 64)
        while true {
            let count = unsafe martlet_epoll_wait(epoll, &ready, Int32(ready.count), waitMilliseconds())
            for descriptor in ready.prefix(Int(max(0, count))) {
                if descriptor == stopEvent {
                    closeAll()
                    return
                }
                if listeners[descriptor] != nil {
                    acceptAll(listener: descriptor)
                } else if descriptor >= 0 {
                    decide(descriptor)
                } else if !decide(~descriptor) {
                    // The client sends no more, and its protocol is still unknown.
                    drop(~descriptor)
                }
            }
            expire()
        }
    }

    /// Timeout in milliseconds until the next connection expires or accepting resumes.
    private func waitMilliseconds() -> Int32 {
        let times = [expiries.first?.time, resumeTime].compactMap { $0 }
        guard let next = times.min() else { return -1 }
        let now = Self.now()
        return next <= now ? 0 : Int32(clamping: (next - now) / 1_000_000 + 1)
    }

    private func acceptAll(listener: Int32) {
        while true {
            let descriptor = martlet_accept(listener)
            if descriptor < 0 {
                switch errno {
                case EINTR, ECONNABORTED: continue
                case EMFILE, ENFILE, ENOBUFS, ENOMEM: pauseListening()
                default: break
                }
                return
            }
            if descriptor >= maxDescriptor {
                // Connections that have sent nothing are closed first.
                if undecided.isEmpty {
                    _ = close(descriptor)
                    continue
                }
                closeOldest()
            }
            ListenAddress.setOption(descriptor, Int32(IPPROTO_TCP), TCP_NODELAY, 1)
            ListenAddress.setOption(descriptor, SOL_SOCKET, SO_KEEPALIVE, 1)
            ListenAddress.setOption(descriptor, Int32(IPPROTO_TCP), TCP_KEEPIDLE, Self.keepaliveSeconds)
            ListenAddress.setOption(descriptor, Int32(IPPROTO_TCP), TCP_KEEPINTVL, Self.keepaliveSeconds)
            ListenAddress.setOption(descriptor, Int32(IPPROTO_TCP), TCP_USER_TIMEOUT, Self.writeTimeoutMilliseconds)
            admit(descriptor, listener: listener)
        }
    }

    /// Registers a new connection. Most clients have already sent their first bytes.
    private func admit(_ descriptor: Int32, listener: Int32) {
        if undecided.count >= settings.maxUndecidedConnections { closeOldest() }
        undecided[descriptor] = Undecided(serial: nextSerial, listener: listener)
        if decide(descriptor) { return }
        guard martlet_epoll_add(epoll, descriptor, 1) == 0 else {
            undecided[descriptor] = nil
            _ = close(descriptor)
            return
        }
        expiries.append(
            Expiry(
                descriptor: descriptor, serial: nextSerial, time: Self.now() &+ settings.decisionTimeoutNanoseconds))
        nextSerial += 1
    }

    /// Determines the protocol of a connection and forwards the connection. Returns false if more bytes are needed.
    @discardableResult
    private func decide(_ descriptor: Int32) -> Bool {
        guard let connection = undecided[descriptor], let serves = listeners[connection.listener] else { return true }
        let count = peek(descriptor, byteCount: ConnectionProtocol.maxPrefixByteCount)
        if count < 0, errno == EAGAIN || errno == EINTR { return false }
        guard count > 0 else {
            drop(descriptor)
            return true
        }
        guard let speaks = ConnectionProtocol.decide(prefix[..<count]) else { return false }
        var isGRPC = speaks == .http2
        let isSecure = speaks == .tls
        if isSecure, serves.acceptsTLS {
            switch ClientHello.parse(prefix[..<max(0, peek(descriptor, byteCount: prefix.count))]) {
            case .incomplete: return false
            case .malformed:
                drop(descriptor)
                return true
            case .complete(let hello): isGRPC = serves.sink == nil || hello.protocols.offersOnlyHTTP2
            }
        }
        undecided[descriptor] = nil
        _ = martlet_epoll_remove(epoll, descriptor)
        if !(isSecure ? serves.acceptsTLS : serves.acceptsPlain) {
            reject(descriptor, speaking: .unknown)
        } else if isGRPC, serves.servesGRPC {
            ports[nextPort].take(descriptor: descriptor, listener: connection.listener, isSecure: isSecure)
            nextPort = (nextPort + 1) % ports.count
        } else if let sink = serves.sink {
            sink.take(descriptor: descriptor, speaking: speaks)
        } else {
            reject(descriptor, speaking: speaks)
        }
        return true
    }

    /// Copies the first bytes of a connection to `prefix` without consuming them. Returns their number, 0 at the end of the
    /// input, or -1 after an error.
    private func peek(_ descriptor: Int32, byteCount: Int) -> Int {
        unsafe recv(descriptor, &prefix, byteCount, Int32(MSG_PEEK) | Int32(MSG_DONTWAIT))
    }

    /// Closes a connection that has no service. An HTTP/1 client gets a response.
    private func reject(_ descriptor: Int32, speaking: ConnectionProtocol) {
        // Closing a socket with unread input would reset the connection and discard the response.
        _ = unsafe recv(descriptor, &prefix, prefix.count, Int32(MSG_DONTWAIT))
        if speaking == .http1 {
            let response = Array(Self.badRequest.utf8)
            let flags = Int32(MSG_NOSIGNAL) | Int32(MSG_DONTWAIT)
            _ = unsafe send(descriptor, response, response.count, flags)
        }
        _ = close(descriptor)
    }

    /// The response of Go's HTTP server to an unreadable request.
    private static let badRequest =
        "HTTP/1.1 400 Bad Request\r\nContent-Type: text/plain; charset=utf-8\r\nConnection: close\r\n\r\n400 Bad Request"

    private func drop(_ descriptor: Int32) {
        undecided[descriptor] = nil
        _ = close(descriptor)
    }

    private func closeOldest() {
        while let oldest = expiries.first {
            expiries.removeFirst()
            if undecided[oldest.descriptor]?.serial == oldest.serial {
                drop(oldest.descriptor)
                return
            }
        }
    }

    private func expire() {
        let now = Self.now()
        while let oldest = expiries.first, oldest.time <= now {
            expiries.removeFirst()
            if undecided[oldest.descriptor]?.serial == oldest.serial { drop(oldest.descriptor) }
        }
        if let resumeTime, resumeTime <= now {
            self.resumeTime = nil
            for listener in listeners.keys { _ = martlet_epoll_add(epoll, listener, 0) }
        }
    }

    /// Leaves new connections in the system's queue for a while.
    private func pauseListening() {
        guard resumeTime == nil else { return }
        resumeTime = Self.now() &+ Self.resumeDelayNanoseconds
        for listener in listeners.keys { _ = martlet_epoll_remove(epoll, listener) }
    }

    private func closeAll() {
        for descriptor in undecided.keys { _ = close(descriptor) }
        undecided.removeAll()
        _ = close(epoll)
    }
}

extension [Bytes] {
    /// Whether a TLS client offers HTTP/2 and not HTTP/1.
    fileprivate var offersOnlyHTTP2: Bool { contains(Bytes(text: "h2")) && !contains(Bytes(text: "http/1.1")) }
}

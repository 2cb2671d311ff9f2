internal import DNS
internal import Glibc
internal import Primitives

/// Performs the exchanges of DNS queries with sockets. Blocks the calling thread.
struct NameSockets: NameTransport {
    func randomNumber() -> UInt32 { UInt32.random(in: 0...UInt32.max) }

    func complete(_ queries: inout [Query], timeoutSeconds: Int) {
        var sockets = [NameSocket?](repeating: nil, count: queries.count)
        while true {
            let now = RealClock().monotonicNanoseconds()
            for index in queries.indices {
                advance(&queries[index], &sockets[index], now: now, timeoutSeconds: timeoutSeconds)
            }
            guard let wakeTime = sockets.compactMap(\.self?.wakeTime).min() else { return }
            var requests = sockets.compactMap(\.self?.pollRequest)
            // An interrupted wait only repeats the loop.
            _ = unsafe poll(&requests, nfds_t(requests.count), Int32((wakeTime - now) / 1_000_000 + 1))
        }
    }

    /// Continues a query until it must wait for its socket, or is complete.
    private func advance(_ query: inout Query, _ socket: inout NameSocket?, now: UInt64, timeoutSeconds: Int) {
        while let exchange = query.exchange {
            do {
                if socket == nil {
                    socket = try NameSocket(exchange, deadline: now + UInt64(timeoutSeconds) * 1_000_000_000)
                }
                guard let message = try socket?.transfer(now: now), query.receive(message) else { return }
            } catch {
                query.fail(error)
            }
            socket = nil
        }
    }
}

/// The socket of one exchange. It never blocks.
private final class NameSocket {
    /// Length in bytes of the number that precedes a message over TCP (RFC 1035, section 4.2.2).
    private static let prefixByteCount = 2
    /// Time in nanoseconds after which a datagram is sent again. Many connections can wait for one lookup
    /// (`SharedLookups`), and a single loss must not delay them all until the timeout.
    private static let repetitionNanoseconds: UInt64 = 1_000_000_000

    /// The end of the exchange, in nanoseconds of the monotonic clock.
    private let deadline: UInt64
    private let descriptor: Int32
    private let usesTCP: Bool
    private let request: Bytes
    /// The time at which the request is due, for the first time or again.
    private var sendTime: UInt64 = 0
    private var unsent: Bytes = []
    private var received: Bytes = []

    init(_ exchange: Query.Exchange, deadline: UInt64) throws(LookupError.Reason) {
        let count = exchange.request.count
        usesTCP = exchange.usesTCP
        request = (usesTCP ? [UInt8(count >> 8), UInt8(count & 0xFF)] : []) + exchange.request
        self.deadline = deadline
        descriptor = try HostAddress.connect(to: exchange.server, port: 53, usesTCP: usesTCP)
    }

    deinit { close(descriptor) }

    /// The time of the next transfer without an event. It follows the latest transfer.
    var wakeTime: UInt64 { min(sendTime, deadline) }

    var pollRequest: pollfd { pollfd(fd: descriptor, events: Int16(unsent.isEmpty ? POLLIN : POLLOUT), revents: 0) }

    /// Sends or receives once. Returns a complete message from the server, if there is one.
    func transfer(now: UInt64) throws(LookupError.Reason) -> Bytes? {
        guard now < deadline else { throw .timeout }
        if now >= sendTime {
            unsent = request
            sendTime = usesTCP ? .max : now + Self.repetitionNanoseconds
        }
        guard unsent.isEmpty else {
            unsent.removeFirst(try Self.count(unsafe send(descriptor, unsent, unsent.count, Int32(MSG_NOSIGNAL))) ?? 0)
            return nil
        }
        var buffer = Bytes(repeating: 0, count: Int(UInt16.max))
        guard let count = try Self.count(unsafe recv(descriptor, &buffer, buffer.count, 0)) else { return nil }
        guard usesTCP else { return Bytes(buffer[..<count]) }
        guard count > 0 else { throw .system("unexpected EOF") }
        received += buffer[..<count]
        let end = Self.prefixByteCount + received.prefix(Self.prefixByteCount).reduce(0) { $0 << 8 | Int($1) }
        return received.count < end ? nil : Bytes(received[Self.prefixByteCount..<end])
    }

    /// Returns the result of a transfer; nil if the socket is not ready.
    private static func count(_ result: Int) throws(LookupError.Reason) -> Int? {
        guard result >= 0 || errno == EAGAIN || errno == EINTR else { throw .system(SystemError.text(errno)) }
        return result >= 0 ? result : nil
    }
}

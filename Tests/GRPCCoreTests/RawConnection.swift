import GRPCCore
import Glibc
import Primitives

/// A TCP connection for arbitrary bytes.
final class RawConnection {
    private let descriptor: Int32

    /// - Parameter source: The client's IPv4 address.
    init(port: UInt16, source: UInt32 = 0x7f00_0001) {
        descriptor = socket(AF_INET, Int32(SOCK_STREAM.rawValue), 0)
        let address = { (host: UInt32, port: UInt16) in
            var address = sockaddr_in()
            address.sin_family = sa_family_t(AF_INET)
            address.sin_port = port.bigEndian
            address.sin_addr.s_addr = host.bigEndian
            return unsafeBitCast(address, to: sockaddr.self)
        }
        var (local, remote) = (address(source, 0), address(0x7f00_0001, port))
        let length = socklen_t(MemoryLayout<sockaddr_in>.size)
        precondition(
            bind(descriptor, &local, length) == 0 && connect(descriptor, &remote, length) == 0, "cannot connect")
    }

    deinit { _ = close(descriptor) }

    func write(_ bytes: Bytes) {
        _ = Glibc.send(descriptor, bytes, bytes.count, Int32(MSG_NOSIGNAL))
    }

    func endWriting() { _ = shutdown(descriptor, Int32(SHUT_WR)) }

    func write(_ text: String) { write(Bytes(text: text)) }

    /// Reads until the peer closes the connection. Returns nil after a timeout without input.
    func readToEnd(timeoutMilliseconds: Int32 = 5000) -> Bytes? {
        var all = Bytes()
        while let more = read(timeoutMilliseconds: timeoutMilliseconds) {
            if more.isEmpty { return all }
            all += more
        }
        return nil
    }

    /// Reads the next bytes. Returns an empty array if the peer closed the connection, or nil after the timeout.
    func read(timeoutMilliseconds: Int32 = 5000) -> Bytes? {
        var poller = pollfd(fd: descriptor, events: Int16(POLLIN), revents: 0)
        guard poll(&poller, 1, timeoutMilliseconds) == 1 else { return nil }
        var buffer = Bytes(repeating: 0, count: 65_536)
        let count = recv(descriptor, &buffer, buffer.count, 0)
        return Bytes(buffer.prefix(max(0, count)))
    }
}

/// Creates HTTP/2 frames.
enum Frames {
    static let preface = Bytes(text: "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n")
    static let settings = frame(type: 4, flags: 0, stream: 0, [])
    static let ping = frame(type: 6, flags: 0, stream: 0, Bytes(repeating: 1, count: 8))

    static func frame(type: UInt8, flags: UInt8, stream: UInt32, _ payload: Bytes) -> Bytes {
        let length = payload.count
        let head = [UInt8(length >> 16 & 255), UInt8(length >> 8 & 255), UInt8(length & 255), type, flags]
        return head + withUnsafeBytes(of: stream.bigEndian) { Bytes($0) } + payload
    }

    /// Returns the types and payload lengths of the complete frames in received bytes.
    static func frames(_ bytes: Bytes) -> [(type: UInt8, length: Int)] {
        var frames: [(type: UInt8, length: Int)] = []
        var start = 0
        while start + 9 <= bytes.count {
            let length = Int(bytes[start]) << 16 | Int(bytes[start + 1]) << 8 | Int(bytes[start + 2])
            frames.append((bytes[start + 3], length))
            start += 9 + length
        }
        return frames
    }

    /// Returns the headers of a gRPC call without compression.
    static func headers(path: String, stream: UInt32, fields more: [(String, String)] = []) -> Bytes {
        let fields = [
            (":method", "POST"), (":scheme", "http"), (":path", path), (":authority", "test"),
            ("content-type", "application/grpc"), ("te", "trailers"),
        ]
        var block = Bytes()
        for (name, value) in fields + more {
            block +=
                [0x00, UInt8(name.utf8.count)] + Bytes(text: name) + [UInt8(value.utf8.count)] + Bytes(text: value)
        }
        return frame(type: 1, flags: 4, stream: stream, block)
    }
}

extension Array where Element == UInt8 {
    func contains(_ text: String) -> Bool { self.text.contains(text) }
}

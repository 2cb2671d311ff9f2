internal import Glibc

/// A port of this machine for hand-written responses.
package final class RawListener {
    package let port: UInt16
    private let descriptor: Int32

    /// - Parameter isListening: False to refuse connections until `startListening`.
    package init(isListening: Bool = true) {
        let descriptor = socket(AF_INET, Int32(SOCK_STREAM.rawValue), 0)
        let result = Self.withAddress(port: 0) { bind(descriptor, $0, $1) }
        precondition(result == 0 && (!isListening || listen(descriptor, 16) == 0), "cannot listen")
        var address = sockaddr_in()
        var byteCount = socklen_t(MemoryLayout<sockaddr_in>.size)
        withUnsafeMutablePointer(to: &address) {
            $0.withMemoryRebound(to: sockaddr.self, capacity: 1) { _ = getsockname(descriptor, $0, &byteCount) }
        }
        port = UInt16(bigEndian: address.sin_port)
        self.descriptor = descriptor
    }

    package func startListening(backlog: Int32 = 16) { precondition(listen(descriptor, backlog) == 0, "cannot listen") }

    /// Refuses further connections.
    package func stopListening() { precondition(shutdown(descriptor, Int32(SHUT_RD)) == 0, "cannot stop listening") }

    deinit { _ = Glibc.close(descriptor) }

    /// Returns the next connection, or nil after the timeout.
    package func accept(withinMilliseconds milliseconds: Int32 = 10_000) -> RawConnection? {
        var poller = pollfd(fd: descriptor, events: Int16(POLLIN), revents: 0)
        guard poll(&poller, 1, milliseconds) == 1 else { return nil }
        return RawConnection(descriptor: Glibc.accept(descriptor, nil, nil))
    }

    static func withAddress<Result>(
        port: UInt16, _ body: (UnsafePointer<sockaddr>, socklen_t) -> Result
    ) -> Result {
        var address = sockaddr_in()
        address.sin_family = sa_family_t(AF_INET)
        address.sin_port = port.bigEndian
        address.sin_addr.s_addr = UInt32(0x7f00_0001).bigEndian
        return withUnsafePointer(to: &address) {
            $0.withMemoryRebound(to: sockaddr.self, capacity: 1) { body($0, socklen_t(MemoryLayout<sockaddr_in>.size)) }
        }
    }
}

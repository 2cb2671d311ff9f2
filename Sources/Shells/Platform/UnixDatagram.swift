internal import Glibc
internal import Primitives

/// Sends single messages to Unix sockets.
enum UnixDatagram {
    /// Sends a message to a socket with a path, or with an abstract name that begins with `@`.
    ///
    /// - Returns: 0, or the error number.
    static func send(_ message: Bytes, to name: String) -> Int32 {
        var address = sockaddr_un()
        address.sun_family = sa_family_t(AF_UNIX)
        let capacity = MemoryLayout.size(ofValue: address.sun_path)
        guard name.hasPrefix("/") || name.hasPrefix("@"), name.utf8.count < capacity else { return EINVAL }
        unsafe withUnsafeMutableBytes(of: &address.sun_path) { path in
            unsafe path.copyBytes(from: name.utf8)
            if name.hasPrefix("@") { unsafe path[0] = 0 }
        }
        let descriptor = socket(AF_UNIX, Int32(SOCK_DGRAM.rawValue | SOCK_CLOEXEC.rawValue), 0)
        guard descriptor >= 0 else { return errno }
        defer { close(descriptor) }
        // The length excludes a terminating zero, which would be part of an abstract name.
        let length = socklen_t(MemoryLayout<sa_family_t>.size + name.utf8.count)
        let count = unsafe withUnsafePointer(to: &address) { pointer in
            unsafe pointer.withMemoryRebound(to: sockaddr.self, capacity: 1) {
                unsafe sendto(descriptor, message, message.count, Int32(MSG_NOSIGNAL), $0, length)
            }
        }
        return count == message.count ? 0 : errno
    }
}

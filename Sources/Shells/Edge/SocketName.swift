internal import Glibc
internal import Platform
internal import Primitives

/// The address of a socket in the system's format.
struct SocketName {
    private var storage = sockaddr_storage()
    private var length = socklen_t(MemoryLayout<sockaddr_storage>.size)

    /// Maximum length of the path of a Unix socket in bytes.
    static let maxPathByteCount = 107

    /// - Parameter host: A numeric address, which can have a zone.
    init(host: String, port: UInt16) throws(NetworkError) {
        var hints = unsafe addrinfo()
        unsafe hints.ai_socktype = Int32(SOCK_STREAM.rawValue)
        unsafe hints.ai_flags = AI_NUMERICHOST
        var list: UnsafeMutablePointer<addrinfo>?
        let address = HostAddress.withoutUnusedZone(host)
        guard unsafe getaddrinfo(address, String(port), &hints, &list) == 0, let first = unsafe list else {
            throw .malformedAddress(host)
        }
        defer { unsafe freeaddrinfo(first) }
        length = unsafe first.pointee.ai_addrlen
        _ = unsafe memcpy(&storage, first.pointee.ai_addr, Int(length))
    }

    /// Returns whether a path names a socket in Linux's abstract namespace, as in Go. Such a socket has no file.
    static func isAbstract(_ path: String) -> Bool { path.utf8.first == UInt8(ascii: "@") }

    init(path: String) throws(NetworkError) {
        guard !path.isEmpty, path.utf8.count <= Self.maxPathByteCount, !path.utf8.contains(0) else {
            throw .malformedAddress(path)
        }
        storage.ss_family = sa_family_t(AF_UNIX)
        let name: Bytes = Self.isAbstract(path) ? [0] + path.utf8.dropFirst() : path.utf8 + [0]
        length = socklen_t(MemoryLayout<sa_family_t>.size + name.count)
        unsafe withUnsafeMutableBytes(of: &storage) {
            unsafe $0[MemoryLayout<sa_family_t>.size...].copyBytes(from: name)
        }
    }

    /// Returns the address of one end of a socket. Its family is unspecified if the connection has already failed.
    init(of descriptor: Int32, isRemote: Bool) {
        var length = length
        unsafe withUnsafeMutableBytes(of: &storage) { bytes in
            let address = unsafe bytes.baseAddress?.assumingMemoryBound(to: sockaddr.self)
            _ = unsafe isRemote ? getpeername(descriptor, address, &length) : getsockname(descriptor, address, &length)
        }
        self.length = length
    }

    var family: Int32 { Int32(storage.ss_family) }

    /// The port; 0 for a Unix socket. It has the same offset in IPv4 and IPv6 addresses.
    var port: UInt16 { family == AF_INET || family == AF_INET6 ? bytes(2..<4).reduce(0) { $0 << 8 | UInt16($1) } : 0 }

    /// The IP address; empty for a Unix socket. An IPv6 socket reports IPv4 clients with a prefix, which is removed.
    var address: Bytes {
        guard family == AF_INET6 else { return family == AF_INET ? bytes(4..<8) : [] }
        return bytes(8..<20) == Bytes(repeating: 0, count: 10) + [0xff, 0xff] ? bytes(20..<24) : bytes(8..<24)
    }

    /// The IP address as text; nil for a Unix socket.
    var host: String? {
        var text = Bytes(repeating: 0, count: Int(INET6_ADDRSTRLEN))
        let address = address
        guard !address.isEmpty,
            unsafe inet_ntop(address.count == 4 ? AF_INET : AF_INET6, address, &text, socklen_t(text.count)) != nil
        else { return nil }
        return Bytes(text.prefix { $0 != 0 }).text
    }

    private func bytes(_ range: Range<Int>) -> Bytes { unsafe withUnsafeBytes(of: storage) { unsafe Bytes($0[range]) } }

    /// Calls a function such as `bind` or `connect` with the address.
    func pass(to function: (UnsafePointer<sockaddr>?, socklen_t) -> Int32) -> Int32 {
        unsafe withUnsafeBytes(of: storage) {
            unsafe function($0.baseAddress?.assumingMemoryBound(to: sockaddr.self), length)
        }
    }

    /// Creates a non-blocking socket of the address's family. An IPv6 socket also serves IPv4, whatever the
    /// system's default is.
    func openSocket() throws(NetworkError) -> Int32 {
        let descriptor = socket(family, SocketOptions.type, 0)
        guard descriptor >= 0 else { throw NetworkError(call: "socket") }
        if family == AF_INET6 { SocketOptions.set(descriptor, Int32(IPPROTO_IPV6), IPV6_V6ONLY, 0) }
        return descriptor
    }
}

/// The options of sockets.
enum SocketOptions {
    static let type = Int32(SOCK_STREAM.rawValue | SOCK_NONBLOCK.rawValue | SOCK_CLOEXEC.rawValue)
    /// Idle time in seconds before the system probes whether the other side still exists, and between two probes (etcd
    /// v3.6 `client/pkg/transport/keepalive_listener.go`).
    private static let keepaliveSeconds: Int32 = 30
    /// Time in milliseconds after which a connection that accepts no output is closed. Linux's nine keepalive probes
    /// take the same time.
    private static let writeTimeoutMilliseconds: Int32 = 300_000

    /// Sets the options of a TCP connection. Accepted connections inherit them from their listener.
    static func configureTCP(_ descriptor: Int32) {
        set(descriptor, Int32(IPPROTO_TCP), TCP_NODELAY, 1)
        set(descriptor, SOL_SOCKET, SO_KEEPALIVE, 1)
        set(descriptor, Int32(IPPROTO_TCP), TCP_KEEPIDLE, keepaliveSeconds)
        set(descriptor, Int32(IPPROTO_TCP), TCP_KEEPINTVL, keepaliveSeconds)
        set(descriptor, Int32(IPPROTO_TCP), TCP_USER_TIMEOUT, writeTimeoutMilliseconds)
    }

    /// Sets an option. Errors are ignored, because connections work without these options.
    static func set(_ descriptor: Int32, _ level: Int32, _ option: Int32, _ value: Int32) {
        var value = value
        _ = unsafe setsockopt(descriptor, level, option, &value, socklen_t(MemoryLayout<Int32>.size))
    }
}

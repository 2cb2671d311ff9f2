internal import DNS
internal import Glibc
internal import Platform

/// An address on which a server listens: a host with a TCP port, or the path of a Unix socket.
package enum ListenAddress: Hashable, Sendable, CustomStringConvertible {
    /// The host is a name, an IPv4 address, or an IPv6 address without brackets. An empty host means all addresses.
    /// Port 0 lets the system choose a port.
    case tcp(host: String, port: UInt16)
    /// An existing socket at the path is removed, as in etcd (etcd v3.6 `client/pkg/transport/unix_listener.go`).
    case unixSocket(path: String)

    package init(host: String, port: UInt16) {
        self = .tcp(host: host, port: port)
    }

    /// Maximum length of the path of a Unix socket in bytes.
    package static let maxSocketPathByteCount = SocketName.maxPathByteCount

    /// Parses `host:port`. An IPv6 address must be in brackets.
    package init(parsing text: String) throws(NetworkError) {
        guard let colon = text.lastIndex(of: ":"), let port = UInt16(text[text.index(after: colon)...]) else {
            throw .malformedAddress(text)
        }
        var host = text[..<colon]
        if host.hasPrefix("["), host.hasSuffix("]") {
            host = host.dropFirst().dropLast()
        } else if host.contains(":") {
            throw .malformedAddress(text)
        }
        self.init(host: String(host), port: port)
    }

    package var description: String {
        switch self {
        case .tcp(let host, let port): host.contains(":") ? "[\(host)]:\(port)" : "\(host):\(port)"
        case .unixSocket(let path): path
        }
    }

    /// Maximum number of connections that wait to be accepted.
    private static let backlog: Int32 = 4096

    /// Opens a listening, non-blocking socket.
    ///
    /// - Parameter sharesPort: True to set SO_REUSEPORT, so that other sockets can listen on the same port.
    func openListener(sharesPort: Bool) throws(NetworkError) -> Int32 {
        let (name, descriptor) = try openSocket()
        switch self {
        case .tcp:
            SocketOptions.configureTCP(descriptor)
            SocketOptions.set(descriptor, SOL_SOCKET, SO_REUSEADDR, 1)
            if sharesPort { SocketOptions.set(descriptor, SOL_SOCKET, SO_REUSEPORT, 1) }
        case .unixSocket(let path):
            // Removes only sockets, because the path of another file is probably a mistake.
            var status = stat()
            if unsafe lstat(path, &status) == 0, status.st_mode & S_IFMT == S_IFSOCK { removeName() }
        }
        let isBound = unsafe name.pass { unsafe bind(descriptor, $0, $1) } == 0
        guard isBound, listen(descriptor, Self.backlog) == 0 else {
            let error = NetworkError(call: isBound ? "listen" : "bind")
            _ = close(descriptor)
            throw error
        }
        return descriptor
    }

    /// As in Go, `0.0.0.0` and `::` both stand for all addresses of both families, unless the system has no IPv6.
    private func openSocket() throws(NetworkError) -> (SocketName, Int32) {
        let name: SocketName
        switch self {
        case .unixSocket(let path): name = try SocketName(path: path)
        case .tcp(let host, let port):
            let requested = try SocketName(host: host.isEmpty ? "::" : Self.address(of: host), port: port)
            guard requested.address.allSatisfy({ $0 == 0 }) else { return (requested, try requested.openSocket()) }
            let both = try SocketName(host: "::", port: port)
            if let descriptor = try? both.openSocket() { return (both, descriptor) }
            name = try SocketName(host: "0.0.0.0", port: port)
        }
        return (name, try name.openSocket())
    }

    private static func address(of host: String) throws(NetworkError) -> String {
        do { return try NameResolver.address(of: host) } catch { throw .failedLookup(error.description) }
    }

    /// Removes the file of a closed Unix socket.
    func removeName() {
        if case .unixSocket(let path) = self, !SocketName.isAbstract(path) { _ = unsafe unlink(path) }
    }
}

/// The failure of a listener or a connection. The texts are those of Go, where etcd logs the error.
package indirect enum NetworkError: Error, Hashable, Sendable, CustomStringConvertible {
    /// An address is malformed or has no port.
    case malformedAddress(String)
    /// A host name has no address; the resolver's text is given.
    case failedLookup(String)
    /// The limit of open files is too low for a server.
    case descriptorLimitTooLow(Int32)
    /// An optional connection would use a descriptor that is reserved for files.
    case descriptorsReserved
    /// A system call failed.
    case system(call: String, errorNumber: Int32)
    case timeout
    /// The other side closed the connection, or this side has stopped.
    case closed
    /// A TLS handshake or record failed, or a certificate was rejected, for this reason.
    case tls(String)
    /// The server requires TLS, but the client has no settings for it.
    case tlsNotConfigured(authority: String)
    case listen(ListenAddress, NetworkError)
    case dial(address: String, NetworkError)

    /// Creates the error of the system call that has just failed.
    init(call: String) {
        self = .system(call: call, errorNumber: errno)
    }

    package var description: String {
        switch self {
        case .malformedAddress(let text): "\"\(text)\" does not have the form host:port"
        case .failedLookup(let text): text
        case .descriptorLimitTooLow(let limit): "the limit of \(limit) open files is too low"
        case .descriptorsReserved: "the remaining file descriptors are reserved"
        case .system(let call, let number): "\(call): \(SystemError.text(number))"
        case .timeout: "i/o timeout"
        case .closed: "EOF"
        case .tls(let reason): reason
        case .tlsNotConfigured(let authority): "https://\(authority): TLS is not configured"
        case .listen(.unixSocket(let path), let cause): "listen unix \(path): \(cause)"
        case .listen(let address, let cause): "listen tcp \(address): \(cause)"
        case .dial(let address, let cause): "dial \(address): \(cause)"
        }
    }
}

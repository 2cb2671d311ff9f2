package import Primitives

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

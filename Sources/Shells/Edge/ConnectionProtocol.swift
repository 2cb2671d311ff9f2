internal import HTTP2Filter
internal import Primitives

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
}

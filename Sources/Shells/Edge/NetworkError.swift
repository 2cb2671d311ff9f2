internal import Glibc
internal import Platform

/// The failure of a listener or a connection. The texts are those of Go, where etcd logs the error.
package indirect enum NetworkError: Error, Hashable, Sendable, CustomStringConvertible {
    /// An address is malformed or has no port.
    case malformedAddress(String)
    /// A host name has no address; the resolver's text is given.
    case failedLookup(String)
    /// The limit of open files is too low for a server.
    case descriptorLimitTooLow(Int32)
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

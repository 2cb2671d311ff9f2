internal import Glibc

/// An error during the setup of a server, a listener or a client.
package enum GRPCError: Error, Hashable, Sendable, CustomStringConvertible {
    /// `CGRPCShim` has no declarations for the installed version of the gRPC core.
    case unsupportedCore(version: String)
    /// The core rejected a method because its path is registered twice.
    case methodRejected(path: String)
    /// The core rejected the listener.
    case listenerRejected
    /// An address is malformed or has no port.
    case malformedAddress(String)
    /// A host name has no address; the resolver's reason is given.
    case unresolvedHost(String, reason: String)
    /// The limit of open files is too low for a server.
    case descriptorLimitTooLow(Int32)
    /// A system call failed.
    case system(call: String, errorNumber: Int32)

    /// Text for operators. System errors have Go's wording, such as `bind: address already in use`.
    package var description: String {
        switch self {
        case .unsupportedCore(let version): "version \(version) of the gRPC core is not supported"
        case .methodRejected(let path): "the gRPC core rejected the method \(path)"
        case .listenerRejected: "the gRPC core rejected the listener"
        case .malformedAddress(let text): "\"\(text)\" does not have the form host:port"
        case .unresolvedHost(let host, let reason): "lookup \(host): \(reason)"
        case .descriptorLimitTooLow(let limit): "the limit of \(limit) open files is too low"
        case .system(let call, let number): "\(call): \(Self.text(of: number))"
        }
    }

    /// The system's text for an error, with a lowercase first letter as in Go.
    private static func text(of number: Int32) -> String {
        let text = unsafe String(cString: strerror(number))
        return text.prefix(1).lowercased() + text.dropFirst()
    }
}

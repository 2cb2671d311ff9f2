package import Edge

/// An error during the setup of a server.
package enum GRPCError: Error, Hashable, Sendable, CustomStringConvertible {
    /// `CGRPCShim` has no declarations for the installed version of the gRPC core.
    case unsupportedCore(version: String)
    /// The core does not behave as `CGRPCShim` declares it.
    case selfTestFailed
    /// The core rejected a method because its path is registered twice.
    case methodRejected(path: String)
    case network(NetworkError)

    package var description: String {
        switch self {
        case .unsupportedCore(let version): "version \(version) of the gRPC core is not supported"
        case .selfTestFailed: "the gRPC core has failed its self-test"
        case .methodRejected(let path): "the gRPC core rejected the method \(path)"
        case .network(let error): "\(error)"
        }
    }
}

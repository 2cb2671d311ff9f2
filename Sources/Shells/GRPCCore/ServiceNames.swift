internal import Primitives

/// The names of a server's services, for the errors about unknown services and methods.
///
/// Rules and texts are those of grpc-go (`server.go`, `handleStream`).
struct ServiceNames {
    private let names: Set<Bytes>

    /// Creates the list from the paths of methods, `/service/method`.
    init(paths: [String]) {
        names = Set(paths.map { Self.split(Bytes(text: $0))?.service ?? [] })
    }

    /// Maximum length in bytes of an unknown name in an error.
    private static let maxQuotedByteCount = 4096

    /// Returns the error for a path that is not registered.
    func error(forPath path: Bytes) -> EtcdError {
        guard let (service, method) = Self.split(path) else {
            return EtcdError(.unimplemented, "malformed method name: \(path.quotedPrefix)")
        }
        func text(_ name: Bytes) -> String { Bytes(name.prefix(Self.maxQuotedByteCount)).text }
        if names.contains(service) {
            return EtcdError(.unimplemented, "unknown method \(text(method)) for service \(service.text)")
        }
        return EtcdError(.unimplemented, "unknown service \(text(service))")
    }

    /// Splits a path at its last slash, without the leading one; nil if there is no other slash.
    private static func split(_ path: Bytes) -> (service: Bytes, method: Bytes)? {
        let slash = UInt8(ascii: "/")
        let name = path.first == slash ? path.dropFirst() : path[...]
        guard let last = name.lastIndex(of: slash) else { return nil }
        return (Bytes(name[..<last]), Bytes(name[(last + 1)...]))
    }
}

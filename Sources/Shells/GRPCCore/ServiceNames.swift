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

    /// Returns the error for a path that is not registered.
    func error(forPath path: Bytes) -> EtcdError {
        guard let (service, method) = Self.split(path) else {
            return EtcdError(.unimplemented, "malformed method name: \(path.quotedPrefix)")
        }
        if names.contains(service) {
            return EtcdError(.unimplemented, "unknown method \(method.text) for service \(service.text)")
        }
        return EtcdError(.unimplemented, "unknown service \(service.text)")
    }

    /// Splits a path at its last slash, without the leading one; nil if there is no other slash.
    private static func split(_ path: Bytes) -> (service: Bytes, method: Bytes)? {
        let slash = UInt8(ascii: "/")
        let name = path.first == slash ? path.dropFirst() : path[...]
        guard let last = name.lastIndex(of: slash) else { return nil }
        return (Bytes(name[..<last]), Bytes(name[(last + 1)...]))
    }
}

package import EtcdMessages
package import HTTPMessages
package import Primitives

/// An operation that `Bootstrap` requests from the shell, which executes one at a time.
package enum BootstrapRequest: Equatable, Sendable {
    /// Send `GET path` to a member's peer port. Response: `http`.
    case get(url: String, path: String, timeoutNanoseconds: UInt64)
    /// Look up the addresses of a host. Response: `names`.
    ///
    /// - Parameter waits: Whether to repeat a failed lookup for a while. In Kubernetes, the name of a new pod can
    ///   appear after its start.
    case addresses(host: String, waits: Bool)
    /// Look up SRV records. Response: `services`.
    case services(name: String)
    /// Read a key in the registry, or all keys with this prefix. Response: `records`.
    ///
    /// - Parameter revision: Nil for the current one.
    case read(key: Bytes, isPrefix: Bool, revision: Int64? = nil)
    /// Wait a short time for changes of the keys with this prefix, from this revision on. It follows the last revision
    /// in a response. Response: `changes` or `compacted`.
    case watch(prefix: Bytes, startRevision: Int64)
    /// Write a key in the registry. Response: `done`.
    case write(key: Bytes, value: Bytes)
    /// Wait. Response: `done`.
    case pause(nanoseconds: UInt64)
}

/// The result of a `BootstrapRequest`.
package enum BootstrapResponse: Sendable {
    case http(HTTPResponse)
    /// Numeric addresses in their usual spelling.
    case names([String])
    /// In the order in which they should be tried.
    case services([(host: String, port: UInt16)])
    /// The records, and the current revision of the registry.
    case records([KeyValue], revision: Int64)
    /// The records of all events of some revisions, oldest first; possibly none. A deleted key has no value.
    case changes([KeyValue])
    /// The registry no longer has the first revision of a watch. Its oldest revision is this one.
    case compacted(revision: Int64)
    case done
    /// Any request can fail, with this reason.
    case failed(String)
}

/// A line for the log of the process, with etcd's text and fields.
package struct BootstrapLogLine: Sendable {
    /// The severity.
    package enum Level: Sendable {
        case debug, info, warning
    }

    package let level: Level
    package let message: String
    package var fields: [String: String]
    package var lists: [String: [String]] = [:]
}

/// The reason why a member without data cannot join or create a cluster, in etcd's words (etcd v3.6
/// `server/etcdserver/bootstrap.go`).
package struct BootstrapError: Error, Equatable, CustomStringConvertible {
    package let description: String

    package init(_ description: String) {
        self.description = description
    }
}

/// One evaluation of a sequence of checks with the responses that are known so far.
///
/// A check that needs an unknown response continues as if the request had failed. `Bootstrap` then discards the result,
/// sends `missing`, and evaluates the checks again. They can therefore be written in order, without a state for each
/// request.
final class Evaluation {
    typealias Exchange = (request: BootstrapRequest, response: BootstrapResponse)

    private let known: [Exchange]
    /// The first request without a response.
    private(set) var missing: BootstrapRequest?
    /// The lines before that request. They begin with those of all earlier evaluations.
    private(set) var lines: [BootstrapLogLine] = []

    init(_ known: [Exchange]) {
        self.known = known
    }

    func response(to request: BootstrapRequest) -> BootstrapResponse {
        if let exchange = known.first(where: { $0.request == request }) { return exchange.response }
        if missing == nil { missing = request }
        return .failed("no response yet")
    }

    func log(_ line: BootstrapLogLine) {
        if missing == nil { lines.append(line) }
    }

    /// Returns the addresses of a host, of which there is at least one.
    func addresses(of host: String, waits: Bool) throws(BootstrapError) -> [String] {
        switch response(to: .addresses(host: host, waits: waits)) {
        case .names(let addresses) where !addresses.isEmpty: return addresses
        case .failed(let reason): throw BootstrapError(reason)
        default: throw BootstrapError("lookup \(host): no such host")
        }
    }
}

internal import Node
internal import Primitives

/// Statistics of a request for the log line `request stats` (etcd v3.6 `server/etcdserver/api/v3rpc/interceptor.go`,
/// `logUnaryRequestStats`).
package struct RequestStats: Sendable, Equatable {
    /// Path of the method; etcd logs it as the response type.
    package var method: String
    /// Address of the client, `host:port`; `@` for a Unix socket.
    package var remote: String
    package var nanoseconds: UInt64
    /// Number of operations as etcd counts them: 1 for a put, 0 for other single operations, and the size of the
    /// executed branch for a transaction. Like all other counts, it is -1 for requests outside the KV service.
    package var requestCount = -1
    package var requestByteCount = -1
    /// Number of keys that were found or deleted.
    package var responseCount = -1
    /// Size of the response; 0 for an error.
    package var responseByteCount = -1
    /// The request as text, with keys but without values.
    package var content = ""

    /// Creates statistics without the counts of KV requests.
    ///
    /// - Parameter peer: The client's address as the gRPC core formats it, such as `ipv4:127.0.0.1:49152`.
    init(method: EtcdMethod, peer: String, nanoseconds: UInt64) {
        self.method = method.path
        remote = Self.address(ofPeer: peer)
        self.nanoseconds = nanoseconds
    }

    /// Sets the counts of a request to the KV service.
    ///
    /// - Parameters:
    ///   - byteCount: Size of the request's message.
    ///   - response: The encoded response without its header; nil for an error.
    ///   - headerByteCount: Size of the header.
    mutating func setContent(
        _ method: EtcdMethod, byteCount: Int, _ summary: RequestSummary, response: Bytes?, headerByteCount: Int
    ) {
        switch method {
        case .range, .deleteRange:
            requestCount = 0
            responseCount = Int(response.map { Self.number(inField: method == .range ? 4 : 2, of: $0) } ?? 0)
        case .put:
            requestCount = 1
            responseCount = 0
        case .txn:
            responseCount = 0
            responseByteCount = 0
            requestCount = 0
            requestByteCount = 0
            // etcd counts the operations of the branch that was executed, so the counts are 0 for an error.
            guard let response else { return }
            let branch = Self.number(inField: 2, of: response) == 1 ? summary.success : summary.failure
            requestCount = branch.operationCount
            requestByteCount = branch.byteCount
        default: return
        }
        if method != .txn { requestByteCount = byteCount }
        responseByteCount = response.map { $0.count + headerByteCount } ?? 0
        content = RequestText.text(method, summary)
    }

    /// Returns a client's address, `host:port` or `@`, from the gRPC core's format.
    static func address(ofPeer peer: String) -> String {
        if peer.hasPrefix("unix") { return "@" }
        guard peer.hasPrefix("ipv") else { return peer }
        // The gRPC core escapes the brackets of IPv6 addresses.
        return String(peer.dropFirst("ipv4:".count)).replacing("%5B", with: "[").replacing("%5D", with: "]")
    }

    /// Returns a number in an encoded response, or 0 if the field is missing.
    private static func number(inField number: UInt64, of message: Bytes) -> UInt64 {
        var position = 0
        while let tag = message.varint(at: &position), let value = message.varint(at: &position) {
            if tag == number << 3 { return value }
            if tag & 7 == 2 { position += Int(value) }
        }
        return 0
    }
}

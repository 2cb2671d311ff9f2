package import EtcdMessages
package import Primitives

/// A unary call of a workload.
package struct LoadCall: Sendable {
    /// Name of the call in the report.
    package let kind: String
    package let path: String
    package let message: Bytes

    package init(kind: String, path: String, message: some EtcdMessage) {
        self.kind = kind
        self.path = path
        self.message = message.encoded()
    }
}

/// The calls of one connection. It determines the next call of each client, which may depend on earlier responses.
///
/// Each client has at most one call in progress. The calls depend only on the seed and possibly on the responses.
package protocol LoadScript: SendableMetatype {
    /// Returns the next call of a client.
    mutating func next(client: Int) -> LoadCall

    /// Handles the successful response to the last call of a client. Failed calls are not reported.
    mutating func handleResponse(client: Int, message: Bytes)
}

extension LoadScript {
    package mutating func handleResponse(client: Int, message: Bytes) {}
}

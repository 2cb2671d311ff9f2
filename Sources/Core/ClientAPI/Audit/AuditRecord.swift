internal import Auth
package import Primitives

/// A record of the audit log: who sent which request, and its result. It contains no values, passwords or tokens.
package struct AuditRecord: Equatable, Sendable {
    /// The sender and the request as JSON members.
    var request: [JSONMember] = []
    /// The result as JSON members.
    var result: [JSONMember] = []

    /// Returns the record as a line of JSON, with a newline.
    ///
    /// - Parameter time: The current time in the format of the log.
    package func line(time: String) -> Bytes {
        JSONValue.object([JSONMember("ts", .string(text: time))] + request + result).encoded() + [UInt8(ascii: "\n")]
    }

    mutating func setResult(_ result: Result<Int64, EtcdError>) {
        switch result {
        case .success(let revision):
            self.result = [JSONMember("code", .string(text: "ok"))]
            if revision != 0 { self.result.append(JSONMember("revision", .number(revision))) }
        case .failure(let error):
            self.result = [
                JSONMember("code", .string(text: "\(error.code)")), JSONMember("error", .string(text: error.message)),
            ]
        }
    }
}

/// The destination of the audit log. Its functions are called on the loop's thread and must not block.
package struct AuditOutput: Sendable {
    /// Receives the records in the order of the responses.
    var write: @Sendable (AuditRecord) -> Void
    /// Returns whether requests may be executed. False if all of them must be recorded, but the log cannot be written.
    var acceptsRequests: @Sendable () -> Bool

    package init(
        write: @escaping @Sendable (AuditRecord) -> Void, acceptsRequests: @escaping @Sendable () -> Bool = { true }
    ) {
        self.write = write
        self.acceptsRequests = acceptsRequests
    }
}

extension [JSONMember] {
    /// Adds a name or key that a client has chosen. One that is not UTF-8 becomes Base64 in a member `<name>_base64`.
    /// The length is limited, so that clients cannot fill the disk with long keys; `<name>_bytes` is then the whole
    /// length.
    mutating func add(_ name: String, text: Bytes) {
        let maxByteCount = 1024
        let shown = Bytes(text.prefix(maxByteCount))
        if String(validating: shown, as: UTF8.self) != nil {
            append(JSONMember(name, .string(shown)))
        } else {
            append(JSONMember(name + "_base64", .string(Base64.encode(shown))))
        }
        if text.count > maxByteCount { append(JSONMember(name + "_bytes", .number(text.count))) }
    }
}

internal import EtcdMessages
package import Primitives

/// Formats requests for the log as etcd does: in protobuf's text format, with `value_size` instead of values and
/// without passwords (etcd v3.6 `api/etcdserverpb/raft_internal_stringer.go`).
package struct RequestText {
    private enum Value {
        case number(UInt64)
        /// A text or a nested message of this size that starts at `position`.
        case content(byteCount: Int)
    }

    private let bytes: Bytes
    /// True if the contents of values are missing in `bytes`, as in `RequestSummary`.
    private let lacksValues: Bool
    private var position = 0
    /// Total size of the missing values before `position`.
    private var missingByteCount = 0
    /// The position at which the text ends. It bounds the time and the recursion for an entry of any size and depth.
    private var limit = Int.max

    /// Position in the original request.
    private var offset: Int { position + missingByteCount }

    private static let secretFields: Set = ["password", "hashedPassword", "simple_token"]

    /// Returns the text of a client's request. It ends with `...` if the summary is incomplete.
    static func text(_ method: EtcdMethod, _ summary: RequestSummary) -> String {
        var request = RequestText(summary.bytes, lacksValues: true)
        let text =
            switch method {
            case .range: request.fields(of: RangeRequest.schema, end: .max)
            case .put: request.fields(of: PutRequest.schema, end: .max)
            case .deleteRange: request.fields(of: DeleteRangeRequest.schema, end: .max)
            case .txn: request.transaction(end: .max)
            default: ""
            }
        return summary.isComplete ? text : text + "..."
    }

    /// Returns the text of the request in a log entry, an encoded `InternalRaftRequest`. It ends with `...` if
    /// the request is longer than a `RequestSummary`.
    package static func text(ofEntry data: Bytes) -> String {
        var entry = RequestText(data, lacksValues: false)
        let fields = InternalRaftRequest.schema.fields
        var header = ""
        var request = ""
        while let (number, value) = entry.nextField(end: .max) {
            guard case .content(let byteCount) = value, let field = fields.first(where: { $0.number == number }),
                case .message(let schema) = field.kind
            else { continue }
            let end = entry.offset + byteCount
            entry.limit = entry.position + RequestSummary.maxByteCount
            switch field.name {
            case "header": header = entry.fields(of: schema, end: end)
            case "put": request = "put:<\(entry.fields(of: schema, end: end))>"
            case "txn": request = "txn:<\(entry.transaction(end: end))>"
            case "lease_grant", "lease_revoke": request = "\(field.name):<\(entry.lease(of: schema, end: end))>"
            default: request = "\(field.name):<\(entry.fields(of: schema, end: end))> "
            }
            if end > entry.limit { request += "..." }
            (entry.position, entry.limit) = (end, .max)
        }
        return "header:<\(header)> \(request)"
    }

    private init(_ bytes: Bytes, lacksValues: Bool) {
        self.bytes = bytes
        self.lacksValues = lacksValues
    }

    // MARK: Messages

    /// Returns the fields of a message, each followed by a space.
    ///
    /// - Parameter end: Offset of the message's end.
    private mutating func fields(of schema: MessageSchema, end: Int) -> String {
        let fields = schema.fields
        let hasValue = schema.name == "PutRequest" || schema.name == "Compare"
        var text = ""
        while let (number, value) = nextField(end: end) {
            let field = fields.first { $0.number == number }
            switch (value, field?.kind) {
            case (.number(let number), _):
                // Default values are omitted, except in a `oneof`, where they show which field is set.
                if let field, number != 0 || field.isInOneof {
                    text += "\(field.name):\(Self.text(of: number, in: field)) "
                }
            case (.content(let byteCount), .bytes) where hasValue && field?.name == "value":
                text += "value_size:\(byteCount) "
                skipValue(byteCount)
            case (.content(let byteCount), .message(let schema)):
                text += "\(field?.name ?? ""):<\(self.fields(of: schema, end: offset + byteCount))> "
            case (.content(let byteCount), _):
                let start = position
                skip(byteCount)
                if let field, !Self.secretFields.contains(field.name) {
                    text += "\(field.name):\(Self.quoted(bytes[start..<max(start, min(position, limit))])) "
                }
            }
        }
        return text
    }

    private mutating func transaction(end: Int) -> String {
        var compare: [String] = []
        var success: [String] = []
        var failure: [String] = []
        while let (number, value) = nextField(end: end) {
            guard case .content(let byteCount) = value else { continue }
            let end = offset + byteCount
            switch number {
            case 1: compare.append(fields(of: Compare.schema, end: end))
            case 2: success.append(operation(end: end))
            case 3: failure.append(operation(end: end))
            default: skip(byteCount)
            }
        }
        let parts = [compare, success, failure].map { $0.joined(separator: " ") }
        return "compare:<\(parts[0])> success:<\(parts[1])> failure:<\(parts[2])>"
    }

    /// Returns the text of a `RequestOp`. As in etcd, only some operations are followed by a space.
    private mutating func operation(end: Int) -> String {
        var text = ""
        while let (number, value) = nextField(end: end) {
            guard case .content(let byteCount) = value else { continue }
            let end = offset + byteCount
            switch number {
            case 1: text += "request_range:<\(fields(of: RangeRequest.schema, end: end))> "
            case 2: text += "request_put:<\(fields(of: PutRequest.schema, end: end))>"
            case 3: text += "request_delete_range:<\(fields(of: DeleteRangeRequest.schema, end: end))> "
            case 4: text += "request_txn:<\(transaction(end: end))>"
            default: skip(byteCount)
            }
        }
        return text
    }

    /// Returns the text of a `LeaseGrantRequest` or `LeaseRevokeRequest`.
    private mutating func lease(of schema: MessageSchema, end: Int) -> String {
        let fields = schema.fields
        var parts: [String] = []
        while let (number, value) = nextField(end: end) {
            guard case .number(let value) = value else { continue }
            let isID = fields.first { $0.number == number }?.name == "ID"
            parts.append(isID ? "id:\(value.fixedHexadecimal)" : "ttl:\(Int64(bitPattern: value))-second")
        }
        return parts.joined(separator: " ")
    }

    // MARK: Fields

    /// Reads a field's tag and its number or the size of its content. Returns nil at the end, or if the bytes are
    /// malformed.
    private mutating func nextField(end: Int) -> (number: Int, value: Value)? {
        guard offset < end, position < limit, let tag = bytes.varint(at: &position),
            let value = bytes.varint(at: &position)
        else { return nil }
        let number = Int(truncatingIfNeeded: tag >> 3)
        switch tag & 7 {
        case 0: return (number, .number(value))
        case 2: return value <= UInt64(Int32.max) ? (number, .content(byteCount: Int(value))) : nil
        default: return nil
        }
    }

    private mutating func skip(_ byteCount: Int) {
        position = min(position + byteCount, bytes.count)
    }

    /// Skips the content of a value, which does not count towards `limit`.
    private mutating func skipValue(_ byteCount: Int) {
        if lacksValues {
            missingByteCount += byteCount
        } else {
            skip(byteCount)
            limit += byteCount
        }
    }

    private static func text(of number: UInt64, in field: FieldSchema) -> String {
        switch field.kind {
        case .boolean: number == 0 ? "false" : "true"
        case .enumeration(let schema):
            schema.name(of: Int32(truncatingIfNeeded: number)) ?? "\(Int32(truncatingIfNeeded: number))"
        default: field.isSigned ? "\(Int64(bitPattern: number))" : "\(number)"
        }
    }

    /// Returns bytes in the quoted form of protobuf's text format.
    private static func quoted(_ bytes: ArraySlice<UInt8>) -> String {
        var text = "\""
        for byte in bytes {
            switch byte {
            case UInt8(ascii: "\""): text += "\\\""
            case UInt8(ascii: "\\"): text += "\\\\"
            case UInt8(ascii: "\n"): text += "\\n"
            case UInt8(ascii: "\r"): text += "\\r"
            case UInt8(ascii: "\t"): text += "\\t"
            case 0x20..<0x7F: text.unicodeScalars.append(Unicode.Scalar(byte))
            default:
                let digits = String(byte, radix: 8)
                text += "\\" + String(repeating: "0", count: 3 - digits.count) + digits
            }
        }
        return text + "\""
    }
}

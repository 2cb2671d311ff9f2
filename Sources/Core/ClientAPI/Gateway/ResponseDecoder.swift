internal import EtcdMessages
package import Primitives

/// Converts messages from protobuf's wire format to JSON, without an intermediate representation.
///
/// The messages are those of this member: their fields are ordered by number, so that the elements of a repeated field
/// are adjacent.
package struct ResponseDecoder {
    private let formats: MessageFormats
    private let bytes: Bytes
    private let maxByteCount: Int
    private var position = 0
    private var json: Bytes = []

    /// Returns the JSON form of a message.
    ///
    /// - Parameter maxByteCount: Length of the JSON above which no further field is converted.
    /// - Throws: `responseOmitted`, or `Internal` if the message is malformed.
    package static func decode(
        _ bytes: Bytes, as id: MessageFormats.ID, _ formats: MessageFormats, maxByteCount: Int = .max
    ) throws(EtcdError) -> Bytes {
        var decoder = ResponseDecoder(formats: formats, bytes: bytes, maxByteCount: maxByteCount)
        // Base64 is a third longer than the bytes. Short fields need more for their names.
        decoder.json.reserveCapacity(bytes.count / 2 * 3 + 64)
        let isComplete = decoder.message(id, end: bytes.count)
        guard decoder.json.count <= maxByteCount else { throw .responseOmitted }
        guard isComplete else { throw EtcdError(.internal, "etcdserver: the response is malformed") }
        return decoder.json
    }

    private init(formats: MessageFormats, bytes: Bytes, maxByteCount: Int) {
        self.formats = formats
        self.bytes = bytes
        self.maxByteCount = maxByteCount
    }

    // MARK: Messages

    /// Converts the message between `position` and `end`. Returns false if it is malformed or too long.
    private mutating func message(_ id: MessageFormats.ID, end: Int) -> Bool {
        let fields = formats[id].fields
        json.append(UInt8(ascii: "{"))
        var isFirst = true
        /// Number of the repeated field whose array is open.
        var openNumber: Int?
        while position < end {
            guard json.count <= maxByteCount, let (number, value) = next(end: end) else { return false }
            guard let field = fields.first(where: { $0.number == number }) else {
                if case .content(let contentEnd) = value { position = contentEnd }
                continue
            }
            if case .number(0) = value, field.isOmittedByDefault { continue }
            if openNumber == number {
                json.append(UInt8(ascii: ","))
            } else {
                if openNumber != nil { json.append(UInt8(ascii: "]")) }
                if !isFirst { json.append(UInt8(ascii: ",")) }
                json += field.key
                if field.isRepeated { json.append(UInt8(ascii: "[")) }
                openNumber = field.isRepeated ? number : nil
                isFirst = false
            }
            guard append(value, field) else { return false }
        }
        if openNumber != nil { json.append(UInt8(ascii: "]")) }
        json.append(UInt8(ascii: "}"))
        return position == end
    }

    private mutating func append(_ value: Value, _ field: MessageFormat.Field) -> Bool {
        switch (value, field.kind) {
        case (.number(let bits), _) where field.isVarint: append(bits, field.kind)
        case (.content(let end), .message(let id)): return message(id, end: end)
        case (.content(let end), .text):
            json += JSONValue.string(Bytes(bytes[position..<end])).encoded()
            position = end
        case (.content(let end), .bytes):
            json.append(UInt8(ascii: "\""))
            Base64.append(bytes[position..<end], to: &json)
            json.append(UInt8(ascii: "\""))
            position = end
        default: return false
        }
        return true
    }

    private mutating func append(_ bits: UInt64, _ kind: MessageFormat.Kind) {
        switch kind {
        case .signed64: json += "\"\(Int64(bitPattern: bits))\"".utf8
        case .unsigned64: json += "\"\(bits)\"".utf8
        case .boolean: json += (bits != 0 ? "true" : "false").utf8
        case .enumeration(let values):
            let value = Int32(truncatingIfNeeded: bits)
            json += (values.name(of: value).map { "\"\($0)\"" } ?? "\(value)").utf8
        default: json += "\(bits)".utf8
        }
    }

    // MARK: Wire format

    private enum Value {
        case number(UInt64)
        /// The end of a text, byte string or message that starts at `position`.
        case content(end: Int)
    }

    /// Reads the tag of a field and its number or length. Returns nil if the bytes are malformed.
    private mutating func next(end: Int) -> (number: Int, value: Value)? {
        guard position < end, let tag = bytes.varint(at: &position), let value = bytes.varint(at: &position),
            position <= end
        else { return nil }
        let number = Int(truncatingIfNeeded: tag >> 3)
        switch tag & 7 {
        case 0: return (number, .number(value))
        case 2: return value <= UInt64(end - position) ? (number, .content(end: position + Int(value))) : nil
        default: return nil
        }
    }
}

internal import EtcdMessages
package import Primitives

/// Converts requests from JSON to protobuf's wire format, with the rules of google.golang.org/protobuf v1.36
/// (`encoding/protojson/decode.go`, option `DiscardUnknown`).
///
/// The message is written backward, so that the length of a nested message is known when its tag is written. The time
/// is therefore linear in the size of the request.
package struct RequestEncoder {
    private let formats: MessageFormats
    /// The encoded message in reverse order.
    private var reversed: Bytes = []

    /// Returns the encoded message. The parser has limited the nesting depth of the value.
    package static func encode(
        _ json: JSONValue, as id: MessageFormats.ID, _ formats: MessageFormats
    ) throws(RequestEncodingError) -> Bytes {
        var encoder = RequestEncoder(formats: formats)
        try encoder.write(json, as: id)
        return encoder.reversed.reversed()
    }

    private mutating func write(_ json: JSONValue, as id: MessageFormats.ID) throws(RequestEncodingError) {
        guard case .object(let members) = json else { throw .unexpected(json) }
        if members.isEmpty { return }
        let fields = formats[id].fields
        let values = try Self.values(of: fields, in: members)
        for index in fields.indices.reversed() {
            guard let value = values[index], value != .null else { continue }
            let field = fields[index]
            if field.isRepeated { try writeRepeated(value, field) } else { try writeSingle(value, field) }
        }
    }

    /// Returns the value of each field; nil if it is missing.
    private static func values(
        of fields: [MessageFormat.Field], in members: [JSONMember]
    ) throws(RequestEncodingError) -> [JSONValue?] {
        var values: [JSONValue?] = Array(repeating: nil, count: fields.count)
        var hasOneof = false
        for member in members {
            let name = member.key
            guard let index = fields.firstIndex(where: { $0.name == name || $0.camelCaseName == name }) else {
                continue
            }
            guard values[index] == nil else { throw RequestEncodingError("duplicate field \"\(name.text)\"") }
            values[index] = member.value
            guard fields[index].isInOneof, member.value != .null else { continue }
            guard !hasOneof else { throw RequestEncodingError("error parsing \"\(name.text)\", oneof is already set") }
            hasOneof = true
        }
        return values
    }

    // MARK: Fields

    private mutating func writeSingle(_ value: JSONValue, _ field: MessageFormat.Field) throws(RequestEncodingError) {
        if field.isVarint {
            guard let number = try Self.number(value, field), number != 0 || !field.isOmittedByDefault else { return }
            writeVarint(number)
            writeTag(field, wireType: 0)
        } else {
            let end = reversed.count
            try writeContent(value, field)
            if reversed.count > end || !field.isOmittedByDefault { writeLength(end: end, field) }
        }
    }

    private mutating func writeRepeated(_ value: JSONValue, _ field: MessageFormat.Field) throws(RequestEncodingError) {
        guard case .array(let elements) = value else { throw .unexpected(value) }
        let end = reversed.count
        for element in elements.reversed() {
            if field.isVarint {
                if let number = try Self.number(element, field) { writeVarint(number) }
            } else {
                let end = reversed.count
                try writeContent(element, field)
                writeLength(end: end, field)
            }
        }
        // Numbers share one tag (packed encoding).
        if field.isVarint, reversed.count > end { writeLength(end: end, field) }
    }

    private mutating func writeContent(_ value: JSONValue, _ field: MessageFormat.Field) throws(RequestEncodingError) {
        switch (field.kind, value) {
        case (.message(let id), _): try write(value, as: id)
        case (.text, .string(let text)): reversed.append(contentsOf: text.reversed())
        case (.bytes, .string(let text)):
            guard let bytes = Base64.decodeAny(text) else { throw .invalid(value, field) }
            reversed.append(contentsOf: bytes.reversed())
        default: throw .invalid(value, field)
        }
    }

    /// Returns the bits of a number; nil for an unknown name in an enumeration, which is ignored.
    private static func number(
        _ value: JSONValue, _ field: MessageFormat.Field
    ) throws(RequestEncodingError) -> UInt64? {
        let bits: UInt64?
        switch (field.kind, value) {
        case (.boolean, .bool(let value)): return value ? 1 : 0
        case (.enumeration(let values), .string(let name)):
            return values.value(named: name).map { UInt64(bitPattern: Int64($0)) }
        case (.enumeration, .number(let text)):
            bits = JSONInteger.parse(text, as: Int32.self).map { UInt64(bitPattern: Int64($0)) }
        case (.signed64, .number(let text)):
            bits = JSONInteger.parse(text, as: Int64.self).map { UInt64(bitPattern: $0) }
        case (.unsigned64, .number(let text)): bits = JSONInteger.parse(text, as: UInt64.self)
        case (.unsigned32, .number(let text)): bits = JSONInteger.parse(text, as: UInt32.self).map { UInt64($0) }
        case (.signed64, .string(let text)), (.unsigned64, .string(let text)), (.unsigned32, .string(let text)):
            // A string may contain any JSON number without surrounding white space. An array here would evade the
            // limit on values.
            guard case .number(let number)? = try? JSONValue.parse(text, maxDepth: 0), number.utf8.count == text.count
            else {
                throw .invalid(value, field)
            }
            return try self.number(.number(number), field)
        default: bits = nil
        }
        guard let bits else { throw .invalid(value, field) }
        return bits
    }

    // MARK: Wire format

    private mutating func writeLength(end: Int, _ field: MessageFormat.Field) {
        writeVarint(UInt64(reversed.count - end))
        writeTag(field, wireType: 2)
    }

    private mutating func writeTag(_ field: MessageFormat.Field, wireType: UInt64) {
        writeVarint(UInt64(field.number) << 3 | wireType)
    }

    private mutating func writeVarint(_ value: UInt64) {
        let start = reversed.count
        reversed.append(varint: value)
        // Reversing a slice would allocate memory.
        let last = reversed.count - 1
        for offset in 0..<(reversed.count - start) / 2 { reversed.swapAt(start + offset, last - offset) }
    }
}

/// The reason why a JSON value is not a request, with protobuf's text except for the position.
package struct RequestEncodingError: Error, Equatable {
    let message: String

    init(_ problem: String) { message = "proto: \(problem)" }

    static func invalid(_ value: JSONValue, _ field: MessageFormat.Field) -> Self {
        Self("invalid value for \(field.kind.name) field \(field.camelCaseName.text): \(token(value))")
    }

    static func unexpected(_ value: JSONValue) -> Self { Self("syntax error: unexpected token \(token(value))") }

    /// Returns the first token of a value. Long strings and numbers are shortened.
    private static func token(_ value: JSONValue) -> String {
        switch value {
        case .array: "["
        case .object: "{"
        case .string(let text) where text.count > 100: JSONValue.string(Bytes(text.prefix(100))).encoded().text + "..."
        case .number(let text) where text.utf8.count > 100: text.prefix(100) + "..."
        default: value.encoded().text
        }
    }
}

/// Integers in JSON. Like protobuf's decoder, accepts a fraction or an exponent if the value is whole: `1.0`, `15e2`.
enum JSONInteger {
    /// Parses a valid JSON number. Returns nil if it is not an integer of the type.
    static func parse<Integer: FixedWidthInteger>(_ text: String, as type: Integer.Type) -> Integer? {
        if let value = Integer(text) { return value }
        // Bytes instead of characters, because a number can have megabytes.
        let (minus, zero) = (UInt8(ascii: "-"), UInt8(ascii: "0"))
        let bytes = Array(text.utf8)
        let parts = bytes.split { $0 == UInt8(ascii: "e") || $0 == UInt8(ascii: "E") }
        guard let mantissa = parts.first,
            let exponent = parts.count > 1 ? Int(String(decoding: parts[1], as: UTF8.self)) : 0
        else { return nil }
        let sides = mantissa.drop { $0 == minus }.split(separator: UInt8(ascii: "."))
        let fraction = sides.count > 1 ? sides[1] : []
        let digits = ((sides.first ?? []) + fraction).drop { $0 == zero }
        guard let last = digits.lastIndex(where: { $0 != zero }) else { return 0 }
        // The value consists of the digits up to `last`, followed by zeros. No integer type has 40 digits.
        let (zeroCount, overflows) = exponent.addingReportingOverflow(digits.endIndex - 1 - last - fraction.count)
        guard !overflows, (0..<40).contains(zeroCount), digits[...last].count < 40 else { return nil }
        let whole = mantissa.prefix { $0 == minus } + digits[...last] + repeatElement(zero, count: zeroCount)
        return Integer(String(decoding: whole, as: UTF8.self))
    }
}

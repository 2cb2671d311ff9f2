/// A JSON value. etcd stores members, attributes and configuration states as JSON in its backend and snapshots.
///
/// Object members keep their order, and numbers keep their text. A parsed value can therefore be written unchanged, and
/// 64-bit IDs lose no digits.
package enum JSONValue: Equatable, Sendable {
    case null
    case bool(Bool)
    /// A number in its original notation.
    case number(String)
    /// A UTF-8 string. Bytes that are not UTF-8 are replaced when the value is encoded.
    case string(Bytes)
    case array([JSONValue])
    case object([JSONMember])

    /// Creates a number from an ID, index or revision.
    package static func number(_ value: some FixedWidthInteger) -> JSONValue {
        .number(String(value))
    }

    /// Creates a string from a text.
    package static func string(text: String) -> JSONValue {
        .string(Bytes(text: text))
    }

    /// Returns the object member that Go would decode into a field with this name. Upper and lower case ASCII letters
    /// are equivalent, and the last match counts. Nil if there is no match or the value is not an object.
    package subscript(field name: String) -> JSONValue? {
        guard case .object(let members) = self else { return nil }
        let wanted = Bytes(text: name)
        return members.last { hasSameLetters($0.key, wanted) }?.value
    }

    package var boolValue: Bool? {
        if case .bool(let value) = self { value } else { nil }
    }

    /// The bytes, if this is a string.
    package var stringValue: Bytes? {
        if case .string(let value) = self { value } else { nil }
    }

    package var arrayValue: [JSONValue]? {
        if case .array(let values) = self { values } else { nil }
    }

    package var objectValue: [JSONMember]? {
        if case .object(let members) = self { members } else { nil }
    }

    /// The value of an integer from 0 to 2^64 - 1. Nil for anything else, including `1.0` and `1e3`, as in Go.
    package var uint64Value: UInt64? {
        if case .number(let text) = self { UInt64(text) } else { nil }
    }

    /// The value of a signed 64-bit integer. Nil for anything else, including `1.0` and `1e3`, as in Go.
    package var int64Value: Int64? {
        if case .number(let text) = self { Int64(text) } else { nil }
    }

    /// The elements of an array of strings; nil for anything else.
    package var stringsValue: [Bytes]? {
        guard case .array(let values) = self else { return nil }
        var strings: [Bytes] = []
        for value in values {
            guard case .string(let string) = value else { return nil }
            strings.append(string)
        }
        return strings
    }
}

/// A member of a JSON object.
package struct JSONMember: Equatable, Sendable {
    package var key: Bytes
    package var value: JSONValue

    package init(_ key: String, _ value: JSONValue) {
        self.init(key: Bytes(text: key), value: value)
    }

    package init(key: Bytes, value: JSONValue) {
        self.key = key
        self.value = value
    }
}

/// Returns whether two names are equal, ignoring the case of ASCII letters.
private func hasSameLetters(_ left: Bytes, _ right: Bytes) -> Bool {
    guard left.count == right.count else { return false }
    return zip(left, right).allSatisfy { lowercased($0) == lowercased($1) }
}

private func lowercased(_ byte: UInt8) -> UInt8 {
    (0x41...0x5a).contains(byte) ? byte | 0x20 : byte
}

extension JSONValue {
    /// Encodes the value in compact form, with the same escapes as Go's `encoding/json`, so that the result equals
    /// etcd's files byte for byte. `<`, `>`, `&`, U+2028 and U+2029 are escaped, and each byte that is not UTF-8
    /// becomes `\ufffd`.
    package func encoded() -> Bytes {
        var bytes: Bytes = []
        encode(into: &bytes)
        return bytes
    }

    // The recursion depth is bounded: the parser limits the depth of parsed values, and values created by Martlet are
    // shallow.
    private func encode(into bytes: inout Bytes) {
        switch self {
        case .null: append("null", to: &bytes)
        case .bool(let value): append(value ? "true" : "false", to: &bytes)
        case .number(let text): bytes += text.utf8
        case .string(let string): encodeString(string, into: &bytes)
        case .array(let values):
            bytes.append(UInt8(ascii: "["))
            for (position, value) in values.enumerated() {
                if position > 0 { bytes.append(UInt8(ascii: ",")) }
                value.encode(into: &bytes)
            }
            bytes.append(UInt8(ascii: "]"))
        case .object(let members):
            bytes.append(UInt8(ascii: "{"))
            for (position, member) in members.enumerated() {
                if position > 0 { bytes.append(UInt8(ascii: ",")) }
                encodeString(member.key, into: &bytes)
                bytes.append(UInt8(ascii: ":"))
                member.value.encode(into: &bytes)
            }
            bytes.append(UInt8(ascii: "}"))
        }
    }
}

private func append(_ text: StaticString, to bytes: inout Bytes) {
    unsafe bytes.append(contentsOf: UnsafeBufferPointer(start: text.utf8Start, count: text.utf8CodeUnitCount))
}

private func encodeString(_ string: Bytes, into bytes: inout Bytes) {
    bytes.append(UInt8(ascii: "\""))
    var position = 0
    while position < string.count {
        let byte = string[position]
        guard byte >= 0x80 else {
            // Copies runs of characters without escapes at once, because most text consists of them.
            let start = position
            while position < string.count, isPlain(string[position]) { position += 1 }
            bytes.append(contentsOf: string[start..<position])
            if position == start {
                encodeASCII(byte, into: &bytes)
                position += 1
            }
            continue
        }
        let count = utf8SequenceByteCount(string, at: position)
        if count == 0 {
            bytes += "\\ufffd".utf8
            position += 1
        } else if count == 3 && byte == 0xe2 && string[position + 1] == 0x80 && string[position + 2] & 0xfe == 0xa8 {
            // U+2028 and U+2029 are line terminators in JavaScript.
            bytes += (string[position + 2] == 0xa8 ? "\\u2028" : "\\u2029").utf8
            position += count
        } else {
            bytes += string[position..<position + count]
            position += count
        }
    }
    bytes.append(UInt8(ascii: "\""))
}

/// Returns whether an ASCII character needs no escape.
private func isPlain(_ byte: UInt8) -> Bool {
    switch byte {
    case UInt8(ascii: "\""), UInt8(ascii: "\\"), UInt8(ascii: "<"), UInt8(ascii: ">"), UInt8(ascii: "&"): false
    default: (0x20..<0x80).contains(byte)
    }
}

private func encodeASCII(_ byte: UInt8, into bytes: inout Bytes) {
    switch byte {
    case UInt8(ascii: "\""): bytes += "\\\"".utf8
    case UInt8(ascii: "\\"): bytes += "\\\\".utf8
    case 0x08: bytes += "\\b".utf8
    case 0x0c: bytes += "\\f".utf8
    case 0x0a: bytes += "\\n".utf8
    case 0x0d: bytes += "\\r".utf8
    case 0x09: bytes += "\\t".utf8
    case 0..<0x20, UInt8(ascii: "<"), UInt8(ascii: ">"), UInt8(ascii: "&"):
        bytes += "\\u00".utf8
        bytes.append(hexDigit(byte >> 4))
        bytes.append(hexDigit(byte & 0xf))
    default: bytes.append(byte)
    }
}

private func hexDigit(_ value: UInt8) -> UInt8 {
    value < 10 ? UInt8(ascii: "0") + value : UInt8(ascii: "a") - 10 + value
}

/// Returns the length in bytes of the well-formed UTF-8 sequence at a position (RFC 3629); 0 if there is none.
func utf8SequenceByteCount(_ bytes: Bytes, at position: Int) -> Int {
    let first = bytes[position]
    let count: Int
    // The range of the second byte excludes overlong forms, surrogates and code points above U+10FFFF.
    var second: ClosedRange<UInt8> = 0x80...0xbf
    switch first {
    case 0..<0x80: return 1
    case 0xc2...0xdf: count = 2
    case 0xe0: (count, second) = (3, 0xa0...0xbf)
    case 0xed: (count, second) = (3, 0x80...0x9f)
    case 0xe1...0xef: count = 3
    case 0xf0: (count, second) = (4, 0x90...0xbf)
    case 0xf1...0xf3: count = 4
    case 0xf4: (count, second) = (4, 0x80...0x8f)
    default: return 0
    }
    guard position + count <= bytes.count, second.contains(bytes[position + 1]) else { return 0 }
    for offset in 2..<max(count, 2) where bytes[position + offset] & 0xc0 != 0x80 { return 0 }
    return count
}

/// An error in JSON text.
package struct JSONError: Error, Equatable, Sendable, CustomStringConvertible {
    /// Position of the error, in bytes from the start.
    package var offset: Int
    package var problem: String

    package init(offset: Int, problem: String) {
        self.offset = offset
        self.problem = problem
    }

    package var description: String { "JSON: \(problem) at byte \(offset)" }
}

extension JSONValue {
    /// Parses one JSON value (RFC 8259), which may be surrounded by white space. Like Go's `encoding/json`, it replaces
    /// bytes that are not UTF-8 and unpaired surrogates by U+FFFD.
    ///
    /// The input can be untrusted: memory usage is at most a small multiple of its length, and the nesting depth at
    /// most `maxDepth`.
    package static func parse(_ bytes: Bytes, maxDepth: Int = 100) throws(JSONError) -> JSONValue {
        var parser = JSONParser(bytes: bytes)
        let value = try parser.parseValue(remainingDepth: maxDepth)
        parser.skipWhiteSpace()
        guard parser.position == bytes.count else { throw parser.error("unexpected byte after the value") }
        return value
    }

    /// Parses the next value of a sequence, like Go's `json.Decoder`, and advances `position` to its end. Returns nil
    /// if only white space is left.
    ///
    /// Text that is not Unicode is an error, as in protobuf's JSON decoder.
    package static func parseNext(
        _ bytes: Bytes, from position: inout Int, maxDepth: Int
    ) throws(JSONError) -> JSONValue? {
        var parser = JSONParser(bytes: bytes, position: position, requiresUnicode: true)
        parser.skipWhiteSpace()
        defer { position = parser.position }
        return parser.position < bytes.count ? try parser.parseValue(remainingDepth: maxDepth) : nil
    }
}

/// A recursive descent parser for one JSON value.
private struct JSONParser {
    let bytes: Bytes
    var position = 0
    /// Whether bytes that are not UTF-8 and unpaired surrogates are errors. Otherwise, they are replaced.
    var requiresUnicode = false

    func error(_ problem: String) -> JSONError {
        JSONError(offset: position, problem: problem)
    }

    /// The next byte; nil at the end.
    private var current: UInt8? { position < bytes.count ? bytes[position] : nil }

    mutating func skipWhiteSpace() {
        while let byte = current, byte == 0x20 || byte == 0x09 || byte == 0x0a || byte == 0x0d { position += 1 }
    }

    /// Skips the next byte if it equals `byte`.
    ///
    /// - Returns: True if the byte was skipped.
    private mutating func skip(_ byte: UInt8) -> Bool {
        guard current == byte else { return false }
        position += 1
        return true
    }

    private mutating func expect(_ byte: UInt8) throws(JSONError) {
        guard skip(byte) else { throw error("expected '\(UnicodeScalar(byte))'") }
    }

    mutating func parseValue(remainingDepth: Int) throws(JSONError) -> JSONValue {
        skipWhiteSpace()
        guard let byte = current else { throw error("unexpected end") }
        switch byte {
        case UInt8(ascii: "{"): return try parseObject(remainingDepth: remainingDepth)
        case UInt8(ascii: "["): return try parseArray(remainingDepth: remainingDepth)
        case UInt8(ascii: "\""): return .string(try parseString())
        case UInt8(ascii: "t"): return try parseWord("true", .bool(true))
        case UInt8(ascii: "f"): return try parseWord("false", .bool(false))
        case UInt8(ascii: "n"): return try parseWord("null", .null)
        case UInt8(ascii: "-"), UInt8(ascii: "0")...UInt8(ascii: "9"): return try parseNumber()
        default: throw error("expected a value")
        }
    }

    private mutating func parseWord(_ word: StaticString, _ value: JSONValue) throws(JSONError) -> JSONValue {
        let text = Bytes(text: word.description)
        guard bytes.count - position >= text.count, text.elementsEqual(bytes[position..<position + text.count])
        else { throw error("expected '\(word)'") }
        position += text.count
        return value
    }

    private mutating func parseArray(remainingDepth: Int) throws(JSONError) -> JSONValue {
        guard remainingDepth > 0 else { throw error("nested too deeply") }
        position += 1
        var values: [JSONValue] = []
        skipWhiteSpace()
        if skip(UInt8(ascii: "]")) { return .array(values) }
        while true {
            values.append(try parseValue(remainingDepth: remainingDepth - 1))
            skipWhiteSpace()
            if skip(UInt8(ascii: "]")) { return .array(values) }
            try expect(UInt8(ascii: ","))
        }
    }

    private mutating func parseObject(remainingDepth: Int) throws(JSONError) -> JSONValue {
        guard remainingDepth > 0 else { throw error("nested too deeply") }
        position += 1
        var members: [JSONMember] = []
        skipWhiteSpace()
        if skip(UInt8(ascii: "}")) { return .object(members) }
        while true {
            skipWhiteSpace()
            guard current == UInt8(ascii: "\"") else { throw error("expected the name of a member") }
            let key = try parseString()
            skipWhiteSpace()
            try expect(UInt8(ascii: ":"))
            members.append(JSONMember(key: key, value: try parseValue(remainingDepth: remainingDepth - 1)))
            skipWhiteSpace()
            if skip(UInt8(ascii: "}")) { return .object(members) }
            try expect(UInt8(ascii: ","))
        }
    }

    private mutating func parseNumber() throws(JSONError) -> JSONValue {
        let start = position
        _ = skip(UInt8(ascii: "-"))
        if !skip(UInt8(ascii: "0")) { try skipDigits() }
        if skip(UInt8(ascii: ".")) { try skipDigits() }
        if skip(UInt8(ascii: "e")) || skip(UInt8(ascii: "E")) {
            if !skip(UInt8(ascii: "+")) { _ = skip(UInt8(ascii: "-")) }
            try skipDigits()
        }
        return .number(String(decoding: bytes[start..<position], as: UTF8.self))
    }

    private mutating func skipDigits() throws(JSONError) {
        let start = position
        while let byte = current, byte >= UInt8(ascii: "0"), byte <= UInt8(ascii: "9") { position += 1 }
        guard position > start else { throw error("expected a digit") }
    }

    private mutating func parseString() throws(JSONError) -> Bytes {
        position += 1
        var string: Bytes = []
        while let byte = current {
            switch byte {
            case UInt8(ascii: "\""):
                position += 1
                return string
            case UInt8(ascii: "\\"):
                position += 1
                try parseEscape(into: &string)
            case 0..<0x20:
                throw error("control character in a string")
            default:
                try parseText(into: &string)
            }
        }
        throw error("unexpected end in a string")
    }

    /// Parses a run of ASCII characters, or one other character.
    private mutating func parseText(into string: inout Bytes) throws(JSONError) {
        let start = position
        while let byte = current, byte >= 0x20, byte < 0x80, byte != UInt8(ascii: "\""), byte != UInt8(ascii: "\\") {
            position += 1
        }
        if position == start {
            let count = utf8SequenceByteCount(bytes, at: position)
            guard count > 0 else {
                if requiresUnicode { throw error("invalid UTF-8 in a string") }
                string += "\u{fffd}".utf8
                position += 1
                return
            }
            position += count
        }
        string += bytes[start..<position]
    }

    /// Parses an escape sequence after its backslash.
    private mutating func parseEscape(into string: inout Bytes) throws(JSONError) {
        guard let byte = current else { throw error("unexpected end in a string") }
        switch byte {
        case UInt8(ascii: "\""), UInt8(ascii: "\\"), UInt8(ascii: "/"): string.append(byte)
        case UInt8(ascii: "b"): string.append(0x08)
        case UInt8(ascii: "f"): string.append(0x0c)
        case UInt8(ascii: "n"): string.append(0x0a)
        case UInt8(ascii: "r"): string.append(0x0d)
        case UInt8(ascii: "t"): string.append(0x09)
        case UInt8(ascii: "u"):
            position += 1
            string += String(try parseEscapedScalar()).utf8
            return
        default: throw error("unknown escape")
        }
        position += 1
    }

    /// Parses the digits of a `\u` escape. If it is the first half of a surrogate pair, also parses the second escape.
    private mutating func parseEscapedScalar() throws(JSONError) -> Character {
        let replacement: Character = "\u{fffd}"
        let unit = try parseHexUnit()
        if let scalar = UnicodeScalar(unit) { return Character(scalar) }
        // A surrogate without its other half becomes a replacement character. The text after it is parsed normally.
        let afterFirst = position
        guard unit < 0xdc00, skip(UInt8(ascii: "\\")), skip(UInt8(ascii: "u")),
            case let low = try parseHexUnit(), (0xdc00...0xdfff).contains(low)
        else {
            if requiresUnicode { throw error("unpaired surrogate in a string") }
            position = afterFirst
            return replacement
        }
        let code = 0x10000 + (UInt32(unit) - 0xd800) << 10 + (UInt32(low) - 0xdc00)
        return UnicodeScalar(code).map { Character($0) } ?? replacement
    }

    private mutating func parseHexUnit() throws(JSONError) -> UInt16 {
        var unit: UInt16 = 0
        for _ in 0..<4 {
            guard let byte = current, let digit = byte.hexDigitValue else { throw error("expected four hex digits") }
            unit = unit << 4 | UInt16(digit)
            position += 1
        }
        return unit
    }
}

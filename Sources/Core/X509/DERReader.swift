internal import Primitives

/// A part of an encoded structure. It shares the memory of the whole structure.
typealias ByteSlice = ArraySlice<UInt8>

/// Reads values in the Distinguished Encoding Rules (ITU-T X.690), as strictly as Go 1.26 (`cryptobyte/asn1.go`).
///
/// Each function returns nil if the next value is malformed or has another type. The position is then undefined.
struct DERReader {
    /// The unread bytes.
    private(set) var rest: ByteSlice

    init(_ bytes: ByteSlice) {
        rest = bytes
    }

    var isEmpty: Bool { rest.isEmpty }

    /// Returns true if the next value has a tag.
    func isAt(_ tag: DERTag) -> Bool { rest.first == tag.rawValue }

    /// Reads a value of any type. `encoding` includes the tag and the length.
    mutating func any() -> (tag: DERTag, contents: ByteSlice, encoding: ByteSlice)? {
        let start = rest
        // Tags of several bytes do not occur in certificates.
        guard let tag = rest.popFirst(), tag & 0x1F != 0x1F, let count = length(), count <= rest.count else {
            return nil
        }
        let contents = rest.prefix(count)
        rest = rest.dropFirst(count)
        return (DERTag(rawValue: tag), contents, start.dropLast(rest.count))
    }

    private mutating func length() -> Int? {
        guard let first = rest.popFirst() else { return nil }
        if first < 0x80 { return Int(first) }
        let byteCount = Int(first & 0x7F)
        guard byteCount <= 4, byteCount <= rest.count, rest.first != 0 else { return nil }
        let length = rest.prefix(byteCount).reduce(0) { $0 << 8 | Int($1) }
        rest = rest.dropFirst(byteCount)
        return length >= 0x80 ? length : nil
    }

    /// Reads a value, and returns it without its tag and length.
    mutating func contents(_ tag: DERTag) -> ByteSlice? { isAt(tag) ? any()?.contents : nil }

    /// Reads a value, and returns it with its tag and length.
    mutating func encoding(_ tag: DERTag) -> ByteSlice? { isAt(tag) ? any()?.encoding : nil }

    /// Reads a constructed value, and returns a reader of its elements.
    mutating func nested(_ tag: DERTag = .sequence) -> DERReader? { contents(tag).map(DERReader.init) }

    /// Reads a constructed value, and calls `element` until all its elements are read.
    mutating func list<Element>(_ tag: DERTag = .sequence, _ element: (inout DERReader) -> Element?) -> [Element]? {
        guard var reader = nested(tag) else { return nil }
        var elements: [Element] = []
        while !reader.isEmpty {
            guard let next = element(&reader) else { return nil }
            elements.append(next)
        }
        return elements
    }

    /// Skips an optional value. Returns false if the value is present and malformed.
    mutating func skipOptional(_ tag: DERTag) -> Bool { !isAt(tag) || any() != nil }

    /// Reads a Boolean value whose default is false.
    mutating func flag() -> Bool? {
        guard isAt(.boolean) else { return false }
        guard let value = contents(.boolean), value == [0] || value == [0xFF] else { return nil }
        return value == [0xFF]
    }

    /// Reads an integer of any size, in two's complement and big-endian order.
    mutating func integerBytes(_ tag: DERTag = .integer) -> ByteSlice? {
        guard let bytes = contents(tag), let first = bytes.first else { return nil }
        guard let second = bytes.dropFirst().first else { return bytes }
        let isPadded = first == 0 && second < 0x80 || first == 0xFF && second >= 0x80
        return isPadded ? nil : bytes
    }

    /// Reads an integer that is not negative. Returns it without leading zeros, so zero is empty.
    mutating func magnitude() -> ByteSlice? {
        guard let bytes = integerBytes(), !bytes.isNegativeInteger else { return nil }
        return bytes.drop { $0 == 0 }
    }

    /// Reads an integer of up to 64 bits.
    mutating func integer(_ tag: DERTag = .integer) -> Int? {
        guard let bytes = integerBytes(tag), bytes.count <= 8 else { return nil }
        return bytes.reduce(bytes.isNegativeInteger ? -1 : 0) { $0 << 8 | Int($1) }
    }

    /// Reads an object identifier. Go limits the components to 31 bits, except in certificate policies.
    mutating func identifier(allowsLargeComponents: Bool = false) -> ObjectID? {
        guard let bytes = contents(.objectIdentifier), let last = bytes.last, last < 0x80 else { return nil }
        var component = 0
        for byte in bytes {
            if component == 0 && byte == 0x80 { return nil }
            component = min(component << 7 | Int(byte & 0x7F), 1 << 31)
            if component == 1 << 31 && !allowsLargeComponents { return nil }
            if byte < 0x80 { component = 0 }
        }
        return ObjectID(bytes: bytes)
    }

    /// Reads a bit string. The last `unusedBitCount` bits are zero.
    mutating func bits() -> (bytes: ByteSlice, unusedBitCount: UInt8)? {
        guard var bytes = contents(.bitString), let unused = bytes.popFirst(), unused < 8 else { return nil }
        guard let last = bytes.last else { return unused == 0 ? (bytes, 0) : nil }
        return last.trailingZeroBitCount >= unused ? (bytes, unused) : nil
    }

    /// Reads a bit string that contains a key or a signature. As in Go, unused bits shift the contents to the right.
    mutating func alignedBits() -> ByteSlice? {
        guard let (bytes, unused) = bits() else { return nil }
        if unused == 0 { return bytes }
        return zip([0] + bytes, bytes).map { $0 << (8 - unused) | $1 >> unused }[...]
    }
}

extension ArraySlice<UInt8> {
    /// True if the bytes are a negative number in two's complement.
    var isNegativeInteger: Bool { first ?? 0 >= 0x80 }

    var isASCII: Bool { allSatisfy { $0 < 0x80 } }

    /// The bytes with lower-case ASCII letters.
    var lowercased: ByteSlice { map { $0.isUppercaseLetter ? $0 | 0x20 : $0 }[...] }

    /// The bytes as text for a log line, with escapes for control characters.
    var printable: String { PercentEncoding.printable(Bytes(self)) }
}

extension UInt8 {
    static let dot = UInt8(ascii: ".")
    static let colon = UInt8(ascii: ":")
    static let asterisk = UInt8(ascii: "*")

    var isDigit: Bool { self >= UInt8(ascii: "0") && self <= UInt8(ascii: "9") }
    var isUppercaseLetter: Bool { self >= UInt8(ascii: "A") && self <= UInt8(ascii: "Z") }
    var isLetter: Bool { (self & ~0x20).isUppercaseLetter }
    var isHexadecimalDigit: Bool { isDigit || isLetter && self | 0x20 <= UInt8(ascii: "f") }

    /// Returns true if the byte is an ASCII letter, a digit or one of the symbols.
    func isAlphanumeric(or symbols: String) -> Bool { isLetter || isDigit || symbols.utf8.contains(self) }
}

/// The first byte of a value in DER, which contains its type (ITU-T X.690, 8.1.2).
struct DERTag: Equatable {
    let rawValue: UInt8

    static let boolean = DERTag(rawValue: 0x01)
    static let integer = DERTag(rawValue: 0x02)
    static let bitString = DERTag(rawValue: 0x03)
    static let octetString = DERTag(rawValue: 0x04)
    static let null = DERTag(rawValue: 0x05)
    static let objectIdentifier = DERTag(rawValue: 0x06)
    static let utf8String = DERTag(rawValue: 0x0C)
    static let numericString = DERTag(rawValue: 0x12)
    static let printableString = DERTag(rawValue: 0x13)
    static let t61String = DERTag(rawValue: 0x14)
    static let ia5String = DERTag(rawValue: 0x16)
    static let utcTime = DERTag(rawValue: 0x17)
    static let generalizedTime = DERTag(rawValue: 0x18)
    static let bmpString = DERTag(rawValue: 0x1E)
    static let sequence = DERTag(rawValue: 0x30)
    static let set = DERTag(rawValue: 0x31)

    // The types of a GeneralName (RFC 5280, 4.2.1.6).
    static let emailName = primitive(1)
    static let hostName = primitive(2)
    static let uriName = primitive(6)
    static let addressName = primitive(7)

    /// Returns the context-specific tag of a primitive value.
    static func primitive(_ number: UInt8) -> DERTag { DERTag(rawValue: 0x80 | number) }

    /// Returns the context-specific tag of a constructed value.
    static func constructed(_ number: UInt8) -> DERTag { DERTag(rawValue: 0xA0 | number) }

    /// Returns a value with this tag.
    func encode(_ contents: some Collection<UInt8>) -> Bytes {
        if contents.count < 0x80 { return [rawValue, UInt8(contents.count)] + contents }
        let length = Bytes(bigEndian: UInt64(contents.count)).drop { $0 == 0 }
        return [rawValue, 0x80 | UInt8(length.count)] + length + contents
    }
}

/// The reason why a certificate cannot be parsed.
package struct MalformedCertificate: Error, Equatable, Sendable, CustomStringConvertible {
    package let description: String

    init(_ problem: String) {
        description = "x509: " + problem
    }
}

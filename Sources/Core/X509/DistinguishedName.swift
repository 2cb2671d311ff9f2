internal import Primitives

/// The subject or the issuer of a certificate (RFC 5280, 4.1.2.4).
struct DistinguishedName {
    /// The name in DER. Go compares these bytes, without the normalization of RFC 5280.
    let encoding: ByteSlice
    /// The last common name in UTF-8; empty if there is none.
    let commonName: Bytes

    /// Reads a name. As in Go 1.26 (`crypto/x509/parser.go`), all attributes must be valid strings.
    init?(_ reader: inout DERReader) {
        guard let encoding = reader.encoding(.sequence) else { return nil }
        var name = DERReader(encoding)
        guard let attributes = name.list(.sequence, { $0.list(.set, Self.attribute) }) else { return nil }
        self.encoding = encoding
        commonName = Bytes(attributes.joined().last { $0.type == .commonName }?.value ?? [])
    }

    private static func attribute(_ reader: inout DERReader) -> (type: ObjectID, value: ByteSlice)? {
        guard var fields = reader.nested(), let type = fields.identifier(), let (tag, contents, _) = fields.any(),
            let value = utf8(contents, tag)
        else { return nil }
        return (type, value)
    }

    /// Converts a string to UTF-8. Returns nil if its type does not permit one of its characters.
    private static func utf8(_ bytes: ByteSlice, _ tag: DERTag) -> ByteSlice? {
        switch tag {
        case .utf8String: String(validating: bytes, as: UTF8.self) == nil ? nil : bytes
        // X.680 has neither `*` nor `&`, but authorities use them.
        case .printableString: bytes.allSatisfy { $0.isAlphanumeric(or: " '()+,-./:=?*&") } ? bytes : nil
        case .ia5String: bytes.isASCII ? bytes : nil
        case .numericString: bytes.allSatisfy { $0.isDigit || $0 == UInt8(ascii: " ") } ? bytes : nil
        // Go regards T.61 as Latin-1.
        case .t61String: ByteSlice(String(decoding: bytes.map(UInt16.init), as: UTF16.self).utf8)
        case .bmpString: utf8(basicPlane: bytes)
        default: nil
        }
    }

    /// Converts UCS-2, which can end with a zero. Surrogates and noncharacters are invalid.
    private static func utf8(basicPlane bytes: ByteSlice) -> ByteSlice? {
        guard bytes.count.isMultiple(of: 2) else { return nil }
        var units = stride(from: bytes.startIndex, to: bytes.endIndex, by: 2).map {
            UInt16(bytes[$0]) << 8 | UInt16(bytes[$0 + 1])
        }
        if units.last == 0 { units.removeLast() }
        let invalid: [ClosedRange<UInt16>] = [0xD800...0xDFFF, 0xFDD0...0xFDEF, 0xFFFE...0xFFFF]
        guard !units.contains(where: { unit in invalid.contains { $0.contains(unit) } }) else { return nil }
        return ByteSlice(String(decoding: units, as: UTF16.self).utf8)
    }
}

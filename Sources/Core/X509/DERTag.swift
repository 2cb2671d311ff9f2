internal import Primitives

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

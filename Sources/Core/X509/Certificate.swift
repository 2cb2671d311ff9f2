package import Primitives

/// A parsed certificate (RFC 5280, 4.1). The parser accepts the same certificates as Go 1.26 (`crypto/x509/parser.go`).
package final class Certificate: Sendable {
    /// The certificate in DER.
    let encoding: Bytes
    /// The serial number without leading zeros.
    let serial: Fingerprint
    let issuer: DistinguishedName
    let subject: DistinguishedName
    /// The start of the validity, in seconds since 1970.
    package let notBefore: Int64
    /// The end of the validity, in seconds since 1970.
    package let notAfter: Int64
    let publicKey: PublicKey
    /// The field `subjectPublicKeyInfo` in DER.
    private let publicKeyEncoding: ByteSlice
    let extensions: CertificateExtensions
    private let version: Int
    /// The part of the certificate that the signature covers.
    let signedBytes: ByteSlice
    let signatureAlgorithm: SignatureAlgorithm
    let signature: ByteSlice

    /// Parses a certificate in DER.
    package init(der: Bytes) throws(MalformedCertificate) {
        func require<Value>(_ value: Value?, _ field: String) throws(MalformedCertificate) -> Value {
            guard let value else { throw MalformedCertificate("malformed \(field)") }
            return value
        }
        encoding = der
        var input = DERReader(der[...])
        var outer = try require(input.nested(), "certificate")
        guard input.isEmpty else { throw MalformedCertificate("trailing data") }
        signedBytes = try require(outer.encoding(.sequence), "tbs certificate")
        var signed = DERReader(signedBytes)
        var fields = try require(signed.nested(), "tbs certificate")
        version = try require(Self.version(&fields), "version")
        let serial = try require(fields.integerBytes(), "serial number")
        guard !serial.isNegativeInteger else { throw MalformedCertificate("negative serial number") }
        self.serial = Fingerprint(serial.drop { $0 == 0 })
        var algorithm = DERReader(try require(fields.encoding(.sequence), "signature algorithm identifier"))
        guard outer.encoding(.sequence) == algorithm.rest else {
            throw MalformedCertificate("inner and outer signature algorithm identifiers don't match")
        }
        signatureAlgorithm = SignatureAlgorithm(try require(AlgorithmIdentifier(&algorithm), "algorithm identifier"))
        issuer = try require(DistinguishedName(&fields), "issuer")
        var validity = try require(fields.nested(), "validity")
        notBefore = try require(CalendarTime.read(&validity), "validity")
        notAfter = try require(CalendarTime.read(&validity), "validity")
        subject = try require(DistinguishedName(&fields), "subject")
        publicKeyEncoding = try require(fields.encoding(.sequence), "spki")
        publicKey = try require(PublicKey(publicKeyEncoding), "or unsupported public key")
        guard version == 1 || fields.skipOptional(.primitive(1)) && fields.skipOptional(.primitive(2)) else {
            throw MalformedCertificate("malformed unique ID")
        }
        let hasExtensions = version == 3 && fields.isAt(.constructed(3))
        extensions = hasExtensions ? try CertificateExtensions(&fields) : CertificateExtensions()
        signature = try require(outer.alignedBits(), "signature")
    }

    private static func version(_ reader: inout DERReader) -> Int? {
        guard reader.isAt(.constructed(0)) else { return 1 }
        guard var field = reader.nested(.constructed(0)), let number = field.integer(), (0...2).contains(number) else {
            return nil
        }
        return number + 1
    }

    var fingerprint: Fingerprint { Fingerprint(encoding[...]) }
    var subjectAndKey: Fingerprint { Fingerprint(subject.encoding + publicKeyEncoding) }
    var nameConstraints: Fingerprint { Fingerprint(extensions.nameConstraintsEncoding) }

    /// True if the key may sign certificates. Versions 1 and 2 have no extensions that could forbid it.
    var canSignCertificates: Bool { (extensions.isAuthority ?? (version < 3)) && extensions.permitsSigningCertificates }

    /// Returns true if a path already has a certificate with this subject, key and alternative names, which happens if
    /// authorities sign each other. Go ends the comparison where only one of the two has alternative names.
    func isRepeated(in path: [Certificate]) -> Bool {
        let names = extensions.names.encoding
        let twins = path.lazy.filter {
            $0.subject.encoding == self.subject.encoding && $0.publicKeyEncoding == self.publicKeyEncoding
        }
        return twins.map(\.extensions.names.encoding).first { $0 == names || $0.isEmpty || names.isEmpty } == names
    }

    /// Checks the conditions for all certificates of a path: the critical extensions and the validity.
    func checkUsable(unixSeconds: Int64) throws(CertificateRejection) {
        if extensions.hasUnhandledCritical { throw .unhandledCriticalExtension }
        if unixSeconds < notBefore { throw .notYetValid(unixSeconds: unixSeconds, notBefore: notBefore) }
        // Go compares nanoseconds, so the certificate has expired during the second `notAfter`.
        if unixSeconds >= notAfter { throw .expired(unixSeconds: unixSeconds, notAfter: notAfter) }
    }
}

/// The identity of the other side of a connection.
package struct CertificateIdentity: Equatable, Sendable {
    /// The common name in UTF-8; empty if there is none, or if the certificate is not verified.
    ///
    /// It is not a `String`, which would regard different sequences of characters as equal.
    package let commonName: Bytes
    /// Host names of which one must belong to the client's address; empty if no lookup is necessary. Otherwise, the
    /// client is accepted only after `HostNameCheck.run`.
    package let hostsToResolve: [String]
    /// The proof of the identity; nil if the certificate is not verified.
    package let chain: VerifiedChain?

    init(commonName: Bytes = [], hostsToResolve: [String] = [], chain: VerifiedChain? = nil) {
        self.commonName = commonName
        self.hostsToResolve = hostsToResolve
        self.chain = chain
    }
}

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

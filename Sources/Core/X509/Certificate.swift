package import Primitives

/// A parsed certificate (RFC 5280, 4.1). The parser accepts the same certificates as Go 1.26 (`crypto/x509/parser.go`).
package final class Certificate: Sendable {
    /// The certificate in DER.
    let encoding: Bytes
    /// The serial number without leading zeros.
    let serial: ByteSlice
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
        self.serial = serial.drop { $0 == 0 }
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

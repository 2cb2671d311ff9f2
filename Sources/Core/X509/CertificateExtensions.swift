/// The extensions of a certificate that Go 1.26 knows (`crypto/x509/parser.go`, `processExtensions`).
struct CertificateExtensions {
    /// The value of the basic constraints' field `cA`; nil if the extension is absent.
    private(set) var isAuthority: Bool?
    /// The maximum number of intermediate authorities below the certificate.
    private(set) var maxPathLength = Int.max
    /// False if the certificate has key usages, and `keyCertSign` is not among them. Go ignores all other usages.
    private(set) var permitsSigningCertificates = true
    private(set) var extendedKeyUsages: [ObjectID] = []
    private(set) var subjectKeyID: ByteSlice = []
    private(set) var authorityKeyID: ByteSlice = []
    private(set) var names = AlternativeNames()
    private(set) var nameConstraints: NameConstraints?
    /// The name constraints in DER; empty if there are none.
    private(set) var nameConstraintsEncoding: ByteSlice = []
    private(set) var policies = PolicyExtensions()
    /// True if a critical extension is unknown, or has contents that are not enforced.
    private(set) var hasUnhandledCritical = false

    init() {}

    /// Reads the field `extensions` of a certificate.
    init(_ reader: inout DERReader) throws(MalformedCertificate) {
        guard var field = reader.nested(.constructed(3)), var list = field.nested() else {
            throw MalformedCertificate("malformed extensions")
        }
        var seen: Set<ObjectID> = []
        while !list.isEmpty {
            guard var fields = list.nested(), let type = fields.identifier(), let isCritical = fields.flag(),
                var value = fields.nested(.octetString)
            else { throw MalformedCertificate("malformed extension") }
            guard seen.insert(type).inserted else {
                throw MalformedCertificate("certificate contains duplicate extension")
            }
            let isHandled = try read(type, isCritical: isCritical, &value)
            if isCritical && !isHandled { hasUnhandledCritical = true }
        }
    }

    /// Returns true if the extended key usages permit a purpose.
    func permits(_ purpose: ObjectID) -> Bool {
        extendedKeyUsages.isEmpty || extendedKeyUsages.contains { $0 == purpose || $0 == .anyExtendedKeyUsage }
    }

    /// Reads the value of an extension. Returns true if the verification enforces all of it.
    private mutating func read(
        _ type: ObjectID, isCritical: Bool, _ value: inout DERReader
    ) throws(MalformedCertificate) -> Bool {
        func require<Value>(_ parsed: Value?, _ name: String) throws(MalformedCertificate) -> Value {
            guard let parsed else { throw MalformedCertificate("invalid \(name)") }
            return parsed
        }
        func check(_ isValid: Bool, _ name: String) throws(MalformedCertificate) {
            guard isValid else { throw MalformedCertificate("invalid \(name)") }
        }
        switch type {
        case .basicConstraints: try check(readBasicConstraints(&value), "basic constraints")
        case .keyUsage:
            // Nine usages exist. `keyCertSign` is the sixth.
            let bytes = try require(value.bits(), "key usage").bytes
            let (first, second) = (bytes.first ?? 0, bytes.dropFirst().first ?? 0)
            permitsSigningCertificates = first & 0x04 != 0 || first == 0 && second & 0x80 == 0
        case .extendedKeyUsage: extendedKeyUsages = try require(value.list { $0.identifier() }, "extended key usages")
        case .alternativeNames:
            names = try require(AlternativeNames(&value), "subject alternative names")
            return names.count > 0
        case .nameConstraints:
            nameConstraintsEncoding = value.rest
            nameConstraints = try require(NameConstraints(&value), "NameConstraints extension")
            return nameConstraints?.hasUnknownTypes == false
        case .subjectKeyIdentifier where isCritical, .authorityKeyIdentifier where isCritical:
            throw MalformedCertificate("key identifier incorrectly marked critical")
        case .authorityInformationAccess where isCritical:
            throw MalformedCertificate("authority info access incorrectly marked critical")
        case .subjectKeyIdentifier: subjectKeyID = try require(value.contents(.octetString), "subject key identifier")
        case .authorityKeyIdentifier: authorityKeyID = try require(Self.keyID(&value), "authority key identifier")
        case .authorityInformationAccess: _ = try require(value.list(.sequence, Self.access), "authority info access")
        case .distributionPoints: _ = try require(value.list(.sequence, Self.distribution), "CRL distribution points")
        case .policies: try check(policies.readIdentifiers(&value), "certificate policies")
        case .policyMappings: try check(policies.readMappings(&value), "policy mappings extension")
        case .policyConstraints: try check(policies.readConstraints(&value), "policy constraints extension")
        case .inhibitAnyPolicy: try check(policies.readInhibitAnyPolicy(&value), "inhibit any policy extension")
        default: return false
        }
        return true
    }

    private mutating func readBasicConstraints(_ reader: inout DERReader) -> Bool {
        guard var fields = reader.nested(), let flag = fields.flag(),
            let length = fields.isAt(.integer) ? fields.integer() : Int.max
        else { return false }
        (isAuthority, maxPathLength) = (flag, length)
        return length >= 0
    }

    private static func keyID(_ reader: inout DERReader) -> ByteSlice? {
        guard var fields = reader.nested() else { return nil }
        return fields.isAt(.primitive(0)) ? fields.contents(.primitive(0)) : []
    }

    /// Skips an access description. The contents are unused, but Go rejects a malformed one.
    private static func access(_ reader: inout DERReader) -> Void? {
        guard var fields = reader.nested(), fields.identifier() != nil, fields.skipOptional(.uriName) else {
            return nil
        }
        return ()
    }

    /// Skips a distribution point. Go accepts only full names, and reads them up to the first that is not a URI.
    private static func distribution(_ reader: inout DERReader) -> Void? {
        guard var fields = reader.nested() else { return nil }
        guard fields.isAt(.constructed(0)) else { return () }
        guard var point = fields.nested(.constructed(0)), var names = point.nested(.constructed(0)) else { return nil }
        while names.isAt(.uriName) {
            guard names.any() != nil else { return nil }
        }
        return ()
    }
}

/// An object identifier of ASN.1.
struct ObjectID: Hashable {
    /// The contents in DER, which are unique for each identifier.
    let bytes: ByteSlice

    // Attributes and extensions (RFC 5280, appendix A).
    static let commonName = ObjectID(bytes: [0x55, 4, 3])
    static let subjectKeyIdentifier = ObjectID(bytes: [0x55, 29, 14])
    static let keyUsage = ObjectID(bytes: [0x55, 29, 15])
    static let alternativeNames = ObjectID(bytes: [0x55, 29, 17])
    static let basicConstraints = ObjectID(bytes: [0x55, 29, 19])
    static let nameConstraints = ObjectID(bytes: [0x55, 29, 30])
    static let distributionPoints = ObjectID(bytes: [0x55, 29, 31])
    static let policies = ObjectID(bytes: [0x55, 29, 32])
    static let anyPolicy = ObjectID(bytes: [0x55, 29, 32, 0])
    static let policyMappings = ObjectID(bytes: [0x55, 29, 33])
    static let authorityKeyIdentifier = ObjectID(bytes: [0x55, 29, 35])
    static let policyConstraints = ObjectID(bytes: [0x55, 29, 36])
    static let extendedKeyUsage = ObjectID(bytes: [0x55, 29, 37])
    static let anyExtendedKeyUsage = ObjectID(bytes: [0x55, 29, 37, 0])
    static let inhibitAnyPolicy = ObjectID(bytes: [0x55, 29, 54])
    static let authorityInformationAccess = ObjectID(bytes: [0x2B, 6, 1, 5, 5, 7, 1, 1])
    static let serverAuthentication = ObjectID(bytes: [0x2B, 6, 1, 5, 5, 7, 3, 1])
    static let clientAuthentication = ObjectID(bytes: [0x2B, 6, 1, 5, 5, 7, 3, 2])

    // Keys (RFC 3279, RFC 5480, RFC 8410).
    static let rsa = pkcs1(1)
    static let ellipticCurve = ObjectID(bytes: [0x2A, 0x86, 0x48, 0xCE, 0x3D, 2, 1])
    static let dsa = ObjectID(bytes: [0x2A, 0x86, 0x48, 0xCE, 0x38, 4, 1])
    static let ed25519 = ObjectID(bytes: [0x2B, 101, 112])
    static let p224 = ObjectID(bytes: [0x2B, 0x81, 4, 0, 33])
    static let p256 = ObjectID(bytes: [0x2A, 0x86, 0x48, 0xCE, 0x3D, 3, 1, 7])
    static let p384 = ObjectID(bytes: [0x2B, 0x81, 4, 0, 34])
    static let p521 = ObjectID(bytes: [0x2B, 0x81, 4, 0, 35])

    // Signatures (RFC 3279, RFC 4055, RFC 5758).
    static let rsaWithMD5 = pkcs1(4)
    static let rsaWithSHA1 = pkcs1(5)
    static let maskGeneration = pkcs1(8)
    static let rsaPSS = pkcs1(10)
    static let rsaWithSHA256 = pkcs1(11)
    static let rsaWithSHA384 = pkcs1(12)
    static let rsaWithSHA512 = pkcs1(13)
    static let ecdsaWithSHA1 = ObjectID(bytes: [0x2A, 0x86, 0x48, 0xCE, 0x3D, 4, 1])
    static let ecdsaWithSHA256 = ObjectID(bytes: [0x2A, 0x86, 0x48, 0xCE, 0x3D, 4, 3, 2])
    static let ecdsaWithSHA384 = ObjectID(bytes: [0x2A, 0x86, 0x48, 0xCE, 0x3D, 4, 3, 3])
    static let ecdsaWithSHA512 = ObjectID(bytes: [0x2A, 0x86, 0x48, 0xCE, 0x3D, 4, 3, 4])
    static let sha256 = ObjectID(bytes: [0x60, 0x86, 0x48, 1, 101, 3, 4, 2, 1])
    static let sha384 = ObjectID(bytes: [0x60, 0x86, 0x48, 1, 101, 3, 4, 2, 2])
    static let sha512 = ObjectID(bytes: [0x60, 0x86, 0x48, 1, 101, 3, 4, 2, 3])

    private static func pkcs1(_ number: UInt8) -> ObjectID {
        ObjectID(bytes: [0x2A, 0x86, 0x48, 0x86, 0xF7, 0x0D, 1, 1, number])
    }
}

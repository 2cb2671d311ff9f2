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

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

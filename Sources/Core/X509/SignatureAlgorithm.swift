/// An algorithm with its parameters (RFC 5280, 4.1.1.2).
struct AlgorithmIdentifier {
    let type: ObjectID
    /// The parameters in DER; empty if they are absent.
    let parameters: ByteSlice

    init?(_ reader: inout DERReader) {
        guard var fields = reader.nested(), let type = fields.identifier(),
            let parameters = fields.isEmpty ? [] : fields.any()?.encoding
        else { return nil }
        self.type = type
        self.parameters = parameters
    }

    var hasNullParameters: Bool { parameters == [DERTag.null.rawValue, 0] }
}

/// The algorithm of a certificate's signature (Go 1.26 `crypto/x509/x509.go`, `getSignatureAlgorithmFromAI`).
enum SignatureAlgorithm: Equatable {
    /// A hash function, with the size of its output in bytes.
    enum Digest: Int {
        case sha256 = 32
        case sha384 = 48
        case sha512 = 64
    }

    case rsa(Digest)
    case rsaPSS(Digest)
    case ecdsa(Digest)
    case ed25519
    /// An algorithm with MD5 or SHA-1, with Go's name.
    case insecure(String)
    case unsupported

    init(_ algorithm: AlgorithmIdentifier) {
        self =
            switch algorithm.type {
            case .rsaWithSHA256: .rsa(.sha256)
            case .rsaWithSHA384: .rsa(.sha384)
            case .rsaWithSHA512: .rsa(.sha512)
            case .ecdsaWithSHA256: .ecdsa(.sha256)
            case .ecdsaWithSHA384: .ecdsa(.sha384)
            case .ecdsaWithSHA512: .ecdsa(.sha512)
            case .rsaPSS: Self.digest(pssParameters: algorithm.parameters).map { .rsaPSS($0) } ?? .unsupported
            case .ed25519 where algorithm.parameters.isEmpty: .ed25519
            case .rsaWithMD5: .insecure("MD5-RSA")
            case .rsaWithSHA1: .insecure("SHA1-RSA")
            case .ecdsaWithSHA1: .insecure("ECDSA-SHA1")
            default: .unsupported
            }
    }

    /// Returns the hash function of RSA-PSS (RFC 4055, 3.1). Go requires the same function for the mask, and a salt of
    /// the size of its output.
    private static func digest(pssParameters: ByteSlice) -> Digest? {
        var reader = DERReader(pssParameters)
        guard var fields = reader.nested(), var hash = fields.nested(.constructed(0)), let digest = digest(&hash),
            var maskField = fields.nested(.constructed(1)), let mask = AlgorithmIdentifier(&maskField),
            var salt = fields.nested(.constructed(2)), salt.integer() == digest.rawValue
        else { return nil }
        if fields.isAt(.constructed(3)) {
            guard var trailer = fields.nested(.constructed(3)), trailer.integer() == 1 else { return nil }
        }
        var maskHash = DERReader(mask.parameters)
        return mask.type == .maskGeneration && Self.digest(&maskHash) == digest ? digest : nil
    }

    private static func digest(_ reader: inout DERReader) -> Digest? {
        guard let hash = AlgorithmIdentifier(&reader), hash.parameters.isEmpty || hash.hasNullParameters else {
            return nil
        }
        return switch hash.type {
        case .sha256: .sha256
        case .sha384: .sha384
        case .sha512: .sha512
        default: nil
        }
    }
}

/// The public key of a certificate (Go 1.26 `crypto/x509/parser.go`, `parsePublicKey`).
enum PublicKey {
    /// The modulus has no leading zeros.
    case rsa(modulus: ByteSlice, exponent: Int)
    /// The point is uncompressed, and lies on the curve.
    case ecdsa(EllipticCurve, point: ByteSlice)
    case ed25519(ByteSlice)
    /// A key that can sign neither a handshake nor a certificate, such as a DSA key or an RSA-PSS key.
    case unsupported

    /// Parses a `SubjectPublicKeyInfo`.
    init?(_ encoding: ByteSlice) {
        var reader = DERReader(encoding)
        guard var fields = reader.nested(), let algorithm = AlgorithmIdentifier(&fields), let key = fields.alignedBits()
        else { return nil }
        var (contents, parameters) = (DERReader(key), DERReader(algorithm.parameters))
        switch algorithm.type {
        case .rsa:
            guard algorithm.hasNullParameters, var numbers = contents.nested(), let modulus = numbers.magnitude(),
                !modulus.isEmpty, let exponent = numbers.integer(), exponent > 0
            else { return nil }
            self = .rsa(modulus: modulus, exponent: exponent)
        case .ellipticCurve:
            guard let curve = parameters.identifier().flatMap(EllipticCurve.named), curve.hasPoint(key) else {
                return nil
            }
            self = .ecdsa(curve, point: key)
        case .ed25519:
            guard parameters.isEmpty, key.count == 32 else { return nil }
            self = .ed25519(key)
        case .dsa:
            guard contents.magnitude()?.isEmpty == false, var numbers = parameters.nested(),
                (0..<3).allSatisfy({ _ in numbers.magnitude()?.isEmpty == false })
            else { return nil }
            self = .unsupported
        default: self = .unsupported
        }
    }

    /// Whether Go 1.26 verifies signatures with the key (`crypto/rsa/rsa.go`, `checkPublicKeySize`;
    /// `crypto/internal/fips140/rsa/rsa.go`, `checkPublicKey`). OpenSSL would accept weaker keys.
    var canVerify: Bool {
        switch self {
        case .rsa(let modulus, let exponent):
            rsaBitCount ?? 0 >= 1024 && (modulus.last ?? 0) & 1 == 1 && exponent & 1 == 1
                && (3...Int(Int32.max)).contains(exponent)
        case .ecdsa, .ed25519: true
        case .unsupported: false
        }
    }

    /// The size of an RSA key; nil for other keys.
    var rsaBitCount: Int? {
        guard case .rsa(let modulus, _) = self else { return nil }
        return modulus.count * 8 - (modulus.first?.leadingZeroBitCount ?? 0)
    }
}

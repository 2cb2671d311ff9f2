internal import COpenSSL
internal import Primitives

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

/// A curve that Go supports in certificates.
///
/// `@unchecked Sendable`: the group is never changed or freed.
@safe
final class EllipticCurve: @unchecked Sendable {
    private static let all = [
        EllipticCurve(.p224, name: "P-224"), EllipticCurve(.p256, name: "P-256"),
        EllipticCurve(.p384, name: "P-384"), EllipticCurve(.p521, name: "P-521"),
    ]

    let identifier: ObjectID
    /// The name in FIPS 186, which OpenSSL knows.
    let name: String
    private let group: OpaquePointer

    private init(_ identifier: ObjectID, name: String) {
        self.identifier = identifier
        self.name = name
        guard let group = unsafe EC_GROUP_new_by_curve_name(EC_curve_nist2nid(name)) else {
            unreachable("OpenSSL does not provide the curve \(name)")
        }
        unsafe self.group = group
    }

    /// Returns the curve with an identifier; nil if Go does not support it.
    static func named(_ identifier: ObjectID) -> EllipticCurve? { all.first { $0.identifier == identifier } }

    /// Returns true if the bytes are an uncompressed point on the curve (SEC 1, 2.3.3).
    func hasPoint(_ bytes: ByteSlice) -> Bool {
        guard bytes.first == 4, let point = unsafe EC_POINT_new(group) else { return false }
        defer { unsafe EC_POINT_free(point) }
        return discardingOpenSSLErrors {
            unsafe bytes.withUnsafeBufferPointer {
                unsafe EC_POINT_oct2point(group, point, $0.baseAddress, $0.count, nil)
            }
        } == 1
    }
}

/// Calls `body`, and removes its errors from OpenSSL's queue. They would otherwise fail the thread's next TLS
/// operation.
func discardingOpenSSLErrors<Value>(_ body: () -> Value) -> Value {
    ERR_set_mark()
    defer { ERR_pop_to_mark() }
    return body()
}

/// A public key in OpenSSL's representation, which verifies signatures.
///
/// The key is built from its numbers, because the decoders of OpenSSL 3.0 take longer than a verification.
/// `@unchecked Sendable`: OpenSSL permits several threads to use a key that does not change.
@safe
final class ImportedKey: @unchecked Sendable {
    private let key: PublicKey
    private let pointer: OpaquePointer

    /// Returns nil if Go verifies no signature with the key.
    init?(_ key: PublicKey) {
        guard key.canVerify, let pointer = unsafe discardingOpenSSLErrors({ unsafe Self.create(key) }) else {
            return nil
        }
        self.key = key
        unsafe self.pointer = pointer
    }

    deinit {
        unsafe EVP_PKEY_free(pointer)
    }

    /// Returns true if this key has signed a message.
    func isValid(_ signature: ByteSlice, of message: ByteSlice, _ algorithm: SignatureAlgorithm) -> Bool {
        let digest: SignatureAlgorithm.Digest?
        switch (algorithm, key) {
        case (.rsa(let hash), .rsa(let modulus, _)), (.rsaPSS(let hash), .rsa(let modulus, _)):
            guard signature.count == modulus.count else { return false }
            digest = hash
        case (.ecdsa(let hash), .ecdsa): digest = hash
        case (.ed25519, .ed25519): digest = nil
        default: return false
        }
        return discardingOpenSSLErrors {
            guard let context = unsafe EVP_MD_CTX_new() else { return false }
            defer { unsafe EVP_MD_CTX_free(context) }
            var options: OpaquePointer?
            guard unsafe EVP_DigestVerifyInit(context, &options, digest?.function, nil, pointer) == 1 else {
                return false
            }
            if case .rsaPSS = algorithm {
                guard unsafe EVP_PKEY_CTX_set_rsa_padding(options, RSA_PKCS1_PSS_PADDING) == 1,
                    unsafe EVP_PKEY_CTX_set_rsa_pss_saltlen(options, RSA_PSS_SALTLEN_DIGEST) == 1
                else { return false }
            }
            return unsafe EVP_DigestVerify(context, Bytes(signature), signature.count, Bytes(message), message.count)
                == 1
        }
    }

    private static func create(_ key: PublicKey) -> OpaquePointer? {
        switch key {
        case .rsa(let modulus, let exponent):
            return unsafe martlet_import_rsa_key(Bytes(modulus), Int32(clamping: modulus.count), UInt32(exponent))
        case .ecdsa(let curve, let point): return unsafe martlet_import_ec_key(curve.name, Bytes(point), point.count)
        case .ed25519(let bytes): return unsafe EVP_PKEY_new_raw_public_key(NID_ED25519, nil, Bytes(bytes), bytes.count)
        case .unsupported: return nil
        }
    }
}

extension SignatureAlgorithm.Digest {
    /// OpenSSL's implementation.
    var function: OpaquePointer? {
        switch self {
        case .sha256: unsafe EVP_sha256()
        case .sha384: unsafe EVP_sha384()
        case .sha512: unsafe EVP_sha512()
        }
    }
}

internal import COpenSSL
package import Primitives

/// The private key of a server or a client.
package struct PrivateKey: Sendable {
    /// The key in PKCS #8 (RFC 5208), without optional fields.
    package let encoding: Bytes
    /// An algorithm with which the key can sign.
    private let algorithm: SignatureAlgorithm

    /// Parses a key in PKCS #1, PKCS #8 or SEC 1. As in Go 1.26 (`crypto/tls/tls.go`, `parsePrivateKey`), the contents
    /// determine the format, and the label of the PEM block is irrelevant.
    package init?(der: Bytes) {
        guard let key = Self.pkcs1(der[...]) ?? Self.pkcs8(der[...]) ?? Self.sec1(der[...], curve: nil) else {
            return nil
        }
        self = key
    }

    private init(_ type: ObjectID, parameters: Bytes, key: Bytes, algorithm: SignatureAlgorithm) {
        let identifier = DERTag.sequence.encode(DERTag.objectIdentifier.encode(type.bytes) + parameters)
        encoding = DERTag.sequence.encode(DERTag.integer.encode([0]) + identifier + DERTag.octetString.encode(key))
        self.algorithm = algorithm
    }

    /// Returns true if the key belongs to a certificate. A test signature also detects a damaged key.
    package func matches(_ certificate: Certificate) -> Bool {
        guard let publicKey = ImportedKey(certificate.publicKey), let signature = sign([0]) else { return false }
        return publicKey.isValid(signature[...], of: [0], algorithm)
    }

    /// Returns the signature of a message; nil if OpenSSL cannot use the key.
    private func sign(_ message: Bytes) -> Bytes? {
        discardingOpenSSLErrors {
            let key = unsafe encoding.withUnsafeBufferPointer { buffer in
                var start = buffer.baseAddress
                return unsafe d2i_AutoPrivateKey(nil, &start, buffer.count)
            }
            let context = unsafe EVP_MD_CTX_new()
            defer {
                unsafe EVP_MD_CTX_free(context)
                unsafe EVP_PKEY_free(key)
            }
            guard unsafe key != nil && context != nil else { return nil }
            var count = unsafe max(0, Int(EVP_PKEY_get_size(key)))
            var signature = Bytes(repeating: 0, count: count)
            guard unsafe EVP_DigestSignInit(context, nil, algorithm == .ed25519 ? nil : EVP_sha256(), nil, key) == 1,
                unsafe EVP_DigestSign(context, &signature, &count, message, message.count) == 1
            else { return nil }
            return Bytes(signature.prefix(count))
        }
    }

    /// Parses an RSA key (RFC 8017, A.1.2).
    private static func pkcs1(_ der: ByteSlice) -> PrivateKey? {
        var reader = DERReader(der)
        guard var fields = reader.nested(), reader.isEmpty, let version = fields.integer(), version <= 1,
            (0..<8).allSatisfy({ _ in fields.magnitude() != nil })
        else { return nil }
        return PrivateKey(.rsa, parameters: DERTag.null.encode([]), key: Bytes(der), algorithm: .rsa(.sha256))
    }

    private static func pkcs8(_ der: ByteSlice) -> PrivateKey? {
        var reader = DERReader(der)
        guard var fields = reader.nested(), fields.integer() != nil, let algorithm = AlgorithmIdentifier(&fields),
            var key = fields.nested(.octetString)
        else { return nil }
        var parameters = DERReader(algorithm.parameters)
        switch algorithm.type {
        case .rsa: return pkcs1(key.rest)
        case .ellipticCurve: return sec1(key.rest, curve: parameters.identifier())
        case .ed25519:
            guard parameters.isEmpty, let seed = key.contents(.octetString), seed.count == 32 else { return nil }
            return PrivateKey(.ed25519, parameters: [], key: DERTag.octetString.encode(seed), algorithm: .ed25519)
        default: return nil
        }
    }

    /// Parses an elliptic curve key (RFC 5915). As in Go, its public key is ignored and derived again.
    ///
    /// - Parameter curve: The curve that the surrounding PKCS #8 structure names.
    private static func sec1(_ der: ByteSlice, curve: ObjectID?) -> PrivateKey? {
        var reader = DERReader(der)
        guard var fields = reader.nested(), fields.integer() == 1, let scalar = fields.contents(.octetString) else {
            return nil
        }
        var parameters = fields.nested(.constructed(0))
        guard let curve = (curve ?? parameters?.identifier()).flatMap(EllipticCurve.named) else { return nil }
        return PrivateKey(
            .ellipticCurve, parameters: DERTag.objectIdentifier.encode(curve.identifier.bytes),
            key: DERTag.sequence.encode(DERTag.integer.encode([1]) + DERTag.octetString.encode(scalar)),
            algorithm: .ecdsa(.sha256))
    }
}

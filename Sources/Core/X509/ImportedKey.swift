internal import COpenSSL
internal import Primitives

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

internal import COpenSSL
internal import Environment
package import Primitives

/// Signs tokens and verifies their signatures with OpenSSL.
package struct OpenSSLTokenKey: TokenKey {
    private let key: KeyHandle
    private let kind: TokenAlgorithm
    private let isPrivate: Bool

    /// Reads the keys of an algorithm. Empty texts are missing keys.
    ///
    /// - Parameters:
    ///   - privateKey: The private key in PEM format, or the secret of an HMAC. Empty for a member that only verifies
    ///     tokens.
    ///   - publicKey: The public key or its certificate in PEM format. Empty if there is a private key.
    package init(
        _ algorithm: TokenAlgorithm, privateKey: Bytes, publicKey: Bytes
    ) throws(TokenKeyError) {
        kind = algorithm
        isPrivate = !privateKey.isEmpty
        if algorithm.family == .hmac {
            guard isPrivate else { throw .missing }
            guard
                let secret = unsafe KeyHandle(
                    EVP_PKEY_new_raw_private_key(EVP_PKEY_HMAC, nil, privateKey, privateKey.count))
            else { throw .invalid }
            key = secret
            return
        }
        let other = try Self.read(publicKey, algorithm, isPrivate: false)
        guard let found = try Self.read(privateKey, algorithm, isPrivate: true) ?? other else { throw .missing }
        key = found
        if let other, unsafe EVP_PKEY_eq(found.pointer, other.pointer) != 1 { throw .mismatch }
        if let bits = algorithm.curveBitCount, unsafe EVP_PKEY_get_bits(found.pointer) != bits { throw .invalid }
        // For example, an RSA key may be too short for the digest.
        if isPrivate, signature(of: []) == nil { throw .invalid }
    }

    private static func read(
        _ text: Bytes, _ algorithm: TokenAlgorithm, isPrivate: Bool
    ) throws(TokenKeyError) -> KeyHandle? {
        if text.isEmpty { return nil }
        guard text.text.contains("-----BEGIN ") else { throw .notPEM }
        let type =
            switch algorithm.family {
            case .rsa, .rsaPSS: EVP_PKEY_RSA
            case .ecdsa: EVP_PKEY_EC
            case .ed25519, .hmac: EVP_PKEY_ED25519
            }
        guard let key = isPrivate ? KeyHandle.privateKey(text) : KeyHandle.publicKey(text),
            unsafe EVP_PKEY_get_base_id(key.pointer) == type
        else { throw .wrongType(algorithm, isPrivate: isPrivate) }
        return key
    }

    package var algorithm: String { kind.rawValue }

    // MARK: Signatures

    package func signature(of text: Bytes) -> Bytes? {
        guard isPrivate else { return nil }
        let signature = unsafe withContext(EVP_DigestSignInit) { context -> Bytes? in
            var count = 0
            guard unsafe EVP_DigestSign(context, nil, &count, text, text.count) == 1 else { return nil }
            var signature = Bytes(repeating: 0, count: count)
            guard unsafe EVP_DigestSign(context, &signature, &count, text, text.count) == 1 else { return nil }
            return Bytes(signature[..<count])
        }
        guard let curveByteCount, let signature else { return signature }
        return EllipticSignature.numbers(ofEncoded: signature, byteCount: curveByteCount)
    }

    package func verifies(_ signature: Bytes, of text: Bytes) -> Bool {
        if kind.family == .hmac {
            guard let expected = self.signature(of: text), expected.count == signature.count else { return false }
            // The duration does not depend on the position of the first difference.
            return unsafe CRYPTO_memcmp(expected, signature, expected.count) == 0
        }
        var encoded = signature
        if let curveByteCount {
            guard signature.count == 2 * curveByteCount, let found = EllipticSignature.encoded(numbers: signature)
            else {
                return false
            }
            encoded = found
        }
        return unsafe withContext(EVP_DigestVerifyInit) { context in
            unsafe EVP_DigestVerify(context, encoded, encoded.count, text, text.count) == 1
        } ?? false
    }

    /// Size in bytes of each of the two numbers in a signature with an elliptic curve; nil for other algorithms.
    private var curveByteCount: Int? { kind.curveBitCount.map { (Int($0) + 7) / 8 } }

    private typealias Initializer = (
        OpaquePointer?, UnsafeMutablePointer<OpaquePointer?>?, OpaquePointer?, OpaquePointer?, OpaquePointer?
    ) -> Int32

    /// Calls `body` with an OpenSSL context for one signature; nil if OpenSSL rejects the key.
    private func withContext<Value>(_ initialize: Initializer, _ body: (OpaquePointer) -> Value?) -> Value? {
        guard let context = unsafe EVP_MD_CTX_new() else { return nil }
        defer {
            unsafe EVP_MD_CTX_free(context)
            ERR_clear_error()
        }
        let digest = unsafe kind.digest.flatMap { unsafe EVP_get_digestbyname($0) }
        var parameters: OpaquePointer?
        guard unsafe initialize(context, &parameters, digest, nil, key.pointer) == 1 else { return nil }
        if kind.family == .rsaPSS {
            // The salt is as long as the digest. When verifying, golang-jwt accepts any length.
            let saltByteCount = unsafe EVP_PKEY_CTX_get_operation(parameters) == EVP_PKEY_OP_SIGN ? -1 : -2
            guard unsafe EVP_PKEY_CTX_set_rsa_padding(parameters, RSA_PKCS1_PSS_PADDING) == 1,
                unsafe EVP_PKEY_CTX_set_rsa_pss_saltlen(parameters, Int32(saltByteCount)) == 1
            else { return nil }
        }
        return unsafe body(context)
    }
}

/// Conversion of ECDSA signatures: tokens contain the two numbers with a fixed length, OpenSSL uses their ASN.1
/// encoding.
private enum EllipticSignature {
    /// - Parameter byteCount: Length of each number.
    static func numbers(ofEncoded signature: Bytes, byteCount: Int) -> Bytes? {
        unsafe signature.withUnsafeBufferPointer { buffer in
            var position = buffer.baseAddress
            guard let pair = unsafe d2i_ECDSA_SIG(nil, &position, buffer.count) else { return nil }
            defer { unsafe ECDSA_SIG_free(pair) }
            guard let first = unsafe bytes(ECDSA_SIG_get0_r(pair), byteCount),
                let second = unsafe bytes(ECDSA_SIG_get0_s(pair), byteCount)
            else { return nil }
            return first + second
        }
    }

    /// Returns the big-endian bytes of a number; nil if it is too long.
    private static func bytes(_ number: OpaquePointer?, _ byteCount: Int) -> Bytes? {
        var bytes = Bytes(repeating: 0, count: byteCount)
        return unsafe BN_bn2binpad(number, &bytes, Int32(byteCount)) == byteCount ? bytes : nil
    }

    static func encoded(numbers: Bytes) -> Bytes? {
        guard let pair = unsafe ECDSA_SIG_new() else { return nil }
        defer { unsafe ECDSA_SIG_free(pair) }
        let half = numbers.count / 2
        let first = unsafe BN_bin2bn(Bytes(numbers[..<half]), Int32(half), nil)
        let second = unsafe BN_bin2bn(Bytes(numbers[half...]), Int32(half), nil)
        guard unsafe ECDSA_SIG_set0(pair, first, second) == 1 else { return nil }
        let count = unsafe i2d_ECDSA_SIG(pair, nil)
        guard count > 0 else { return nil }
        return unsafe Bytes(unsafeUninitializedCapacity: Int(count)) { buffer, written in
            var position = buffer.baseAddress
            written = unsafe Int(i2d_ECDSA_SIG(pair, &position))
        }
    }
}

/// Owns a key of OpenSSL.
///
/// `@unchecked`: OpenSSL permits the use of a key by several threads as long as none of them changes it.
@safe
final class KeyHandle: @unchecked Sendable {
    let pointer: OpaquePointer

    /// Takes ownership of a key; nil if there is none.
    init?(_ pointer: OpaquePointer?) {
        guard let pointer = unsafe pointer else { return nil }
        unsafe self.pointer = pointer
    }

    deinit {
        unsafe EVP_PKEY_free(pointer)
    }

    /// Reads a private key in PEM format.
    static func privateKey(_ text: Bytes) -> KeyHandle? {
        unsafe withInput(text) { input in
            // Without a function, OpenSSL would ask for the password of an encrypted key on the terminal.
            unsafe KeyHandle(PEM_read_bio_PrivateKey(input, nil, { _, _, _, _ in -1 }, nil))
        }
    }

    /// Reads a public key in PEM format, or that of a certificate.
    static func publicKey(_ text: Bytes) -> KeyHandle? {
        let key = unsafe withInput(text) { input in unsafe KeyHandle(PEM_read_bio_PUBKEY(input, nil, nil, nil)) }
        return unsafe key
            ?? withInput(text) { input in
                guard let certificate = unsafe PEM_read_bio_X509(input, nil, nil, nil) else { return nil }
                defer { unsafe X509_free(certificate) }
                return unsafe KeyHandle(X509_get_pubkey(certificate))
            }
    }

    /// Calls `body` with an OpenSSL input that contains the text.
    private static func withInput(_ text: Bytes, _ body: (OpaquePointer) -> KeyHandle?) -> KeyHandle? {
        unsafe text.withUnsafeBytes { buffer in
            guard let input = unsafe BIO_new_mem_buf(buffer.baseAddress, Int32(clamping: buffer.count)) else {
                return nil
            }
            defer {
                unsafe BIO_free(input)
                ERR_clear_error()
            }
            return unsafe body(input)
        }
    }
}

/// The reason why a key cannot sign tokens, with etcd's text (etcd v3.6 `server/auth/options.go`, golang-jwt v5).
package enum TokenKeyError: Error, Equatable, Sendable, CustomStringConvertible {
    case missing
    case mismatch
    case notPEM
    /// The file contains another type of key.
    case wrongType(TokenAlgorithm, isPrivate: Bool)
    /// The key does not fit the algorithm's curve or digest. etcd starts, but cannot sign tokens.
    case invalid

    package var description: String {
        switch self {
        case .missing: "auth: missing key data"
        case .mismatch: "auth: public and private keys don't match"
        case .notPEM: "invalid key: Key must be a PEM encoded PKCS1 or PKCS8 key"
        case .wrongType(let algorithm, let isPrivate):
            "key is not a valid \(Self.name(algorithm)) \(isPrivate ? "private" : "public") key"
        case .invalid: "key is invalid"
        }
    }

    private static func name(_ algorithm: TokenAlgorithm) -> String {
        switch algorithm.family {
        case .hmac: "HMAC"
        case .rsa, .rsaPSS: "RSA"
        case .ecdsa: "ECDSA"
        case .ed25519: "Ed25519"
        }
    }
}

/// A signature algorithm of tokens (RFC 7518, RFC 8037). The raw value is its name.
package enum TokenAlgorithm: String, CaseIterable, Sendable {
    case hs256 = "HS256"
    case hs384 = "HS384"
    case hs512 = "HS512"
    case rs256 = "RS256"
    case rs384 = "RS384"
    case rs512 = "RS512"
    case ps256 = "PS256"
    case ps384 = "PS384"
    case ps512 = "PS512"
    case es256 = "ES256"
    case es384 = "ES384"
    case es512 = "ES512"
    case edDSA = "EdDSA"

    /// The kind of key and signature.
    enum Family {
        case hmac, rsa, rsaPSS, ecdsa, ed25519
    }

    var family: Family {
        switch self {
        case .hs256, .hs384, .hs512: .hmac
        case .rs256, .rs384, .rs512: .rsa
        case .ps256, .ps384, .ps512: .rsaPSS
        case .es256, .es384, .es512: .ecdsa
        case .edDSA: .ed25519
        }
    }

    /// Name of the digest for OpenSSL; nil if the signature contains its own.
    var digest: String? {
        switch self {
        case .hs256, .rs256, .ps256, .es256: "SHA256"
        case .hs384, .rs384, .ps384, .es384: "SHA384"
        case .hs512, .rs512, .ps512, .es512: "SHA512"
        case .edDSA: nil
        }
    }

    /// Size of the elliptic curve in bits, which is part of the algorithm; nil for other keys.
    var curveBitCount: Int32? {
        switch self {
        case .es256: 256
        case .es384: 384
        case .es512: 521
        default: nil
        }
    }
}

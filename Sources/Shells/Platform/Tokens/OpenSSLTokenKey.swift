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

internal import COpenSSL
internal import CPlatform
internal import Primitives
internal import X509

/// Keeps OpenSSL's own rules away from certificates, so that only `CertificatePolicy` decides about them.
enum OpenSSLCertificate {
    /// The library context of all handshakes, in which OpenSSL leaves the keys of certificates encoded; nil without
    /// memory.
    ///
    /// OpenSSL would decode all keys of a chain before it calls the policy. A key on a curve with chosen parameters
    /// takes 0.4 s, and one message can contain 265 of them. With OpenSSL 3.0, even an ordinary key takes a fifth of
    /// the time of a connection.
    nonisolated(unsafe) static let library = unsafe martlet_openssl_new_context_without_decoders()

    /// Makes a certificate usable in every handshake. Its encoding stays the same. Must precede any other use of the
    /// certificate.
    ///
    /// Outside of its verification, OpenSSL requires `digitalSignature` for a key on an elliptic curve (TLS 1.2), and a
    /// signature whose algorithm the other side has listed (TLS 1.3). Go requires neither. OpenSSL reads both from a
    /// summary that it computes once, so the extensions and a rare algorithm are replaced during this computation.
    ///
    /// - Parameter isOwn: False for the other side's certificate. Its signature is irrelevant, and a summary of its
    ///   real extensions can take seconds.
    static func exempt(_ certificate: OpaquePointer?, isOwn: Bool) {
        ERR_set_mark()
        defer { ERR_pop_to_mark() }
        var algorithm: UnsafePointer<X509_ALGOR>?
        unsafe X509_get0_signature(nil, &algorithm, certificate)
        guard let signature = unsafe UnsafeMutablePointer(mutating: algorithm) else { return }
        let extensions = unsafe (0..<X509_get_ext_count(certificate)).map { unsafe X509_get_ext(certificate, $0) }
        let types = unsafe extensions.map { unsafe OBJ_dup(X509_EXTENSION_get_object($0)) }
        let signatureType = unsafe signature.pointee.algorithm

        // Clients list the signatures of their own authorities, but never rare ones. Almost all list this one.
        if isOwn, unsafe !hasUsualSignature(certificate) {
            unsafe signature.pointee.algorithm = OBJ_nid2obj(NID_sha256WithRSAEncryption)
        }
        for index in unsafe extensions.indices {
            unsafe X509_EXTENSION_set_object(extensions[index], OBJ_nid2obj(NID_netscape_comment))
        }
        unsafe X509_get_extension_flags(certificate)

        unsafe signature.pointee.algorithm = signatureType
        for index in unsafe extensions.indices {
            unsafe X509_EXTENSION_set_object(extensions[index], types[index])
            unsafe ASN1_OBJECT_free(types[index])
        }
    }

    /// Whether Go lists the algorithm of a certificate's signature. A copy is examined, because this computes the
    /// summary.
    private static func hasUsualSignature(_ certificate: OpaquePointer?) -> Bool {
        guard let copy = unsafe X509_dup(certificate) else { return false }
        defer { unsafe X509_free(copy) }
        var (digest, key) = (NID_undef, NID_undef)
        unsafe X509_get_signature_info(copy, &digest, &key, nil, nil)
        return key == NID_ED25519
            || [NID_rsaEncryption, NID_rsassaPss, NID_X9_62_id_ecPublicKey].contains(key)
                && [NID_sha256, NID_sha384, NID_sha512].contains(digest)
    }
}

/// The first certificate of an accepted chain, with its decoded key. Connections with the same chain can share it,
/// which saves its memory and the preparation of its key.
///
/// `@unchecked Sendable`: OpenSSL synchronizes the use of a certificate that is not changed.
@safe
final class OpenSSLLeaf: @unchecked Sendable {
    private let pointer: OpaquePointer?

    /// Keeps the leaf of a verification. Returns nil if its key is not supported.
    init?(of verification: OpaquePointer?, party: CertificatePolicy.Party) {
        let certificate = unsafe X509_STORE_CTX_get0_cert(verification)
        guard let key = unsafe Self.decodeKey(of: certificate) else { return nil }
        defer { unsafe EVP_PKEY_free(key) }
        guard unsafe X509_set_pubkey(certificate, key) == 1, unsafe X509_up_ref(certificate) == 1 else { return nil }
        // OpenSSL has no rule for the certificate of a client.
        if case .server = party { unsafe OpenSSLCertificate.exempt(certificate, isOwn: false) }
        unsafe pointer = certificate
    }

    deinit {
        unsafe X509_free(pointer)
    }

    /// Replaces the leaf of a verification of the same chain. The handshake continues with the changed chain.
    func replaceLeaf(of verification: OpaquePointer?) {
        let (chain, leaf) = unsafe (X509_STORE_CTX_get0_untrusted(verification), X509_STORE_CTX_get0_cert(verification))
        assertAlways(unsafe OpaquePointer(OPENSSL_sk_value(chain, 0)) == leaf, "a chain starts with its leaf")
        unsafe X509_up_ref(pointer)
        unsafe OPENSSL_sk_set(chain, 0, UnsafeRawPointer(pointer))
        unsafe X509_STORE_CTX_set_cert(verification, pointer)
        unsafe X509_free(leaf)
    }

    /// Returns the key of a certificate, which the caller must free; nil if it is not supported.
    private static func decodeKey(of certificate: OpaquePointer?) -> OpaquePointer? {
        var (type, algorithm): (OpaquePointer?, UnsafeMutablePointer<X509_ALGOR>?)
        var (start, count): (UnsafePointer<UInt8>?, Int32) = (nil, 0)
        unsafe X509_PUBKEY_get0_param(&type, &start, &count, &algorithm, X509_get_X509_PUBKEY(certificate))
        // `X509_set_pubkey` encodes the key again, which is fast only for the results of `d2i_PublicKey`.
        switch unsafe OBJ_obj2nid(type) {
        case NID_rsaEncryption: return unsafe d2i_PublicKey(NID_rsaEncryption, nil, &start, Int(count))
        case NID_ED25519: return unsafe EVP_PKEY_new_raw_public_key(NID_ED25519, nil, start, Int(count))
        case NID_X9_62_id_ecPublicKey:
            var key = unsafe namedCurve(algorithm?.pointee.parameter)
            if unsafe key != nil, unsafe d2i_PublicKey(NID_X9_62_id_ecPublicKey, &key, &start, Int(count)) == nil {
                unsafe EVP_PKEY_free(key)
                return nil
            }
            return unsafe key
        default: return nil
        }
    }

    /// Returns a key that consists only of its curve; nil unless the parameter names a curve.
    private static func namedCurve(_ parameter: UnsafePointer<ASN1_TYPE>?) -> OpaquePointer? {
        guard unsafe parameter?.pointee.type == V_ASN1_OBJECT else { return nil }
        var encoding: UnsafeMutablePointer<UInt8>?
        let count = unsafe i2d_ASN1_TYPE(parameter, &encoding)
        defer { unsafe CRYPTO_free(encoding, nil, 0) }
        var start = unsafe UnsafePointer(encoding)
        return count > 0 ? unsafe d2i_KeyParams(NID_X9_62_id_ecPublicKey, nil, &start, Int(count)) : nil
    }
}

internal import COpenSSL

/// Keeps OpenSSL's own rules away from certificates, so that only `CertificatePolicy` decides about them.
enum OpenSSLCertificate {
    /// Makes a certificate usable in every handshake. Its encoding stays the same. Must precede any other use of the certificate.
    ///
    /// Outside of its verification, OpenSSL requires `digitalSignature` for a key on an elliptic curve (TLS 1.2), and a signature whose
    /// algorithm the other side has listed (TLS 1.3). Go requires neither. OpenSSL reads both from a summary that it computes once, so
    /// the extensions and the algorithm are replaced during this computation.
    static func exempt(_ certificate: OpaquePointer?) {
        var algorithm: UnsafePointer<X509_ALGOR>?
        unsafe X509_get0_signature(nil, &algorithm, certificate)
        guard let signature = unsafe UnsafeMutablePointer(mutating: algorithm) else { return }
        let extensions = unsafe (0..<X509_get_ext_count(certificate)).map { unsafe X509_get_ext(certificate, $0) }
        let types = unsafe extensions.map { unsafe OBJ_dup(X509_EXTENSION_get_object($0)) }
        let signatureType = unsafe signature.pointee.algorithm

        // Every client of TLS 1.3 accepts this algorithm (RFC 8446, section 9.1).
        unsafe signature.pointee.algorithm = OBJ_nid2obj(NID_sha256WithRSAEncryption)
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
}

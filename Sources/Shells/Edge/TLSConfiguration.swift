internal import COpenSSL
internal import Glibc
internal import Primitives
internal import X509

/// OpenSSL's settings for one version of the certificates.
///
/// Every setting is explicit, because OpenSSL's defaults depend on its version. The defaults are those of Go 1.26
/// (`crypto/tls/defaults.go`), without ML-KEM, which OpenSSL 3.0 lacks.
///
/// `@unchecked Sendable`: OpenSSL synchronizes the use of a context that is not changed.
@safe
final class TLSConfiguration: @unchecked Sendable {
    private static let groups = "X25519:P-256:P-384:P-521"
    private static let signatureAlgorithms = [
        "rsa_pss_rsae_sha256", "ecdsa_secp256r1_sha256", "ed25519", "rsa_pss_rsae_sha384", "rsa_pss_rsae_sha512",
        "rsa_pkcs1_sha256", "rsa_pkcs1_sha384", "rsa_pkcs1_sha512", "ecdsa_secp384r1_sha384", "ecdsa_secp521r1_sha512",
    ].joined(separator: ":")
    private static let tls13Suites = "TLS_AES_128_GCM_SHA256:TLS_AES_256_GCM_SHA384:TLS_CHACHA20_POLY1305_SHA256"
    private static let tls12Suites = [
        "AES128-GCM-SHA256", "AES256-GCM-SHA384", "CHACHA20-POLY1305", "AES128-SHA", "AES256-SHA",
    ]
    .flatMap { ["ECDHE-ECDSA-" + $0, "ECDHE-RSA-" + $0] }.joined(separator: ":")
    /// Maximum length in bytes of a list in a ClientHello.
    private static let maxListByteCount = 2048
    private static let listExtensions = [
        TLSEXT_TYPE_status_request, TLSEXT_TYPE_supported_groups, TLSEXT_TYPE_signature_algorithms,
        TLSEXT_TYPE_application_layer_protocol_negotiation, TLSEXT_TYPE_certificate_authorities,
        TLSEXT_TYPE_signature_algorithms_cert,
    ]

    let pointer: OpaquePointer
    let version: CertificateStore.Version
    /// The certificate of this program; nil if it has none.
    let identity: Certificates.Identity?
    let identities: RecentIdentities<OpenSSLLeaf>
    /// Whether a handshake requires that the policy has accepted the other side's certificates.
    let verifiesOtherSide: Bool

    /// - Parameter identity: A certificate that replaces the version's certificate.
    init(
        _ version: CertificateStore.Version, of store: CertificateStore, role: TLSContext.Role,
        identity: Certificates.Identity? = nil
    ) throws(NetworkError) {
        guard let library = unsafe OpenSSLCertificate.library,
            let pointer = unsafe SSL_CTX_new_ex(library, nil, TLS_method())
        else { throw Self.failure() }
        unsafe self.pointer = pointer
        self.version = version
        self.identity = identity ?? (role.isClient ? version.certificates.client : version.certificates.server)
        identities = RecentIdentities(of: version.certificates.policy)
        verifiesOtherSide = role.isClient || store.requiresClientCertificate
        try configure(store.files.protocols)
        if let identity = self.identity { try use(identity) }
        let mode = verifiesOtherSide ? SSL_VERIFY_PEER | SSL_VERIFY_FAIL_IF_NO_PEER_CERT : SSL_VERIFY_NONE
        unsafe SSL_CTX_set_verify(pointer, mode, nil)
        unsafe SSL_CTX_set_cert_verify_callback(pointer, { store, _ in unsafe TLSSession.verify(store) }, nil)
        switch role {
        case .client: break
        case .grpcClient:
            let protocols = Bytes(text: "\u{2}h2")
            let hasFailed = unsafe SSL_CTX_set_alpn_protos(pointer, protocols, UInt32(protocols.count)) != 0
            if hasFailed { throw Self.failure() }
        case .server(let offersHTTP2):
            if verifiesOtherSide { announce(authorities: version.certificates.policy.authorityNames) }
            negotiateProtocols(offersHTTP2: offersHTTP2)
            limitLists()
        }
    }

    deinit {
        unsafe SSL_CTX_free(pointer)
    }

    private func configure(_ protocols: TLSProtocols) throws(NetworkError) {
        // `CertificatePolicy` decides about the strength of keys and signatures.
        unsafe SSL_CTX_set_security_level(pointer, 0)
        unsafe SSL_CTX_clear_options(pointer, .max)
        unsafe SSL_CTX_set_options(pointer, martlet_tls_options)
        // No session is resumed, so that the policy sees the complete chain of every connection.
        unsafe SSL_CTX_set_num_tickets(pointer, 0)
        control(SSL_CTRL_SET_SESS_CACHE_MODE, SSL_SESS_CACHE_OFF)
        control(SSL_CTRL_CLEAR_MODE, Int32(SSL_MODE_AUTO_RETRY))
        control(SSL_CTRL_MODE, Int32(SSL_MODE_RELEASE_BUFFERS | SSL_MODE_NO_AUTO_CHAIN))
        control(SSL_CTRL_SET_READ_AHEAD, 1)
        let suites = protocols.cipherSuites.isEmpty ? Self.tls12Suites : protocols.openSSLCipherSuites
        guard control(SSL_CTRL_SET_MIN_PROTO_VERSION, protocols.acceptsTLS12 ? TLS1_2_VERSION : TLS1_3_VERSION),
            control(SSL_CTRL_SET_MAX_PROTO_VERSION, protocols.acceptsTLS13 ? TLS1_3_VERSION : TLS1_2_VERSION),
            control(SSL_CTRL_SET_GROUPS_LIST, text: Self.groups),
            control(SSL_CTRL_SET_SIGALGS_LIST, text: Self.signatureAlgorithms),
            control(SSL_CTRL_SET_CLIENT_SIGALGS_LIST, text: Self.signatureAlgorithms),
            unsafe SSL_CTX_set_ciphersuites(pointer, Self.tls13Suites) == 1,
            unsafe SSL_CTX_set_cipher_list(pointer, suites) == 1
        else { throw Self.failure() }
    }

    private func use(_ identity: Certificates.Identity) throws(NetworkError) {
        for (index, encoded) in identity.chain.enumerated() {
            guard let certificate = unsafe Self.parse(encoded, d2i_X509) else {
                // Go parses only the first certificate.
                let failure = Self.failure()
                if index == 0 { throw failure } else { continue }
            }
            defer { unsafe X509_free(certificate) }
            unsafe OpenSSLCertificate.exempt(certificate, isOwn: true)
            let isUsed =
                unsafe index == 0
                ? SSL_CTX_use_certificate(pointer, certificate) == 1
                : SSL_CTX_ctrl(pointer, SSL_CTRL_CHAIN_CERT, 1, UnsafeMutableRawPointer(certificate)) == 1
            guard isUsed else { throw Self.failure() }
        }
        guard let key = unsafe Self.parse(identity.key, d2i_AutoPrivateKey) else { throw Self.failure() }
        defer { unsafe EVP_PKEY_free(key) }
        guard unsafe SSL_CTX_use_PrivateKey(pointer, key) == 1 else { throw Self.failure() }
    }

    /// Names the authorities in the request for a certificate. Clients with several certificates choose by them.
    private func announce(authorities names: [Bytes]) {
        let list = unsafe OPENSSL_sk_new_null()
        for encoded in names {
            if let name = unsafe Self.parse(encoded, d2i_X509_NAME) {
                unsafe OPENSSL_sk_push(list, UnsafeRawPointer(name))
            }
        }
        ERR_clear_error()
        unsafe SSL_CTX_set_client_CA_list(pointer, list)
    }

    /// Rejects long lists in a ClientHello. OpenSSL needs up to 50 times their size.
    private func limitLists() {
        unsafe SSL_CTX_set_client_hello_cb(
            pointer,
            { ssl, alert, _ in
                var longestCount = unsafe SSL_client_hello_get0_ciphers(ssl, nil)
                for type in TLSConfiguration.listExtensions {
                    var count = 0
                    unsafe SSL_client_hello_get0_ext(ssl, UInt32(type), nil, &count)
                    longestCount = max(longestCount, count)
                }
                guard longestCount > TLSConfiguration.maxListByteCount else { return SSL_CLIENT_HELLO_SUCCESS }
                unsafe alert?.pointee = SSL_AD_HANDSHAKE_FAILURE
                return SSL_CLIENT_HELLO_ERROR
            }, nil)
    }

    /// Selects a protocol that the client offers (RFC 7301). The first bytes of the connection decide in any case.
    private func negotiateProtocols(offersHTTP2: Bool) {
        let protocols: StaticString = offersHTTP2 ? "\u{2}h2\u{8}http/1.1\0" : "\u{8}http/1.1\0"
        unsafe SSL_CTX_set_alpn_select_cb(
            pointer,
            { _, selected, length, offered, offeredCount, argument in
                guard let own = unsafe argument?.assumingMemoryBound(to: UInt8.self) else {
                    return SSL_TLSEXT_ERR_NOACK
                }
                var common: UnsafeMutablePointer<UInt8>?
                let outcome = unsafe SSL_select_next_proto(
                    &common, length, own, UInt32(strlen(own)), offered, offeredCount)
                unsafe selected?.pointee = UnsafePointer(common)
                return outcome == OPENSSL_NPN_NEGOTIATED ? SSL_TLSEXT_ERR_OK : SSL_TLSEXT_ERR_NOACK
            }, UnsafeMutableRawPointer(mutating: protocols.utf8Start))
    }

    @discardableResult
    private func control(_ command: Int32, _ value: Int32) -> Bool {
        unsafe SSL_CTX_ctrl(pointer, command, Int(value), nil) == 1
    }

    private func control(_ command: Int32, text: String) -> Bool {
        var terminated = Bytes(text: text) + [0]
        return unsafe SSL_CTX_ctrl(pointer, command, 0, &terminated) == 1
    }

    /// Parses DER with one of OpenSSL's functions. The caller must free the result.
    private static func parse(
        _ encoded: Bytes,
        _ function: (UnsafeMutablePointer<OpaquePointer?>?, UnsafeMutablePointer<UnsafePointer<UInt8>?>?, Int) ->
            OpaquePointer?
    ) -> OpaquePointer? {
        unsafe encoded.withUnsafeBufferPointer { buffer in
            var start = buffer.baseAddress
            return unsafe function(nil, &start, buffer.count)
        }
    }

    private static func failure() -> NetworkError {
        defer { ERR_clear_error() }
        return .tls(TLSSession.reason(ERR_peek_error()))
    }
}

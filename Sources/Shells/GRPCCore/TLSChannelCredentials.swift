internal import CGRPC
internal import Edge
internal import Platform
internal import Primitives
internal import X509

/// Creates the credentials of a test's or a benchmark's client. The core performs the handshake, and
/// `CertificatePolicy` decides about the server.
enum TLSChannelCredentials {
    private final class Verifier {
        let policy: CertificatePolicy
        let party: CertificatePolicy.Party

        init(_ policy: CertificatePolicy, host: String?) {
            self.policy = policy
            party = .server(host: host)
        }

        /// Returns the reason if the certificates in a PEM text are rejected.
        func rejection(of text: String) -> CertificateRejection? {
            let chain = PEM.blocks(in: Bytes(text: text)).map(\.contents)
            let time = RealClock().unixNanoseconds() / 1_000_000_000
            if case .failure(let rejection) = policy.verify(chain, of: party, unixSeconds: time) { return rejection }
            return nil
        }
    }

    /// The core requires an authority although it verifies nothing, and fails on a system without any.
    private static let unusedAuthority = SelfSignedCertificate(hosts: [], validityYears: 1).generate().certificate.text

    /// Returns new credentials, which the caller must release.
    ///
    /// - Parameter host: The name or address of the server; nil for a Unix socket.
    static func create(_ certificates: Certificates, host: String?) -> OpaquePointer? {
        // The provider takes ownership of the pairs, the options take references to the provider and the verifier, and
        // the credentials take ownership of the options.
        let options = unsafe grpc_tls_credentials_options_create()
        let pairs = unsafe grpc_tls_identity_pairs_create()
        if let (chain, key) = certificates.client?.pem {
            unsafe grpc_tls_identity_pairs_add_pair(pairs, key.text, chain.text)
            unsafe grpc_tls_credentials_options_watch_identity_key_cert_pairs(options)
        }
        let provider = unsafe grpc_tls_certificate_provider_static_data_create(unusedAuthority, pairs)
        unsafe grpc_tls_credentials_options_set_certificate_provider(options, provider)
        unsafe grpc_tls_certificate_provider_release(provider)
        unsafe grpc_tls_credentials_options_watch_root_certs(options)
        let verifier = unsafe create(Verifier(certificates.policy, host: host))
        unsafe grpc_tls_credentials_options_set_certificate_verifier(options, verifier)
        unsafe grpc_tls_certificate_verifier_release(verifier)
        unsafe grpc_tls_credentials_options_set_verify_server_cert(options, 0)
        unsafe grpc_tls_credentials_options_set_check_call_host(options, 0)
        return unsafe grpc_tls_credentials_create(options)
    }

    private static func create(_ verifier: Verifier) -> OpaquePointer? {
        // The core keeps the address of the functions, and passes their `user_data` when it no longer needs them.
        typealias Storage = (functions: grpc_tls_certificate_verifier_external, verifier: Verifier)
        let storage = UnsafeMutablePointer<Storage>.allocate(capacity: 1)
        let functions = unsafe grpc_tls_certificate_verifier_external(
            user_data: storage,
            verify: { storage, request, _, _, status, details in
                let text = unsafe request?.pointee.peer_info.peer_cert_full_chain.map { unsafe String(cString: $0) }
                guard let verifier = unsafe storage?.assumingMemoryBound(to: Storage.self).pointee.verifier else {
                    unreachable("a verifier has a policy")
                }
                let rejection = verifier.rejection(of: text ?? "")
                unsafe status?.pointee = rejection == nil ? GRPC_STATUS_OK : GRPC_STATUS_UNAUTHENTICATED
                if let rejection { unsafe details?.pointee = gpr_strdup("\(rejection)") }
                // The result is immediate.
                return 1
            }, cancel: { _, _ in },
            destruct: { unsafe $0?.assumingMemoryBound(to: Storage.self).deinitialize(count: 1).deallocate() })
        unsafe storage.initialize(to: (functions, verifier))
        return unsafe grpc_tls_certificate_verifier_external_create(
            storage.pointer(to: \.functions).map { unsafe .init(mutating: $0) })
    }
}

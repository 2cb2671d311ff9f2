package import Certificates
internal import NIOCore
internal import NIOSSL
internal import Platform
internal import Primitives
internal import Synchronization

/// Creates the handlers that encrypt the connections of an HTTP server or client.
///
/// Each connection has its own TLS context, so that no session can be resumed: SwiftNIO has no setting for this, and does not verify
/// the certificates of a resumed session.
package final class TLSHandlers: Sendable {
    /// The role of this program in its connections.
    package enum Role: Sendable {
        case server
        case client
    }

    private struct State {
        var version: CertificateStore.Version
        /// The configuration with the certificates of this version.
        var configuration: TLSConfiguration
    }

    private let store: CertificateStore
    private let role: Role
    private let state: Mutex<State>

    /// - Throws: `NIOSSLError` if SwiftNIO does not support the certificates.
    package init(_ store: CertificateStore, as role: Role) throws {
        self.store = store
        self.role = role
        let current = store.current()
        let configuration = try Self.configuration(current.certificates, store.files.protocols, role)
        state = Mutex(State(version: current, configuration: configuration))
    }

    private static func configuration(
        _ certificates: Certificates, _ protocols: TLSProtocols, _ role: Role
    ) throws -> TLSConfiguration {
        var configuration = TLSConfiguration.makeClientConfiguration()
        if let identity = role == .server ? certificates.server : certificates.client {
            configuration.certificateChain = try NIOSSLCertificate.fromPEMBytes(identity.chain).map { .certificate($0) }
            configuration.privateKey = .privateKey(try NIOSSLPrivateKey(bytes: identity.key, format: .pem))
        }
        configuration.minimumTLSVersion = protocols.acceptsTLS12 ? .tlsv12 : .tlsv13
        configuration.maximumTLSVersion = protocols.acceptsTLS13 ? .tlsv13 : .tlsv12
        if !protocols.cipherSuites.isEmpty { configuration.cipherSuites = protocols.openSSLCipherSuites }
        // Those of Go. BoringSSL's default excludes P-521, the curve of etcd's generated certificates, and Ed25519.
        configuration.verifySignatureAlgorithms = [
            .rsaPssRsaeSha256, .ecdsaSecp256R1Sha256, .ed25519, .rsaPssRsaeSha384, .rsaPssRsaeSha512, .rsaPkcs1Sha256,
            .rsaPkcs1Sha384, .rsaPkcs1Sha512, .ecdsaSecp384R1Sha384, .ecdsaSecp521R1Sha512,
        ]
        // `Certificates` verifies the other side.
        configuration.trustRoots = .certificates([])
        let verifies = role == .client || certificates.clientAuthorities != nil
        configuration.certificateVerification = verifies ? .noHostnameVerification : .none
        // `TLSCloseGuard` closes the socket at once, but the timer of this wait would keep the connection's buffers.
        configuration.shutdownTimeout = .zero
        // Like etcd's, the client offers no protocols.
        if role == .server { configuration.applicationProtocols = ["http/1.1"] }
        // Fails if SwiftNIO does not support the certificates.
        _ = try NIOSSLContext(configuration: configuration)
        return configuration
    }

    /// Returns the current certificates and their configuration. If SwiftNIO does not support them, the configuration contains the
    /// previous ones.
    private func current() -> (certificates: Certificates, configuration: TLSConfiguration) {
        let current = store.current()
        let (configuration, failure) = state.withLock { state -> (TLSConfiguration, (any Error)?) in
            if current.number <= state.version.number { return (state.configuration, nil) }
            state.version = current
            do {
                state.configuration = try Self.configuration(current.certificates, store.files.protocols, role)
                return (state.configuration, nil)
            } catch {
                return (state.configuration, error)
            }
        }
        if let failure { store.reportFailure("\(failure)") }
        return (current.certificates, configuration)
    }

    /// Adds the handlers to a new connection, before those for HTTP.
    ///
    /// - Parameter host: The name or address of the server to which a client connects; nil for a Unix socket.
    func add(to pipeline: ChannelPipeline.SynchronousOperations, host: String? = nil) throws {
        let (certificates, configuration) = current()
        let context = try NIOSSLContext(configuration: configuration)
        let observer = HandshakeObserver(reportRejection: role == .server ? store.reportRejection : nil)
        let rejection = observer.rejection
        let input = TLSInputGuard()
        try pipeline.addHandler(input)
        switch role {
        case .server:
            let bound = NIOLoopBound(observer, eventLoop: pipeline.eventLoop)
            let handler = NIOSSLServerHandler(context: context) { presented, promise in
                let chain = presented.compactMap { try? $0.toDERBytes() }
                let reason = certificates.rejection(ofClient: chain)
                guard reason == nil, certificates.checksClientAddress, let leaf = chain.first,
                    let address = bound.value.address?.ipAddress
                else { return rejection.complete(promise, reason) }
                ClientAddress.check(leaf, from: address) { rejection.complete(promise, $0) }
            }
            try pipeline.addHandler(handler)
        case .client:
            // Only host names can be in the message to the server (RFC 6066, section 3).
            let name = host.flatMap { HostAddress.isNumeric($0) ? nil : $0 }
            let handler = try NIOSSLClientHandler(context: context, serverHostname: name) { presented, promise in
                let chain = presented.compactMap { try? $0.toDERBytes() }
                rejection.complete(promise, certificates.rejection(ofServer: chain, host: host))
            }
            try pipeline.addHandler(handler)
        }
        try pipeline.addHandlers([TLSCloseGuard(input), TLSOutputChunker(), observer])
    }
}

extension ChannelHandlerContext {
    /// Whether the client of a server's connection has presented a certificate. The handshake fails unless it is valid.
    var hasVerifiedClient: Bool { (try? pipeline.syncOperations.nioSSL_peerCertificate()) != nil }

    /// The client's address in the format of the gRPC core.
    var peerAddress: String {
        let port = remoteAddress?.port ?? 0
        return switch remoteAddress {
        case .v4(let address): "ipv4:\(address.host):\(port)"
        case .v6(let address): "ipv6:[\(address.host)]:\(port)"
        case .unixDomainSocket, nil: "unix:"
        }
    }
}

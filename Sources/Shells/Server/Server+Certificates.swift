internal import Edge
internal import Logging
internal import PeerTransport
internal import Platform
internal import Primitives

/// TLS connections of clients and members.
extension Server {
    /// Reads the certificates for clients. Returns nil if no URL requires them.
    func openClientCertificates() throws -> CertificateStore? {
        let urls =
            configuration.clientListenURLs + configuration.httpListenURLs + configuration.metricsListenURLs
            + configuration.consoleListenURLs
        return urls.contains(where: \.isSecure) ? try open(configuration.clientCertificates, for: "client") : nil
    }

    /// Reads the certificates for other members. A member without certificates can still connect to `https` URLs.
    func openPeerCertificates(_ settings: inout PeerTransportSettings) throws -> CertificateStore {
        let store = try open(configuration.peerCertificates, for: "peer")
        settings.dialer.tls = try TLSContext(store, as: .client)
        if configuration.peerListenURLs.contains(where: \.isSecure) {
            settings.serverTLS = try TLSContext(store, as: .server(offersHTTP2: false))
        }
        return store
    }

    /// - Parameter side: The other side of the connections: `client` or `peer`.
    private func open(_ files: CertificateFiles, for side: String) throws -> CertificateStore {
        let log = configuration.logger
        if let certificate = files.selfSigned,
            try certificate.create(files.certificate, files.key, on: RealDisk())
        {
            log.warning(
                "automatically generated certificates",
                metadata: ["cert-file": "\(files.certificate)", "key-file": "\(files.key)"])
        }
        if !files.isEmpty {
            let suites = files.protocols.cipherSuites.map { Logger.MetadataValue.string($0) }
            log.info(
                "starting with \(side) TLS", metadata: ["tls-info": "\(files)", "cipher-suites": .array(suites)])
        }
        return try CertificateStore(files) { reason in
            log.error(
                "changed certificates are invalid and not in use",
                metadata: ["tls-info": "\(files)", "error": "\(reason)"])
        } reportRejection: { address, reason in
            // etcd v3.6 `server/embed/config_logging.go`.
            var fields: Logger.Metadata = ["error": "\(reason)"]
            if let address { fields["remote-addr"] = "\(address)" }
            log.warning("rejected connection on \(side) endpoint", metadata: fields)
        }
    }
}

/// The certificates for clients and members, by the name of the endpoint. Reading them can block.
struct EndpointCertificates: Sendable {
    let stores: [(endpoint: String, store: CertificateStore)]

    /// Logs a warning for each certificate that expires soon.
    func logExpirations(unixSeconds now: Int64, _ logger: Logger) {
        for (endpoint, store) in stores {
            guard let validity = store.current().certificates.validity, validity.endsSoon(at: now) else { continue }
            logger.warning(
                "a certificate has expired or expires soon",
                metadata: [
                    "endpoint": "\(endpoint)", "tls-info": "\(store.files)",
                    "remaining": "\(GoText.duration(max(0, validity.end - now) * 1_000_000_000))",
                ])
        }
    }

    /// Metrics that only Martlet has. They are omitted without certificates.
    var families: [MetricFamily] {
        let samples = stores.compactMap { endpoint, store in
            // Probes share this thread, and a long revocation list takes seconds to read.
            store.recent().certificates.validity.map {
                MetricSample(Double($0.end), [MetricLabel("endpoint", endpoint)])
            }
        }
        guard !samples.isEmpty else { return [] }
        return [
            MetricFamily(
                .gauge, "martlet_certificate_expiration_timestamp_seconds",
                "Time at which the first certificate of an endpoint expires, in seconds since 1970.", samples)
        ]
    }
}

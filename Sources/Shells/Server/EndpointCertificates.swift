internal import Edge
internal import Logging
internal import Metrics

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
            store.current().certificates.validity.map {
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

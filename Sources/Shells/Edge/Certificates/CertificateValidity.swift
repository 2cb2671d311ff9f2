/// The time for which a certificate is valid, in seconds since 1970.
package struct CertificateValidity: Equatable, Sendable {
    package let start: Int64
    package let end: Int64

    package init(start: Int64, end: Int64) {
        self.start = start
        self.end = end
    }

    private static let warningSeconds: Int64 = 30 * 86_400

    /// Whether the certificate should have been replaced: 30 days before its end, or after 80 % of a shorter time.
    package func endsSoon(at time: Int64) -> Bool {
        time >= end - min(Self.warningSeconds, (end - start) / 5)
    }
}

package import Primitives

/// The certificates at which a path can end. Their keys are imported once, not for each connection.
package struct TrustedAuthorities: Equatable, Sendable {
    let pool: CertificatePool
    /// The key of each certificate in `pool`; nil if it cannot verify signatures.
    let keys: [ImportedKey?]
    /// True for the authorities of the operating system. Their names are not sent to clients.
    let areFromSystem: Bool

    /// Parses a file of authorities. Every block must be a certificate, whatever its label (etcd v3.6
    /// `client/pkg/tlsutil/tlsutil.go`, `NewCertPool`).
    package init(file: Bytes) throws(MalformedCertificate) {
        let certificates = try PEM.blocks(in: file).map { block throws(MalformedCertificate) in
            try Certificate(der: block.contents)
        }
        self.init(certificates, areFromSystem: false)
    }

    /// Parses the files of the operating system. Unusable blocks are ignored (Go 1.26 `crypto/x509/cert_pool.go`,
    /// `AppendCertsFromPEM`).
    package init(systemFiles: [Bytes]) {
        let blocks = systemFiles.flatMap(PEM.blocks).filter { $0.label == "CERTIFICATE" && !$0.hasHeaders }
        self.init(blocks.compactMap { try? Certificate(der: $0.contents) }, areFromSystem: true)
    }

    private init(_ certificates: [Certificate], areFromSystem: Bool) {
        pool = CertificatePool(certificates)
        keys = pool.certificates.map { ImportedKey($0.publicKey) }
        self.areFromSystem = areFromSystem
    }

    package var isEmpty: Bool { pool.certificates.isEmpty }

    package static func == (left: TrustedAuthorities, right: TrustedAuthorities) -> Bool {
        left.areFromSystem == right.areFromSystem
            && left.pool.certificates.elementsEqual(right.pool.certificates) { $0.encoding == $1.encoding }
    }
}

package import Primitives

/// The rules that decide whether a certificate is accepted and which identity it has, for all ports and both
/// directions.
///
/// They are those of Go 1.26 (`crypto/tls`, `crypto/x509`) and etcd v3.6 (`client/pkg/transport/listener.go`,
/// `listener_tls.go`).
package struct CertificatePolicy: Equatable, Sendable {
    /// The side of a connection that presents a certificate.
    package enum Party: Hashable, Sendable {
        /// A client with its numeric IP address; nil for a Unix socket.
        case client(address: String?)
        /// A server with the host of its URL; nil for a Unix socket.
        case server(host: String?)

        /// The extended key usage that all certificates of the party's path must permit.
        var purpose: ObjectID { if case .client = self { .clientAuthentication } else { .serverAuthentication } }
    }

    /// The state of the revocation list.
    package enum Revocations: Equatable, Sendable {
        case list(RevocationList)
        /// The file is missing or malformed. As in etcd, all certificates are rejected.
        case unusable(reason: String)

        /// Returns the reason why the serial numbers of the presented certificates are rejected; nil if there is none.
        func rejection(of serials: [Fingerprint]) -> CertificateRejection? {
            switch self {
            case .unusable(let reason): .unusableRevocationList(reason: reason)
            case .list(let list): serials.first(where: list.contains).map { .revoked(serial: $0.bytes) }
            }
        }
    }

    /// Go's limit for presented certificates, which bounds the time of a signature check (`crypto/tls`,
    /// `checkKeySize`).
    static let maxRSABitCount = 8192

    /// Authorities of clients; nil if clients need no certificate.
    package var clientAuthorities: TrustedAuthorities?
    /// Authorities of servers; nil if the certificates of servers are not verified.
    package var serverAuthorities: TrustedAuthorities?
    package var revocations = Revocations.list(RevocationList())
    /// Permitted common names; empty for no restriction.
    package var allowedCommonNames: [Bytes] = []
    /// Host names and IP addresses of which a certificate must contain at least one; empty for no restriction.
    package var allowedHosts: [String] = []
    /// True if the host names and IP addresses in a client's certificate must include its own address.
    package var checksClientAddress = false
    /// A DNS domain for which the certificates of servers can be valid instead of their own name; empty for none.
    package var discoveryDomain = ""

    package init(clientAuthorities: TrustedAuthorities?, serverAuthorities: TrustedAuthorities?) {
        self.clientAuthorities = clientAuthorities
        self.serverAuthorities = serverAuthorities
    }

    /// The subjects of the client authorities in DER, for the message `CertificateRequest`. As in Go, the list is empty
    /// for the authorities of the system.
    package var authorityNames: [Bytes] {
        guard let clientAuthorities, !clientAuthorities.areFromSystem else { return [] }
        return clientAuthorities.pool.certificates.map { Bytes($0.subject.encoding) }
    }

    /// Returns the identity of a party, or the reason for its rejection. The identity is empty if the policy has no
    /// authorities for the party. The caller must verify that the party has the leaf's private key.
    ///
    /// - Parameter chain: The presented certificates in DER, the leaf first.
    package func verify(
        _ chain: [Bytes], of party: Party, unixSeconds: Int64
    ) -> Result<CertificateIdentity, CertificateRejection> {
        Result { () throws(CertificateRejection) in
            switch party {
            case .client(let address): try verifyClient(chain, address: address, unixSeconds: unixSeconds)
            case .server(let host): try verifyServer(chain, host: host, unixSeconds: unixSeconds)
            }
        }
    }

    func authorities(of party: Party) -> TrustedAuthorities? {
        if case .client = party { clientAuthorities } else { serverAuthorities }
    }

    private func verifyClient(
        _ chain: [Bytes], address: String?, unixSeconds: Int64
    ) throws(CertificateRejection) -> CertificateIdentity {
        guard let clientAuthorities else { return CertificateIdentity() }
        let (leaf, others) = try Self.parse(chain)
        let verified = try verify(leaf, others, of: .client(address: address), clientAuthorities, unixSeconds)
        let hosts = checksClientAddress ? try Self.hostsToResolve(leaf.extensions.names, address: address) : []
        return CertificateIdentity(commonName: leaf.subject.commonName, hostsToResolve: hosts, chain: verified)
    }

    private func verifyServer(
        _ chain: [Bytes], host: String?, unixSeconds: Int64
    ) throws(CertificateRejection) -> CertificateIdentity {
        let (leaf, others) = try Self.parse(chain)
        guard let serverAuthorities else { return CertificateIdentity() }
        let names = leaf.extensions.names
        if let host, !names.includes(host), !names.includes(discoveryDomain) { throw names.mismatch(host) }
        let verified = try verify(leaf, others, of: .server(host: host), serverAuthorities, unixSeconds)
        return CertificateIdentity(commonName: leaf.subject.commonName, chain: verified)
    }

    /// Parses all presented certificates. A malformed one is rejected even if no path needs it.
    private static func parse(
        _ chain: [Bytes]
    ) throws(CertificateRejection) -> (leaf: Certificate, others: ArraySlice<Certificate>) {
        let certificates: [Certificate]
        do {
            certificates = try chain.map(Certificate.init)
        } catch {
            throw .malformed(error)
        }
        guard let leaf = certificates.first else { throw .noCertificate }
        guard certificates.allSatisfy({ $0.publicKey.rsaBitCount ?? 0 <= maxRSABitCount }) else { throw .keyTooLarge }
        guard leaf.publicKey.canVerify else { throw .unsupportedKey }
        return (leaf, certificates.dropFirst())
    }

    /// Checks the path, the allowed names and the revocation list, which applies to all presented certificates.
    private func verify(
        _ leaf: Certificate, _ others: ArraySlice<Certificate>, of party: Party, _ authorities: TrustedAuthorities,
        _ unixSeconds: Int64
    ) throws(CertificateRejection) -> VerifiedChain {
        var search = PathSearch(
            authorities: authorities, intermediates: others, purpose: party.purpose, unixSeconds: unixSeconds)
        let path = try search.path(from: leaf)
        guard allowedCommonNames.isEmpty || allowedCommonNames.contains(leaf.subject.commonName),
            allowedHosts.isEmpty || allowedHosts.contains(where: leaf.extensions.names.includes)
        else { throw .notAllowed }
        let chain = VerifiedChain(of: party, path: path, presented: [leaf] + others)
        if let rejection = revocations.rejection(of: chain.serials) { throw rejection }
        return chain
    }

    /// Checks a client's address as far as this is possible without lookups (etcd v3.6 `checkCertSAN`). A certificate
    /// without host names and addresses is valid everywhere.
    private static func hostsToResolve(
        _ names: AlternativeNames, address: String?
    ) throws(CertificateRejection) -> [String] {
        guard let address else { return [] }
        if !names.addresses.isEmpty {
            if names.includes(address) { return [] }
            if names.hosts.isEmpty { throw names.mismatch(address) }
        }
        return names.hosts.map { String(decoding: $0, as: UTF8.self) }
    }
}

/// The reason why a certificate is rejected. The texts follow Go 1.26 and etcd v3.6.
package enum CertificateRejection: Error, Equatable, Sendable, CustomStringConvertible {
    case noCertificate
    case malformed(MalformedCertificate)
    case tooManyCertificates
    case keyTooLarge
    case unsupportedKey
    case unhandledCriticalExtension
    case notYetValid(unixSeconds: Int64, notBefore: Int64)
    case expired(unixSeconds: Int64, notAfter: Int64)
    /// No path leads to a trusted authority. The hint explains why an authority with the issuer's name does not fit.
    case unknownAuthority(hint: String?)
    /// An intermediate certificate has no basic constraints.
    case notAnAuthority
    case pathTooLong
    case tooManySignatures
    case tooManyConstraints
    case incompatibleKeyUsage
    case invalidPolicies
    /// The name constraints of an authority forbid a name.
    case forbiddenName(type: String, name: String)
    case wrongHost(String, valid: [String])
    case wrongAddress(String, valid: [String])
    /// The certificate has none of the allowed common names or hosts.
    case notAllowed
    /// A serial number of 32 bytes or more is replaced by its SHA-256.
    case revoked(serial: Bytes)
    case unusableRevocationList(reason: String)

    package var description: String {
        switch self {
        case .noCertificate: "tls: client didn't provide a certificate"
        case .malformed(let error): "tls: failed to parse certificate: \(error)"
        case .tooManyCertificates: "tls: more than \(CertificateMessage.maxCount) certificates"
        case .keyTooLarge: "tls: certificate contains an RSA key larger than \(CertificatePolicy.maxRSABitCount) bits"
        case .unsupportedKey: "tls: certificate contains an unsupported type of public key"
        case .unhandledCriticalExtension: "x509: unhandled critical extension"
        case .notYetValid(let now, let start): Self.invalidTime(now, "before", start)
        case .expired(let now, let end): Self.invalidTime(now, "after", end)
        case .unknownAuthority(let hint):
            "x509: certificate signed by unknown authority" + (hint.map { " (possibly because of \($0))" } ?? "")
        case .notAnAuthority: "x509: certificate is not authorized to sign other certificates"
        case .pathTooLong: "x509: too many intermediates for path length constraint"
        case .tooManySignatures: "x509: signature check attempts limit reached while verifying certificate chain"
        case .tooManyConstraints: "x509: too many name constraints to check"
        case .incompatibleKeyUsage: "x509: certificate specifies an incompatible key usage"
        case .invalidPolicies: "x509: no valid chains built: invalid policies"
        case .forbiddenName(let type, let name):
            "x509: a root or intermediate certificate is not authorized to sign for this name: \(type) \"\(name)\""
        case .wrongHost(let host, []): "x509: certificate is not valid for any names, but wanted to match \(host)"
        case .wrongAddress(let address, []):
            "x509: cannot validate certificate for \(address) because it doesn't contain any IP SANs"
        case .wrongHost(let host, let valid), .wrongAddress(let host, let valid):
            valid.count < 100
                ? "x509: certificate is valid for \(valid.joined(separator: ", ")), not \(host)"
                : "x509: certificate is valid for \(valid.count) names, but none matched \(host)"
        // etcd uses this text also for the certificate of a server.
        case .notAllowed: "client certificate authentication failed"
        case .revoked(let serial):
            "transport: certificate serial "
                + serial.map { String($0 >> 4, radix: 16) + String($0 & 15, radix: 16) }.joined() + " revoked"
        case .unusableRevocationList(let reason): reason
        }
    }

    private static func invalidTime(_ now: Int64, _ relation: String, _ limit: Int64) -> String {
        "x509: certificate has expired or is not yet valid: "
            + "current time \(CalendarTime.text(now)) is \(relation) \(CalendarTime.text(limit))"
    }
}

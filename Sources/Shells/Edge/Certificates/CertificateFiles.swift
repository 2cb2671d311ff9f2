/// Files and rules for the TLS connections of a server: those of its clients (`--cert-file` and others), or those
/// between members (`--peer-cert-file` and others), which the server also opens itself. Empty paths are not set.
package struct CertificateFiles: Hashable, Sendable, CustomStringConvertible {
    /// The server's certificate, followed by those of intermediate authorities.
    package var certificate = ""
    package var key = ""
    /// The certificate for connections to other members; empty to use `certificate` and `key`.
    package var clientCertificate = ""
    package var clientKey = ""
    /// Authorities of the other side's certificates. As in etcd, clients must present a certificate if the path is set
    /// (etcd v3.6 `client/pkg/transport/listener.go`, `ServerConfig`).
    package var authorities = ""
    package var requiresClientCertificate = false
    /// Revoked certificates, in PEM or DER format.
    package var revocations = ""
    /// Host names and IP addresses of which a certificate must contain at least one; empty for no restriction.
    package var allowedHosts: [String] = []
    /// Permitted common names; empty for no restriction.
    package var allowedCommonNames: [String] = []
    /// Whether the host names and IP addresses in a client's certificate must include its own address.
    package var checksClientAddress = false
    /// A DNS domain for which the certificates of servers can be valid instead of their own name; empty for none.
    package var discoveryDomain = ""
    /// Whether connections to servers accept any certificate.
    package var trustsAllServers = false
    package var protocols = TLSProtocols()
    /// The certificate to create if the files do not exist; nil if they must exist.
    package var selfSigned: SelfSignedCertificate?

    package init() {}

    /// Whether neither a certificate nor a key is configured.
    package var isEmpty: Bool { certificate.isEmpty && key.isEmpty }

    /// The paths in the format of etcd's log (etcd v3.6 `TLSInfo.String`).
    package var description: String {
        "cert = \(certificate), key = \(key), client-cert=\(clientCertificate), client-key=\(clientKey), "
            + "trusted-ca = \(authorities), client-cert-auth = \(requiresClientCertificate), crl-file = \(revocations)"
    }
}

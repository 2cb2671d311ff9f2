package import X509

/// The reason why certificates cannot be used. Texts are those of etcd and Go, where etcd reports the error.
package enum CertificateError: Error, Equatable, Sendable, CustomStringConvertible {
    /// Only one of certificate and key is configured.
    case incompletePair(key: String, certificate: String)
    /// Only one of the two files for connections to other members is configured.
    case incompleteClientPair(key: String, certificate: String)
    case unreadable(String)
    /// A file contains no certificate in PEM format.
    case noCertificate
    case malformedCertificate(MalformedCertificate)
    /// A file contains no key in PEM format.
    case noKey
    case malformedKey
    case mismatch
    /// A changed file of authorities contains no certificate.
    case noAuthorities(path: String)
    /// A changed file of authorities ends within a certificate.
    case truncated(path: String)
    /// A changed revocation list is missing or malformed.
    case unusableRevocations(reason: String)

    package var description: String {
        switch self {
        case .incompletePair(let key, let certificate):
            "KeyFile and CertFile must both be present[key: \(key), cert: \(certificate)]"
        case .incompleteClientPair(let key, let certificate):
            "ClientKeyFile and ClientCertFile must both be present or both absent: key: \(key), cert: \(certificate)]"
        case .unreadable(let reason): reason
        case .noCertificate: "tls: failed to find any PEM data in certificate input"
        case .malformedCertificate(let error): "\(error)"
        case .noKey: "tls: failed to find any PEM data in key input"
        case .malformedKey: "tls: failed to parse private key"
        case .mismatch: "tls: private key does not match public key"
        case .noAuthorities(let path): "\(path) contains no certificate of an authority"
        case .truncated(let path): "\(path) ends within a certificate"
        case .unusableRevocations(let reason): reason
        }
    }
}

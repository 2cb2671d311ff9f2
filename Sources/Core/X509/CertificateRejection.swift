package import Primitives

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

internal import Platform
package import Primitives

/// The check that a member connects from an address in its certificate (etcd v3.6 `client/pkg/transport/listener_tls.go`,
/// `checkCertSAN`). A certificate without host names and addresses is valid everywhere.
package enum ClientAddress {
    private struct Claim: Hashable {
        let address: String
        let hosts: [String]
    }

    /// A stranger can present a member's public certificate, because this check precedes the proof of its key.
    private static let lookups = SharedLookups<Claim, String?>(maxKeyCount: 64, maxWaiterCount: 64)

    /// Checks a client, on another thread if this requires a lookup.
    ///
    /// - Parameters:
    ///   - certificate: The client's certificate in DER format.
    ///   - address: The client's IP address.
    ///   - completion: Receives the reason if the client is rejected, and nil otherwise.
    package static func check(
        _ certificate: Bytes, from address: String, completion: @escaping @Sendable (String?) -> Void
    ) {
        guard let certificate = X509Certificate(der: certificate) else {
            return completion("x509: malformed certificate")
        }
        let (hosts, hasAddresses) = certificate.alternativeNames
        // An IPv6 socket reports the addresses of IPv4 clients in this format.
        let address = address.hasPrefix("::ffff:") ? String(address.dropFirst("::ffff:".count)) : address
        if !hasAddresses && hosts.isEmpty || hasAddresses && certificate.isValid(host: address) {
            return completion(nil)
        }
        if hosts.isEmpty { return completion("x509: certificate is not valid for \(address)") }
        lookups.run(Claim(address: address, hosts: hosts)) {
            rejection(of: address, hosts: hosts)
        } completion: { reason in
            completion(reason ?? "tls: too many lookups to check \"\(address)\"")
        }
    }

    /// Returns the reason if an address belongs to none of the hosts. Blocks during the lookups.
    private static func rejection(of address: String, hosts: [String]) -> String? {
        if let name = NameResolver.name(of: address), hosts.contains(where: { matches(name, $0) }) { return nil }
        if hosts.contains(where: { NameResolver.host($0, hasAddress: address) }) { return nil }
        let names = hosts.map { "\"\($0)\"" }.joined(separator: " ")
        return "tls: \"\(address)\" does not match any of DNSNames [\(names)]"
    }

    private static func matches(_ name: String, _ pattern: String) -> Bool {
        pattern.hasPrefix("*.") ? name.hasSuffix(pattern.dropFirst()) : name == pattern
    }
}

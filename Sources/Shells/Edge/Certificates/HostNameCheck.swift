internal import Platform
internal import Primitives

/// The check that a member connects from an address of a host name in its certificate (etcd v3.6
/// `client/pkg/transport/listener_tls.go`, `isHostInDNS`).
package enum HostNameCheck {
    private struct Claim: Hashable {
        let address: String
        let hosts: [String]
    }

    /// Each lookup needs a thread, so their number is limited. All connections with which a peer forwards requests can
    /// wait for one.
    private static let lookups = SharedLookups<Claim, String?>(maxThreadCount: 64, maxWaiterCount: 1024)

    /// Checks a client on another thread.
    ///
    /// - Parameters:
    ///   - address: The client's IP address.
    ///   - hosts: The `hostsToResolve` of the client's identity.
    ///   - completion: Receives the reason if the client is rejected, and nil otherwise.
    package static func run(address: String, hosts: [String], completion: @escaping @Sendable (String?) -> Void) {
        // An IPv6 socket reports IPv4 clients with mapped addresses.
        let address = IPAddress(address)?.description ?? address
        lookups.run(Claim(address: address, hosts: hosts)) {
            rejection(of: address, hosts: hosts)
        } completion: { reason in
            completion(reason ?? "tls: too many lookups to check \"\(address)\"")
        }
    }

    /// Returns the reason if an address belongs to none of the hosts. Blocks during the lookups.
    private static func rejection(of address: String, hosts: [String]) -> String? {
        let names = NameResolver.names(of: address)
        if hosts.contains(where: { host in names.contains { matches($0, host) } }) { return nil }
        if hosts.contains(where: { !$0.hasPrefix("*.") && NameResolver.host($0, hasAddress: address) }) { return nil }
        let list = hosts.map { "\"\(PercentEncoding.printable(Bytes(text: $0)))\"" }.joined(separator: " ")
        return "tls: \"\(address)\" does not match any of DNSNames [\(list)]"
    }

    /// Compares as etcd does here: the case matters, and a wildcard matches any number of labels.
    private static func matches(_ name: String, _ pattern: String) -> Bool {
        pattern.hasPrefix("*.") ? name.hasSuffix(pattern.dropFirst()) : name == pattern
    }
}

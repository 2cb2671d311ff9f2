package import Primitives

/// The connections of a resolver to its name servers.
package protocol NameTransport {
    /// Returns an unpredictable number.
    func randomNumber() -> UInt32
    /// Performs the exchanges of all queries concurrently, until the queries are complete.
    func complete(_ queries: inout [Query], timeoutSeconds: Int)
}

/// Looks up names at recursive name servers, with the rules of the resolver in etcd's releases (Go 1.26
/// `net/dnsclient_unix.go`).
///
/// The C library and c-ares fail where Go continues with another server or search domain. The former also has no
/// timeout for TCP.
package struct StubResolver {
    private let settings: ResolverSettings
    private let transport: any NameTransport

    package init(_ settings: ResolverSettings, transport: any NameTransport) {
        self.settings = settings
        self.transport = transport
    }

    /// Returns the addresses of a host, with 4 or 16 bytes. There is at least one.
    package func addresses(of host: String) throws(LookupError) -> [Bytes] {
        try search(host, settings.requestsIPv6 ? [.ipv4Address, .ipv6Address] : [.ipv4Address]).compactMap {
            if case .address(let address) = $0 { address } else { nil }
        }
    }

    /// Returns the SRV records of a service, in the order in which they should be tried. There is at least one.
    package func services(_ name: String) throws(LookupError) -> [ServiceRecord] {
        let records = try search(name, [.service]).compactMap {
            if case .service(let found) = $0 { found } else { nil }
        }
        return records.sorted { $0.precedes($1) }
    }

    /// Returns the names in the PTR records of an address; none after a failure.
    package func names(of address: Bytes) -> [String] {
        guard let name = DomainName(reverseOf: address), case .found(let records) = results(name, [.pointer])[0] else {
            return []
        }
        return records.compactMap { if case .pointer(let name) = $0 { name } else { nil } }
    }

    /// Returns the records of the first candidate that has any.
    private func search(_ name: String, _ types: [RecordType]) throws(LookupError) -> [Record] {
        var error = LookupError(name, .noSuchHost)
        guard DomainName.isHostName(name) else { throw error }
        for candidate in settings.candidates(for: name) {
            var records: [Record] = []
            for result in results(candidate, types) {
                switch result {
                case .found(let found): records += found
                // A failed server explains more than a name that is missing in another domain.
                case .failed(let server, let reason) where error.reason == .noSuchHost:
                    error = LookupError(name, server: server, reason)
                case .failed: break
                case .exchanging: unreachable("the transport completes all queries")
                }
            }
            if !records.isEmpty { return records }
        }
        throw error
    }

    private func results(_ name: DomainName, _ types: [RecordType]) -> [Query.State] {
        (settings.sendsSingleRequests ? types.map { [$0] } : [types]).flatMap { types in
            var queries = types.map { Query(name, $0, settings, random: transport.randomNumber()) }
            transport.complete(&queries, timeoutSeconds: settings.timeoutSeconds)
            return queries.map(\.state)
        }
    }
}

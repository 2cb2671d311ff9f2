internal import Primitives

/// The names that an authority may certify (RFC 5280, 4.2.1.10), with the rules of Go 1.26
/// (`crypto/x509/constraints.go`). They restrict only alternative names, never the subject.
struct NameConstraints {
    /// The permitted or the excluded names. Domains have lower-case letters.
    private struct Subtrees {
        var hosts: [ByteSlice] = []
        /// Addresses, each followed by its mask.
        var networks: [ByteSlice] = []
        var mailboxes: [NameSyntax.Mailbox] = []
        var emailDomains: [ByteSlice] = []
        var uriDomains: [ByteSlice] = []
        var hasUnknownTypes = false
        var count = 0

        /// Reads an optional list.
        init?(_ reader: inout DERReader, _ tag: DERTag) {
            guard reader.isAt(tag) else { return }
            guard let subtrees = reader.list(tag, { $0.nested() }) else { return nil }
            count = subtrees.count
            for var subtree in subtrees {
                guard let (type, name, _) = subtree.any(), add(name, type) else { return nil }
            }
        }

        /// Adds a constraint. Returns false if it is malformed.
        private mutating func add(_ name: ByteSlice, _ type: DERTag) -> Bool {
            switch type {
            case .addressName:
                networks.append(name)
                let mask = name.suffix(name.count / 2).drop { $0 == 0xFF }
                let boundary = mask.first ?? 0
                return (name.count == 8 || name.count == 32) && mask.dropFirst().allSatisfy { $0 == 0 }
                    && boundary.nonzeroBitCount + boundary.trailingZeroBitCount == 8
            case .emailName where name.contains(UInt8(ascii: "@")):
                guard name.isASCII, let mailbox = NameSyntax.mailbox(name) else { return false }
                mailboxes.append(mailbox)
                return true
            case .emailName: emailDomains.append(name.lowercased)
            case .hostName: hosts.append(name.lowercased)
            case .uriName:
                guard IPAddress(text: name) == nil else { return false }
                uriDomains.append(name.lowercased)
            default:
                hasUnknownTypes = true
                return true
            }
            return NameSyntax.isDomainConstraint(name)
        }
    }

    private let permitted: Subtrees
    private let excluded: Subtrees

    init?(_ reader: inout DERReader) {
        guard var fields = reader.nested(), reader.isEmpty, let permitted = Subtrees(&fields, .constructed(0)),
            let excluded = Subtrees(&fields, .constructed(1)), fields.isEmpty, permitted.count + excluded.count > 0
        else { return nil }
        self.permitted = permitted
        self.excluded = excluded
    }

    /// True if a constraint has a type that Go does not enforce, such as a directory name.
    var hasUnknownTypes: Bool { permitted.hasUnknownTypes || excluded.hasUnknownTypes }

    var count: Int { permitted.count + excluded.count }

    /// Checks the names of a certificate below the authority. Malformed host names and email addresses are rejected
    /// even if no constraint has their type.
    func check(_ names: AlternativeNames) throws(CertificateRejection) {
        for address in names.addresses {
            let isPermitted =
                permitted.networks.isEmpty || permitted.networks.contains { Self.network($0, has: address) }
            guard isPermitted, !excluded.networks.contains(where: { Self.network($0, has: address) }) else {
                throw .forbiddenName(type: "IP address", name: IPAddress(bytes: address)?.description ?? "")
            }
        }
        for host in names.hosts where !(NameSyntax.isDomain(host) && permits(host.lowercased, \.hosts)) {
            throw .forbiddenName(type: "DNS name", name: host.printable)
        }
        for host in names.uriHosts where !permits(uriHost: host) {
            throw .forbiddenName(type: "URI host", name: host.printable)
        }
        for email in names.emails where !permits(email: email) {
            throw .forbiddenName(type: "email address", name: email.printable)
        }
    }

    private func permits(uriHost: ByteSlice) -> Bool {
        // etcd 3.6.14 then also accepts URIs without a domain, such as `urn:uuid:...`; 3.7.1 (Go 1.26) rejects them.
        if permitted.uriDomains.isEmpty, excluded.uriDomains.isEmpty { return true }
        let host = uriHost.prefix { $0 != .colon }
        guard !uriHost.isEmpty, uriHost.count(where: { $0 == .colon }) <= 1, IPAddress(text: host) == nil else {
            return false
        }
        return NameSyntax.isDomain(host) && permits(host.lowercased, \.uriDomains)
    }

    private func permits(email: ByteSlice) -> Bool {
        guard let mailbox = NameSyntax.mailbox(email) else { return false }
        let isPermitted =
            permitted.mailboxes.isEmpty && permitted.emailDomains.isEmpty || permitted.mailboxes.contains(mailbox)
            || permitted.emailDomains.contains { Self.domain($0, has: mailbox.domain) }
        return isPermitted && !excluded.mailboxes.contains(mailbox)
            && !excluded.emailDomains.contains { Self.domain($0, overlaps: mailbox.domain) }
    }

    private func permits(_ name: ByteSlice, _ domains: (Subtrees) -> [ByteSlice]) -> Bool {
        let isPermitted = domains(permitted).isEmpty || domains(permitted).contains { Self.domain($0, has: name) }
        return isPermitted && !domains(excluded).contains { Self.domain($0, overlaps: name) }
    }

    /// Returns true if a name is the domain or below it. A leading dot excludes the domain itself.
    private static func domain(_ domain: ByteSlice, has name: ByteSlice) -> Bool {
        guard name.suffix(domain.count) == domain else { return false }
        return domain.isEmpty || domain.first == .dot || name.dropLast(domain.count).last ?? .dot == .dot
    }

    /// Returns true if the domain has a name, or if the name is a wildcard that matches the domain.
    private static func domain(_ domain: ByteSlice, overlaps name: ByteSlice) -> Bool {
        if Self.domain(domain, has: name) { return true }
        guard name.first == .asterisk, let dot = name.firstIndex(of: .dot) else { return false }
        return domain.drop { $0 != .dot } == name[dot...]
    }

    /// Returns true if a network has an address. IPv4-mapped addresses belong only to IPv4-mapped networks.
    private static func network(_ network: ByteSlice, has address: ByteSlice) -> Bool {
        let (base, mask) = (network.prefix(address.count), network.suffix(address.count))
        return network.count == 2 * address.count
            && zip(zip(base, address), mask).allSatisfy { ($0.0 ^ $0.1) & $1 == 0 }
            && IPAddress(bytes: base)?.bytes.count == IPAddress(bytes: address)?.bytes.count
    }
}

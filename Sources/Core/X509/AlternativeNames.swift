internal import Primitives

/// The subject's alternative names (RFC 5280, 4.2.1.6). Go ignores the other types of names.
struct AlternativeNames {
    /// The value of the extension; empty if the certificate has no such extension.
    private(set) var encoding: ByteSlice = []
    private(set) var hosts: [ByteSlice] = []
    /// IP addresses of 4 or 16 bytes.
    private(set) var addresses: [ByteSlice] = []
    private(set) var emails: [ByteSlice] = []
    /// The host and port of each URI; empty for a URI without a host.
    private(set) var uriHosts: [ByteSlice] = []

    init() {}

    init?(_ reader: inout DERReader) {
        encoding = reader.rest
        guard let names = reader.list(.sequence, { $0.any() }) else { return nil }
        for (tag, name, _) in names {
            switch tag {
            case .hostName where name.isASCII: hosts.append(name)
            case .emailName where name.isASCII: emails.append(name)
            case .addressName where name.count == 4 || name.count == 16: addresses.append(name)
            case .uriName where name.isASCII:
                guard let host = NameSyntax.hostAndPort(ofURI: name) else { return nil }
                uriHosts.append(host)
            case .hostName, .emailName, .addressName, .uriName: return nil
            default: break
            }
        }
    }

    var count: Int { hosts.count + addresses.count + emails.count + uriHosts.count }

    /// Returns true if the names include a host name or an IP address, which can have brackets (Go 1.26
    /// `crypto/x509/verify.go`, `VerifyHostname`). The common name never counts.
    func includes(_ host: String) -> Bool {
        if let address = Self.address(host) { return addresses.contains { IPAddress(bytes: $0) == address } }
        let name = ByteSlice(host.utf8).lowercased
        if name.isEmpty || name == [.dot] { return false }
        // A final dot and wildcards are recognized only in well-formed names.
        let relative = name.last == .dot ? name.dropLast() : name
        var patterns = [name]
        if NameSyntax.isHost(relative) {
            patterns.append(relative)
            if let dot = relative.firstIndex(of: .dot) { patterns.append([.asterisk] + relative[dot...]) }
        }
        return hosts.contains { patterns.contains($0.lowercased) }
    }

    /// Returns the rejection of a host that the names do not include.
    func mismatch(_ host: String) -> CertificateRejection {
        guard let address = Self.address(host) else { return .wrongHost(host, valid: hosts.map(\.printable)) }
        return .wrongAddress("\(address)", valid: addresses.compactMap { IPAddress(bytes: $0)?.description })
    }

    private static func address(_ host: String) -> IPAddress? {
        let text = ByteSlice(host.utf8)
        let hasBrackets = text.first == UInt8(ascii: "[") && text.last == UInt8(ascii: "]")
        return IPAddress(text: hasBrackets ? text.dropFirst().dropLast() : text)
    }
}

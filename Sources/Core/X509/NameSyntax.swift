internal import Primitives

/// The syntax of the names in certificates, as lenient as Go 1.26 (`crypto/x509/parser.go`, `verify.go`, `net/url`).
enum NameSyntax {
    /// An email address without quotes and escapes. The domain has lower-case letters.
    struct Mailbox: Equatable {
        let local: Bytes
        let domain: ByteSlice
    }

    /// Returns true if a name is empty, or consists of labels of visible ASCII characters.
    static func isDomain(_ name: ByteSlice) -> Bool {
        name.isEmpty || name.allSatisfy { $0 > 32 && $0 < 127 } && !labels(name).contains { $0.isEmpty }
    }

    /// Returns true if a name is a domain, which can have a leading dot.
    static func isDomainConstraint(_ name: ByteSlice) -> Bool {
        isDomain(name.count > 1 && name.first == .dot ? name.dropFirst() : name)
    }

    /// Returns true if a name has only labels of letters, digits, underscores and hyphens that do not start them.
    static func isHost(_ name: ByteSlice) -> Bool {
        labels(name).allSatisfy { label in
            !label.isEmpty && label.first != UInt8(ascii: "-") && label.allSatisfy { $0.isAlphanumeric(or: "-_") }
        }
    }

    private static func labels(_ name: ByteSlice) -> [ByteSlice] {
        name.split(separator: .dot, omittingEmptySubsequences: false)
    }

    // MARK: Email addresses

    /// Parses an email address (RFC 2821, 4.1.2).
    static func mailbox(_ text: ByteSlice) -> Mailbox? {
        var rest = text
        let local = rest.first == UInt8(ascii: "\"") ? quotedString(&rest) : dotString(&rest)
        guard let local, rest.popFirst() == UInt8(ascii: "@"), isDomain(rest) else { return nil }
        return Mailbox(local: local, domain: rest.lowercased)
    }

    private static func quotedString(_ rest: inout ByteSlice) -> Bytes? {
        rest = rest.dropFirst()
        var contents: Bytes = []
        while let byte = rest.popFirst() {
            if byte == UInt8(ascii: "\"") { return contents }
            guard byte != UInt8(ascii: "\t"), let character = byte == UInt8(ascii: "\\") ? rest.popFirst() : byte,
                !"\0\n\r".utf8.contains(character)
            else { return nil }
            contents.append(character)
        }
        return nil
    }

    private static func dotString(_ rest: inout ByteSlice) -> Bytes? {
        var contents: Bytes = []
        while let byte = rest.first, byte.isAlphanumeric(or: "\\.!#$%&'*+-/=?^_`{|}~") {
            rest = rest.dropFirst()
            guard let character = byte == UInt8(ascii: "\\") ? rest.popFirst() : byte else { return nil }
            contents.append(character)
        }
        return labels(contents[...]).contains { $0.isEmpty } ? nil : contents
    }

    // MARK: URIs

    /// Returns the host of a URI with its port (RFC 3986); empty if there is none, and nil if the URI is malformed.
    static func hostAndPort(ofURI text: ByteSlice) -> ByteSlice? {
        let reference = text.prefix { $0 != UInt8(ascii: "#") }
        guard hasValidEscapes(text[reference.endIndex...]), reference.allSatisfy({ $0 >= 32 && $0 < 127 }) else {
            return nil
        }
        var rest = reference.prefix { $0 != UInt8(ascii: "?") }
        let firstSegment = rest.prefix { $0 != UInt8(ascii: "/") }
        if let colon = firstSegment.firstIndex(of: .colon) {
            guard rest.first?.isLetter == true, rest[..<colon].allSatisfy({ $0.isAlphanumeric(or: "+-.") }) else {
                return nil
            }
            rest = rest[(colon + 1)...]
            // The rest of a URI such as `urn:a:b` has no structure.
            if rest.first != UInt8(ascii: "/") { return [] }
        }
        guard hasValidEscapes(rest) else { return nil }
        guard rest.starts(with: "//".utf8) else { return [] }
        let authority = rest.dropFirst(2).prefix { $0 != UInt8(ascii: "/") }
        let hostStart = authority.lastIndex(of: UInt8(ascii: "@")).map { $0 + 1 } ?? authority.startIndex
        guard authority[..<hostStart].allSatisfy({ $0.isAlphanumeric(or: "-._:~!$&'()*+,;=%@") }) else { return nil }
        return isHostAndPort(authority[hostStart...]) ? authority[hostStart...] : nil
    }

    private static func isHostAndPort(_ text: ByteSlice) -> Bool {
        guard isDomain(text), text.allSatisfy({ $0.isAlphanumeric(or: "-._~!$&'()*+,;=:[]<>\"%") }),
            !text.dropFirst().contains(UInt8(ascii: "[")),
            text.indices.allSatisfy({ text[$0] != UInt8(ascii: "%") || text[$0...].starts(with: "%25".utf8) })
        else { return false }
        var portStart = text.lastIndex(of: .colon) ?? text.endIndex
        if text.first == UInt8(ascii: "[") {
            guard let end = text.lastIndex(of: UInt8(ascii: "]")) else { return false }
            let address = text[..<end].dropFirst().prefix { $0 != UInt8(ascii: "%") }
            guard address.contains(.colon), IPAddress(text: address) != nil else { return false }
            portStart = end + 1
        }
        let port = text[portStart...]
        return port.isEmpty || port.first == .colon && port.dropFirst().allSatisfy(\.isDigit)
    }

    private static func hasValidEscapes(_ text: ByteSlice) -> Bool {
        text.indices.allSatisfy {
            text[$0] != UInt8(ascii: "%") || text[($0 + 1)...].prefix(2).count(where: \.isHexadecimalDigit) == 2
        }
    }
}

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

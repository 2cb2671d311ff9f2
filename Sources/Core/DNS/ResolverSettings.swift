package import Primitives

/// The contents of resolv.conf(5), with the defaults of Go 1.26 (`net/dnsconfig_unix.go`).
package struct ResolverSettings: Equatable, Sendable {
    private static let maxServerCount = 3

    /// The addresses of the name servers. There is at least one.
    package private(set) var servers: [String] = []
    private(set) var searchDomains: [String] = []
    /// Number of dots from which on a name is tried before the search list.
    private(set) var dotCount = 1
    /// Timeout in seconds of one exchange with one server.
    private(set) var timeoutSeconds = 5
    /// Number of times that each server is tried.
    package private(set) var attemptCount = 2
    private(set) var rotates = false
    private(set) var usesTCP = false
    /// Whether the request for IPv6 addresses waits for the result of that for IPv4 addresses.
    private(set) var sendsSingleRequests = false
    private(set) var requestsIPv6 = true
    /// Whether requests permit responses of more than 512 bytes over UDP (RFC 6891). Firewalls often block TCP.
    private(set) var usesEDNS = true

    /// - Parameters:
    ///   - hostName: The name of this machine, whose domain is the default search list.
    ///   - environment: The variables of the process. Distributions build etcd with the C library, which reads
    ///     `LOCALDOMAIN` and `RES_OPTIONS`.
    ///   - isAddress: Returns whether a text is a numeric address.
    package init(_ file: Bytes, hostName: String, environment: [String: String], isAddress: (String) -> Bool) {
        let overrides = [("search", "LOCALDOMAIN"), ("options", "RES_OPTIONS")].compactMap { keyword, variable in
            environment[variable].map { "\n\(keyword) \($0)" }
        }
        // Only a whole line can be a comment, and then has an unknown keyword.
        for words in SystemFile.lines(file + overrides.joined().utf8, hasComments: false) {
            let values = words.dropFirst()
            switch words[0] {
            case "nameserver": servers += values.prefix(1).filter(isAddress)
            case "domain" where !values.isEmpty: searchDomains = [words[1]]
            case "search": searchDomains = values.filter { $0 != "." }
            case "options": for option in values { read(option) }
            default: break
            }
        }
        servers = servers.isEmpty ? ["127.0.0.1", "::1"] : Array(servers.prefix(Self.maxServerCount))
        if searchDomains.isEmpty {
            searchDomains = hostName.split(separator: ".", maxSplits: 1).dropFirst().map(String.init)
        }
        let debugSettings = environment["GODEBUG"]?.split(separator: ",") ?? []
        usesEDNS = debugSettings.last { $0.hasPrefix("netedns0=") } != "netedns0=0"
    }

    /// Reads an option. The upper limits are those of the C library.
    private mutating func read(_ option: String) {
        let name = option.firstIndex(of: ":").map { option[...$0] } ?? option[...]
        func number(in range: ClosedRange<Int>) -> Int {
            let digits = option.dropFirst(name.count).prefix { ("0"..."9").contains($0) }
            return max(range.lowerBound, min(range.upperBound, Int(digits) ?? (digits.isEmpty ? 0 : .max)))
        }
        switch name {
        case "ndots:": dotCount = number(in: 0...15)
        case "timeout:": timeoutSeconds = number(in: 1...30)
        case "attempts:": attemptCount = number(in: 1...5)
        case "rotate": rotates = true
        case "use-vc", "usevc", "tcp": usesTCP = true
        case "single-request", "single-request-reopen": sendsSingleRequests = true
        case "no-aaaa": requestsIPv6 = false
        default: break
        }
    }

    /// Returns the absolute names that a name can denote, in the order in which they are tried.
    func candidates(for name: String) -> [DomainName] {
        let expanded = name.hasSuffix(".") ? [] : searchDomains.map { "\(name).\($0)" }
        let isQualified = name.count { $0 == "." } >= dotCount
        return (isQualified ? [name] + expanded : expanded + [name]).compactMap { DomainName($0) }
    }
}

/// The sources of host names in nsswitch.conf(5). Like etcd's releases, it ignores their actions (Go 1.26
/// `net/conf.go`).
package struct HostSources: Equatable, Sendable {
    /// A source that needs no module of the C library.
    package enum Source: String, Sendable {
        case files, dns
    }

    /// The sources in the order in which they are tried. There is at least one.
    package private(set) var order: [Source] = []
    /// The other sources, such as `myhostname`. Distributions build etcd with the C library, which loads them.
    package let modules: [String]

    package init(_ file: Bytes) {
        let (colon, open, close) = (UInt8(ascii: ":"), UInt8(ascii: "["), UInt8(ascii: "]"))
        let spaced = file.flatMap { byte -> Bytes in [colon, open, close].contains(byte) ? [0x20, byte, 0x20] : [byte] }
        var names: [String] = []
        for words in SystemFile.lines(spaced) where words.starts(with: ["hosts", ":"]) {
            names += words.dropFirst(2).split(separator: "]").flatMap { $0.prefix { $0 != "[" } }
        }
        modules = names.filter { Source(rawValue: $0) == nil }
        // A module such as `resolve` replaces the source `dns`.
        let substitute: Source? = names.contains(Source.dns.rawValue) ? nil : .dns
        for name in names {
            if let source = Source(rawValue: name) ?? substitute, !order.contains(source) { order.append(source) }
        }
        if order.isEmpty { order = [.files, .dns] }
    }
}

/// The syntax of resolv.conf, nsswitch.conf and /etc/hosts.
package enum SystemFile {
    /// Returns the words of each line that has any.
    ///
    /// - Parameters:
    ///   - hasComments: Whether `#` ends the words of a line.
    ///   - isWanted: Selects a line by one of its words. Block lists in /etc/hosts have 200,000 lines, so only the
    ///     selected ones become strings.
    package static func lines(
        _ file: Bytes, hasComments: Bool = true, withWord isWanted: (ArraySlice<UInt8>) -> Bool = { _ in true }
    ) -> [[String]] {
        file.split(separator: UInt8(ascii: "\n")).compactMap { line in
            let words = line.prefix { !hasComments || $0 != UInt8(ascii: "#") }.split { $0 <= UInt8(ascii: " ") }
            return words.contains(where: isWanted) ? words.map { Bytes($0).text } : nil
        }
    }
}

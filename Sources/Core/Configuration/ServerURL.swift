internal import HTTPMessages

/// A URL on which a member listens or which it advertises (etcd v3.6 `client/pkg/types/urls.go`): `http://host:port`
/// or `unix://path`; with TLS, `https://host:port` or `unixs://path`.
public struct ServerURL: Hashable, Sendable {
    /// The protocol. `https` and `unixs` use TLS.
    package enum Scheme: String, Sendable {
        case http
        case https
        case unix
        case unixs
    }

    /// The URL as it was given, with the scheme in lowercase.
    public let text: String
    package let scheme: Scheme
    /// Host without brackets, or the path of a Unix socket.
    package let host: String
    /// Digits of the port, which can exceed the range of ports; empty for a Unix socket.
    package let port: String

    package var isSocketPath: Bool { scheme == .unix || scheme == .unixs }
    package var isSecure: Bool { scheme == .https || scheme == .unixs }

    /// Parses comma-separated URLs. Like etcd, it removes duplicates and sorts the URLs by text.
    package static func list(_ text: String) throws(ConfigurationError) -> [ServerURL] {
        var urls: Set<ServerURL> = []
        for part in GoText.split(text) { urls.insert(try ServerURL(part.trimmingSpaces())) }
        return urls.sorted { $0.text < $1.text }
    }

    /// Parses a URL. The errors are those of etcd and of Go's `url.Parse`.
    public init(_ text: String) throws(ConfigurationError) {
        let (name, rest) = try Self.splitScheme(text)
        guard let scheme = Scheme(rawValue: name) else {
            throw ConfigurationError("URL scheme must be http, https, unix, or unixs: \(text)")
        }
        self.text = "\(name):\(rest)"
        self.scheme = scheme
        let hasAuthority = rest.hasPrefix("//")
        let body = (hasAuthority ? rest.dropFirst(2) : rest).prefix { $0 != "?" && $0 != "#" }
        let authority = hasAuthority ? body.prefix { $0 != "/" } : ""
        if authority.contains(" ") {
            throw ConfigurationError("parse \(GoText.quoted(text)): invalid character \" \" in host name")
        }
        if scheme == .unix || scheme == .unixs {
            guard let path = HTTPEndpoint.socketPath(body) else {
                throw ConfigurationError("parse \(GoText.quoted(text)): invalid URL escape")
            }
            host = path
            port = ""
            return
        }
        (host, port) = try Self.splitPort(
            authority.split(separator: "@", omittingEmptySubsequences: false).last ?? "", of: text)
        guard body.count == authority.count else { throw ConfigurationError("URL must not contain a path: \(text)") }
    }

    private static func splitScheme(_ text: String) throws(ConfigurationError) -> (String, Substring) {
        guard let colon = text.firstIndex(of: ":") else { return ("", text[...]) }
        let name = text[..<colon]
        if name.isEmpty { throw ConfigurationError("parse \(GoText.quoted(text)): missing protocol scheme") }
        let isScheme = name.allSatisfy { $0.isASCII && ($0.isLetter || $0.isNumber || "+-.".contains($0)) }
        if isScheme, let first = name.first, first.isLetter {
            return (name.lowercased(), text[text.index(after: colon)...])
        }
        if name.contains("/") { return ("", text[...]) }
        throw ConfigurationError("parse \(GoText.quoted(text)): first path segment in URL cannot contain colon")
    }

    private static func malformedAddress(_ text: String) -> ConfigurationError {
        ConfigurationError("URL address does not have the form \"host:port\": \(text)")
    }

    private static func splitPort(_ authority: Substring, of text: String) throws(ConfigurationError) -> (
        String, String
    ) {
        var host = authority
        var port: Substring?
        if authority.hasPrefix("[") {
            guard let end = authority.lastIndex(of: "]") else {
                throw ConfigurationError("parse \(GoText.quoted(text)): missing ']' in host")
            }
            host = authority[authority.index(after: authority.startIndex)..<end]
            let rest = authority[authority.index(after: end)...]
            if rest.first == ":" { port = rest.dropFirst() }
        } else if let colon = authority.lastIndex(of: ":") {
            host = authority[..<colon]
            port = authority[authority.index(after: colon)...]
            if host.contains(":") { throw malformedAddress(text) }
        }
        guard let port else { throw malformedAddress(text) }
        guard port.allSatisfy({ $0.isASCII && $0.isNumber }) else {
            throw ConfigurationError(
                "parse \(GoText.quoted(text)): invalid port \(GoText.quoted(":\(port)")) after host")
        }
        return (String(host), String(port))
    }

    private init(scheme: Scheme, host: String, port: String) {
        text = "\(scheme.rawValue)://\(Self.address(host, port))"
        self.scheme = scheme
        self.host = host
        self.port = port
    }

    private static func address(_ host: String, _ port: String) -> String {
        "\(host.contains(":") ? "[\(host)]" : host):\(port)"
    }

    /// The host and the port, or the path of a Unix socket.
    package var address: String { isSocketPath ? host : Self.address(host, port) }

    /// `http://localhost:2379`.
    package static let defaultClient = ServerURL(scheme: .http, host: "localhost", port: "2379")
    /// `http://localhost:2380`.
    package static let defaultPeer = ServerURL(scheme: .http, host: "localhost", port: "2380")

    /// Returns the URL with the port that the system chose, if this URL has port 0.
    package func withPort(_ actual: Int) -> ServerURL {
        isSocketPath || (UInt16(port) ?? 0) != 0 ? self : ServerURL(scheme: scheme, host: host, port: "\(actual)")
    }
}

extension String {
    /// Returns the text without leading and trailing white space, such as the line break at the end of a folded YAML
    /// scalar.
    package func trimmingSpaces() -> String {
        var rest = self[...]
        while rest.first?.isWhitespace == true { rest.removeFirst() }
        while rest.last?.isWhitespace == true { rest.removeLast() }
        return String(rest)
    }
}

/// The reason why a setting is invalid, with etcd's text.
public struct ConfigurationError: Error, Equatable, CustomStringConvertible {
    /// The reason in words.
    public let description: String

    package init(_ description: String) {
        self.description = description
    }
}

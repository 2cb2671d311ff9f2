package import Primitives

/// Network address of a server, from its URL.
package struct HTTPEndpoint: Hashable, Sendable {
    /// The address to connect to.
    package enum Address: Hashable, Sendable {
        case host(String, port: Int)
        case socketFile(String)
    }

    package let address: Address
    /// Whether the connection uses TLS.
    package let isSecure: Bool
    /// Host and port as written in the URL, for the `Host` header.
    package let authority: String
    /// The name that the server's certificate must contain; nil if any name is accepted.
    package let serverName: String?

    /// The host; nil for a socket file.
    package var host: String? {
        if case .host(let host, _) = address { host } else { nil }
    }

    /// Parses a URL. Returns nil if it is not the address of an HTTP server.
    package init?(_ url: Bytes) {
        let text = url.text
        guard let colon = text.firstIndex(of: ":"), text[colon...].hasPrefix("://") else { return nil }
        let scheme = text[..<colon].lowercased()
        let rest = text[colon...].dropFirst(3).prefix { $0 != "?" && $0 != "#" }
        switch scheme {
        case "http", "https":
            isSecure = scheme == "https"
            let host = rest.prefix { $0 != "/" }
            let authority = host.split(separator: "@", omittingEmptySubsequences: false).last ?? host
            // Go dials the local system if the host is empty.
            let target = authority.first == ":" ? "localhost" + authority : authority
            guard let (escaped, port) = Self.split(target, defaultPort: isSecure ? 443 : 80),
                let name = PercentEncoding.decode(ArraySlice(escaped.utf8))
            else { return nil }
            self.authority = String(authority)
            address = .host(name, port: port)
            serverName = name
        case "unix", "unixs":
            guard let path = Self.socketPath(rest), !path.isEmpty else { return nil }
            isSecure = scheme == "unixs"
            authority = String(rest)
            address = .socketFile(path)
            serverName = nil
        default: return nil
        }
    }

    /// Parses an endpoint of etcd's gRPC client: `host:port`, an HTTP URL with a port, or a path after `unix:` or
    /// `unixs:` (etcd v3.6 `client/v3/internal/endpoint/endpoint.go`). Returns nil if it is malformed.
    ///
    /// - Parameter isSecure: See `usesTLS`.
    package init?(clientEndpoint text: String, isSecure: Bool) {
        self.isSecure = isSecure
        if let scheme = ["unix://", "unixs://", "unix:", "unixs:"].first(where: text.hasPrefix) {
            let rest = text.dropFirst(scheme.count).prefix { !"?#".contains($0) }
            // A relative path is the opaque part of a URL, which has no escapes.
            let path = rest.first == "/" ? PercentEncoding.decode(ArraySlice(rest.utf8)) : String(rest)
            guard let path, let file = rest.split(separator: "/").last else { return nil }
            authority = "localhost"
            address = .socketFile(path)
            // etcd's client treats the name of the file as a host with an optional port.
            serverName = String(file.prefix { $0 != ":" })
            return
        }
        let scheme = ["http://", "https://"].first(where: text.lowercased().hasPrefix) ?? ""
        // etcd's client ignores a user, a path and a query, and dials the local system if the host is empty.
        var rest = text.dropFirst(scheme.count).prefix { !"/?#".contains($0) }
        if let end = rest.lastIndex(of: "@") { rest = rest[end...].dropFirst() }
        rest.trimPrefix("[]")
        authority = (rest.first == ":" ? "localhost" : "") + rest
        guard let (host, port) = Self.split(authority[...], defaultPort: 0), port != 0,
            let name = scheme.isEmpty ? String(host) : PercentEncoding.decode(ArraySlice(host.utf8))
        else { return nil }
        address = .host(name, port: port)
        serverName = name
    }

    /// Returns whether etcd's gRPC client uses TLS for an endpoint (etcd v3.6 `client/v3/client.go`,
    /// `credentialsForEndpoint`).
    ///
    /// - Parameter isConfigured: Whether the client has any setting for TLS.
    package static func usesTLS(clientEndpoint text: String, isConfigured: Bool) -> Bool {
        let url = text.lowercased()
        return url.hasPrefix("https://") || url.hasPrefix("unixs:") || isConfigured && !url.hasPrefix("http://")
    }

    /// Returns the file for the text between a URL's `//` and its query; nil if an escape is malformed.
    ///
    /// As in etcd, it consists of host, port and path. The text before an @ is user information, so no URL names an
    /// abstract socket.
    package static func socketPath(_ text: Substring) -> String? {
        let start = text.prefix { $0 != "/" }.lastIndex(of: "@").map(text.index(after:)) ?? text.startIndex
        return PercentEncoding.decode(ArraySlice(text[start...].utf8))
    }

    /// Returns the host, without brackets but with its percent escapes, and the port. As in Go, the port may be missing
    /// or empty.
    private static func split(_ authority: Substring, defaultPort: Int) -> (Substring, Int)? {
        if authority.first == "[" {
            guard let end = authority.firstIndex(of: "]") else { return nil }
            let name = authority[authority.index(after: authority.startIndex)..<end]
            let rest = authority[authority.index(after: end)...]
            if rest.isEmpty || rest == ":" { return (name, defaultPort) }
            guard rest.first == ":", let port = port(rest.dropFirst()) else { return nil }
            return (name, port)
        }
        let parts = authority.split(separator: ":", omittingEmptySubsequences: false)
        guard let name = parts.first, !name.isEmpty, parts.count <= 2 else { return nil }
        guard parts.count == 2, !parts[1].isEmpty else { return (name, defaultPort) }
        return port(parts[1]).map { (name, $0) }
    }

    private static func port(_ text: Substring) -> Int? {
        guard text.utf8.allSatisfy({ (0x30...0x39).contains($0) }), let port = Int(text), port <= 65_535 else {
            return nil
        }
        return port
    }
}

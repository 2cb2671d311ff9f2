internal import HTTPMessages

/// Names and origins that may use a port (etcd v3.6 `server/embed/serve.go`, `accessController`).
package struct HTTPAccess: Sendable {
    /// The decision about a request before its path is examined.
    enum Decision: Equatable {
        /// Serve the request. The origin, if any, is permitted to read the response in a browser.
        case serve(allowedOrigin: String?)
        /// Reject the request, because this host name is not a name of the server.
        case reject(host: String)
    }

    /// Origins that may read responses in a browser (`--cors`); nil for all.
    package var origins: Set<String>?
    /// Permitted host names in requests (`--host-whitelist`); nil for all.
    package var hosts: Set<String>?
    /// Called with the host name of each rejected request, on the server's thread.
    package var reportRejection: @Sendable (_ host: String) -> Void = { _ in }

    package init(origins: Set<String>? = nil, hosts: Set<String>? = nil) {
        self.origins = origins
        self.hosts = hosts
    }

    /// Decides whether to serve a request.
    ///
    /// - Parameters:
    ///   - host: Host name of the request, with or without a port.
    ///   - origin: Value of the `Origin` header, which browsers send.
    ///   - isSecure: Whether the client has verified the server's certificate. Its request may then contain any host
    ///     name.
    func decide(host: String, origin: String?, isSecure: Bool = false) -> Decision {
        if let hosts, !isSecure, case let name = Self.name(of: host), !hosts.contains(name) {
            return .reject(host: name)
        }
        guard let origins else { return .serve(allowedOrigin: "*") }
        return .serve(allowedOrigin: origin.flatMap { origins.contains($0) ? $0 : nil })
    }

    /// Whether a web page sent the request whose origin is not permitted.
    ///
    /// A browser hides the response from such a page, but the request has already changed data then. The JSON gateway
    /// therefore rejects it, unlike etcd (CVE-2018-1098).
    func isForeign(origin: String?) -> Bool {
        guard let origins, let origin else { return false }
        return !origins.contains(origin)
    }

    /// Returns the host without its port. Like Go, returns the whole text if it has a different format.
    private static func name(of host: String) -> String {
        if host.hasPrefix("[") {
            guard let end = host.lastIndex(of: "]"), host[host.index(after: end)...].first == ":" else { return host }
            return String(host[host.index(after: host.startIndex)..<end])
        }
        guard let colon = host.firstIndex(of: ":"), !host[host.index(after: colon)...].contains(":") else {
            return host
        }
        return String(host[..<colon])
    }
}

extension HTTPResponse {
    static let foreignOrigin = error(403, "requests of this origin are not permitted (--cors)")

    /// etcd's response to a request with an unknown host name.
    static func misdirected(host: String) -> HTTPResponse {
        let quoted = "\"" + host.replacing("\\", with: "\\\\").replacing("\"", with: "\\\"") + "\""
        return error(
            421,
            """

            etcd received your request, but the Host header was unrecognized.

            To fix this, choose one of the following options:
            - Enable TLS, then any HTTPS request will be allowed.
            - Add the hostname you want to use to the whitelist in settings.
              - e.g. etcd --host-whitelist \(quoted)

            This requirement has been added to help prevent "DNS Rebinding" attacks (CVE-2018-5702).

            """)
    }
}

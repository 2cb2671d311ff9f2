package import Edge
internal import Logging
internal import Platform

/// An address that serves clients, for the log (etcd v3.6 `server/embed/serve.go`).
struct ClientListener {
    let url: ServerURL
    let servesGRPC: Bool
    let servesHTTP: Bool

    var logFields: Logger.Metadata {
        let traffic = [servesGRPC ? "grpc" : nil, servesHTTP ? "http" : nil].compactMap(\.self)
        return ["traffic": "\(traffic.joined(separator: "+"))", "address": "\(url.address)"]
    }
}

extension Acceptor {
    /// Opens a listener for each address. URLs with and without TLS can have the same address.
    ///
    /// - Returns: The URLs with their actual ports.
    func listen(on urls: [ServerURL], _ services: PortServices, tls: TLSContext?) throws -> [ServerURL] {
        var ports: [ListenAddress: Int] = [:]
        return try urls.map { url in
            let address = try url.listenAddress()
            if let port = ports[address] { return url.withPort(port) }
            let schemes = try urls.filter { try $0.listenAddress() == address }.map(\.isSecure)
            var services = services
            services.tls = schemes.contains(true) ? tls : nil
            services.acceptsPlain = schemes.contains(false)
            let port = Int(try listen(on: address, serving: services))
            ports[address] = port
            return url.withPort(port)
        }
    }
}

extension ServerURL {
    /// Returns the address to listen on.
    ///
    /// - Throws: If the URL is not a valid address.
    package func listenAddress() throws(ConfigurationError) -> ListenAddress {
        if isSocketPath {
            guard !host.isEmpty, host.utf8.count <= ListenAddress.maxSocketPathByteCount else {
                throw ConfigurationError("\(text) is not a valid socket: its path is empty or too long")
            }
            return .unixSocket(path: host)
        }
        guard let number = UInt16(port.isEmpty ? "0" : port) else {
            throw ConfigurationError("listen tcp: address \(port): invalid port")
        }
        return .tcp(host: host, port: number)
    }

    /// Rejects host names other than `localhost`, because they can change to the address of another machine.
    package func checkIsBindable() throws(ConfigurationError) {
        guard isSocketPath || host == "localhost" || HostAddress.isNumeric(host) else {
            throw ConfigurationError("expected IP in URL for binding (\(text))")
        }
    }
}

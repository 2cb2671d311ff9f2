internal import Edge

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

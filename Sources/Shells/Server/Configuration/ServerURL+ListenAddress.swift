package import Edge
internal import Platform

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

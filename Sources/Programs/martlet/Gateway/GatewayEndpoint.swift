/// Address of a member that the gateway forwards connections to.
package struct GatewayEndpoint: Hashable, Sendable, CustomStringConvertible {
    /// A name, or an IPv4 or IPv6 address without brackets.
    package var host: String
    package var port: UInt16
    /// Endpoints with the lowest number are used as long as one of them is active (RFC 2782).
    package var priority: UInt16
    /// Share of the connections among endpoints of the same priority.
    package var weight: UInt16

    package init(host: String, port: UInt16, priority: UInt16 = 0, weight: UInt16 = 0) {
        self.host = host
        self.port = port
        self.priority = priority
        self.weight = weight
    }

    package var description: String { host.contains(":") ? "[\(host)]:\(port)" : "\(host):\(port)" }
}

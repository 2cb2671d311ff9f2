package import Edge
internal import GRPCCore
package import Primitives

/// The servers that receive a load, and how clients connect to them.
package struct LoadTarget: Sendable {
    private let addresses: [ListenAddress]
    private let certificates: Certificates?
    private var metadata: [GRPCMetadataEntry] = []

    /// - Parameters:
    ///   - addresses: The servers. Connections are distributed round-robin.
    ///   - certificates: Encrypt the connections; nil for connections without TLS.
    package init(_ addresses: [ListenAddress], certificates: Certificates? = nil) {
        self.addresses = addresses
        self.certificates = certificates
    }

    /// Logs in as a user, who sends all later calls.
    package mutating func authenticate(user: String, password: String) throws(EtcdError) {
        let client = EtcdClient(addresses[0], certificates: certificates)
        defer { client.close() }
        try client.authenticate(user: user, password: password)
        metadata = client.channel.metadata
    }

    /// Opens a connection, which the caller must close.
    func connect(_ connection: Int) -> GRPCClientChannel {
        let channel = GRPCClientChannel(addresses[connection % addresses.count], certificates: certificates)
        channel.metadata = metadata
        return channel
    }
}

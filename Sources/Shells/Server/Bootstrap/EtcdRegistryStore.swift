internal import Edge
internal import EtcdMessages
internal import GRPCCore
internal import Primitives

/// A registry in another etcd cluster.
final class EtcdRegistryStore {
    private let settings: RegistrySettings
    private let certificates: Certificates?
    private let addresses: [ListenAddress]
    /// One for each address.
    private var clients: [EtcdClient] = []
    /// Index of the client to try first: the last one that succeeded.
    private var current = 0

    /// Creates the clients, which connect with the first request.
    ///
    /// - Throws: If all endpoints are malformed, or if the certificates are invalid.
    init(_ settings: RegistrySettings) throws(BootstrapError) {
        var certificates: Certificates?
        do throws(CertificateError) {
            if let files = settings.certificates { certificates = try Certificates(files) }
        } catch {
            throw BootstrapError("\(error)")
        }
        self.settings = settings
        self.certificates = certificates
        // For etcd's client, a malformed endpoint is merely unreachable.
        var addresses = settings.endpoints.compactMap { try? Self.address($0) }
        if addresses.isEmpty, let endpoint = settings.endpoints.first { addresses = [try Self.address(endpoint)] }
        self.addresses = addresses
        clients = addresses.map(makeClient)
    }

    private func makeClient(_ address: ListenAddress) -> EtcdClient {
        let client = EtcdClient(address, certificates: certificates)
        client.timeoutNanoseconds = settings.requestTimeoutNanoseconds
        return client
    }

    /// Closes all connections. Must be called.
    func close() {
        for client in clients { client.close() }
        clients = []
    }

    private static func address(_ endpoint: String) throws(BootstrapError) -> ListenAddress {
        var text = endpoint.trimmingSpaces()
        if text.hasPrefix("unix:") || text.hasPrefix("unixs:") {
            throw BootstrapError("--discovery-endpoints: \(endpoint) is not supported: this version requires TCP")
        }
        for scheme in ["http://", "https://"] where text.lowercased().hasPrefix(scheme) {
            text.removeFirst(scheme.count)
        }
        // etcd's client ignores a user, a path and a query, and dials the local system if the host is empty.
        text = String(text.prefix { !"/?#".contains($0) })
        if let end = text.lastIndex(of: "@") { text.removeSubrange(...end) }
        if text.hasPrefix(":") { text = "localhost" + text }
        do throws(NetworkError) {
            return try ListenAddress(parsing: text)
        } catch {
            throw BootstrapError("--discovery-endpoints: \(error)")
        }
    }

    func read(_ key: Bytes, isPrefix: Bool) throws(EtcdError) -> [KeyValue] {
        var request = RangeRequest()
        request.key = key
        if isPrefix { request.rangeEnd = key.dropLast() + [key[key.count - 1] + 1] }
        let response: RangeResponse = try call("/etcdserverpb.KV/Range", request)
        return response.kvs
    }

    func write(_ key: Bytes, _ value: Bytes) throws(EtcdError) {
        var request = PutRequest()
        request.key = key
        request.value = value
        let _: PutResponse = try call("/etcdserverpb.KV/Put", request)
    }

    /// Sends a request to one endpoint after another until one succeeds, starting with the last one that succeeded.
    private func call<Request: EtcdMessage, Response: EtcdMessage>(
        _ path: String, _ request: Request
    ) throws(EtcdError) -> Response {
        var failure = EtcdError(.unavailable, "there are no endpoints")
        for _ in clients {
            let client = clients[current]
            do throws(EtcdError) {
                if !settings.user.isEmpty, client.channel.metadata.isEmpty {
                    try client.authenticate(user: settings.user, password: settings.password)
                }
                let result: Result<Response, EtcdError> = client.call(path, request)
                return try result.get()
            } catch {
                failure = error
                // The token may have expired. The next request authenticates again.
                client.channel.metadata = []
                // The core would keep a silent connection forever. A slow lookup or handshake may continue.
                if error.code == .deadlineExceeded, client.channel.isConnected {
                    client.close()
                    clients[current] = makeClient(addresses[current])
                }
                current = (current + 1) % clients.count
            }
        }
        throw failure
    }
}

internal import Edge
internal import GRPCCore
internal import HTTP
internal import Node
internal import Platform
internal import Server

extension ProgramConfiguration {
    mutating func readListeners(_ flags: FlagSet) throws(ConfigurationError) {
        server.peerListenURLs = flags.urls("listen-peer-urls")
        server.clientListenURLs = flags.urls("listen-client-urls")
        server.httpListenURLs = flags.urls("listen-client-http-urls")
        server.metricsListenURLs = flags.urls("listen-metrics-urls")
        server.consoleListenURLs = flags.urls("listen-console-urls")
        let served = server.peerListenURLs + server.clientListenURLs + server.httpListenURLs
        for url in served { try url.checkIsBindable() }
        if server.httpListenURLs.isEmpty {
            notes.append(
                Note("Running http and grpc server on single port. This is not recommended for production."))
        }
        for url in server.metricsListenURLs + server.consoleListenURLs { try url.checkIsBindable() }
        for url in served + server.metricsListenURLs + server.consoleListenURLs { _ = try url.listenAddress() }
        try readPeerCertificates(flags)
        try readClientCertificates(flags)
        server.acceptor.sharesPorts = flags.boolean("socket-reuse-port")
        server.access.origins = Self.names(flags, "cors")
        server.access.hosts = Self.names(flags, "host-whitelist")
    }

    /// Returns the names in a list, or nil if the list allows all names.
    private static func names(_ flags: FlagSet, _ flag: String) -> Set<String>? {
        let names = flags.words(flag)
        return names.isEmpty || names.contains("*") ? nil : Set(names)
    }

    /// Reads the advertised URLs and the source of the initial members.
    mutating func readCluster(_ flags: FlagSet) throws(ConfigurationError) {
        var peers = flags.urls("initial-advertise-peer-urls")
        var clients = flags.urls("advertise-client-urls")
        try Self.checkHosts(peers) {
            "--initial-advertise-peer-urls \(GoText.quoted($0)) must be \"host:port\" (\($1))"
        }
        try Self.checkHosts(clients) {
            "--advertise-client-urls \(GoText.quoted($0)) must be \"host:port\" (\($1))"
        }
        // A member that listens on 0.0.0.0 and advertises the default URL advertises the machine's default
        // address instead (etcd v3.6 `UpdateDefaultClusterFromName`).
        peers = advertised(peers, default: .defaultPeer, server.peerListenURLs)
        clients = advertised(clients, default: .defaultClient, server.clientListenURLs)
        server.advertisedPeerURLs = peers
        server.advertisedClientURLs = clients
        server.node.clusterToken = flags.text("initial-cluster-token")
        server.bootstrap.isExisting = flags.text("initial-cluster-state") == "existing"
        server.bootstrap.source = source(flags)
    }

    /// Returns the source of the list of members. `check` rejects a combination of several sources.
    private func source(_ flags: FlagSet) -> BootstrapSettings.Source {
        if !flags.words("discovery-endpoints").isEmpty {
            var registry = RegistrySettings(
                endpoints: flags.words("discovery-endpoints"), token: flags.text("discovery-token"))
            registry.certificates = Self.discoveryCertificates(flags)
            registry.user = flags.text("discovery-user")
            registry.password = flags.text("discovery-password")
            let times = ["discovery-dial-timeout", "discovery-request-timeout"].map { max(0, flags.nanoseconds($0)) }
            registry.requestTimeoutNanoseconds = times.reduce(0) { $0 &+ UInt64($1) }
            registry.keepalive = ClientKeepalive(
                intervalNanoseconds: flags.nanoseconds("discovery-keepalive-time"),
                timeoutNanoseconds: flags.nanoseconds("discovery-keepalive-timeout"))
            return .registry(registry)
        }
        if !flags.text("discovery-srv").isEmpty {
            return .services(domain: flags.text("discovery-srv"), suffix: flags.text("discovery-srv-name"))
        }
        if !flags.text("discovery").isEmpty { return .v2Discovery }
        // etcd adapts the default to the member's name and URLs, also if the flag repeats it.
        return flags.differsFromDefault("initial-cluster") ? .members(flags.text("initial-cluster")) : .onlyThisMember
    }

    private mutating func advertised(_ urls: [ServerURL], default standard: ServerURL, _ listeners: [ServerURL])
        -> [ServerURL]
    {
        guard urls == [standard], let listener = listeners.first, listener.host == "0.0.0.0",
            let host = HostAddress.default,
            let url = try? ServerURL("\(standard.scheme.rawValue)://\(host):\(listener.port)")
        else { return urls }
        notes.append(Note("detected default host for advertise", ["host": host]))
        return [url]
    }

    private static func checkHosts(
        _ urls: [ServerURL], _ describe: (_ all: String, _ why: String) -> String
    ) throws(ConfigurationError) {
        for url in urls where !url.isSocketPath && url.host.isEmpty {
            let all = urls.map(\.text).joined(separator: ",")
            throw ConfigurationError(describe(all, "unexpected empty host (\(url.text))"))
        }
    }
}

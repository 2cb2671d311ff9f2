package import ClientAPI
package import Edge
internal import Environment
package import GRPCCore
package import HTTP
internal import HTTP2Filter
internal import HTTPMessages
public import Logging
package import Node
internal import PeerTransport
internal import Platform
internal import Primitives

/// Configuration of a member. Meanings and defaults are etcd's (etcd v3.6 `server/embed/config.go`).
///
/// ```swift
/// var configuration = ServerConfiguration(dataDirectory: "/var/lib/app/etcd")
/// configuration.clientListenURLs = [try ServerURL("http://127.0.0.1:0")]
/// configuration.peerListenURLs = [try ServerURL("http://127.0.0.1:0")]
/// ```
public struct ServerConfiguration: Sendable {
    // MARK: Addresses

    /// URLs to listen on for clients. Port 0 lets the system choose a port, which `Server.clientURLs` contains.
    public var clientListenURLs = [ServerURL.defaultClient]
    /// URLs to listen on for other members. The member's ID is derived from them, so at least one is required.
    public var peerListenURLs = [ServerURL.defaultPeer]
    /// URLs to listen on for HTTP clients only. If empty, `clientListenURLs` also serve HTTP.
    public var httpListenURLs: [ServerURL] = []
    /// URLs to listen on for metrics and health probes only.
    public var metricsListenURLs: [ServerURL] = []
    /// URLs to listen on for the read-only web console.
    public var consoleListenURLs: [ServerURL] = []
    /// URLs that the cluster reports to clients; nil for the URLs on which the member listens.
    public var advertisedClientURLs: [ServerURL]?
    /// URLs at which the other members reach this one; nil for the URLs on which the member listens.
    public var advertisedPeerURLs: [ServerURL]?

    // MARK: Member

    /// Name of the member, which must be unique in its cluster.
    public var name: String {
        get { node.name }
        set { node.name = newValue }
    }

    /// Absolute path of the data directory. It is created if it does not exist.
    public var dataDirectory: String {
        get { node.dataDirectory }
        set { node.dataDirectory = newValue }
    }

    /// The cluster that a member without data creates or joins. By default, it creates a cluster of its own.
    public var bootstrap = BootstrapSettings()

    /// Size of the database in bytes above which writes are rejected; 0 for 2 GiB, negative for no limit.
    public var quotaByteCount: Int64 {
        get { node.quotaByteCount }
        set {
            node.quotaByteCount = newValue
            services.quotaByteCount = newValue == 0 ? 2_147_483_648 : max(0, newValue)
        }
    }

    /// Number of threads that serve gRPC connections, and of threads that read long ranges.
    public var frontEndCount = 1

    /// Receives the member's log lines, which have etcd's messages and fields.
    public var logger = Logger(label: "martlet")

    // MARK: Settings that only the program `martlet` changes

    package var node: NodeSettings
    package var services = EtcdServicesSettings()
    package var grpc = GRPCServerSettings()
    /// Certificates of all URLs for clients with the scheme `https` or `unixs`.
    package var clientCertificates = CertificateFiles()
    /// Certificates of all peer URLs with the scheme `https` or `unixs`, and of connections to other members.
    package var peerCertificates = CertificateFiles()
    package var acceptor = AcceptorSettings()
    /// Origins and host names that HTTP requests may have.
    package var access = HTTPAccess()
    /// Whether the client port serves the JSON gateway.
    package var servesGateway = true
    /// Number of parts of the prefixes that have metrics; 0 for none.
    package var prefixMetricsDepth: UInt32 = 0
    package var features = FeatureGates()
    /// Time in nanoseconds to apply an entry above which a warning is logged.
    package var applyWarningNanoseconds: UInt64 = 100_000_000
    /// Time in nanoseconds to process a request above which a warning is logged.
    package var requestWarningNanoseconds: UInt64 = 300_000_000

    /// Creates the configuration of a member with etcd's default ports.
    ///
    /// - Parameter dataDirectory: The absolute path of the data directory.
    public init(dataDirectory: String) {
        node = NodeSettings(dataDirectory: dataDirectory)
    }

    /// Maximum budget in bytes of the connections of one front end. Its longest interruptions grow with this budget:
    /// the system needs 0.1 s per gigabyte to take back a free heap. Longer requests raise it.
    private static let maxFrontEndByteCount = 2 << 30

    /// Minimum budget in bytes of one of several front ends. It permits a connection with 3,000 streams.
    private static let minFrontEndByteCount = 32 << 20

    /// The number of front ends for which the memory suffices. They divide the budget of the connections, and each
    /// needs room for the longest request.
    public var maxFrontEndCount: Int {
        max(1, grpc.maxRequestByteCount / max(Self.minFrontEndByteCount, 2 * grpc.http2.maxMessageByteCount))
    }

    /// Settings of each gRPC server.
    var frontEnd: GRPCServerSettings {
        var settings = grpc
        let maxByteCount = max(Self.maxFrontEndByteCount, 2 * grpc.http2.maxMessageByteCount)
        settings.maxRequestByteCount = min(grpc.maxRequestByteCount / max(1, frontEndCount), maxByteCount)
        settings.maxWaitingSecureCount = max(1, grpc.maxWaitingSecureCount / max(1, frontEndCount))
        if frontEndCount > 1 { settings.maxEventCount = 64 }
        settings.reportEviction = { [logger] address, byteCount in
            logger.warning(
                "closed a client connection because clients use too much memory",
                metadata: ["remote-addr": "\(address)", "bytes": .stringConvertible(byteCount)])
        }
        return settings
    }

    /// Settings of the HTTP server for clients. Its requests may use half as much memory as those of gRPC.
    var clientHTTP: HTTPServerSettings {
        var settings = HTTPServerSettings()
        let leastByteCount = max(HTTPServerSettings.probes.maxBufferedByteCount, 2 * gateway.maxBodyByteCount)
        settings.maxBufferedByteCount = min(
            settings.maxBufferedByteCount, max(grpc.maxRequestByteCount / 2, leastByteCount))
        settings.ceiling = grpc.ceiling
        // The buffers of a connection can reach 128 KiB outside these budgets.
        let connectionCount = max(HTTPServerSettings.probes.maxConnectionCount, grpc.maxRequestByteCount / (128 << 10))
        settings.maxConnectionCount = min(settings.maxConnectionCount, connectionCount)
        if grpc.http2.maxConcurrentStreams > 0 {
            // A client delays its further requests, instead of exceeding the slots.
            settings.maxStreamCount = min(grpc.http2.maxConcurrentStreams, UInt32(settings.maxConnectionCount * 3 / 4))
        }
        return settings
    }

    /// The source address of connections to peers; nil lets the routing table decide (etcd v3.6
    /// `server/embed/config.go`, `InferLocalAddr`).
    var peerSourceHost: String? {
        guard features.isEnabled(.setMemberLocalAddress) else { return nil }
        return advertisedPeerURLs?.compactMap { HTTPEndpoint(Bytes(text: $0.text))?.host }.first(
            where: HostAddress.isRoutable)
    }

    var gateway: JSONGateway {
        JSONGateway(
            maxMessageByteCount: grpc.http2.maxMessageByteCount, maxResponseByteCount: node.responses.maxByteCount,
            maxTxnOperationCount: services.maxTxnOperationCount)
    }
}

extension PeerTransportSettings {
    /// Creates the settings from the configuration. The transport's log lines go to the server's log.
    init(_ configuration: ServerConfiguration, disk: any Disk, clock: any Clock) {
        self.init(disk: disk, snapshotDirectory: configuration.node.snapDirectory, clock: clock)
        // etcd's timeout: one second for the network plus the election timeout (etcd v3.6 `server/config/config.go`,
        // `peerDialTimeout`).
        dialer.connectNanoseconds = 1_000_000_000 + configuration.node.electionTimeoutNanoseconds
        dialer.localHost = configuration.peerSourceHost
        acceptor = configuration.acceptor
        server.maxBufferedByteCount = configuration.clientHTTP.maxBufferedByteCount
        // A connection of a peer needs half as much memory outside the budgets.
        server.maxConnectionCount = min(server.maxConnectionCount, 2 * configuration.clientHTTP.maxConnectionCount)
        let logger = configuration.logger
        log = { line in logger.log(line) }
    }
}

extension Logger {
    fileprivate func log(_ line: PeerLogLine) {
        let level: Logger.Level =
            switch line.level {
            case .debug: .debug
            case .info: .info
            case .warning: .warning
            case .error: .error
            }
        log(
            level: level, "\(line.message)",
            metadata: Dictionary(line.fields.map { ($0.name, .string($0.text)) }) { first, _ in first })
    }
}

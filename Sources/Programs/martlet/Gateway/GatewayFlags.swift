internal import DNS
internal import Edge
internal import Glibc
internal import HTTPMessages
internal import Logging
internal import Platform
internal import Primitives
internal import Server

/// Flags of `gateway start` (etcd v3.6 `server/etcdmain/gateway.go`).
struct GatewayFlags {
    static let table: [Flag] = [
        Flag(
            "endpoints", .repeatedWords, "127.0.0.1:2379",
            "Endpoints of the cluster, separated by commas. The flag can be repeated."),
        Flag(
            "discovery-srv", .text, "",
            "DNS domain whose SRV records _etcd-client-ssl._tcp and _etcd-client._tcp list the endpoints."),
        Flag("discovery-srv-name", .text, "", "Suffix of the services' names in DNS, after a dash."),
        Flag(
            "insecure-discovery", .boolean, "false",
            "Accept endpoints in the SRV records without TLS, and those that accept no connection at the start."),
        Flag(
            "trusted-ca-file", .text, "", "No effect. As in etcd, the gateway verifies no certificate; its clients do."),
        Flag("listen-addr", .text, "127.0.0.1:23790", "Address to listen on."),
        Flag("retry-delay", .duration, "1m0s", "Time between two attempts to reach a failed endpoint."),
    ]

    static var usage: String {
        "Usage:\n  martlet gateway start [flags]\n\nFlags:\n"
            + table.map { "  --\($0.name) '\($0.defaultText)'\n    \($0.help)\n" }.joined() + "\n"
    }

    let endpoints: [GatewayEndpoint]
    /// Reasons why discovered endpoints are not used.
    let rejections: [String]
    let listenHost: String
    let listenPort: UInt16
    let retryNanoseconds: Int64

    /// Reads and checks the flags.
    ///
    /// - Parameters:
    ///   - lookUp: Returns the SRV records of a service.
    ///   - resolve: Returns the addresses of a host.
    ///   - verify: Connects to an endpoint. Returns the reason if that fails.
    /// - Throws: `ConfigurationError` with etcd's message.
    init(
        _ flags: FlagSet, lookUp: (String) throws(LookupError) -> [ServiceRecord] = NameResolver.services,
        resolve: (String) throws(LookupError) -> [String] = NameResolver.addresses,
        verify: (GatewayEndpoint) -> String? = failure(connectingTo:)
    ) throws(ConfigurationError) {
        let address = flags.text("listen-addr")
        guard let (host, port) = Self.split(address) else {
            throw ConfigurationError("failed to validate listen address: \(address)")
        }
        var endpoints: [GatewayEndpoint] = []
        var rejections: [String] = []
        if !flags.text("discovery-srv").isEmpty {
            let isInsecure = flags.boolean("insecure-discovery")
            for (endpoint, isSecure) in try Self.discover(flags, lookUp) {
                let failure = isInsecure ? nil : isSecure ? verify(endpoint) : "no TLS"
                if let failure { rejections.append("\(endpoint): \(failure)") } else { endpoints.append(endpoint) }
            }
        }
        // As in etcd, the flag also applies if no discovered endpoint is valid.
        if endpoints.isEmpty { endpoints = try flags.words("endpoints").map(Self.endpoint) }
        self.rejections = rejections
        guard !endpoints.isEmpty else {
            throw ConfigurationError((["no endpoints found"] + rejections).joined(separator: "; "))
        }
        guard let listenAddresses = try? resolve(host) else {
            throw ConfigurationError("failed to resolve listen host: \(host)")
        }
        for endpoint in endpoints {
            guard let targets = try? resolve(endpoint.host) else {
                throw ConfigurationError("failed to resolve endpoint host: \(endpoint.host)")
            }
            if endpoint.port == port, let target = targets.first(where: listenAddresses.contains) {
                throw ConfigurationError(
                    "SRV or endpoint (\(endpoint)->\(target):\(port)) should not resolve to the gateway listen addr "
                        + "(\(address))")
            }
        }
        self.endpoints = endpoints
        listenHost = host
        listenPort = port
        // etcd v3.6 `server/proxy/tcpproxy/userspace.go` replaces 0 by five minutes.
        let delay = flags.nanoseconds("retry-delay")
        retryNanoseconds = delay == 0 ? 300_000_000_000 : max(1_000_000, delay)
    }

    /// Parses an endpoint, which can be a URL. The default port is 2379.
    private static func endpoint(_ text: String) throws(ConfigurationError) -> GatewayEndpoint {
        var address = text
        if let scheme = text.firstRange(of: "://") {
            let authority = text[scheme.upperBound...].prefix { !"/?#".contains($0) }
            address = String(authority.split(separator: "@", omittingEmptySubsequences: false).last ?? "")
        }
        if split(address) == nil { address += ":2379" }
        guard let (host, port) = split(address), !host.isEmpty else {
            throw ConfigurationError("error parsing endpoint \(GoText.quoted(text))")
        }
        return GatewayEndpoint(host: host, port: port)
    }

    /// Opens a TCP connection to an endpoint, and returns the reason of a failure. etcd's check performs no handshake
    /// either (v3.6 `client/pkg/transport/tls.go`, `ValidateSecureEndpoints`). The clients verify the certificates.
    static func failure(connectingTo endpoint: GatewayEndpoint) -> String? {
        var settings = Dialer.Settings()
        settings.connectNanoseconds = 5_000_000_000
        return HTTPEndpoint(Bytes(text: "http://\(endpoint)")).flatMap {
            Dialer.failure(connectingTo: $0, settings)?.description
        }
    }

    /// Returns the endpoints in the SRV records, and whether they use TLS.
    private static func discover(
        _ flags: FlagSet, _ lookUp: (String) throws(LookupError) -> [ServiceRecord]
    ) throws(ConfigurationError) -> [(endpoint: GatewayEndpoint, isSecure: Bool)] {
        let (domain, suffix) = (flags.text("discovery-srv"), flags.text("discovery-srv-name"))
        var endpoints: [(GatewayEndpoint, Bool)] = []
        var failures: [String] = []
        for base in ["etcd-client-ssl", "etcd-client"] {
            let service = "_\(base)\(suffix.isEmpty ? "" : "-\(suffix)")._tcp.\(domain)"
            do throws(LookupError) {
                for record in try lookUp(service) {
                    // The final dot keeps the name out of the search domains.
                    let endpoint = GatewayEndpoint(
                        host: record.target + ".", port: record.port, priority: record.priority, weight: record.weight)
                    endpoints.append((endpoint, base == "etcd-client-ssl"))
                }
            } catch {
                failures.append("\(error)")
            }
        }
        guard failures.count < 2 else {
            throw ConfigurationError("dns lookup errors: \(failures.joined(separator: " and "))")
        }
        return endpoints
    }

    /// Splits `host:port`. An IPv6 address must be in brackets.
    private static func split(_ address: String) -> (host: String, port: UInt16)? {
        guard let colon = address.lastIndex(of: ":"), let port = UInt16(address[address.index(after: colon)...]) else {
            return nil
        }
        let host = address[..<colon]
        if host.hasPrefix("["), host.hasSuffix("]") { return (String(host.dropFirst().dropLast()), port) }
        return host.contains(":") ? nil : (String(host), port)
    }
}

/// The command `gateway start`: a TCP proxy in front of a cluster (etcd v3.6 `server/etcdmain/gateway.go`).
enum GatewayCommand {
    /// Runs the gateway until a signal ends the process.
    ///
    /// - Parameter arguments: The command line after `gateway`.
    /// - Returns: The exit code, if the gateway does not start.
    static func run(_ arguments: [String]) -> Int32 {
        let line = CobraCommandLine(arguments, switches: Set(GatewayFlags.table.filter(\.kind.isBoolean).map(\.name))) {
            $0.isEmpty && $1 == "start" ? $1 : nil
        }
        var flags = FlagSet(line.commands.isEmpty ? [] : GatewayFlags.table)
        do throws(FlagError) {
            if let word = line.malformed.first { throw .badSyntax(word) }
            try flags.parse(line.options.map(\.text))
            if line.commands.isEmpty { throw .help }
        } catch .help {
            print(GatewayFlags.usage)
            return 0
        } catch {
            StandardStream.error.write("\(error)\n\(GatewayFlags.usage)")
            return 1
        }
        do {
            try serve(try GatewayFlags(flags))
        } catch {
            StandardStream.error.write("\(error)\n")
            return 1
        }
    }

    private static func serve(_ flags: GatewayFlags) throws -> Never {
        // The first process of a container ignores signals that it does not handle.
        ProcessSignals.handle { _ in _exit(0) }
        let sink = LogSink()
        let log = Logger(label: "martlet") { _ in ZapLogHandler(level: .info, clock: RealClock(), sink: sink) }
        sink.start(reportingTo: log)
        defer { sink.stop() }
        if !flags.rejections.isEmpty {
            log.warning(
                "failed to validate discovered endpoints",
                metadata: ["error": "\(flags.rejections.joined(separator: ","))"])
        }
        let interval = GoText.duration(flags.retryNanoseconds)
        let gateway = Gateway(endpoints: flags.endpoints, retryNanoseconds: flags.retryNanoseconds) { event in
            switch event {
            case .deactivated(let endpoint, let reason):
                log.warning(
                    "deactivated endpoint",
                    metadata: ["address": "\(endpoint)", "interval": "\(interval)", "error": "\(reason)"])
            case .retryFailed(let endpoint, let reason):
                log.warning(
                    "failed to activate endpoint (stay inactive for another interval)",
                    metadata: ["address": "\(endpoint)", "interval": "\(interval)", "error": "\(reason)"])
            case .activated(let endpoint): log.info("activated", metadata: ["address": "\(endpoint)"])
            }
        }
        try gateway.listen(host: flags.listenHost, port: flags.listenPort)
        _ = SystemdNotification.ready(socket: ProcessEnvironment.variables["NOTIFY_SOCKET"])
        log.info(
            "ready to proxy client requests",
            metadata: ["endpoints": .array(flags.endpoints.map { .string("\($0)") })])
        while true { pause() }
    }
}

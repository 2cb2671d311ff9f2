internal import ClientAPI
internal import Edge
internal import Environment
internal import GRPCCore
internal import HTTP
internal import HTTPMessages
internal import Logging
internal import MVCC
internal import Node
internal import OfflineTools
internal import PeerTransport
internal import Platform
internal import Primitives
internal import Raft
internal import Replica
internal import Store
internal import Synchronization

/// Starts the parts of a member in order, and closes them in reverse order.
extension Server {
    /// Runs the member on the current thread until it has stopped. The reason of a failure is logged.
    func serve(whenStopping: (Bool) -> Void, whenReady: @escaping () -> Void) -> Result<Void, ServerError> {
        do {
            return try runLoop(whenReady, whenStopping)
        } catch {
            // etcd logs "discovery failed" for every error.
            let message = error is BootstrapError ? "discovery failed" : "failed to start"
            log.critical("\(message)", metadata: ["error": "\(error)"])
            return .failure(.startFailed("\(error)"))
        }
    }

    private var log: Logger { configuration.logger }

    private func runLoop(_ whenReady: @escaping () -> Void, _ whenStopping: (Bool) -> Void) throws -> Result<
        Void, ServerError
    > {
        log.info("starting a Martlet server", metadata: configuration.logFields)
        // Closed last, because responses refer to its file.
        var node: Node?
        defer { node?.close() }
        let certificates = try openClientCertificates()
        let tls = try certificates.map { try TLSContext($0, as: .server(offersHTTP2: true)) }
        let httpThread = try PollerThread(name: "http")
        let http = HTTPServer(settings: configuration.clientHTTP, on: httpThread.poller)
        defer {
            http.close()
            httpThread.stop()
        }
        let frontEnds = try openFrontEnds()
        defer { frontEnds.close() }
        let mailbox = LoopMailbox(wake: frontEnds.poller.wake)
        let acceptor = try Acceptor(
            name: "acceptor", settings: configuration.acceptor, budget: DescriptorBudget(.clients))
        defer { acceptor.close() }
        let disk = RealDisk()
        var peerSettings = PeerTransportSettings(configuration, disk: disk, clock: clock)
        let peerCertificates = try openPeerCertificates(&peerSettings)
        let peers = try PeerTransport(settings: peerSettings, on: frontEnds.poller) { mailbox.put(.peer($0)) }
        defer { peers.stop() }
        // Listen before opening the data directory, so that a second server with the same flags fails with a port
        // conflict.
        let peerURLs = try configuration.peerListenURLs.map { url in
            url.withPort(try peers.listen(on: try url.listenAddress(), isSecure: url.isSecure))
        }
        let clientListeners = try listen(acceptor, frontEnds.servers, http, tls, mailbox)
        let probes = try MetricsPort(configuration, tls: tls, mailbox: mailbox)
        defer { probes?.close() }
        state.withLock { state in
            state.peerURLs = peerURLs
            state.clientURLs = clientListeners.filter(\.servesGRPC).map(\.url)
        }
        guard let settings = try nodeSettings(disk, peerSettings) else { return .success(()) }
        let opened = try open(disk, settings)
        node = opened.node
        peers.start(identity: opened.node.peerIdentity)
        let endpoints = [("client", certificates), ("peer", peerCertificates)]
        let loop = ReplicaLoop(
            node: opened.node, peers: peers, writer: opened.writer, disk: disk, frontEnds: frontEnds, http: http,
            acceptor: acceptor, probes: probes, clientListeners: clientListeners, mailbox: mailbox,
            configuration: configuration,
            certificates: EndpointCertificates(
                stores: endpoints.compactMap { endpoint, store in store.map { (endpoint, $0) } }),
            services: services, clock: clock, whenReady: whenReady)
        receiveShutdownRequests(mailbox)
        defer { state.withLock { $0.mailbox = nil } }
        return loop.run(whenStopping: whenStopping)
    }

    private func openFrontEnds() throws -> any FrontEnds {
        var servers: [GRPCServer] = []
        do {
            repeat {
                servers.append(try GRPCServer(methods: EtcdMethod.registrations, settings: configuration.frontEnd))
            } while servers.count < configuration.frontEndCount
            return servers.count == 1 ? SingleFrontEnd(servers[0]) : try ParallelFrontEnds(servers)
        } catch {
            for server in servers { server.close() }
            throw error
        }
    }

    /// Forwards shutdown requests to the loop, including an earlier one.
    private func receiveShutdownRequests(_ mailbox: LoopMailbox) {
        state.withLock { state in
            state.mailbox = mailbox
            if state.isShutdownRequested { mailbox.put(.shutdownRequested) }
        }
    }

    /// Settings of the services. Statistics of slow requests are logged as warnings, those of other requests at the
    /// debug level (etcd v3.6 `server/etcdserver/api/v3rpc/interceptor.go`).
    private var services: EtcdServicesSettings {
        let log = log
        let clock = clock
        let slowNanoseconds = configuration.requestWarningNanoseconds
        var services = configuration.services
        services.reportedRequestNanoseconds = log.logLevel <= .debug ? 0 : slowNanoseconds
        services.reportOverload = { client, count in
            log.warning(
                "rejected a request because of overload",
                metadata: ["client": "\(client)", "total": .stringConvertible(count)])
        }
        services.reportRequest = { request in
            let start = clock.unixNanoseconds() - Int64(clamping: request.nanoseconds)
            log.log(
                level: request.nanoseconds > slowNanoseconds ? .warning : .debug, "request stats",
                metadata: [
                    "start time": "\(GoText.timestamp(start))",
                    "time spent": "\(GoText.duration(Int64(clamping: request.nanoseconds)))",
                    "remote": "\(request.remote)",
                    "response type": "\(request.method)",
                    "request count": .stringConvertible(request.requestCount),
                    "request size": .stringConvertible(request.requestByteCount),
                    "response count": .stringConvertible(request.responseCount),
                    "response size": .stringConvertible(request.responseByteCount),
                    "request content": "\(request.content)",
                ])
        }
        return services
    }

    /// Opens all listeners. Connections are accepted once the acceptor starts.
    ///
    /// - Returns: The addresses for clients.
    private func listen(
        _ acceptor: Acceptor, _ servers: [GRPCServer], _ http: HTTPServer, _ tls: TLSContext?, _ mailbox: LoopMailbox
    ) throws -> [ClientListener] {
        let log = log
        var access = configuration.access
        access.reportRejection = { host in
            // No host has a longer name (RFC 1035, section 2.3.4).
            let name = String(decoding: host.utf8.prefix(255), as: UTF8.self)
            log.warning(
                "rejecting HTTP request to prevent DNS rebinding attacks", metadata: ["host": "\(name)"])
        }
        let monitoring = HTTPPort.monitoring(
            MonitoringRoutes.all, of: http, access: access, settings: configuration.clientHTTP, mailbox: mailbox)
        let conversions = ConversionQueue(maxByteCount: configuration.clientHTTP.maxBufferedByteCount) {
            RealClock().monotonicNanoseconds()
        }
        let api = GatewayPort(gateway: configuration.gateway, conversions: conversions) {
            mailbox.put($0, from: $1)
        }
        .port(access: access, others: monitoring)
        let everything = http.sink(configuration.servesGateway ? api : monitoring)
        let hasOwnHTTP = !configuration.httpListenURLs.isEmpty
        let shared = hasOwnHTTP ? nil : everything
        let client = PortServices(grpc: servers.map { $0.connectionPort.sink(httpServer: shared) }, http: shared)
        let listeners =
            try acceptor.listen(on: configuration.clientListenURLs, client, tls: tls).map {
                ClientListener(url: $0, servesGRPC: true, servesHTTP: !hasOwnHTTP)
            }
            + acceptor.listen(on: configuration.httpListenURLs, PortServices(http: everything), tls: tls).map {
                ClientListener(url: $0, servesGRPC: false, servesHTTP: true)
            }
        let console = PortServices(http: http.sink(consolePort(access, api: api)))
        for url in try acceptor.listen(on: configuration.consoleListenURLs, console, tls: tls) {
            log.info("serving the web console", metadata: ["url": "\(url.text)/console/"])
        }
        return listeners
    }

    /// Returns the handling of requests on the console's port, which passes some of them to the client port's.
    private func consolePort(_ access: HTTPAccess, api: HTTPPort) -> HTTPPort {
        var access = access
        // The console itself rejects all origins but its own.
        access.origins = nil
        return HTTPPort(access: access) { request, connection in
            Console.response(to: request).map { .respond($0) } ?? api.action(request, connection)
        }
    }

    /// Returns the node's settings. A member without data first bootstraps from its cluster.
    ///
    /// - Returns: Nil if a shutdown has ended the bootstrap.
    private func nodeSettings(_ disk: RealDisk, _ peers: PeerTransportSettings) throws -> NodeSettings? {
        var settings = configuration.node
        let (clientURLs, peerURLs) = state.withLock { ($0.clientURLs, $0.peerURLs) }
        let advertisedPeerURLs = configuration.advertisedPeerURLs ?? peerURLs
        settings.clientURLs = (configuration.advertisedClientURLs ?? clientURLs).map(\.text)
        settings.peerURLs = advertisedPeerURLs.map(\.text)
        if try Node.hasLog(disk: disk, settings: settings) {
            if case .registry = configuration.bootstrap.source {
                log.warning(
                    "discovery token is ignored since cluster already initialized; valid logs are found",
                    metadata: ["wal-dir": "\(settings.logDirectory)"])
            }
            return settings
        }
        try SnapshotRestore.checkNoneIsUnfinished(for: settings, on: disk)
        let bootstrap = BootstrapThread(configuration.bootstrap, peers: peers, log: log) { [self] in
            state.withLock(\.isShutdownRequested)
        }
        guard let settings = try bootstrap.run(settings, peerURLs: advertisedPeerURLs) else { return nil }
        if try SnapshotRestore.createSeparateLog(for: settings, on: disk) {
            log.warning(
                "the data directory was restored without --wal-dir; created its WAL with the members in the flags",
                metadata: ["wal-dir": "\(settings.logDirectory)"])
        }
        return settings
    }

    private func open(_ disk: RealDisk, _ settings: NodeSettings) throws -> Node.Opened {
        var progress = WorkProgress("opening", unit: "bytes", now: clock.monotonicNanoseconds())
        let opened = try Node.open(
            disk: disk, settings: settings, monotonicNanoseconds: clock.monotonicNanoseconds(),
            unixNanoseconds: clock.unixNanoseconds()
        ) { state in
            let now = clock.monotonicNanoseconds()
            if let fields = progress.fields(done: state.byteCount, of: state.totalByteCount, now: now) {
                log.info("work in progress", metadata: fields)
            }
        }
        let took = progress.took(now: clock.monotonicNanoseconds())
        for note in opened.notes { log.warning("\(note)") }
        let node = opened.node
        log.info(
            "opened the data directory",
            metadata: [
                "etcd-version": "\(node.etcdVersion)", "local-member-id": "\(node.memberID)",
                "cluster-id": "\(node.clusterID)",
                "applied-index": .stringConvertible(node.state.raft.log.appliedIndex.rawValue),
                "current-revision": .stringConvertible(node.mvcc.currentRevision), "took": "\(took)",
                "key-index": "\(node.mvcc.indexOrigin)",
            ])
        return opened
    }
}

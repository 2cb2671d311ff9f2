internal import DNS
internal import Logging
internal import Node
internal import PeerTransport
internal import Platform
internal import Primitives
internal import Synchronization

/// Executes the requests of `Bootstrap` on its own thread. They block, and a lookup of a name cannot be cancelled, so
/// a shutdown does not wait for the thread. It ends after its current request.
final class BootstrapThread: Sendable {
    private let settings: BootstrapSettings
    private let peers: PeerTransportSettings
    private let log: Logger
    private let isCancelled: @Sendable () -> Bool
    private let outcome = Mutex<Result<NodeSettings, BootstrapError>?>(nil)

    init(
        _ settings: BootstrapSettings, peers: PeerTransportSettings, log: Logger,
        isCancelled: @escaping @Sendable () -> Bool
    ) {
        self.settings = settings
        self.peers = peers
        self.log = log
        self.isCancelled = isCancelled
    }

    /// Returns the settings with which the member starts; nil after a cancellation.
    func run(_ node: NodeSettings, peerURLs: [ServerURL]) throws(BootstrapError) -> NodeSettings? {
        let source = try source
        startThread(name: "bootstrap") { [self] in
            serve(Bootstrap(source: source, isExisting: settings.isExisting, peerURLs: peerURLs, node: node))
        }
        while !isCancelled() {
            if let result = outcome.withLock(\.self) { return try result.get() }
            Pause.sleep(nanoseconds: 1_000_000)
        }
        return nil
    }

    private var source: Bootstrap.Source {
        get throws(BootstrapError) {
            switch settings.source {
            case .onlyThisMember: .onlyThisMember
            case .members(let text): .members(text)
            case .services(let domain, let suffix): .services(domain: domain, suffix: suffix)
            case .registry(let registry): .registry(token: registry.token)
            case .v2Discovery:
                throw BootstrapError(
                    "--discovery is not supported for a member without data: use --discovery-endpoints")
            }
        }
    }

    private func serve(_ bootstrap: consuming Bootstrap) {
        let resolver = PatientResolver()
        var registry: EtcdRegistryStore?
        defer { registry?.close() }
        do throws(BootstrapError) {
            if case .registry(let settings) = settings.source { registry = try EtcdRegistryStore(settings) }
        } catch {
            return outcome.withLock { $0 = .failure(error) }
        }
        var response: BootstrapResponse?
        while !isCancelled() {
            let step = bootstrap.advance(response)
            for line in bootstrap.takeLogLines() { write(line) }
            switch step {
            case .finished(let result):
                registry.take()?.close()
                return outcome.withLock { $0 = result }
            case .request(let request): response = execute(request, resolver, registry)
            }
        }
    }

    private func execute(_ request: BootstrapRequest, _ resolver: PatientResolver, _ registry: EtcdRegistryStore?)
        -> BootstrapResponse
    {
        var store: EtcdRegistryStore {
            guard let registry else { unreachable("only discovery makes requests to a registry") }
            return registry
        }
        do {
            switch request {
            case .get(let url, let path, let timeout):
                return .http(try ClusterQuery.get(path, from: url, timeoutNanoseconds: timeout, settings: peers).get())
            case .addresses(let host, let waits):
                return .names(waits ? try resolver.addresses(of: host) : try NameResolver.addresses(of: host))
            case .services(let name): return .services(try NameResolver.services(name).map { ($0.target, $0.port) })
            case .read(let key, let isPrefix, let revision):
                return try store.read(key, isPrefix: isPrefix, at: revision)
            case .watch(let prefix, let revision): return try store.changes(of: prefix, from: revision)
            case .write(let key, let value): try store.write(key, value)
            case .pause(let nanoseconds): Pause.sleep(nanoseconds: nanoseconds)
            }
            return .done
        } catch {
            return .failed((error as? EtcdError)?.message ?? (error as? ClusterQuery.Failure)?.reason ?? "\(error)")
        }
    }

    private func write(_ line: BootstrapLogLine) {
        var metadata: Logger.Metadata = line.fields.mapValues { .string($0) }
        for (name, list) in line.lists { metadata[name] = .array(list.map { .string($0) }) }
        let level: Logger.Level =
            switch line.level {
            case .debug: .debug
            case .info: .info
            case .warning: .warning
            }
        log.log(level: level, "\(line.message)", metadata: metadata)
    }
}

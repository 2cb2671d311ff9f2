internal import Edge
internal import EtcdMessages
internal import GRPCCore
internal import HTTPMessages
internal import Primitives

/// A registry in another etcd cluster.
final class EtcdRegistryStore {
    /// Minimum timeout in nanoseconds of a connection attempt that delays no other endpoint, as in grpc-go.
    private static let soleDialNanoseconds: UInt64 = 20_000_000_000
    /// Maximum timeout of a connection attempt in nanoseconds.
    private static let maxDialNanoseconds: UInt64 = 60_000_000_000
    /// Time in nanoseconds without events after which `changes` returns.
    private static let quietNanoseconds: UInt64 = 2_000_000_000

    private let settings: RegistrySettings
    private let tls: TLSContext?
    private let endpoints: [HTTPEndpoint]
    /// Index of the endpoint for the next request. Each failure advances the index.
    private var current = 0
    /// The client of that endpoint; nil until a request needs it.
    private var client: EtcdClient?
    /// The open watch of that client.
    private var watch: EtcdStream<WatchRequest, WatchResponse>?
    /// Whether that client has completed a call.
    private var isClientUsed = false
    /// Timeout of a connection attempt in nanoseconds. It doubles if no endpoint succeeds and one has timed out, so
    /// that a slow lookup or handshake can complete.
    private var dialNanoseconds: UInt64

    /// Creates a store that connects with the first request.
    ///
    /// - Throws: If all endpoints are malformed, or if the certificates are invalid.
    init(_ settings: RegistrySettings) throws(BootstrapError) {
        self.settings = settings
        do {
            tls = try settings.certificates.map { try TLSContext(CertificateStore($0) { _ in }, as: .grpcClient) }
        } catch {
            throw BootstrapError("\(error)")
        }
        // For etcd's client, a malformed endpoint is merely unreachable.
        endpoints = settings.endpoints.compactMap {
            HTTPEndpoint(clientEndpoint: $0.trimmingSpaces(), isSecure: settings.certificates != nil)
        }
        if endpoints.isEmpty, let text = settings.endpoints.first {
            throw BootstrapError("--discovery-endpoints: \(NetworkError.malformedAddress(text))")
        }
        let minimum = endpoints.count == 1 ? Self.soleDialNanoseconds : 0
        dialNanoseconds = min(max(settings.requestTimeoutNanoseconds, minimum), Self.maxDialNanoseconds)
    }

    /// Closes the connection. Must be called after the last request.
    func close() {
        watch = nil
        isClientUsed = false
        client.take()?.close()
    }

    func read(_ key: Bytes, isPrefix: Bool, at revision: Int64?) throws(EtcdError) -> BootstrapResponse {
        var request = RangeRequest()
        (request.key, request.revision) = (key, revision ?? 0)
        if isPrefix { request.rangeEnd = key.prefixRangeEnd }
        let response: RangeResponse = try call("/etcdserverpb.KV/Range", request)
        return .records(response.kvs, revision: response.header?.revision ?? 0)
    }

    /// Continues the open watch, or opens one at this revision.
    func changes(of prefix: Bytes, from revision: Int64) throws(EtcdError) -> BootstrapResponse {
        let response = try atAnyEndpoint { client throws(EtcdError) in
            try nextChanges(of: prefix, from: revision, client)
        }
        if case .compacted = response { close() }
        return response
    }

    private func openWatch(of prefix: Bytes, from revision: Int64, _ client: EtcdClient)
        -> EtcdStream<WatchRequest, WatchResponse>
    {
        var (request, creation) = (WatchRequest(), WatchCreateRequest())
        (creation.key, creation.rangeEnd, creation.startRevision) = (prefix, prefix.prefixRangeEnd, revision)
        request.requestUnion = .create(creation)
        let stream: EtcdStream<WatchRequest, WatchResponse> = client.openStream("/etcdserverpb.Watch/Watch")
        stream.send(request)
        watch = stream
        return stream
    }

    /// Once the endpoint has answered, a watch ends only with its stream or connection, because a compaction can hide
    /// events from the next. A defragmentation can delay the confirmation, too.
    private func nextChanges(of prefix: Bytes, from revision: Int64, _ client: EtcdClient) throws(EtcdError)
        -> BootstrapResponse
    {
        var hasAnswered = isClientUsed
        let stream = watch ?? openWatch(of: prefix, from: revision, client)
        while let event = stream.next(
            timeoutNanoseconds: hasAnswered ? Self.quietNanoseconds : settings.requestTimeoutNanoseconds)
        {
            hasAnswered = true
            switch event {
            case .failed(let error): throw error
            case .finished: throw EtcdError(.unavailable, "the watch has ended")
            case .message(let response):
                if response.compactRevision != 0 { return .compacted(revision: response.compactRevision) }
                if response.canceled { throw EtcdError(.unavailable, response.cancelReason.text) }
                // A mere confirmation is no success, or a server that ends each watch would be called without a pause.
                if !response.events.isEmpty { return .changes(response.events.compactMap(\.kv)) }
            }
        }
        guard hasAnswered else { throw EtcdError(.deadlineExceeded, "the watch was not confirmed") }
        return .changes([])
    }

    func write(_ key: Bytes, _ value: Bytes) throws(EtcdError) {
        var request = PutRequest()
        request.key = key
        request.value = value
        let _: PutResponse = try call("/etcdserverpb.KV/Put", request)
    }

    private func call<Request: EtcdMessage, Response: EtcdMessage>(
        _ path: String, _ request: Request
    ) throws(EtcdError) -> Response {
        try atAnyEndpoint { client throws(EtcdError) in try client.call(path, request).get() }
    }

    /// Tries the endpoints in order until the call succeeds, starting with the last successful endpoint.
    private func atAnyEndpoint<Value>(_ call: (EtcdClient) throws(EtcdError) -> Value) throws(EtcdError) -> Value {
        var failure = EtcdError(.unavailable, "there are no endpoints")
        var hasTimedOut = false
        for _ in endpoints {
            do throws(EtcdError) {
                return try atCurrentEndpoint(call)
            } catch {
                failure = error
                hasTimedOut = hasTimedOut || error.code == .deadlineExceeded
                // The connection may be silent.
                close()
                current = (current + 1) % endpoints.count
            }
        }
        if hasTimedOut { dialNanoseconds = min(2 * dialNanoseconds, Self.maxDialNanoseconds) }
        throw failure
    }

    /// Makes an idempotent call. If a used connection fails, the call is repeated after a new login, because the token
    /// may have become invalid.
    private func atCurrentEndpoint<Value>(_ call: (EtcdClient) throws(EtcdError) -> Value) throws(EtcdError) -> Value {
        if let value = try onUsedConnection(call) { return value }
        var credentials: [GRPCMetadataEntry] = []
        // Without a password, etcd's client does not log in (etcd v3.6 `client/v3/client.go`, `newClient`).
        if !settings.user.isEmpty, !settings.password.isEmpty {
            credentials = try onNewConnection(credentials: []) { client throws(EtcdError) in
                try client.authenticate(user: settings.user, password: settings.password)
                return client.channel.metadata
            }
            if let value = try onUsedConnection(call) { return value }
        }
        return try onNewConnection(credentials: credentials, call)
    }

    /// Returns nil if there is no connection, or if the call fails before its timeout. Servers and proxies can close a
    /// connection after any request, including the login.
    private func onUsedConnection<Value>(_ call: (EtcdClient) throws(EtcdError) -> Value) throws(EtcdError) -> Value? {
        guard let client else { return nil }
        do throws(EtcdError) {
            return try call(client)
        } catch {
            guard error.code != .deadlineExceeded else { throw error }
            close()
            return nil
        }
    }

    private func onNewConnection<Value>(
        credentials: [GRPCMetadataEntry], _ call: (EtcdClient) throws(EtcdError) -> Value
    ) throws(EtcdError) -> Value {
        let client = try EtcdClient(
            connectingTo: endpoints[current], tls: tls, dialNanoseconds: dialNanoseconds, keepalive: settings.keepalive)
        self.client = client
        client.timeoutNanoseconds = settings.requestTimeoutNanoseconds
        client.channel.metadata = credentials
        let value = try call(client)
        isClientUsed = true
        return value
    }
}

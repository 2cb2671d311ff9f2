internal import CGRPC
internal import CGRPCShim
internal import DequeModule
package import Edge
package import HTTP2Filter
internal import HeapModule
package import Primitives
internal import Synchronization

/// A gRPC server based on the gRPC C core, driven by one thread: the owner's loop.
///
/// ## Usage
///
/// ```swift
/// let server = try GRPCServer(methods: [GRPCMethod(path: "/etcdserverpb.KV/Range", kind: .unary)], settings: .init())
/// let acceptor = try Acceptor(name: "acceptor", settings: .init(), budget: DescriptorBudget(.clients))
/// let address = ListenAddress(host: "127.0.0.1", port: 2379)
/// try acceptor.listen(on: address, serving: .init(grpc: [server.connectionPort.sink()]))
/// acceptor.start()
/// let poller = server.poller                   // for other threads: append work to a queue, then poller.wake()
/// while running {
///     server.poll(handler, timeoutNanoseconds: 100_000_000)   // calls handler.unaryCall(...) etc.
///     // the owner's own work: apply, ticks, queues of other threads; responds with server.respond(to: call, ...)
/// }
/// acceptor.close()                             // no new connections
/// server.beginDrain()                          // GOAWAY; calls in progress may complete
/// while !server.isDrained { server.poll(handler, timeoutNanoseconds: ...); ...; if late { server.cancelAllCalls() } }
/// server.close()                               // frees everything
/// ```
///
/// * `close`, `drain` and `poll` must not be called from a callback. All other functions may.
/// * Only `poller`, `connectionPort`, `counts` and the functions of `CallCounter` may be used from other threads.
/// * The handler identifies a call by its `CallID`, and responds from the callback or later. Functions ignore the ID of
///   a call that has ended, so that a response may cross with the client's cancellation.
/// * A unary call gets one `respond` or `fail`. A stream gets any number of `send`s, each after the `sendCompleted` of
///   the last, and one `finish`, also while the client still sends.
/// * The server allocates no memory per call in addition to the core's: slots are reused.
///
/// ## Responses of the server itself
///
/// The server responds to calls of unknown methods and to messages that are too long, both with grpc-go's error texts,
/// which clients and tests match. It ends calls at their deadline, and implements the health service
/// `grpc.health.v1.Health`.
@safe
package final class GRPCServer: CallTransport {
    /// A method registered with the core. The health service's methods follow the owner's.
    @safe
    struct RegisteredMethod {
        enum Target {
            case handler(MethodIndex)
            case healthCheck
            case healthWatch
        }

        let target: Target
        let kind: GRPCMethod.Kind
        let handle: UnsafeMutableRawPointer
    }

    /// Operations of a call that have not been started yet.
    struct GatheredBatch {
        let slot: Int
        let operations: Int
        let event: CompletionTag.Event
    }

    /// A unary call whose cancellation is not watched yet.
    struct WaitingCall {
        let call: CallID
        /// Start of watching, in nanoseconds on CLOCK_MONOTONIC.
        let watchAt: UInt64
    }

    let settings: GRPCServerSettings
    let server: OpaquePointer
    let queue: OpaquePointer
    let services: ServiceNames
    var registered: [RegisteredMethod] = []
    var slots: [CallSlot] = []
    var freeSlots: [Int] = []
    /// Unary calls in the order of their arrival. A call that has no response at `watchAt` is watched.
    var waitingCalls = Deque<WaitingCall>()
    /// Deadlines of calls that did not receive a response at once. Some of them may have received it since.
    var deadlines = Heap<CallDeadline>()
    /// Number of calls that have arrived and whose slots are not free yet.
    var activeCalls = 0
    var health = HealthService()
    /// Statistics of calls, by index in `registered`.
    let lockedCounts = Mutex(GRPCCallCounts())
    package var counts: GRPCCallCounts { lockedCounts.withLock { $0 } }
    var isDraining = false
    var hasShutDown = false
    var isClosed = false
    var isPolling = false
    /// Start of the current poll, in nanoseconds on CLOCK_MONOTONIC.
    var now: UInt64 = 0

    /// Start of the current poll, which is approximately the arrival time of its calls.
    package var arrivalNanoseconds: UInt64 { now }
    /// Current time in nanoseconds on CLOCK_MONOTONIC.
    package var clockNanoseconds: UInt64 { martlet_monotonic_now() }

    /// The poller of the server's connections. The owner can use it for other connections and for wake-ups.
    package let poller: Poller
    /// Accepts connections from any thread.
    package let connectionPort: GRPCConnectionPort
    let filterContext: FilterContext
    /// The connections by number, until the core has ended their calls.
    var connections: [UInt64: ClientConnection] = [:]
    var lastConnectionNumber: UInt64 = 0
    /// The connections that wait for their turn.
    let turns = FairTimeQueue<ClientConnection>()
    /// The connections whose messages are handled before their turn.
    var earlyConnections = Deque<ClientConnection>()
    /// The closed connections that still have memory to release.
    var closedConnections = ArrivalOrder<ClientConnection>()
    /// The sum of the connections' `countedClosedByteCount`.
    var closedByteCount = 0
    /// The sum of the connections' `countedByteCount`.
    var requestByteCount = 0
    /// The sum of the connections' `countedUntrustedByteCount`.
    var untrustedByteCount = 0
    var ceiling: MemoryCeiling
    /// Number of completions to handle for the streams that have opened: see `permitsInput`.
    var owedCompletionCount = 0
    /// Start of the current poll's work after its wait, in nanoseconds on CLOCK_MONOTONIC.
    var turnStart: UInt64 = 0
    /// Time in nanoseconds that the latest poll has spent on connections.
    var servingNanoseconds: UInt64 = 0
    /// Batches that start together.
    var gatheredBatches: [GatheredBatch] = []
    /// Number of slots whose message is `unassigned`.
    var unassignedCount = 0
    let events: CoreEvents
    let entry: CoreEntry

    /// Creates a server for `methods`. It serves the connections given to `connectionPort`.
    package init(methods: [GRPCMethod], settings: GRPCServerSettings) throws(GRPCError) {
        assertAlways(GRPCLibrary.isStarted)
        guard GRPCLibrary.isSupported else { throw .unsupportedCore(version: GRPCLibrary.version) }
        do { poller = try Poller() } catch { throw .network(error) }
        self.settings = settings
        ceiling = settings.ceiling
        services = ServiceNames(paths: methods.map(\.path) + HealthService.paths)
        filterContext = FilterContext(settings: settings.http2)
        connectionPort = GRPCConnectionPort(poller: poller, settings: settings)
        events = CoreEvents(poller: poller)
        entry = CoreEntry()
        guard let queue = unsafe OpaquePointer(martlet_create_callback_queue()),
            let server = unsafe ChannelArguments.server.withArguments({ unsafe grpc_server_create($0, nil) })
        else { unreachable("the core creates queues and servers, or ends the process") }
        unsafe (self.queue, self.server) = (queue, server)
        unsafe grpc_server_register_completion_queue(server, queue, nil)
        do throws(GRPCError) {
            try register(methods)
            unsafe grpc_server_start(server)
            now = martlet_monotonic_now()
            armAll()
            guard passesSelfTest() else { throw .selfTestFailed }
        } catch {
            close()
            throw error
        }
    }

    deinit {
        assertAlways(isClosed, "a server must be closed")
    }

    private func register(_ methods: [GRPCMethod]) throws(GRPCError) {
        for (index, method) in methods.enumerated() {
            try register(method, target: .handler(MethodIndex(index)))
        }
        try register(GRPCMethod(path: HealthService.checkPath, kind: .unary), target: .healthCheck)
        try register(GRPCMethod(path: HealthService.watchPath, kind: .serverStream), target: .healthWatch)
    }

    private func register(_ method: GRPCMethod, target: RegisteredMethod.Target) throws(GRPCError) {
        let handling =
            method.kind == .bidirectional ? GRPC_SRM_PAYLOAD_NONE : GRPC_SRM_PAYLOAD_READ_INITIAL_BYTE_BUFFER
        guard let handle = unsafe grpc_server_register_method(server, method.path, nil, handling, 0) else {
            throw .methodRejected(path: method.path)
        }
        lockedCounts.withLock { $0.add(method) }
        unsafe registered.append(RegisteredMethod(target: target, kind: method.kind, handle: handle))
    }

    /// Requests one call of each method, because the core searches all outstanding requests for each new call. Further
    /// calls wait in the core, which delivers the next one as soon as it is requested.
    private func armAll() {
        for registration in registered.indices { arm(registration) }
        arm(CallSlot.unregistered)
    }
}

/// Settings of a gRPC server. The defaults are etcd's (etcd v3.6 `server/embed/config.go`,
/// `server/etcdserver/api/v3rpc/grpc.go`).
package struct GRPCServerSettings: Sendable {
    /// The limits of each connection.
    package var http2 = FilterSettings()
    /// Maximum memory in bytes of all connections, with their streams, unread messages and unsent frames. Above it,
    /// connections are closed. etcd has no such limit.
    package var maxRequestByteCount = 1 << 30
    /// Lowers the budget of the calls that are not trusted while the process approaches its memory limit.
    package var ceiling = MemoryCeiling.unlimited
    /// Receives the address of a connection that is closed for these reasons, and its memory in bytes.
    package var reportEviction: @Sendable (_ address: String, _ byteCount: Int) -> Void = { _, _ in }
    /// Maximum number of new connections with TLS that wait for the loop (`WaitingConnections`).
    package var maxWaitingSecureCount = 2048
    /// Time in nanoseconds after which a `poll` takes no further requests, so that the owner's work continues.
    package var turnNanoseconds: UInt64 = 2_000_000
    /// Number of requests and messages after which a `poll` serves no further connection. Necessary if the handler
    /// executes them after the poll, so that their time does not end the turn.
    package var maxEventCount = Int.max
    /// Number of a connection's messages that the core sends at a time. Further ones wait for these, even if the client
    /// does not read them. The core needs up to 5 us for each, without an interruption.
    package var maxSendingCount = 8192
    /// Waiting time in nanoseconds of a unary call before its cancellation is watched.
    ///
    /// Watching costs an additional completion, which most calls avoid because they receive their response earlier.
    package var cancellationWatchDelayNanoseconds: UInt64 = 20_000_000

    /// Whether the duration of calls is measured (`--metrics extensive`), which takes two readings of the clock per
    /// call.
    package var measuresHandling = false

    package init() {}
}

/// An error during the setup of a server.
package enum GRPCError: Error, Hashable, Sendable, CustomStringConvertible {
    /// `CGRPCShim` has no declarations for the installed version of the gRPC core.
    case unsupportedCore(version: String)
    /// The core does not behave as `CGRPCShim` declares it.
    case selfTestFailed
    /// The core rejected a method because its path is registered twice.
    case methodRejected(path: String)
    case network(NetworkError)

    package var description: String {
        switch self {
        case .unsupportedCore(let version): "version \(version) of the gRPC core is not supported"
        case .selfTestFailed: "the gRPC core has failed its self-test"
        case .methodRejected(let path): "the gRPC core rejected the method \(path)"
        case .network(let error): "\(error)"
        }
    }
}

/// The names of a server's services, for the errors about unknown services and methods.
///
/// Rules and texts are those of grpc-go (`server.go`, `handleStream`).
struct ServiceNames {
    private let names: Set<Bytes>

    /// Creates the list from the paths of methods, `/service/method`.
    init(paths: [String]) {
        names = Set(paths.map { Self.split(Bytes(text: $0))?.service ?? [] })
    }

    /// Maximum length in bytes of an unknown name in an error.
    private static let maxQuotedByteCount = 4096

    /// Returns the error for a path that is not registered.
    func error(forPath path: Bytes) -> EtcdError {
        guard let (service, method) = Self.split(path) else {
            return EtcdError(.unimplemented, "malformed method name: \(path.quotedPrefix)")
        }
        func text(_ name: Bytes) -> String { Bytes(name.prefix(Self.maxQuotedByteCount)).text }
        if names.contains(service) {
            return EtcdError(.unimplemented, "unknown method \(text(method)) for service \(service.text)")
        }
        return EtcdError(.unimplemented, "unknown service \(text(service))")
    }

    /// Splits a path at its last slash, without the leading one; nil if there is no other slash.
    private static func split(_ path: Bytes) -> (service: Bytes, method: Bytes)? {
        let slash = UInt8(ascii: "/")
        let name = path.first == slash ? path.dropFirst() : path[...]
        guard let last = name.lastIndex(of: slash) else { return nil }
        return (Bytes(name[..<last]), Bytes(name[(last + 1)...]))
    }
}

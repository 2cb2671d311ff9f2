import Auth
import Edge
import Environment
import EtcdMessages
import GRPCCore
import Primitives
import RaftStorage
import Replica
import SimulatedPlatform
import Store
import Synchronization
import Testing

@testable import ClientAPI
@testable import Node

/// A member with etcd's services on a simulated disk, and a client. The test's thread runs all of them.
final class TestMember {
    /// How the client reaches the services.
    enum Connection {
        /// Through a `TestTransport`.
        case direct
        /// Through a `GRPCServer`, for tests that depend on the network's buffers or on the server's own responses.
        case gRPC
    }

    let replica: Replica
    let node: Node
    var services: EtcdServices { replica.services }
    let disk = SimulatedDisk()
    let client: any TestClient
    private let writer: WALWriter
    private let transport: TestTransport?
    private let server: GRPCServer?
    private let acceptor: Acceptor?
    private(set) var logJobs: [LogJob] = []
    /// Results of the other jobs, until the next turn.
    private var results: [JobResult] = []
    private let releases = Releases()
    private var passwordEntropy = SeededEntropy(seed: 1)
    /// True while nothing is written to the log.
    var isLogStalled = false
    /// True while no password is hashed.
    var isHashingStalled = false
    /// While true, jobs that read the store wait.
    var isReadingStalled = false
    private var readJobs: [ReadJob] = []
    private(set) var readJobCount = 0
    private var passwordJobs: [PasswordJob] = []
    private(set) var hashedPasswordCount = 0
    private(set) var proposedEntryCount = 0
    private(set) var isReady = false
    private(set) var now: UInt64 = 0
    /// The received messages of each call that the test has not taken yet.
    private(set) var messages: [CallID: [Bytes]] = [:]
    private(set) var statuses: [CallID: GRPCStatus] = [:]

    static let quotaByteCount: Int64 = 123_456_789
    private static let maxTurnCount = 20_000

    /// Creates the node, the services and the client.
    ///
    /// - Parameter prepare: Creates the initial files on the member's disk.
    init(
        _ connection: Connection = .direct, quotaByteCount: Int64 = TestMember.quotaByteCount,
        tokenSigner: TokenSigner? = nil, services serviceSettings: EtcdServicesSettings = EtcdServicesSettings(),
        configure: (inout NodeSettings) -> Void = { _ in }, prepare: (SimulatedDisk) throws -> Void = { _ in }
    ) throws {
        try prepare(disk)
        var settings = NodeSettings(dataDirectory: "/data")
        settings.logSettings.segmentByteCount = 64_000
        settings.quotaByteCount = quotaByteCount
        settings.tokenSigner = tokenSigner
        configure(&settings)
        let opened = try Node.open(
            disk: disk, settings: settings, monotonicNanoseconds: 0, unixNanoseconds: 1_700_000_000_000_000_000)
        writer = opened.writer
        var serviceSettings = serviceSettings
        serviceSettings.quotaByteCount = quotaByteCount
        let post: @Sendable (JobResult) -> Void = { [releases] result in releases.results.withLock { $0.append(result) }
        }
        let services: EtcdServices
        switch connection {
        case .direct:
            let transport = TestTransport(methods: EtcdMethod.registrations)
            (self.transport, server, acceptor) = (transport, nil, nil)
            client = transport
            services = EtcdServices(
                node: opened.node, transports: Transports(grpc: transport, certificates: transport),
                settings: serviceSettings, post: post)
        case .gRPC:
            let server = try GRPCServer(methods: EtcdMethod.registrations, settings: GRPCServerSettings())
            let acceptor = try Acceptor(name: "acceptor", settings: .init(), budget: DescriptorBudget(.clients))
            let port = try acceptor.listen(
                on: ListenAddress(host: "127.0.0.1", port: 0), serving: .init(grpc: [server.connectionPort.sink()]))
            acceptor.start()
            (transport, self.server, self.acceptor) = (nil, server, acceptor)
            client = GRPCClientChannel(ListenAddress(host: "127.0.0.1", port: port))
            services = EtcdServices(
                node: opened.node, transports: Transports(grpc: server), settings: serviceSettings, post: post)
        }
        node = opened.node
        replica = Replica(
            node: opened.node, services: services)
    }

    /// Runs a function with a member that is ready.
    static func with(
        _ connection: Connection = .direct, tokenSigner: TokenSigner? = nil,
        services serviceSettings: EtcdServicesSettings = EtcdServicesSettings(),
        _ body: (TestMember) throws -> Void
    ) throws {
        let member = try TestMember(connection, tokenSigner: tokenSigner, services: serviceSettings)
        defer { member.close() }
        member.start()
        try body(member)
    }

    func start() {
        node.start()
        for _ in 0..<100 where !isReady { turn() }
        #expect(isReady)
    }

    func close() {
        (client as? GRPCClientChannel)?.close()
        acceptor?.close()
        server?.drain(services, timeoutNanoseconds: 0)
        node.close()
        writer.close()
    }

    // MARK: Event loop

    /// Runs one iteration of the member's loop and of the client's. Returns false if nothing happened.
    @discardableResult
    func turn() -> Bool {
        replica.step(in: self)
        var completed = results + releases.results.withLock { exchange(&$0, with: []) }
        results = []
        if !isReadingStalled { completed += exchange(&readJobs, with: []).map { $0.run() } }
        if !isLogStalled, !logJobs.isEmpty { completed.append(logJobs.removeFirst().run(disk: disk, writer: writer)) }
        for job in isHashingStalled ? [] : exchange(&passwordJobs, with: []) {
            completed.append(job.run(hasher: SimulatedPasswordHasher(), entropy: &passwordEntropy))
            hashedPasswordCount += 1
        }
        for result in completed { node.complete(result) }
        transport?.clockNanoseconds = now
        let hasDelivered = transport?.deliver(to: services) ?? false
        server?.poll(services, timeoutNanoseconds: 500_000)
        now += 1_000_000
        replica.handle(.tick(now: now))
        let eventCount = client.poll(timeoutNanoseconds: 0) { call, event in
            switch event {
            case .message(let message): messages[call, default: []].append(message)
            case .ended(let status): statuses[call] = status
            case .sent: break
            }
        }
        return !completed.isEmpty || hasDelivered || eventCount > 0
            || replica.nanosecondsToNextWork(max: 1) == 0
    }

    /// Runs iterations until nothing happens except that batches wait for a stalled log.
    func runUntilIdle() {
        for _ in 0..<Self.maxTurnCount where !turn() { return }
        Issue.record("the member does not become idle")
    }

    /// Advances the member's clock.
    func advance(seconds: Double) {
        now += UInt64(seconds * 1_000_000_000)
        node.tick(now: now)
    }

    // MARK: Calls

    /// Runs iterations until `body` returns a value.
    private func wait<Value>(for description: String, _ body: () throws -> Value?) throws -> Value {
        for _ in 0..<Self.maxTurnCount {
            if let value = try body() { return value }
            turn()
        }
        throw TestFailure("no \(description)")
    }

    /// Returns the result of a call; nil while it is in progress.
    func result(_ call: CallID) -> Result<Bytes, EtcdError>? {
        statuses[call].map { $0.isSuccess ? .success(messages[call]?.last ?? []) : .failure($0.error) }
    }

    /// Waits for the result of a call.
    func result(of call: CallID) throws -> Result<Bytes, EtcdError> {
        try wait(for: "response to a call") { result(call) }
    }

    /// Waits for the end of a stream.
    func end(of call: CallID) throws -> GRPCStatus {
        try wait(for: "end of a stream") { statuses[call] }
    }

    /// Removes and returns the received messages of a stream.
    func takeMessages(of call: CallID) -> [Bytes] {
        messages.removeValue(forKey: call) ?? []
    }

    /// Waits for the next message of a stream.
    func nextMessage(of call: CallID) throws -> Bytes {
        try wait(for: "message on a stream") {
            if messages[call]?.isEmpty == false { return messages[call]?.removeFirst() }
            if statuses[call] != nil { throw TestFailure("the stream ended") }
            return nil
        }
    }

    /// Reads all messages of a stream without automatic reads.
    func readAll(_ call: CallID) throws -> [Bytes] {
        var all: [Bytes] = []
        client.read(call)
        for _ in 0..<Self.maxTurnCount where statuses[call] == nil {
            let new = takeMessages(of: call)
            if !new.isEmpty {
                all += new
                client.read(call)
            }
            turn()
        }
        return all + takeMessages(of: call)
    }

    /// Makes a unary call.
    ///
    /// - Parameter path: The path of the method, without the prefix `/etcdserverpb.` for etcd's main services.
    func call(
        _ path: String, _ message: Bytes = [], metadata: [GRPCMetadataEntry] = []
    ) throws -> Result<Bytes, EtcdError> {
        let path = path.hasPrefix("/") ? path : "/etcdserverpb.\(path)"
        return try result(of: client.startUnary(path, message: message, metadata: metadata))
    }

    /// Makes a call that must succeed, and decodes the response.
    @discardableResult
    func call<Response: EtcdMessage>(
        _ path: String, _ request: some EtcdMessage, as type: Response.Type
    ) throws -> Response {
        try Response(decoding: call(path, request.encoded()).get())
    }

    /// Makes a call. Returns its error, or nil if it succeeds.
    func error(_ path: String, _ request: some EtcdMessage) throws -> EtcdError? {
        if case .failure(let error) = try call(path, request.encoded()) { error } else { nil }
    }

    @discardableResult
    func put(_ key: String, _ value: String = "") throws -> PutResponse {
        var request = PutRequest()
        request.key = Bytes(text: key)
        request.value = Bytes(text: value)
        return try call("KV/Put", request, as: PutResponse.self)
    }

    func get(_ key: String) throws -> KeyValue? {
        var request = RangeRequest()
        request.key = Bytes(text: key)
        return try call("KV/Range", request, as: RangeResponse.self).kvs.first
    }
}

extension TestMember: ReplicaEnvironment {
    func run(_ job: LogJob) {
        if case .batch(let batch) = job { proposedEntryCount += batch.entries.count }
        logJobs.append(job)
    }

    func run(_ job: CommitJob) {
        var job = job
        results.append(job.run())
    }

    func run(_ job: ReadJob) {
        readJobCount += 1
        if isReadingStalled { readJobs.append(job) } else { results.append(job.run()) }
    }
    func run(_ job: BackupJob) { Issue.record("backups are off") }
    func run(_ job: PasswordJob) { passwordJobs.append(job) }
    func run(_ job: InstallJob) { results.append(job.run(disk: disk)) }
    func serveProbes() {}
    func replicaIsReady() { isReady = true }
    func drainClients() {}
    func replicaStopped(_ error: NodeError?) { Issue.record("the member stopped: \(String(describing: error))") }
    func report(_ event: NodeEvent) {}

    // This is the only member of its cluster.
    func send(_ messages: [RaftMessage]) {}
    func sendSnapshot(_ snapshot: StoreSnapshot, _ message: RaftMessage, to member: MemberID, _ token: RequestToken) {}
    func send(_ request: PeerRequest) {}
    func cancelPeerRequests(_ numbers: [UInt64]) {}
    func connect(to peers: [Peer], removed: [MemberID]) {}
}

extension TestMember {
    /// Lets the read of another client use the budget for responses, except for a number of bytes.
    func fillBudget(leaving byteCount: Int) throws {
        let size = ResponseBudget.Size(byteCount: 0, memoryByteCount: node.settings.responses.maxByteCount - byteCount)
        try node.responses.reserve(size, for: RequestToken(.call, 1000), pace: nil)
    }
}

/// Results that the gRPC core may report on another thread.
private final class Releases: Sendable {
    let results = Mutex<[JobResult]>([])
}

/// An error that ends a test.
struct TestFailure: Error {
    var text: String

    init(_ text: String) { self.text = text }
}

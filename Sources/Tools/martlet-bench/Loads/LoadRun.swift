package import Edge
internal import Environment
package import EtcdMessages
internal import GRPCCore
internal import Platform
package import Primitives
internal import Synchronization

/// A load test with several concurrent connections.
package struct LoadRun: Sendable {
    /// Result of a run.
    package struct Outcome: Sendable {
        package let tally: LoadTally
        package let nanoseconds: UInt64
    }

    package let target: LoadTarget
    package var plan: LoadPlan
    package let progress: LoadProgress

    package init(target: LoadTarget, plan: LoadPlan, progress: LoadProgress = LoadProgress()) {
        self.target = target
        self.plan = plan
        self.progress = progress
    }

    /// Runs a script on each connection and waits until the plan is completed.
    ///
    /// - Parameter makeScript: Creates the script of a connection.
    package func run<Script: LoadScript>(
        _ makeScript: @escaping @Sendable (_ connection: Int, _ clientCount: Int) -> Script
    ) -> Outcome {
        run { connection, channel, share, began in
            var load = ConnectionLoad(
                channel: channel, plan: share, script: makeScript(connection, share.clientCount), began: began,
                progress: progress)
            return load.run()
        }
    }

    /// Runs `body` on a separate thread for each connection and returns the combined results.
    func run(
        _ body: @escaping @Sendable (_ connection: Int, GRPCClientChannel, LoadPlan, _ began: UInt64) -> LoadTally
    ) -> Outcome {
        let clock = RealClock()
        let began = clock.monotonicNanoseconds()
        let total = TallySum()
        let workers = (0..<plan.connectionCount).map { connection in
            let share = plan.share(of: connection)
            let worker = Worker<Void>(name: "load \(connection)") {
                { _, _ in
                    let channel = target.connect(connection)
                    total.add(body(connection, channel, share, began))
                    channel.close()
                }
            }
            worker.submit(())
            return worker
        }
        for worker in workers { worker.stop() }
        return Outcome(tally: total.value, nanoseconds: clock.monotonicNanoseconds() - began)
    }
}

/// Combined results of several threads.
private final class TallySum: Sendable {
    private let sum = Mutex(LoadTally())

    func add(_ tally: LoadTally) { sum.withLock { $0.merge(tally) } }

    var value: LoadTally { sum.withLock { $0 } }
}

/// Amount and duration of the load.
package struct LoadPlan: Sendable {
    /// Number of connections. Each has its own thread.
    package var connectionCount = 1
    /// Total number of clients, and thus of concurrent calls.
    package var clientCount = 1
    /// Total number of calls; nil for no limit.
    package var callCount: UInt64?
    /// Time during which calls are started, in nanoseconds; nil for no limit.
    package var durationNanoseconds: UInt64?
    /// Total number of calls started per second; nil to start each call as soon as a client is idle. With a rate,
    /// latencies are measured from the scheduled start, so that a stall of the server affects all delayed calls.
    package var callsPerSecond: Double?
    /// Timeout of a call, in nanoseconds.
    package var timeoutNanoseconds: UInt64 = 10_000_000_000

    package init() {}

    /// Returns the share of one connection.
    func share(of connection: Int) -> LoadPlan {
        var share = self
        share.connectionCount = 1
        share.clientCount = (clientCount + connection) / connectionCount
        if let callCount {
            share.callCount = (callCount + UInt64(connection)) / UInt64(connectionCount)
        }
        if let callsPerSecond { share.callsPerSecond = callsPerSecond / Double(connectionCount) }
        return share
    }
}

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

/// Number of completed calls. The load threads update it, and the progress bar reads it.
package final class LoadProgress: Sendable {
    private let done = Atomic<Int>(0)

    package init() {}

    func add(_ count: Int = 1) { done.add(count, ordering: .relaxed) }

    package var count: Int { done.load(ordering: .relaxed) }
}

/// A unary call of a workload.
package struct LoadCall: Sendable {
    /// Name of the call in the report.
    package let kind: String
    package let path: String
    package let message: Bytes

    package init(kind: String, path: String, message: some EtcdMessage) {
        self.kind = kind
        self.path = path
        self.message = message.encoded()
    }
}

/// The calls of one connection. It determines the next call of each client, which may depend on earlier responses.
///
/// Each client has at most one call in progress. The calls depend only on the seed and possibly on the responses.
package protocol LoadScript: SendableMetatype {
    /// Returns the next call of a client.
    mutating func next(client: Int) -> LoadCall

    /// Handles the successful response to the last call of a client. Failed calls are not reported.
    mutating func handleResponse(client: Int, message: Bytes)
}

extension LoadScript {
    package mutating func handleResponse(client: Int, message: Bytes) {}
}

/// The gRPC methods used by the workloads.
enum EtcdPath {
    static let range = "/etcdserverpb.KV/Range"
    static let put = "/etcdserverpb.KV/Put"
    static let txn = "/etcdserverpb.KV/Txn"
    static let watch = "/etcdserverpb.Watch/Watch"
    static let leaseGrant = "/etcdserverpb.Lease/LeaseGrant"
    static let leaseRevoke = "/etcdserverpb.Lease/LeaseRevoke"
    static let leaseTimeToLive = "/etcdserverpb.Lease/LeaseTimeToLive"
    static let leaseKeepAlive = "/etcdserverpb.Lease/LeaseKeepAlive"
}

import ClientAPI
import Environment
import EtcdMessages
import HTTPMessages
import Primitives
import Raft
import RaftStorage
import Replica
import SimulatedPlatform
import Store
import Testing

@testable import Node

/// Routing between the services, the node and the environment.
@Suite struct ReplicaTests {
    /// An environment that executes all jobs at once, and records the rest.
    private final class TestEnvironment: ReplicaEnvironment {
        let disk = SimulatedDisk()
        let writer: WALWriter
        let replica: Replica
        let node: Node
        var results: [JobResult] = []
        /// True if commits to the backend never end.
        var isStoreHung = false
        /// Runs while the next job for the log is started.
        var duringLogJob: (() -> Void)?
        var isReady = false
        var drainCount = 0
        /// The arguments of `replicaStopped`.
        var stops: [NodeError?] = []

        init(_ transport: NoCalls) throws {
            let opened = try Node.open(
                disk: disk, settings: NodeSettings(dataDirectory: "/data"), monotonicNanoseconds: 0, unixNanoseconds: 0)
            node = opened.node
            writer = opened.writer
            let services = EtcdServices(
                node: opened.node, transports: Transports(grpc: transport), settings: EtcdServicesSettings()
            ) { _ in Issue.record("no response is large") }
            replica = Replica(node: opened.node, services: services)
            replica.start(in: self)
        }

        func run(_ job: LogJob) {
            duringLogJob.take()?()
            results.append(job.run(disk: disk, writer: writer))
        }
        func run(_ job: CommitJob) {
            guard !isStoreHung else { return }
            var job = job
            results.append(job.run())
        }
        func run(_ job: ReadJob) { results.append(job.run()) }
        func run(_ job: BackupJob) { Issue.record("backups are off") }
        func run(_ job: PasswordJob) { Issue.record("no password was sent") }
        func run(_ job: InstallJob) { results.append(job.run(disk: disk)) }
        func send(_ messages: [RaftMessage]) {}
        func sendSnapshot(
            _ snapshot: StoreSnapshot, _ message: RaftMessage, to member: MemberID, _ token: RequestToken
        ) {}
        func send(_ request: PeerRequest) {}
        func cancelPeerRequests(_ numbers: [UInt64]) {}
        func connect(to peers: [Peer], removed: [MemberID]) {}
        func report(_ event: NodeEvent) {}
        func serveProbes() {}
        func replicaIsReady() { isReady = true }
        func drainClients() { drainCount += 1 }
        func replicaStopped(_ error: NodeError?) { stops.append(error) }

        func handle(_ input: ReplicaInput) {
            replica.handle(input)
            settle()
        }

        /// Sleeps as the server's loop does until the member has stopped, and returns the time that has passed.
        func nanosecondsUntilStop() -> UInt64 {
            let start = replica.now
            for _ in 0..<1000 where stops.isEmpty {
                replica.handle(.tick(now: replica.now + replica.nanosecondsToNextWork(max: 60_000_000_000)))
                settle()
            }
            #expect(stops.count == 1)
            return replica.now - start
        }

        func settle() {
            repeat {
                let completed = results
                results = []
                for result in completed { replica.handle(.completed(result)) }
                replica.step(in: self)
            } while !results.isEmpty
        }

        /// Returns the response to an HTTP request after all work that it causes.
        func response(to request: HTTPRequest, _ input: (HTTPCall) -> ReplicaInput) -> HTTPResponse? {
            let response = Response()
            handle(input(HTTPCall(request) { response.value = $0() }))
            return response.value
        }
    }

    // The test has a single thread.
    private final class Response: @unchecked Sendable { var value: HTTPResponse? }

    /// A transport without calls.
    private final class NoCalls: CallTransport {
        private(set) var discarded: [CallID] = []
        var openCalls: [CallID] { [] }
        var arrivalNanoseconds: UInt64 { 0 }
        var clockNanoseconds: UInt64 { 0 }
        func respond(to call: CallID, prefix: RawSpan, body: Bytes) {}
        func fail(_ call: CallID, _ error: EtcdError) {}
        func discard(_ call: CallID) { discarded.append(call) }
        func canSend(_ call: CallID) -> Bool { false }
        func send(_ call: CallID, prefix: RawSpan, body: Bytes) {}
        func finish(_ call: CallID) {}
        func pauseReads(_ call: CallID) {}
        func resumeReads(_ call: CallID) {}
        func method(of call: CallID) -> MethodIndex? { nil }
        func peer(_ call: CallID) -> String? { nil }
        func withMetadata(_ call: CallID, _ key: StaticString, _ body: (RawSpan?) -> Void) { body(nil) }
    }

    @Test func responsesReachTheServiceThatMadeTheRequest() throws {
        let transport = NoCalls()
        let environment = try TestEnvironment(transport)
        environment.settle()
        #expect(environment.isReady)
        let health = environment.response(to: HTTPRequest(method: "GET", path: "/readyz")) { .monitoring($0) }
        #expect(health?.status == 200)
        let hash = environment.response(
            to: HTTPRequest(method: "GET", path: "/members/hashkv", body: Bytes(text: #"{"revision":0}"#))
        ) { .peer(.call($0)) }
        #expect(hash?.status == 200 && hash?.body.isEmpty == false)
        let promotion = environment.response(to: HTTPRequest(method: "POST", path: "/members/promote/7")) {
            .peer(.call($0))
        }
        #expect(promotion?.status == 404)
    }

    @Test func aReplicaWithoutASourceOfMetricsHasNone() throws {
        let environment = try TestEnvironment(NoCalls())
        let response = environment.response(to: HTTPRequest(method: "GET", path: "/metrics")) { .monitoring($0) }
        #expect(response?.status == 200 && response?.body.isEmpty == true)
    }

    @Test func theVariablesShowTheStateOfRaft() throws {
        let environment = try TestEnvironment(NoCalls())
        environment.settle()
        let response = environment.response(to: HTTPRequest(method: "GET", path: "/debug/vars")) { .monitoring($0) }
        #expect(
            response?.body.text.contains(#""lead":"\#(environment.node.memberID)","raftState":"StateLeader""#) == true)
    }

    /// The loop of the server sleeps that long.
    @Test func anIdleReplicaSleepsForMoreThanASecond() throws {
        let transport = NoCalls()
        let environment = try TestEnvironment(transport)
        let second: UInt64 = 1_000_000_000
        var now: UInt64 = 0
        for _ in 1...5 {
            now += second
            environment.replica.handle(.tick(now: now))
            environment.settle()
        }
        #expect(environment.replica.nanosecondsToNextWork(max: 60 * second) > second)
    }

    @Test func aFailedJobStopsTheReplica() throws {
        let transport = NoCalls()
        let environment = try TestEnvironment(transport)
        environment.settle()
        environment.handle(.completed(.failed(.inconsistent("for this test"))))
        #expect(environment.drainCount == 1 && environment.stops.count == 1 && environment.stops[0] != nil)
        #expect(environment.replica.nanosecondsToNextWork(max: 1_000_000_000) == 0, "the process ends without a wait")
    }

    /// A response can start a waiting read, which takes the memory of an overdue message. Later effects use it at once.
    @Test func aStepDiscardsTheResponsesThatItsEffectsHaveReplaced() throws {
        let transport = NoCalls()
        let environment = try TestEnvironment(transport)
        environment.settle()
        let (node, slow) = (environment.node, CallID(index: 1, generation: 0))
        _ = node.responses.chargeMessage([0], on: RequestToken(slow))
        environment.handle(.tick(now: 10_000_000_000))
        environment.duringLogJob = {
            let size = ResponseBudget.Size(byteCount: 0, memoryByteCount: node.settings.responses.maxByteCount)
            #expect(throws: Never.self) {
                try node.responses.reserve(size, for: RequestToken(CallID(index: 2, generation: 0)), pace: nil)
            }
        }
        _ = try node.state.raft.propose(type: .normal, data: nil)
        environment.replica.step(in: environment)
        try #require(environment.duringLogJob == nil)
        #expect(transport.discarded == [slow])
    }

    // MARK: Shutdown

    @Test func aShutdownWaitsForClientsAndCommitsTheAppliedEntries() throws {
        let environment = try TestEnvironment(NoCalls())
        environment.settle()
        let store = environment.node.store
        #expect(store.committedIndex < store.appliedIndex)
        environment.handle(.shutdownRequested)
        environment.handle(.shutdownRequested)
        #expect(environment.drainCount == 1 && environment.stops.isEmpty)
        environment.handle(.clientsDrained)
        #expect(environment.stops.count == 1 && environment.stops[0] == nil)
        #expect(store.committedIndex == store.appliedIndex)
    }

    /// Otherwise only the database shows that `--force-new-cluster` must keep the last entries.
    @Test func aShutdownWritesTheCommitIndexToTheLog() throws {
        let environment = try TestEnvironment(NoCalls())
        environment.settle()
        func committedIndex() throws -> LogIndex {
            let directory = environment.node.settings.logDirectory
            return LogIndex(try WALReader.read(disk: environment.disk, directory: directory).hardState.commit)
        }
        #expect(try committedIndex() < environment.node.appliedIndex)
        environment.handle(.shutdownRequested)
        environment.handle(.clientsDrained)
        #expect(try committedIndex() == environment.node.appliedIndex && environment.stops.count == 1)
    }

    @Test(arguments: [(false, 7), (true, 12)] as [(Bool, UInt64)])
    func clientsDelayAShutdownByTheRequestTimeoutAndTheDiskByFiveSeconds(isStoreHung: Bool, seconds: UInt64) throws {
        let environment = try TestEnvironment(NoCalls())
        environment.isStoreHung = isStoreHung
        environment.settle()
        environment.handle(.shutdownRequested)
        #expect(environment.nanosecondsUntilStop() == seconds * 1_000_000_000)
    }

    @Test func theConnectionsOfRenewalsDelayAShutdownOnlyBriefly() throws {
        let environment = try TestEnvironment(NoCalls())
        environment.settle()
        environment.handle(.shutdownRequested)
        environment.handle(.onlyRenewalsLeft)
        #expect(environment.nanosecondsUntilStop() == 250_000_000)
    }

    @Test func aMemberThatShutsDownDoesNotBecomeReady() throws {
        let environment = try TestEnvironment(NoCalls())
        environment.handle(.shutdownRequested)
        #expect(!environment.isReady && environment.drainCount == 1)
    }

    @Test func aRemovedMemberSleepsWhileItWaitsForClients() throws {
        let environment = try TestEnvironment(NoCalls())
        environment.settle()
        environment.handle(.peer(.removed))
        #expect(environment.drainCount == 1)
        #expect(environment.nanosecondsUntilStop() == 5_000_000_000)
        guard case .removed?? = environment.stops.first else {
            Issue.record("stopped with \(environment.stops)")
            return
        }
    }
}

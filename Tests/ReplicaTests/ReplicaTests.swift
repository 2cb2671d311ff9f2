import ClientAPI
import Environment
import EtcdMessages
import HTTPMessages
import MonitoringAPI
import Node
import PeerAPI
import Primitives
import Replica
import SimulatedPlatform
import Store
import Testing
import WriteAheadLog

/// Routing between the services, the node and the environment.
@Suite struct ReplicaTests {
    /// An environment that executes all jobs at once, and records the rest.
    private final class TestEnvironment: ReplicaEnvironment {
        let disk = SimulatedDisk()
        let writer: WALWriter
        let replica: Replica
        var results: [JobResult] = []
        var isReady = false
        var stopError: NodeError?

        init(_ transport: NoCalls) throws {
            let opened = try Node.open(
                disk: disk, settings: NodeSettings(dataDirectory: "/data"), monotonicNanoseconds: 0, unixNanoseconds: 0)
            writer = opened.writer
            let services = EtcdServices(node: opened.node, transport: transport, settings: EtcdServicesSettings())
            let monitoring = MonitoringAPI(member: opened.node, scrape: { _ in { [] } })
            replica = Replica(node: opened.node, services: services, monitoring: monitoring)
            replica.node.start()
        }

        func run(_ job: LogJob) { results.append(job.run(disk: disk, writer: writer)) }
        func run(_ job: CommitJob) {
            var job = job
            results.append(job.run())
        }
        func run(_ job: ReadJob) { results.append(job.run()) }
        func run(_ job: BackupJob) { Issue.record("backups are off") }
        func run(_ job: PasswordJob) { Issue.record("no password was sent") }
        func run(_ job: InstallJob) { results.append(job.run(disk: disk)) }
        func completion(_ result: JobResult) -> @Sendable () -> Void { { Issue.record("no range is long") } }
        func send(_ messages: [RaftMessage]) {}
        func sendSnapshot(
            _ snapshot: StoreSnapshot, _ message: RaftMessage, to member: MemberID, _ token: RequestToken
        ) {}
        func send(_ request: PeerRequest) {}
        func connect(to peers: [Peer]) {}
        func report(_ event: NodeEvent) {}
        func replicaIsReady() { isReady = true }
        func replicaStopped(_ error: NodeError) { stopError = error }

        func settle() {
            repeat {
                let completed = results
                results = []
                for result in completed { replica.node.complete(result) }
                replica.step(in: self)
            } while !results.isEmpty
        }

        /// Returns the response to an HTTP request after all work that it causes.
        func response(to request: HTTPRequest, _ handle: (HTTPCall) -> Void) -> HTTPResponse? {
            let response = Response()
            handle(HTTPCall(request) { response.value = $0() })
            settle()
            return response.value
        }
    }

    // The test has a single thread.
    private final class Response: @unchecked Sendable { var value: HTTPResponse? }

    /// A transport without calls.
    private final class NoCalls: CallTransport {
        var openCalls: [CallID] { [] }
        var arrivalNanoseconds: UInt64 { 0 }
        var clockNanoseconds: UInt64 { 0 }
        func respond(to call: CallID, prefix: RawSpan, body: Bytes) {}
        func fail(_ call: CallID, _ error: EtcdError) {}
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
        let replica = environment.replica
        let health = environment.response(to: HTTPRequest(method: "GET", path: "/readyz"), replica.monitoring.handle)
        #expect(health?.status == 200)
        let hash = environment.response(
            to: HTTPRequest(method: "GET", path: "/members/hashkv", body: Bytes(text: #"{"revision":0}"#)),
            replica.peerAPI.handle)
        #expect(hash?.status == 200 && hash?.body.isEmpty == false)
    }

    /// The loop of the server sleeps that long.
    @Test func anIdleReplicaSleepsForMoreThanASecond() throws {
        let transport = NoCalls()
        let environment = try TestEnvironment(transport)
        let second: UInt64 = 1_000_000_000
        var now: UInt64 = 0
        for _ in 1...5 {
            now += second
            environment.replica.tick(now: now)
            environment.settle()
        }
        #expect(environment.replica.nanosecondsToNextWork(max: 60 * second) > second)
    }

    @Test func aFailedJobStopsTheReplica() throws {
        let transport = NoCalls()
        let environment = try TestEnvironment(transport)
        environment.settle()
        environment.replica.node.complete(.failed(.inconsistent("for this test")))
        environment.settle()
        #expect(environment.stopError != nil && environment.replica.node.isStopped)
        #expect(environment.replica.nanosecondsToNextWork(max: 1_000_000_000) == 0, "the process ends without a wait")
    }
}

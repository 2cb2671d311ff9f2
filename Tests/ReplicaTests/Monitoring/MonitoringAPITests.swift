import EtcdMessages
import HTTPMessages
import Node
import Primitives
import Synchronization
import Testing

@testable import Replica

/// A fake member that completes reads when the test calls for it.
private final class TestMember: MonitoredMember {
    var versions = VersionReport(server: EtcdVersion(major: 3, minor: 6, patch: 14), cluster: nil, storage: nil)
    var activeAlarms: [AlarmType] = []
    var hasLeader = true
    var isLearner = false
    var raftStatus = JSONValue.object([JSONMember("term", .number(7))])
    var reads: [(isSerializable: Bool, token: RequestToken)] = []

    func probe(isSerializable: Bool, _ token: RequestToken) { reads.append((isSerializable, token)) }
}

/// The responses that a test has received.
private final class Responses: Sendable {
    private let received = Mutex<[HTTPResponse]>([])

    func append(_ response: HTTPResponse) { received.withLock { $0.append(response) } }
    func removeLast() -> HTTPResponse? { received.withLock { $0.popLast() } }

    var all: [HTTPResponse] { received.withLock { $0 } }
    var bodies: [String] { all.map(\.body.text) }
    var statuses: [Int] { all.map(\.status) }
}

@Suite struct MonitoringAPITests {
    private let member = TestMember()
    private let api: MonitoringAPI
    private let responses = Responses()

    init() { api = MonitoringAPI(member: member, variables: { [] }, scrape: { _ in { [] } }) }

    private func get(_ target: String, _ other: MonitoringAPI? = nil) throws {
        let responses = responses
        let request = try #require(HTTPRequest(method: "GET", target: target))
        (other ?? api).handle(HTTPCall(request) { make in responses.append(make()) })
    }

    private var success: Result<EncodedResponse, EtcdError> { .success(EncodedResponse(revision: 1, body: [])) }

    @Test func theVersionIsKnownImmediately() throws {
        try get("/version")
        #expect(responses.all == [member.versions.response] && member.reads.isEmpty)
    }

    @Test func unknownPathsAreRejected() throws {
        try get("/v2/keys")
        #expect(responses.all == [.notFound])
    }

    @Test func variablesHaveTheFormatOfGosExpvar() throws {
        let api = MonitoringAPI(
            member: member, variables: { [JSONMember("memstats", .object([])), JSONMember("cmdline", .array([]))] },
            scrape: { _ in { [] } })
        try get("/debug/vars", api)
        #expect(responses.bodies == ["{\n\"cmdline\": [],\n\"memstats\": {},\n\"raft.status\": {\"term\":7}\n}\n"])
        #expect(responses.all.first?.fields.map(\.value) == ["application/json; charset=utf-8"])
    }

    @Test func healthDependsOnARead() throws {
        for (target, isSerializable) in [
            ("/health", false), ("/health?serializable=true", true),
            ("/health?serializable=1&serializable=true", false),
        ] {
            try get(target)
            let read = member.reads.removeLast()
            #expect(read.isSerializable == isSerializable)
            #expect(read.token.requester == .monitoring)
            #expect(responses.all.isEmpty)
            api.complete(read.token, success)
            #expect(responses.removeLast()?.status == 200)
        }
        try get("/health")
        api.complete(member.reads.removeLast().token, .failure(.timeout))
        #expect(
            responses.bodies == [#"{"health":"false","reason":"RANGE ERROR:etcdserver: request timed out"}"# + "\n"])
    }

    @Test func knownProblemsNeedNoRead() throws {
        member.hasLeader = false
        try get("/health")
        member.activeAlarms = [.noSpace]
        try get("/health?serializable=true")
        #expect(member.reads.isEmpty && responses.statuses == [503, 503])
        try get("/health?serializable=true&exclude=CORRUPT&exclude=NOSPACE")
        #expect(member.reads.count == 1)
    }

    @Test func checksSucceedWithAuthentication() throws {
        try get("/readyz")
        for read in member.reads { api.complete(read.token, .failure(.userEmpty)) }
        #expect(responses.bodies == ["ok\n"])
    }

    @Test func checksWaitForAllTheirReads() throws {
        try get("/readyz?verbose")
        #expect(member.reads.map(\.isSerializable).sorted { $0 && !$1 } == [true, false])
        let serializable = try #require(member.reads.first { $0.isSerializable })
        let linearizable = try #require(member.reads.first { !$0.isSerializable })
        api.complete(serializable.token, success)
        #expect(responses.all.isEmpty)
        member.activeAlarms = [.noSpace, .corrupt]
        member.isLearner = true
        api.complete(linearizable.token, .failure(.timeout))
        #expect(
            responses.bodies == [
                """
                [-]data_corruption failed: alarm activated: CORRUPT
                [+]serializable_read ok
                [-]linearizable_read failed: etcdserver: request timed out
                [-]non_learner failed: not supported for learner


                """
            ])
    }

    @Test func checksWithoutReadsAreImmediate() throws {
        try get("/readyz?exclude=serializable_read&exclude=nonsense&exclude=linearizable_read&verbose=")
        try get("/livez?exclude=serializable_read&verbose")
        try get("/readyz/non_learner?exclude=non_learner&verbose")
        #expect(member.reads.isEmpty)
        #expect(
            responses.bodies == ["[+]data_corruption ok\n[+]non_learner ok\nok\n", "ok\n", "[+]non_learner ok\nok\n"])
    }

    @Test func concurrentRequestsReceiveTheirOwnResults() throws {
        for _ in 0..<10 { try get("/readyz") }
        #expect(Set(member.reads.map(\.token)).count == 20)
        // Reads for requests with odd numbers fail.
        for (index, read) in member.reads.enumerated().reversed() {
            api.complete(read.token, index / 2 % 2 == 0 ? success : .failure(.timeout))
        }
        #expect(responses.statuses == (0..<10).reversed().map { $0 % 2 == 0 ? 200 : 503 })
    }

    @Test func metricsContainTheNumberOfScrapes() throws {
        let api = MonitoringAPI(member: member, variables: Array.init) { counts in
            let scrapeCount = counts.scrapeCount
            return { [.counter("scrapes_total", "How often.", scrapeCount)] }
        }
        for _ in 0..<2 { try get("/metrics", api) }
        #expect(
            responses.bodies
                == (0..<2).map {
                    "# HELP scrapes_total How often.\n# TYPE scrapes_total counter\nscrapes_total \($0)\n"
                })
        let response = responses.all.first
        #expect(response?.fields == [HTTPField("Content-Type", "text/plain; version=0.0.4; charset=utf-8")])
        #expect(response?.allowsCompression == true)
    }

    @Test func resultsAreCounted() throws {
        try get("/health")
        api.complete(member.reads.removeLast().token, success)
        try get("/health")
        api.complete(member.reads.removeLast().token, .failure(.timeout))
        member.activeAlarms = [.corrupt]
        try get("/health")
        #expect(api.counts.healthyCount == 1 && api.counts.unhealthyCount == 2)

        try get("/readyz?exclude=serializable_read&exclude=linearizable_read")
        member.activeAlarms = []
        try get("/readyz/data_corruption")
        try get("/livez/serializable_read")
        api.complete(member.reads.removeLast().token, success)
        let checks = api.counts.checks
        #expect(checks.map(\.check) == [.dataCorruption, .nonLearner, .serializableRead])
        #expect(checks.map(\.probe) == [.ready, .ready, .live])
        #expect(checks.map(\.successCount) == [1, 1, 1] && checks.map(\.failureCount) == [1, 0, 0])
        #expect(checks.map(\.lastSucceeded) == [true, true, true])
    }

    @Test func profilesAreNotFoundWithAHint() throws {
        try get("/debug/pprof/heap")
        #expect(responses.statuses == [404] && responses.bodies[0].contains("use perf"))
    }
}

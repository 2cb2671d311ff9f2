internal import Apply
package import EtcdMessages
package import HTTPMessages
package import Node
package import Primitives

/// Handles the requests of operators and monitoring systems. Used only on the thread of the core's loop, like the
/// member.
///
/// A health request with reads is pending until the reads are complete. The member limits the duration of a read, and
/// the HTTP server limits the number of requests.
package final class MonitoringAPI {
    /// A health request whose reads are in progress.
    private struct PendingRequest {
        let kind: Kind
        let call: HTTPCall
        var errors: [HealthCheck: EtcdError] = [:]
        var remainingReadCount: Int
    }

    private enum Kind {
        case health
        case checks([HealthCheck], of: HealthProbe)
    }

    private let member: any MonitoredMember
    private let variables: @Sendable () -> [JSONMember]
    private let scrape: (MonitoringCounts) -> @Sendable () -> [MetricFamily]
    /// Results of the requests, for metrics.
    package private(set) var counts = MonitoringCounts()
    private var pending: [UInt64: PendingRequest] = [:]
    private var nextNumber: UInt64 = 0

    /// - Parameters:
    ///   - variables: Returns the process's variables for `/debug/vars`. Called on the server's thread.
    ///   - scrape: Captures the current state of all metrics, including the counts passed to it. The returned closure
    ///     creates the metrics from this state. It runs on the server's thread.
    package init(
        member: any MonitoredMember, variables: @escaping @Sendable () -> [JSONMember],
        scrape: @escaping (MonitoringCounts) -> @Sendable () -> [MetricFamily]
    ) {
        self.member = member
        self.variables = variables
        self.scrape = scrape
    }

    package func handle(_ call: HTTPCall) {
        let query = call.request.query
        switch MonitoringRoutes.all.match(call.request) {
        case .response(let response): call.respond(response)
        case .route(.version): call.respond(member.versions.response)
        case .route(.variables): respondWithVariables(call)
        // The status is that of etcd without `--enable-pprof`.
        case .route(.profiles):
            call.respond(.error(404, "Martlet has no Go profiles; use perf, /debug/vars or /metrics"))
        case .route(.metrics): respondWithMetrics(call)
        case .route(.health): checkHealth(HealthQuery(query), call)
        case .route(.allChecks(let probe)):
            let excluded = query.values(of: "exclude")
            run(probe.checks.filter { !excluded.contains($0.rawValue) }, of: probe, call)
        case .route(.oneCheck(let check, let probe)): run([check], of: probe, call)
        }
    }

    // MARK: Variables and metrics

    /// Responds like Go's `expvar` package: one JSON object with a variable on each line.
    private func respondWithVariables(_ call: HTTPCall) {
        let raft = JSONMember("raft.status", member.raftStatus)
        let variables = variables
        call.respond {
            let lines = (variables() + [raft]).sorted { $0.key.precedes($1.key) }
                .map { JSONValue.string($0.key).encoded().text + ": " + $0.value.encoded().text }
            return HTTPResponse(
                200, fields: [HTTPField("Content-Type", "application/json; charset=utf-8")],
                body: Bytes(text: "{\n" + lines.joined(separator: ",\n") + "\n}\n"))
        }
    }

    /// Like etcd's handler, supports only the text format and optional gzip compression (client_golang's `promhttp`
    /// without OpenMetrics).
    private func respondWithMetrics(_ call: HTTPCall) {
        let families = scrape(counts)
        counts.recordScrape()
        call.respond {
            var response = HTTPResponse(
                200, fields: [HTTPField("Content-Type", MetricsText.contentType)], body: MetricsText.encode(families()))
            response.allowsCompression = true
            return response
        }
    }

    // MARK: Health

    private func checkHealth(_ query: HealthQuery, _ call: HTTPCall) {
        let problem = HealthReport.problem(query, alarms: member.activeAlarms, hasLeader: member.hasLeader)
        if let problem {
            respondWithHealth(problem, call)
        } else {
            read([query.isSerializable ? .serializableRead : .linearizableRead], for: .health, call)
        }
    }

    private func run(_ checks: [HealthCheck], of probe: HealthProbe, _ call: HTTPCall) {
        read(checks.filter(\.isRead), for: .checks(checks, of: probe), call)
    }

    private func read(_ reads: [HealthCheck], for kind: Kind, _ call: HTTPCall) {
        let request = PendingRequest(kind: kind, call: call, remainingReadCount: reads.count)
        guard !reads.isEmpty else {
            finish(request)
            return
        }
        let number = nextNumber
        nextNumber = (nextNumber + 1) & (RequestToken.greatestNumber >> 1)
        pending[number] = request
        for check in reads {
            // The lowest bit of a token identifies the kind of the read.
            let isSerializable = check == .serializableRead
            member.probe(
                isSerializable: isSerializable, RequestToken(.monitoring, number << 1 | (isSerializable ? 1 : 0)))
        }
    }

    /// Handles the member's result for a read.
    package func complete(_ token: RequestToken, _ result: Result<EncodedResponse, EtcdError>) {
        let number = token.number >> 1
        guard var request = pending[number] else { unreachable("a read belongs to a pending request") }
        if case .failure(let error) = result, HealthReport.problem(error) != nil {
            request.errors[token.rawValue & 1 == 1 ? .serializableRead : .linearizableRead] = error
        }
        request.remainingReadCount -= 1
        if request.remainingReadCount > 0 {
            pending[number] = request
        } else {
            pending[number] = nil
            finish(request)
        }
    }

    private func finish(_ request: PendingRequest) {
        switch request.kind {
        case .health:
            let error = request.errors[.serializableRead] ?? request.errors[.linearizableRead]
            respondWithHealth(HealthReport.problem(error), request.call)
        case .checks(let checks, let probe):
            let outcomes = checks.map { CheckReport.Outcome(check: $0, failure: failure(of: $0, request.errors)) }
            for outcome in outcomes { counts.record(outcome.check, of: probe, succeeded: outcome.failure == nil) }
            let isVerbose = request.call.request.query.contains("verbose")
            request.call.respond(CheckReport(outcomes: outcomes, isVerbose: isVerbose).response)
        }
    }

    private func respondWithHealth(_ problem: String?, _ call: HTTPCall) {
        counts.recordHealth(isHealthy: problem == nil)
        call.respond(HealthReport(reason: problem).response)
    }

    private func failure(of check: HealthCheck, _ errors: [HealthCheck: EtcdError]) -> String? {
        switch check {
        case .dataCorruption: member.activeAlarms.contains(.corrupt) ? "alarm activated: CORRUPT" : nil
        case .serializableRead, .linearizableRead: errors[check]?.message
        case .nonLearner: member.isLearner ? "not supported for learner" : nil
        }
    }
}

/// The core as used by the monitoring API: `Node`, or a replacement in tests. Used only on the thread of the core's
/// loop.
package protocol MonitoredMember: AnyObject {
    var versions: VersionReport { get }
    /// Types of the active alarms of all members.
    var activeAlarms: [AlarmType] { get }
    var hasLeader: Bool { get }
    /// Whether this member is a learner, which has no vote.
    var isLearner: Bool { get }
    /// State of Raft, for `/debug/vars`.
    var raftStatus: JSONValue { get }
    /// Performs the cheapest possible read, of the empty key, which cannot exist. It shows whether reads work. The
    /// result arrives asynchronously with the token.
    func probe(isSerializable: Bool, _ token: RequestToken)
}

extension Node: MonitoredMember {
    package var versions: VersionReport {
        VersionReport(
            server: etcdVersion, cluster: applier.cluster.version, storage: applier.cluster.schemaVersion)
    }

    package var activeAlarms: [AlarmType] { applier.alarms.alarms.map(\.alarm) }

    package var raftStatus: JSONValue { RaftReport.status(state.raft) }

    package func probe(isSerializable: Bool, _ token: RequestToken) {
        var request = RangeRequest()
        request.keysOnly = true
        request.limit = 1
        request.serializable = isSerializable
        reads.range(request, token)
    }
}

/// Results of monitoring requests, for the same metrics as in etcd (etcd v3.6
/// `server/etcdserver/api/etcdhttp/health.go`).
package struct MonitoringCounts: Sendable {
    /// Results of a check of `/livez` or `/readyz`.
    package struct Check: Sendable {
        package let probe: HealthProbe
        package let check: HealthCheck
        package fileprivate(set) var successCount: UInt64 = 0
        package fileprivate(set) var failureCount: UInt64 = 0
        package fileprivate(set) var lastSucceeded = false
    }

    /// Number of successful responses of `/health`. `unhealthyCount` counts the others.
    package private(set) var healthyCount: UInt64 = 0
    package private(set) var unhealthyCount: UInt64 = 0
    /// The checks performed so far, in the order of their first use.
    package private(set) var checks: [Check] = []
    /// Number of responses of `/metrics`.
    package private(set) var scrapeCount: UInt64 = 0

    mutating func recordHealth(isHealthy: Bool) {
        if isHealthy { healthyCount &+= 1 } else { unhealthyCount &+= 1 }
    }

    mutating func record(_ check: HealthCheck, of probe: HealthProbe, succeeded: Bool) {
        let known = checks.firstIndex { $0.check == check && $0.probe == probe }
        if known == nil { checks.append(Check(probe: probe, check: check)) }
        let index = known ?? checks.count - 1
        checks[index].lastSucceeded = succeeded
        if succeeded { checks[index].successCount &+= 1 } else { checks[index].failureCount &+= 1 }
    }

    mutating func recordScrape() { scrapeCount &+= 1 }
}

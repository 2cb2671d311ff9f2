internal import EtcdMessages
package import HTTPMessages
internal import Primitives

/// Parameters of `/health` (etcd v3.6 `server/etcdserver/api/etcdhttp/health.go`).
struct HealthQuery: Hashable {
    /// Names of alarms that are ignored.
    var excludedAlarms: [String] = []
    /// Whether to test only a serializable read, which does not need a leader.
    var isSerializable = false
}

extension HealthQuery {
    init(_ query: HTTPQuery) {
        excludedAlarms = query.values(of: "exclude")
        isSerializable = query.values(of: "serializable").first == "true"
    }
}

/// The response of `/health`. `reason` is nil for a healthy member.
struct HealthReport {
    let reason: String?

    /// Returns a problem that is known without a read, or nil if there is none.
    static func problem(_ query: HealthQuery, alarms: [AlarmType], hasLeader: Bool) -> String? {
        for alarm in alarms {
            let (name, reason) =
                switch alarm {
                case .noSpace: ("NOSPACE", "ALARM NOSPACE")
                case .corrupt: ("CORRUPT", "ALARM CORRUPT")
                default: (String(alarm.rawValue), "ALARM UNKNOWN")
                }
            if !query.excludedAlarms.contains(name) { return reason }
        }
        return hasLeader || query.isSerializable ? nil : "RAFT NO LEADER"
    }

    /// Returns the problem that a failed read indicates, or nil if the member works. A read that is rejected by
    /// authentication or authorization shows that the member works.
    static func problem(_ error: EtcdError?) -> String? {
        guard let error, error != .userEmpty, error != .permissionDenied else { return nil }
        return "RANGE ERROR:\(error.message)"
    }

    var response: HTTPResponse {
        guard let reason else {
            return HTTPResponse(200, fields: [.plainText], body: Bytes(text: #"{"health":"true","reason":""}"#))
        }
        let quoted = JSONValue.string(text: reason).encoded().text
        return .error(503, #"{"health":"false","reason":\#(quoted)}"#)
    }
}

/// The response of `/livez` and `/readyz`: the result of each check, in the requested order.
struct CheckReport {
    /// Result of a check.
    struct Outcome: Equatable {
        let check: HealthCheck
        /// Reason of the failure; nil if the check succeeded.
        let failure: String?
    }

    let outcomes: [Outcome]
    let isVerbose: Bool

    /// The body lists all checks if one has failed, otherwise only on request (etcd v3.6
    /// `server/etcdserver/api/etcdhttp/health.go`, `newHealthHandler`).
    var response: HTTPResponse {
        let lines = outcomes.map { outcome in
            outcome.failure.map { "[-]\(outcome.check.rawValue) failed: \($0)\n" }
                ?? "[+]\(outcome.check.rawValue) ok\n"
        }
        let details = lines.joined()
        guard outcomes.allSatisfy({ $0.failure == nil }) else { return .error(503, details) }
        return HTTPResponse(
            200, fields: [.plainText, .noSniffing], body: Bytes(text: (isVerbose ? details : "") + "ok\n"))
    }
}

/// The endpoints for operators and monitoring systems.
package enum MonitoringRoute: Hashable, Sendable {
    case version
    case health
    /// All checks of `/livez` or `/readyz`, except those that the request excludes.
    case allChecks(of: HealthProbe)
    case oneCheck(HealthCheck, of: HealthProbe)
    /// The state of the process, in the format of Go's `expvar` package.
    case variables
    /// Go's profiles, which Martlet cannot provide.
    case profiles
    case metrics

    /// Returns whether a request can wait for a quorum.
    package func needsQuorum(_ query: HTTPQuery) -> Bool {
        switch self {
        case .health: !HealthQuery(query).isSerializable
        case .allChecks(let probe): probe.checks.contains(.linearizableRead)
        case .oneCheck(let check, _): check == .linearizableRead
        case .version, .variables, .profiles, .metrics: false
        }
    }
}

/// The route tables of the client port and the metrics port (etcd v3.6 `server/embed/serve.go`,
/// `server/etcdserver/api/etcdhttp/`).
package enum MonitoringRoutes {
    /// The routes of the client port.
    package static let all = HTTPRouteTable(
        entries + [
            .init("/version", .version), .init("/debug/vars", .variables), .init("/debug/pprof/", .profiles, .any),
        ])

    /// The routes of the metrics port (`--listen-metrics-urls`).
    package static let probes = HTTPRouteTable(entries)

    private static let entries: [HTTPRouteTable<MonitoringRoute>.Entry] =
        [
            .init("/health", .health),
            // Go's metrics handler accepts any method.
            .init("/metrics", .metrics, .any),
        ]
        + [HealthProbe.live, .ready].flatMap { probe in
            [.init("/\(probe.rawValue)", .allChecks(of: probe))]
                + probe.checks.map { .init("/\(probe.rawValue)/\($0.rawValue)", .oneCheck($0, of: probe)) }
        }
}

/// A check of `/livez` and `/readyz`, with its name in etcd (etcd v3.6 `server/etcdserver/api/etcdhttp/health.go`).
package enum HealthCheck: String, Hashable, Sendable {
    /// There is no alarm for corrupt data on any member.
    case dataCorruption = "data_corruption"
    /// A serializable read succeeds.
    case serializableRead = "serializable_read"
    /// A linearizable read, which needs a quorum, succeeds.
    case linearizableRead = "linearizable_read"
    /// The member is not a learner.
    case nonLearner = "non_learner"

    /// Whether the result of the check is that of a read.
    var isRead: Bool { self == .serializableRead || self == .linearizableRead }
}

/// The endpoints that run checks, with their names in the path.
package enum HealthProbe: String, Hashable, Sendable {
    /// Liveness: a member that fails should be restarted.
    case live = "livez"
    /// Readiness: a member that fails should not receive traffic.
    case ready = "readyz"

    package var checks: [HealthCheck] {
        switch self {
        case .live: [.serializableRead]
        case .ready: [.dataCorruption, .serializableRead, .linearizableRead, .nonLearner]
        }
    }
}

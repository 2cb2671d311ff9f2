internal import EtcdMessages
internal import HTTPMessages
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

package import HTTPMessages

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

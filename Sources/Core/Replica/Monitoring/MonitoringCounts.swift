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

internal import ClientAPI
internal import GRPCCore
internal import MVCC
internal import Node
internal import PeerTransport
internal import Platform
internal import Primitives
internal import Replica

/// The metrics of `/metrics`, with etcd's names (docs/metrics.md).
///
/// The node and the servers maintain the counters, and this structure assigns the names. It exists only during a
/// scrape, on the loop's thread.
struct ServerMetrics {
    let status: NodeStatus
    let frontEnds: any FrontEnds
    let services: ServicesStatus
    let peerCounts: PeerCounts
    let certificates: EndpointCertificates
    let clock: RealClock
    let configuration: ServerConfiguration

    var servers: [GRPCServer] { frontEnds.servers }
    var features: FeatureGates { configuration.features }
    /// True if the duration of calls is measured (`--metrics extensive`).
    var isExtensive: Bool { configuration.grpc.measuresHandling }
    var timings: JobTimings { status.measurements.jobs }
    /// The labels of the gRPC methods, in the order of the server's list.
    let methodLabels: [GRPCMethodLabels]

    /// Reads the current values of all metrics that belong to the loop. The returned closure adds the metrics of the
    /// process. It runs on another thread, because counting many open files takes time.
    func scrape(_ http: MonitoringCounts) -> @Sendable () -> [MetricFamily] {
        let families =
            memberFamilies + promotionFamilies + proposalFamilies + applyFamilies + keyFamilies + compactionFamilies
            + watchFamilies + leaseFamilies + logFamilies + storeFamilies + snapshotFamilies + callFamilies
            + networkFamilies + probeFamilies(http) + constantFamilies
        let own = capacityFamilies + backupFamilies
        let certificates = certificates
        let depth = configuration.prefixMetricsDepth
        let statistics = depth > 0 ? status.keyStatistics : nil
        return {
            Array(
                [
                    families, own, ProcessStatistics().families, certificates.families,
                    statistics?.families(depth: depth) ?? [],
                ].joined())
        }
    }
}

/// Metrics that only Martlet has.
extension ServerMetrics {
    var capacityFamilies: [MetricFamily] {
        [
            .gauge("martlet_grpc_front_ends", "The number of threads that serve gRPC connections.", servers.count),
            MetricFamily(
                .counter, "martlet_core_locked_seconds_total", "CPU time under the lock that the front ends share.",
                frontEnds.lockedNanoseconds.map { [MetricSample(Double($0) / 1e9, [])] } ?? []),
            .gauge(
                "martlet_response_budget_used_bytes", "Memory of the large responses that are being read or sent.",
                status.responseByteCount),
            .gauge(
                "martlet_waiting_ranges", "The number of long ranges that wait for others.",
                status.waitingRangeCount),
            .gauge(
                "martlet_overload_running_bytes", "The estimated cost of the KV requests in progress.",
                services.runningCost),
            .gauge(
                "martlet_overload_waiting_requests", "The number of KV requests that wait for capacity.",
                services.waitingCount),
            .counter(
                "martlet_overload_rejected_total", "The total number of requests rejected for overload.",
                services.rejectedCount),
        ]
    }

    var backupFamilies: [MetricFamily] {
        guard let backups = status.backups, let settings = status.settings.backups else { return [] }
        return [
            .gauge(
                "martlet_backup_last_success_timestamp_seconds", "The time of the newest saved state.",
                backups.successUnixSeconds),
            .gauge(
                "martlet_backup_last_snapshot_timestamp_seconds", "The time of the newest saved snapshot.",
                backups.snapshotUnixSeconds),
            .gauge("martlet_backup_revision", "The newest saved revision.", backups.savedRevision),
            .gauge(
                "martlet_backup_interval_seconds", "The time between two backups.",
                settings.intervalNanoseconds / 1_000_000_000),
            .counter("martlet_backup_failures_total", "The total number of failed backups.", backups.failureCount),
        ]
    }
}

internal import ClientAPI
internal import Metrics
internal import Node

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
                services.admission.runningCost),
            .gauge(
                "martlet_overload_waiting_requests", "The number of KV requests that wait for capacity.",
                services.admission.waitingCount),
            .counter(
                "martlet_overload_rejected_total", "The total number of requests rejected for overload.",
                services.admission.rejectedCount),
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

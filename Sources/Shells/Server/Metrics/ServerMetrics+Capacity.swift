internal import Metrics
internal import Node

/// Metrics of limited resources that only Martlet has.
extension ServerMetrics {
    var capacityFamilies: [MetricFamily] {
        [
            .gauge("martlet_grpc_front_ends", "The number of threads that serve gRPC connections.", servers.count),
            MetricFamily(
                .counter, "martlet_core_locked_seconds_total", "CPU time under the lock that the front ends share.",
                frontEnds.lockedNanoseconds.map { [MetricSample(Double($0) / 1e9, [])] } ?? []),
            .gauge("martlet_response_budget_used_bytes", "Memory for the responses to long ranges.", node.longRanges.usedByteCount),
            .gauge("martlet_waiting_ranges", "The number of long ranges that wait for others.", node.longRanges.waitingCount),
        ]
    }
}

internal import ClientAPI
internal import GRPCCore
internal import MVCC
internal import Metrics
internal import Node
internal import PeerTransport
internal import Platform
internal import Replica

/// The metrics of `/metrics`, with etcd's names (docs/metrics.md).
///
/// The node and the servers maintain the counters, and this structure assigns the names. It exists only during a scrape,
/// on the loop's thread.
struct ServerMetrics {
    let status: NodeStatus
    let frontEnds: any FrontEnds
    let services: EtcdServices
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
    /// process. It runs on another thread, because counting many open files and reading certificates takes time.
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

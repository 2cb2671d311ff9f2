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
/// The node and the servers maintain the counters, and this class assigns the names. It belongs to the loop's thread; a
/// scrape copies the values there.
final class ServerMetrics {
    let node: Node
    let servers: [GRPCServer]
    let frontEnds: any FrontEnds
    let services: EtcdServices
    let peerCounts: PeerCounts
    let certificates: EndpointCertificates
    let clock: RealClock
    let features: FeatureGates
    /// True if the duration of calls is measured (`--metrics extensive`).
    let isExtensive: Bool
    /// Number of parts of the prefixes that have metrics; 0 for none.
    var prefixDepth: UInt32 = 0
    var timings: JobTimings { node.measurements.jobs }
    /// The labels of the gRPC methods, in the order of the server's list.
    let methodLabels: [GRPCMethodLabels]

    init(
        node: Node, servers: [GRPCServer], frontEnds: any FrontEnds, services: EtcdServices, peerCounts: PeerCounts,
        certificates: EndpointCertificates, clock: RealClock,
        features: FeatureGates, isExtensive: Bool
    ) {
        self.node = node
        self.servers = servers
        self.frontEnds = frontEnds
        self.services = services
        self.peerCounts = peerCounts
        self.certificates = certificates
        self.clock = clock
        self.features = features
        self.isExtensive = isExtensive
        methodLabels = servers[0].counts.methods.map { GRPCMethodLabels($0) }
        node.measurements.stopwatch = { clock.monotonicNanoseconds() }
    }

    /// Reads the current values of all metrics that belong to the loop. The returned closure adds the metrics of the
    /// process. It runs on another thread, because counting many open files and reading certificates takes time.
    func scrape(_ http: MonitoringCounts) -> @Sendable () -> [MetricFamily] {
        let families =
            memberFamilies + promotionFamilies + proposalFamilies + applyFamilies + keyFamilies + compactionFamilies
            + watchFamilies + leaseFamilies + logFamilies + storeFamilies + snapshotFamilies + callFamilies
            + networkFamilies + probeFamilies(http) + constantFamilies
        let own = capacityFamilies + backupFamilies
        let certificates = certificates
        let (depth, statistics) = (prefixDepth, prefixDepth > 0 ? node.statistics.current : nil)
        return {
            Array(
                [
                    families, own, ProcessStatistics().families, certificates.families,
                    statistics?.families(depth: depth) ?? [],
                ].joined())
        }
    }
}

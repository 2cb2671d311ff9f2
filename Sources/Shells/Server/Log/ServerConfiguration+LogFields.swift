internal import ClientAPI
internal import GRPCCore
internal import HTTP
internal import HTTP2Filter
internal import Logging
internal import Node
internal import Primitives

extension ServerConfiguration {
    /// Settings for the log line at the start, with etcd's fields (etcd v3.6 `server/embed/etcd.go`).
    var logFields: Logger.Metadata { memberFields.merging(maintenanceFields) { _, new in new } }

    private var memberFields: Logger.Metadata {
        [
            "martlet-version": "\(MartletVersion.current)", "name": "\(node.name)", "data-dir": "\(node.dataDirectory)",
            "wal-dir": "\(node.logDirectory)", "force-new-cluster": .stringConvertible(node.forcesNewCluster),
            "heartbeat-interval": Self.duration(node.heartbeatIntervalNanoseconds),
            "election-timeout": Self.duration(node.electionTimeoutNanoseconds),
            "initial-election-tick-advance": .stringConvertible(node.advancesFirstElection),
            "snapshot-count": .stringConvertible(node.snapshotEntryCount),
            "snapshot-catchup-entries": .stringConvertible(node.snapshotCatchUpEntryCount),
            "initial-advertise-peer-urls": Self.list(advertisedPeerURLs ?? peerListenURLs),
            "listen-peer-urls": Self.list(peerListenURLs),
            "advertise-client-urls": Self.list(advertisedClientURLs ?? clientListenURLs),
            "listen-client-urls": Self.list(clientListenURLs), "listen-client-http-urls": Self.list(httpListenURLs),
            "listen-metrics-urls": Self.list(metricsListenURLs),
            "cors": Self.list(access.origins), "host-whitelist": Self.list(access.hosts),
            "initial-cluster-state": bootstrap.isExisting ? "existing" : "new",
            "initial-cluster-token": "\(node.clusterToken)",
            "quota-backend-bytes": .stringConvertible(services.quotaByteCount),
            "max-request-bytes": .stringConvertible(node.maxRequestByteCount),
            "max-concurrent-streams": .stringConvertible(grpc.http2.maxConcurrentStreams),
            "pre-vote": .stringConvertible(true),
            "downgrade-check-interval": Self.duration(node.downgradeCheckNanoseconds),
            "max-learners": .stringConvertible(node.maxLearnerCount), "feature-gates": "\(features)",
            "v2-deprecation": node.ignoresV2Data ? "write-only-skip-check" : "write-only",
        ]
    }

    private var maintenanceFields: Logger.Metadata {
        let retention: Logger.MetadataValue = "\(GoText.duration(node.autoCompactionRetention))"
        return [
            "max-wals": Self.limit(node.maxWALCount), "max-snapshots": Self.limit(node.maxSnapshotCount),
            "initial-corrupt-check": .stringConvertible(node.checksCorruptionAtStart),
            "corrupt-check-time-interval": Self.duration(node.corruptionCheckIntervalNanoseconds),
            "compact-check-time-interval": Self.duration(node.compactionHashCheckIntervalNanoseconds),
            "auto-compaction-mode": node.autoCompactionMode == .periodic ? "periodic" : "revision",
            "auto-compaction-retention": retention, "auto-compaction-interval": retention,
        ]
    }

    /// Returns a number of files; 0 for no limit.
    private static func limit(_ count: Int) -> Logger.MetadataValue { .stringConvertible(count == .max ? 0 : count) }

    private static func list(_ names: Set<String>?) -> Logger.MetadataValue {
        .array((names ?? ["*"]).sorted().map { .string($0) })
    }

    private static func duration(_ nanoseconds: UInt64) -> Logger.MetadataValue {
        "\(GoText.duration(Int64(clamping: nanoseconds)))"
    }

    private static func list(_ urls: [ServerURL]) -> Logger.MetadataValue { .array(urls.map { .string($0.text) }) }
}

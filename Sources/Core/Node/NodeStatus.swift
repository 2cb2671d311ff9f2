package import Apply
internal import Auth
package import EtcdMessages
package import MVCC
package import Primitives
internal import Raft
internal import Store
package import Watch

/// The state of a member at one moment, for metrics and logs. The shell cannot change the member through it.
package struct NodeStatus {
    /// The state of continuous backups. Times are in seconds since 1970.
    package struct Backups {
        package let successUnixSeconds: Int64
        package let snapshotUnixSeconds: Int64
        package let savedRevision: Int64
        package let failureCount: Int
    }

    /// In nanoseconds of the monotonic clock.
    package let now: UInt64
    package let settings: NodeSettings
    package let measurements: NodeMeasurements

    // MARK: Cluster

    package let memberID: MemberID
    package let clusterID: ClusterID
    package let etcdVersion: EtcdVersion
    package let members: [ClusterMember]
    package let clusterVersion: EtcdVersion?
    package let schemaVersion: EtcdVersion
    package let downgrade: DowngradeState
    package let alarms: [AlarmMember]
    package let authRevision: UInt64

    // MARK: Raft

    package let hasLeader: Bool
    package let isLeader: Bool
    package let isLearner: Bool
    package let committedIndex: LogIndex
    package let appliedIndex: LogIndex
    package let pendingProposalCount: Int
    package let isInstallingSnapshot: Bool

    // MARK: Keys

    package let currentRevision: Int64
    package let compactedRevision: Int64
    package let keyCount: Int
    package let keyOperations: MVCCCounts
    /// Refers to the key index, parts of which a write must copy as long as this value exists.
    package let keyStatistics: KeyStatistics
    package let watches: WatchCounters
    package let leases: LeaseCounters
    package let responseByteCount: Int
    package let waitingRangeCount: Int

    // MARK: Backend

    package let sizeByteCount: Int
    package let sizeInUseByteCount: Int
    package let openViewCount: Int
    package let isDefragmenting: Bool
    /// Nil if backups are off.
    package let backups: Backups?

    package init(of node: Node) {
        let cluster = node.applier.cluster
        now = node.now
        settings = node.settings
        measurements = node.measurements
        memberID = node.memberID
        clusterID = node.clusterID
        etcdVersion = node.etcdVersion
        members = cluster.members
        clusterVersion = cluster.version
        schemaVersion = cluster.schemaVersion
        downgrade = cluster.downgrade
        alarms = node.applier.alarms.alarms
        authRevision = node.applier.auth.revision
        hasLeader = node.hasLeader
        isLeader = node.state.isLeader
        isLearner = node.isLearner
        committedIndex = node.state.raft.log.committedIndex
        appliedIndex = node.appliedIndex
        pendingProposalCount = node.proposals.pendingCount
        isInstallingSnapshot = node.snapshotInstaller.isInstalling
        currentRevision = node.mvcc.currentRevision
        compactedRevision = node.mvcc.compactedRevision
        keyCount = Int(node.mvcc.keyCount)
        keyOperations = node.mvcc.counts
        keyStatistics = node.statistics.current
        watches = node.watches.counters
        leases = node.leases.counters
        responseByteCount = node.responses.usedByteCount
        waitingRangeCount = node.longRanges.waitingCount
        sizeByteCount = node.store.sizeByteCount
        sizeInUseByteCount = node.store.sizeInUseByteCount
        openViewCount = node.store.openViewCount
        isDefragmenting = node.defragmentation.isRunning
        backups = node.backups.map {
            Backups(
                successUnixSeconds: $0.successUnixSeconds, snapshotUnixSeconds: $0.snapshotUnixSeconds,
                savedRevision: $0.savedRevision, failureCount: $0.failureCount)
        }
    }
}

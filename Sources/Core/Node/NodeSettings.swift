package import Auth
package import MVCC
package import Primitives
package import RaftStorage
package import Watch

/// Settings of a member. Defaults are etcd's.
package struct NodeSettings: Sendable {
    /// `--name`.
    package var name = "default"
    /// `--data-dir`, absolute.
    package var dataDirectory: String
    /// `--wal-dir`, absolute; nil for `member/wal` in the data directory.
    package var walDirectory: String?
    /// `--initial-advertise-peer-urls`.
    package var peerURLs = ["http://localhost:2380"]
    /// `--advertise-client-urls`.
    package var clientURLs = ["http://localhost:2379"]
    /// `--initial-cluster-token`.
    package var clusterToken = "etcd-cluster"
    /// Determines the cluster of a member whose data directory is empty: from `--initial-cluster` and
    /// `--initial-cluster-state`, or from discovery. By default, the member forms a cluster of its own.
    package var clusterStart = ClusterStart.newCluster([])
    /// `--force-new-cluster`: removes all other members from the cluster, without their votes.
    package var forcesNewCluster = false
    /// `--etcd-version`: the etcd version that the member presents to clients and peers. nil for the version in the
    /// data directory, or else `clusterVersion`, or else `EtcdVersion.presented`.
    package var etcdVersion: EtcdVersion?
    /// The version of the cluster to join, as reported by its members.
    package var clusterVersion: EtcdVersion?
    /// `--heartbeat-interval`: time between two Raft ticks, in nanoseconds.
    package var heartbeatIntervalNanoseconds: UInt64 = 100_000_000
    /// `--election-timeout`, in nanoseconds.
    package var electionTimeoutNanoseconds: UInt64 = 1_000_000_000
    /// `--initial-election-tick-advance`: whether a starting member with peers waits less for its first election than
    /// for later ones.
    package var advancesFirstElection = true
    /// `--snapshot-count`: number of entries applied between two snapshot records.
    package var snapshotEntryCount: UInt64 = 10_000
    /// Size in bytes of the applied entries that causes an earlier snapshot record. A start loads all entries after the
    /// last record, and 10,000 of them can have 15 GB.
    package var snapshotByteCount = 128 << 20
    /// `--snapshot-catchup-entries`: number of applied entries that Raft's log keeps in memory for slow followers.
    package var snapshotCatchUpEntryCount: UInt64 = 5_000
    /// Maximum number of bytes of the log in memory, for slow followers. etcd has no such limit.
    package var catchUpByteCount = 64 << 20
    /// The same limit during a snapshot transfer and for a while after it, because the receiver needs the following
    /// entries next.
    package var transferCatchUpByteCount = 512 << 20
    /// `--backend-batch-interval`: maximum time between two commits of the backend, in nanoseconds.
    package var commitIntervalNanoseconds: UInt64 = 100_000_000
    /// `--backend-batch-limit`: number of changes that triggers a commit of the backend at once.
    package var commitChangeCount = 10_000
    /// Memory in bytes of the changes that triggers a commit of the backend at once.
    package var commitByteCount = 64 << 20
    /// Number of full frozen tables that may wait for the backend commit.
    package var maxFrozenTableCount = 8
    /// Total size in bytes of the pending puts, deletions and transactions, above which large writes are rejected.
    package var maxPendingWriteByteCount = 128 << 20
    /// Memory in bytes of the entries that are not yet applied or synced, from which on the log is full. Forwarded
    /// proposals and expired proposals count, too.
    package var maxPendingLogByteCount = 1 << 30
    /// Number of waiting committed entries above which proposals are rejected.
    package var maxApplyLag = Limits.maxApplyLag
    /// Time in nanoseconds after which the remaining committed entries of a batch wait for the next step, so that
    /// heartbeats and reads continue. A longer time slows renewals, because a renewal needs several rounds.
    package var applySliceNanoseconds: UInt64 = 5_000_000
    /// Maximum size in bytes of a lease's keys that a follower requests from the leader.
    package var maxForwardedKeyByteCount = 64 << 10
    /// `--max-request-bytes`: maximum size of a proposal.
    package var maxRequestByteCount = Limits.maxRequestByteCount
    /// `--quota-backend-bytes`; 0 for 2 GiB, negative for no quota.
    package var quotaByteCount: Int64 = 0
    /// Memory in bytes of the requests that wait for the NOSPACE alarm, from which on further ones are rejected at
    /// once. Must be positive.
    package var maxAlarmWaitingByteCount = 8 << 20
    package var space = SpaceSettings()
    /// Nil for no backups.
    package var backups: BackupSettings?
    /// Number of records that a compaction visits between two pauses (`--experimental-compaction-batch-limit`).
    package var compactionBatchCount = 1000
    /// Length of these pauses, in nanoseconds (`--experimental-compaction-sleep-interval`).
    package var compactionPauseNanoseconds: UInt64 = 10_000_000
    /// The part of a range that the loop thread reads. Another thread reads the rest.
    package var rangeSlice = RangeBudget.slice
    /// Number of such slices per job: few enough that other ranges wait only milliseconds, and enough for a typical
    /// page of a Kubernetes list.
    package var jobSliceCount = 16
    package var responses = ResponseSettings()
    /// Number of records of a compaction that the loop thread reads, in about 0.3 ms. Another thread reads the rest.
    package var compactionSliceCount = 100
    /// Number of records from which on the key index is saved. A smaller index is rebuilt in milliseconds.
    package var indexFileRecordCount = 50_000
    /// Time in nanoseconds between two saves. A saved index is stale once a later revision is compacted, and Kubernetes
    /// keeps the revisions of five minutes.
    package var indexFileIntervalNanoseconds: UInt64 = 240_000_000_000
    /// Settings of watches. The size at which messages are fragmented is derived from `maxRequestByteCount`.
    package var watches = WatchSettings()
    /// `--auto-compaction-mode`.
    package var autoCompactionMode = AutoCompactionMode.periodic
    /// `--auto-compaction-retention`: nanoseconds or revisions, depending on the mode; 0 disables automatic compaction.
    package var autoCompactionRetention: Int64 = 0
    /// The feature gate LeaseCheckpoint: whether the leader regularly logs the remaining time of long leases, so that a
    /// new leader does not restart them with their full time to live.
    package var checkpointsLeases = false
    /// The feature gate LeaseCheckpointPersist.
    package var persistsLeaseCheckpoints = false
    /// True if data of the v2 API is discarded instead of rejected (`--v2-deprecation=write-only-skip-check`).
    package var ignoresV2Data = false
    /// Time between two checkpoints of a lease, in nanoseconds.
    package var leaseCheckpointIntervalNanoseconds: UInt64 = 300_000_000_000
    /// `--experimental-bootstrap-defrag-threshold-megabytes`, in bytes: the file is defragmented at the start if at
    /// least this much of it is free; 0 for never.
    package var bootstrapDefragmentationByteCount = 0
    /// The feature gate InitialCorruptCheck: whether a member compares its keys with those of the other members before
    /// it serves clients.
    package var checksCorruptionAtStart = false
    /// `--corrupt-check-time`: time between two comparisons of all members' keys by the leader, in nanoseconds; 0 for
    /// never.
    package var corruptionCheckIntervalNanoseconds: UInt64 = 0
    /// The feature gate CompactHashCheck: whether the leader compares the hashes that all members computed during
    /// compactions.
    package var checksCompactionHashes = false
    /// `--compact-hash-check-time`: time between two of these comparisons, in nanoseconds.
    package var compactionHashCheckIntervalNanoseconds: UInt64 = 60_000_000_000
    /// Size of the chunks in which clients' snapshots are read. A chunk is larger than a message, so that the threads
    /// rarely wait for each other.
    package var snapshotChunkByteCount = 512 << 10
    /// `--max-wals`: number of log segments to keep.
    package var maxWALCount = 5
    /// `--max-snapshots`: number of `.snap` files to keep.
    package var maxSnapshotCount = 5
    /// Settings of the write-ahead log.
    package var logSettings = WALSettings()
    /// `--strict-reconfig-check`: whether membership changes that would leave no active quorum are rejected.
    package var isReconfigurationStrict = true
    /// `--downgrade-check-time`: time between two checks whether a downgrade is complete, in nanoseconds; 0 if only an
    /// operator may end a downgrade.
    package var downgradeCheckNanoseconds: UInt64 = 5_000_000_000
    /// `--max-learners`: maximum number of learners. It should be the same on all members.
    package var maxLearnerCount = 1
    /// `--auth-token-ttl`: time after which an unused simple token expires, in nanoseconds.
    package var tokenLifetimeNanoseconds = AuthStore.defaultTokenLifetimeNanoseconds
    /// `--auth-token`: signs tokens; nil for simple tokens.
    package var tokenSigner: TokenSigner?
    /// `--bcrypt-cost`: base-2 logarithm of the number of rounds for new password hashes.
    package var passwordCost = 10
    /// Timeout of requests that wait for the log, in nanoseconds.
    package var requestTimeoutNanoseconds = Limits.requestTimeoutNanoseconds
    /// Maximum memory in bytes of the deletions of a request, if the key index is small. An entry is applied at once,
    /// so a larger one would exhaust the memory of every member, and again at every start.
    package var maxDeletionByteCount = Int.max

    package init(dataDirectory: String) {
        self.dataDirectory = dataDirectory
    }

    /// Reduces the limits for a machine or a container with this much memory.
    package mutating func limit(toMemoryByteCount byteCount: Int) {
        responses = ResponseSettings(memoryByteCount: byteCount)
        maxDeletionByteCount = (byteCount - responses.maxByteCount) / 2
        commitByteCount = min(commitByteCount, byteCount / 64)
        maxPendingLogByteCount = min(maxPendingLogByteCount, byteCount / 5)
        snapshotByteCount = min(snapshotByteCount, byteCount / 8)
        catchUpByteCount = min(catchUpByteCount, byteCount / 16)
        transferCatchUpByteCount = min(transferCatchUpByteCount, byteCount / 4)
    }

    /// Size in bytes of the uncommitted changes above which committed entries wait. etcd needs no such limit, because
    /// its writers wait for the commit.
    ///
    /// Rejecting proposals would not suffice: a put of five bytes with `ignore_value` can write a megabyte. The quota
    /// does not count these changes, so they could fill a volume that was sized for a small one.
    var maxUncommittedByteCount: Int {
        min(maxFrozenTableCount * commitByteCount, quotaExcessByteCount)
    }

    /// Size in bytes by which the uncommitted changes and the pending entries may each exceed the quota.
    var quotaExcessByteCount: Int { quotaByteCount > 0 ? max(8 << 20, Int(quotaByteCount / 4)) : .max }

    /// A compaction waits for a commit once that may have to copy this many bytes. The rest of
    /// `maxUncommittedByteCount` remains for the entries.
    var maxCompactionCopyByteCount: Int { max(1, min(commitByteCount, maxUncommittedByteCount) / 8) }

    /// `--election-timeout` in ticks.
    var electionTickCount: Int {
        let ticks = electionTimeoutNanoseconds / max(1, heartbeatIntervalNanoseconds)
        return Int(min(max(1, ticks), 1_000_000))
    }

    var watchSettings: WatchSettings {
        var settings = watches
        settings.maxLogByteCount = min(settings.maxLogByteCount, responses.maxByteCount / 2)
        settings.fragmentByteCount = maxRequestByteCount + Limits.gRPCOverheadByteCount
        return settings
    }

    /// Minimum time to live of a lease in seconds: 1.5 election timeouts, rounded up (etcd v3.6
    /// `server/etcdserver/server.go`, `minTTL`).
    package var minLeaseTTLSeconds: Int64 {
        let heartbeat = max(1, heartbeatIntervalNanoseconds)
        let ticks = 3 * (electionTimeoutNanoseconds / heartbeat) / 2
        return Int64((ticks * heartbeat + 999_999_999) / 1_000_000_000)
    }

    package var memberDirectory: String { dataDirectory + "/member" }
    package var snapDirectory: String { memberDirectory + "/snap" }
    package var storePath: String { snapDirectory + "/db" }
    package var logDirectory: String { walDirectory ?? memberDirectory + "/wal" }
}

/// The limits of `ResponseBudget`.
package struct ResponseSettings: Sendable {
    /// Maximum memory in bytes of all responses.
    package var maxByteCount = 1 << 30
    /// Memory in bytes of the long ranges above which further ones wait, and the same for long transactions.
    package var pacedByteCount = 256 << 20
    /// Maximum memory in bytes of a transaction whose response is longer than all stored records together.
    package var amplifiedByteCount = 256 << 20
    /// Memory in bytes from which on a response is charged. The transports limit the number of smaller responses.
    package var minByteCount = 16 << 10
    /// Minimum length in bytes of a record that a long read sends without copying it.
    package var lendingByteCount = 2048
    /// Time in nanoseconds that a client has to read any response, and the additional time for each byte.
    package var readNanoseconds: UInt64 = 5_000_000_000
    package var nanosecondsPerByte: UInt64 = 1000
    /// Further time in nanoseconds for which a response may pin a view, whose pages the store cannot reuse.
    package var loanNanoseconds: UInt64 = 300_000_000_000

    package init() {}

    /// Creates the limits for a machine or a container with this much memory.
    package init(memoryByteCount: Int) {
        maxByteCount = memoryByteCount / 4
        pacedByteCount = min(pacedByteCount, memoryByteCount / 16)
        amplifiedByteCount = pacedByteCount
    }
}

package import Primitives

/// The runs that must detect a canary, a bug inserted on purpose: their kind, their seeds, and the settings that differ
/// from those drawn.
package struct CanaryHunt: Sendable {
    package let kind: RunKind
    /// The first seed. At least one seed must detect the canary, and all must pass without it.
    package let firstSeed: UInt64
    package let seedCount: UInt64
    /// Settings that are necessary for the bug to have an effect and that few seeds draw.
    package let overrides: Overrides

    private init(_ kind: RunKind, _ seedCount: UInt64, _ overrides: String = "", firstSeed: UInt64 = 1) {
        self.kind = kind
        self.firstSeed = firstSeed
        self.seedCount = seedCount
        self.overrides = Overrides(overrides) ?? Overrides()
    }

    /// Uses one fixed workload, with a fault at each of its disk calls.
    private init(_ workload: FixedWorkload, _ fault: PointSettings.Fault) {
        self.init(.points, 1, firstSeed: PointSettings.seed(of: workload, fault))
    }

    /// Log segments are removed early, so that a restart depends on the last snapshot.
    private static let smallLogs = "segment-bytes=4000,kept-segments=1,snapshot-entries=5"
    /// Members that were down need entries that the leader has already compacted.
    private static let manySnapshots = "catch-up-entries=1,snapshot-entries=5"
    private static let watchedSnapshots = "\(manySnapshots),watches=5"
    private static let damagedSnapshots = "\(manySnapshots),members=3,disks.damaged-snapshots=50,requests=2000"
    private static let frequentFaults = "members=3,faults.change-members=0,fault-interval-nanoseconds=1000000000"
    private static let changingMembers = "members=3,faults.change-members=100,faults.crash=60"
    /// Clients that rarely write. An isolated leader blocks each client that writes, so enough clients remain that
    /// read.
    private static let manyReaders =
        "clients=40,think-nanoseconds=400000000,ranges=200,puts=20,deletes=0,compares=0,compactions=0,leases=0"
    /// Clients often read while a new leader has not committed its first entry.
    private static let manyTransfers =
        "faults.move-leader=300,fault-interval-nanoseconds=500000000,clients=10,think-nanoseconds=50000000,"
        + "sync-nanoseconds=30000000,delay-nanoseconds=2000000"
    /// Lists that need several jobs wait in the node.
    private static let manyLists = "list-flood=40,slice-bytes=100,slice-keys=1,capacity-bytes=4000000,rounds=400"
    /// Bursts of locks often meet a new NOSPACE alarm.
    private static let manyLocks = "lock-flood=50,reserve-percent=0,rounds=300,proposal-bytes=20000,quota-bytes=1500000"
    /// Slow disks fill the backend and then the log.
    private static let littleMemory = "commit-bytes=200,pending-log-bytes=2000,value-bytes=2000,faults.slow-disk=60"
    /// Leases change their keys while some members are behind.
    private static let slowFollowers = "clients=20,members=5,faults.slow-disk=60,requests=4000"
    /// Users attach few keys to the same leases, for long enough to receive permissions for some of them.
    private static let sharedLeases =
        "user-requests=1000,members=1,clients=12,think-nanoseconds=300000000,keys=6,leases=20,puts=100,deletes=0,"
        + "requests=8000,duration-nanoseconds=200000000000,fault-interval-nanoseconds=100000000000,signed-tokens=0,"
        + "watches=0,locks=0,flood=0,quota-bytes=0,value-bytes=20"
    /// Logs are replicated entry by entry, by leaders that soon crash.
    private static let shortLeaderships =
        "members=5,joiners=0,message-bytes=1,inflight-messages=1,election-ticks=3,faults.crash-of-leader=40,"
        + "fault-interval-nanoseconds=300000000,operations-a-second=24,reads-percent=10,ordered=0,"
        + "sync-nanoseconds=20000000,apply-nanoseconds=1000000,more-delay-nanoseconds=20000000,"
        + "tick-nanoseconds=100000000"
    /// Members often receive a snapshot, and crash soon afterwards.
    private static let crashesAfterSnapshots =
        "members=3,catch-up-entries=1,snapshot-entries=20,faults.crash=40,faults.crash-all=10,"
        + "fault-interval-nanoseconds=1000000000,duration-nanoseconds=120000000000,byte-nanoseconds=0"
    /// Isolated leaders collect uncommitted entries, and later lose their backend while they have their whole log.
    private static let lostStores =
        "members=3,disks.damage=40,disks.only-lost-stores=1,faults.isolate-leader=100,segment-bytes=2000000,"
        + "requests=2000,clients=20,think-nanoseconds=2000000000,patience-nanoseconds=10000000000,"
        + "fault-nanoseconds=3000000000,fault-interval-nanoseconds=3000000000,election-nanoseconds=1000000000,"
        + "heartbeat-nanoseconds=100000000"
    /// More renewals than a follower forwards at a time.
    private static let manyRenewals =
        "clients=1200,urls=1,patience-milliseconds=0,delay-milliseconds=10,faults.dropped-requests=30,faults.stall=20"
    private static let distantLeader = "clients=50,faults=1,patience-milliseconds=0,delay-milliseconds=200"
    private static let waitingLeases = "leases=100,\(slowFollowers),commit-bytes=200,value-bytes=2000"
    private static let shortPatience = "clients=50,faults=8,urls=2,outdated-urls=0,patience-milliseconds=1000"
    private static let secondURL = "clients=200,faults=8,urls=2,outdated-urls=0,patience-milliseconds=0"
    private static let outdatedURL = "clients=200,faults=8,urls=2,outdated-urls=1,patience-milliseconds=0"
    /// Leaders continue after a pause, and receive renewals before they learn of their successor.
    private static let pausedLeases =
        "members=3,leases=300,faults.pause=300,faults.isolate-leader=300,fault-nanoseconds=8000000000,clients=20,"
        + "patience-nanoseconds=10000000000,fault-interval-nanoseconds=2000000000"
    private static let readsAtIsolatedLeaders =
        "members=3,requests=1500,faults.isolate-leader=100,keys=2,\(manyReaders)"
    private static let manyDuplicates = "members=3,duplication=3000,delay-nanoseconds=80000000,clients=20,ranges=60"
    private static let longDiskHangs = "faults.shutdown=60,faults.hung-disk=60,fault-nanoseconds=10000000000"

    package init(for canary: Canary) { self = Self.hunt(for: canary) }

    private static func hunt(for canary: Canary) -> Self {
        switch canary {
        case .respondsBeforeSync, .damageCopied: Self(.member, 10)
        case .syncErrorsAreIgnored: Self(.cluster, 30, "faults.sync-error=40,faults.crash=40")
        case .lostDirectorySync: Self(.segments, .powerLoss)
        case .requestNumbersReused: Self(.cluster, 40, "faults.jump-clock=100,faults.crash=60")
        case .votesBeforeSync, .campaignsBeforeSync: Self(.raft, 20)
        case .votesIgnoreLogs, .outgoingVotersIgnored: Self(.raft, 100)
        case .earlierTermsCommitted: Self(.raft, 200, shortLeaderships)
        case .fullDisksIgnored: Self(.puts, .noSpace)
        case .truncationBeforeMeta: Self(.defragmentation, .powerLoss)
        case .indexOutsideTransaction, .readPagesReused, .compactionForgotten, .snapshotLacksApplied: Self(.member, 20)
        case .pausedEntriesSkipped, .logExceedsLimit, .pausedFollowersGrow: Self(.cluster, 10, littleMemory)
        case .configurationNotStored, .removalKeepsCalls: Self(.cluster, 20, changingMembers)
        case .learnerLimitsDiffer: Self(.cluster, 40, "learners=3,change-bias=1,faults.change-members=200")
        case .removalConfirmedEarly: Self(.cluster, 20, "members=1,change-bias=2,faults.change-members=100")
        case .metaBeforePages: Self(.member, 40, "events-between-crashes=30,crashes=20")
        case .storesOutdated, .segmentsRemovedEarly: Self(.cluster, 10, smallLogs)
        case .revisionBackAfterCompaction: Self(.member, 40, "compactions=100,watches=0")
        case .deletionLostAtCompaction: Self(.member, 40, "compactions=40,watches=8,deletes=60")
        case .readIndexWithoutQuorum: Self(.cluster, 80, readsAtIsolatedLeaders)
        case .readIndexBeforeOwnEntry, .handoverRepeatsProposals: Self(.cluster, 20, manyTransfers)
        case .readIndexNumberReused: Self(.cluster, 20, manyDuplicates)
        case .replacedRequestsApplied: Self(.cluster, 10, "members=3,requests=600,faults.isolate-leader=100")
        case .compareEndsWithSlice, .staleIndexTrusted, .lentViewsReleasedEarly: Self(.member, 30, "large-keys=1")
        case .rangesUseCompactedIndex: Self(.member, 30, "large-keys=1,compactions=100")
        case .watcherSkippedAtCompaction: Self(.member, 100, "compactions=40,watches=6")
        case .watcherOutlivesCompaction, .deferredRevisionSkipped, .groupedWatchersMissEvents: Self(.member, 30)
        case .heldEventsExceedLimit: Self(.member, 30, "value-bytes=40000,watches=3")
        case .progressOvertakesEvents, .eventsOvertakeProgress, .futureWatchSendsEarly: Self(.member, 10)
        case .watchersSkipInstalledChanges, .watchersRepeatInstalledChanges: Self(.cluster, 10, watchedSnapshots)
        case .waitingRevocationsIgnored: Self(.cluster, 60, waitingLeases)
        case .leaseRevokeByStaleLeader, .staleLeadersRevokeLeases, .renewalsOvertake: Self(.cluster, 20)
        case .leaseKeysOutdated: Self(.cluster, 60, "leases=8,\(slowFollowers)")
        case .expiredLeaseRenewed: Self(.cluster, 30, "leases=100,clients=10,sync-nanoseconds=30000000")
        case .confirmationsNeverExpire: Self(.cluster, 80, pausedLeases)
        case .leaseCheckpointLost: Self(.cluster, 30, "leases=60,faults.crash=60")
        case .lostAttemptsStay, .slowAttemptsRepeated: Self(.forwarding, 8, manyRenewals)
        case .abandonedAttemptsStay: Self(.forwarding, 10, shortPatience)
        case .detoursNeverEnd, .rareErrorsBeginDetours: Self(.forwarding, 8, secondURL)
        case .rejectionsBeginDetours, .rejectionOverridesTimeout: Self(.forwarding, 8, outdatedURL)
        case .forwardingIgnoresTurns: Self(.forwarding, 4, "\(distantLeader),greedy-calls=9000,greedy-clients=1")
        case .forwardingIgnoresAge: Self(.forwarding, 4, "\(distantLeader),greedy-calls=1600,greedy-clients=1600")
        case .locksShared, .cancellationUnlocks: Self(.cluster, 10, "locks=8")
        case .permissionsOutdated, .authRevisionIgnored: Self(.cluster, 10, "user-requests=1000")
        case .leaseKeysUnchecked: Self(.cluster, 30, sharedLeases)
        case .snapshotAheadOfStore, .snapshotWithoutState: Self(.member, 60, smallLogs)
        case .snapshotNameNotSynced: Self(.cluster, 5, crashesAfterSnapshots)
        case .receivedFilesUnchecked: Self(.cluster, 10, damagedSnapshots)
        case .replacedEntriesApplied: Self(.cluster, 20, "\(manySnapshots),\(lostStores)")
        case .admissionKeepsCharges, .fullQueueRejectsAll, .spaceNeverCompacted, .spaceNeverDisarmed,
            .responsesExceedBudget, .streamsExceedBudget, .unreadResponsesStay, .deletionsExceedLimit:
            Self(.overload, 10)
        case .shortChunksReadAhead, .chunksOfJobsUncharged: Self(.overload, 5, "front-ends=1,rounds=100")
        case .proposalsExceedLimit: Self(.overload, 3, "proposal-bytes=20000,capacity-bytes=400000,rounds=100")
        case .waitingLocksExceedLimit, .alarmKeepsAllRequests: Self(.overload, 5, manyLocks)
        case .rangesIgnoreTurns, .waitingRangesKeepViews, .lentViewsKeepTables: Self(.overload, 5, manyLists)
        case .responsesIgnoreShares, .streamsIgnoreShares: Self(.overload, 2, "rounds=1")
        case .gatewayStreamsStall: Self(.member, 60)
        case .frontEndsStayPaused: Self(.cluster, 10, "front-ends=2,watches=3")
        case .lostMembersFoundAgain, .lostMembersJoinAgain, .registrationOrderIgnored: Self(.cluster, 30)
        case .registryReadAfterFailure, .registryHistorySkipped: Self(.cluster, 40, "registry=1,requests=50")
        case .earlyMessagesOutliveCalls: Self(.cluster, 20, "user-requests=1000,members=3")
        case .probesWaitForQuorum: Self(.cluster, 2)
        case .shutdownExpiresLeases: Self(.cluster, 40, "members=1,leases=20,\(longDiskHangs),faults.slow-disk=60")
        case .executedWritesRejected: Self(.cluster, 5, "flood=60,requests=1000")
        case .shutdownWaitsForDisk: Self(.cluster, 20, longDiskHangs)
        case .snapshotsOutdated: Self(.cluster, 20, "\(manySnapshots),\(frequentFaults)")
        default: Self(.cluster, 10)
        }
    }
}

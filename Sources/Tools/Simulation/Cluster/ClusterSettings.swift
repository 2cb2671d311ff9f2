internal import Auth
package import Environment
internal import Node
internal import SimulatedPlatform
internal import Watch

/// The parameters of one cluster simulation. Each seed draws its own, so that many configurations are tested (swarm
/// testing).
package struct ClusterSettings: Equatable, Sendable {
    package var memberCount = 3
    /// Number of clients. Each has at most one pending request.
    package var clientCount = 5
    /// Maximum number of client requests.
    package var requestCount = 300
    /// Maximum duration of the phase with client requests, in nanoseconds.
    package var durationNanoseconds: UInt64 = .max
    /// Maximum pause between two requests of a client, in nanoseconds. Waiting for a response is not included.
    package var thinkNanoseconds: UInt64 = 200_000_000
    /// Maximum time between two actions of a group of watch clients, in nanoseconds.
    package var watchNanoseconds: UInt64 = 40_000_000
    /// Maximum number of calls of the Lock and Election services that wait for a response.
    package var lockCallCount = 0
    /// Maximum number of requests that change or read users, roles and permissions; 0 to never enable authentication.
    package var userRequestCount = 0
    /// 1 if members sign tokens; 0 if they store them.
    package var signsTokens = 0
    /// Numbers of maintenance requests (defragmentations and snapshots) and of hash requests, per 10,000 requests.
    package var maintenancePerTenThousand = 200
    package var hashPerTenThousand = 300
    /// Timeout of client requests, in nanoseconds.
    package var patienceNanoseconds: UInt64 = 5_000_000_000
    /// Mean time between two faults, in nanoseconds; 0 for no faults.
    package var faultIntervalNanoseconds: UInt64 = 3_000_000_000
    /// Maximum duration of a partition, a pause, a clogged link or a slow disk, in nanoseconds.
    package var faultNanoseconds: UInt64 = 6_000_000_000
    package var faults = FaultMix()
    /// Time limit for reaching a stable state after all faults are repaired, in nanoseconds. It covers elections,
    /// client timeouts and snapshots over a slow network.
    package var stabilityNanoseconds: UInt64 = 120_000_000_000
    package var network = SimulatedNetwork<ClusterPacket>.Settings()
    /// Maximum duration of a log sync, in nanoseconds.
    package var syncNanoseconds: UInt64 = 3_000_000
    /// Maximum deviation of clock rates, in thousandths.
    package var clockDriftThousandths = 10
    package var heartbeatNanoseconds: UInt64 = 100_000_000
    package var electionNanoseconds: UInt64 = 1_000_000_000
    /// Number of entries before the latest snapshot that a leader keeps for slow members.
    package var catchUpEntryCount: UInt64 = 50
    /// Maximum size of these entries, in bytes.
    package var catchUpByteCount = 64 << 20
    /// Probability, in percent, that a client repeats a request with an unknown outcome.
    package var retryPercent = 0
    /// Probability, in percent, that a client cancels a request shortly after sending it.
    package var cancelPercent = 0
    /// Maximum offset of the machines' wall clocks, in seconds.
    package var clockOffsetSeconds = 0
    package var maxLearnerCount = 1
    /// Preferred membership changes: 0 for all kinds equally, 1 for adding and promoting learners, 2 for replacing
    /// members.
    package var changeBias = 0
    /// Interval between two lease checkpoints, in nanoseconds; 0 to disable them.
    package var leaseCheckpointNanoseconds: UInt64 = 0
    /// Size of uncommitted changes that starts a commit of the store, in bytes.
    package var commitByteCount = 64 << 20
    /// Memory of the entries that are not yet applied or synced from which on a log is full, in bytes.
    package var pendingLogByteCount = 1 << 30
    /// Backend quota in bytes; 0 for the default, which no run reaches.
    package var quotaByteCount = 0
    /// Number of revisions that members keep when they manage their space themselves; 0 if only the operator does.
    package var spaceRetention = 0
    /// Number of requests in a flood; 0 for no floods. The members then have the server's limits, which no run reaches.
    package var floodCount = 0
    /// Capacity of `Admission` in a run with floods, in bytes.
    package var capacityByteCount = 200_000
    package var frontEndCount = 1
    /// 1 if the founders discover each other in a registry; 0 if their flags list them.
    package var usesRegistry = 0
    /// Number of revisions that auto compaction keeps; 0 to disable it.
    package var autoCompactionRevisions = 0
    /// Maximum time that a member needs to prepare a received snapshot, in nanoseconds.
    package var installerNanoseconds: UInt64 = 20_000_000
    /// Probability, in percent, of a targeted fault at a member that has just received a snapshot.
    package var installationFaultPercent = 0
    /// Probability, in percent, that the log write fails in which a member would persist its first entries of a term.
    package var termFaultPercent = 0
    /// Delay before the last member of a new cluster starts, in seconds. Until all members run, the cluster version is
    /// unknown, and the members behave like etcd 3.5.
    package var lateSeconds = 0
    /// 1 if, at the end, a core of the members is repaired first and must reach a stable state before the others are
    /// repaired; otherwise 0.
    package var repairsCoreFirst = 0
    /// Settings of each member, and the client workload.
    package var member = SimulationSettings()
    package var disks = DiskFaultSettings()

    package init() {
        member.watchClientCount = 2
    }

    package init(entropy: inout SeededEntropy, memberCount: Int? = nil) {
        var memberEntropy = entropy.split()
        member = SimulationSettings(entropy: &memberEntropy)
        member.watchClientCount = entropy.below(4)
        let size = [1, 3, 3, 3, 5, 5][entropy.below(6)]
        self.memberCount = memberCount ?? size
        clientCount = 8 + entropy.below(16)
        durationNanoseconds = UInt64(300 + entropy.below(60)) * 1_000_000_000
        // A run reaches its maximum duration before this number.
        requestCount = 20_000
        // Together, the clients send 22 to 30 requests per second if responses arrive in time. Shorter pauses
        // compensate for waiting.
        thinkNanoseconds = UInt64(2_000 * clientCount / (22 + entropy.below(9))) * 1_000_000
        patienceNanoseconds = UInt64(1 + entropy.below(8)) * 1_000_000_000
        faultIntervalNanoseconds = [2_000_000_000, 4_000_000_000, 8_000_000_000, 15_000_000_000][entropy.below(4)]
        faultNanoseconds = UInt64(1 + entropy.below(10)) * 1_000_000_000
        faults = FaultMix(entropy: &entropy)
        network.greatestDelayNanoseconds = [500_000, 2_000_000, 20_000_000, 80_000_000][entropy.below(4)]
        network.lossPerTenThousand = entropy.below(2) == 0 ? 0 : entropy.below(1500)
        network.duplicationPerTenThousand = entropy.below(2) == 0 ? 0 : entropy.below(1500)
        network.isOrdered = entropy.below(2) == 0
        network.nanosecondsPerByte = UInt64(entropy.below(2000))
        syncNanoseconds = [200_000, 3_000_000, 30_000_000][entropy.below(3)]
        clockDriftThousandths = entropy.below(30)
        heartbeatNanoseconds = [50_000_000, 100_000_000, 100_000_000, 200_000_000, 200_000_000][entropy.below(5)]
        electionNanoseconds = heartbeatNanoseconds * UInt64(8 + entropy.below(8))
        // This replaces the value drawn for a single member: a cluster has its own crashes, and not every member has
        // many entries.
        member.snapshotEntryCount = UInt64(5 + entropy.below(entropy.below(2) == 0 ? 100 : 1000))
        catchUpEntryCount = UInt64(entropy.below(200))
        if entropy.below(3) == 0 { catchUpByteCount = 1 + entropy.below(100_000) }
        drawMore(&entropy, isSizeFixed: memberCount != nil)
        disks.drawMore(&entropy)
        faults.leaveOut(FaultMix.third, &entropy)
        if entropy.below(3) == 0 { frontEndCount = 2 + entropy.below(3) }
        if quotaByteCount > 0, entropy.below(2) == 0 { spaceRetention = 1 + entropy.below(30) }
        if entropy.below(4) == 0 { usesRegistry = 1 }
        // With very little memory, a slow disk fills the backend and then the log.
        if commitByteCount < 25_000 {
            commitByteCount = 400 + entropy.below(4000)
            pendingLogByteCount = 2000 + entropy.below(10_000)
        }
        if entropy.below(4) == 0 {
            floodCount = 20 + entropy.below(100)
            capacityByteCount = 50_000 + entropy.below(500_000)
        }
    }

    /// Draws the settings that were added later. They are drawn after the others so that existing seeds change little.
    private mutating func drawMore(_ entropy: inout SeededEntropy, isSizeFixed: Bool) {
        faults.leaveOut(FaultMix.second, &entropy)
        let size = entropy.below(3) == 0 ? 1 + entropy.below(7) : memberCount
        if !isSizeFixed { memberCount = size }
        retryPercent = [0, 20, 80][entropy.below(3)]
        cancelPercent = [0, 2, 10][entropy.below(3)]
        clockOffsetSeconds = [0, 1, 3600][entropy.below(3)]
        maxLearnerCount = 1 + entropy.below(3)
        changeBias = entropy.below(3)
        if entropy.below(3) == 0 { leaseCheckpointNanoseconds = 1_000_000_000 }
        commitByteCount = entropy.below(3) == 0 ? 1000 + entropy.below(50_000) : 64 << 20
        if entropy.below(4) == 0 { quotaByteCount = 400_000 + entropy.below(2_000_000) }
        if entropy.below(5) == 0 { autoCompactionRevisions = 20 + entropy.below(500) }
        disks = DiskFaultSettings(entropy: &entropy)
        drawPace(&entropy)
        var later = entropy.split()
        drawFault(&later)
    }

    /// Draws the settings that determine the frequency of events and the size of the state in a run of several minutes.
    private mutating func drawPace(_ entropy: inout SeededEntropy) {
        watchNanoseconds = [40_000_000, 100_000_000, 400_000_000][entropy.below(3)]
        maintenancePerTenThousand = entropy.below(30)
        hashPerTenThousand = entropy.below(200)
        member.commitIntervalNanoseconds =
            [10_000_000, 100_000_000, 100_000_000, 250_000_000, 1_000_000_000][entropy.below(5)]
        member.watches.progressIntervalNanoseconds = [50_000_000, 500_000_000, 5_000_000_000][entropy.below(3)]
        // Without compactions, the whole history would have to be kept.
        member.mix.compact = max(1, member.mix.compact)
        if entropy.below(4) > 0 { member.greatestValueByteCount = min(1000, member.greatestValueByteCount) }
    }

    /// Draws the latest additions, with separate random numbers.
    private mutating func drawFault(_ entropy: inout SeededEntropy) {
        repairsCoreFirst = entropy.below(2)
        if leaseCheckpointNanoseconds > 0 {
            leaseCheckpointNanoseconds = [300_000_000, 1_000_000_000, 3_000_000_000][entropy.below(3)]
        }
        installerNanoseconds = [2_000_000, 20_000_000, 300_000_000][entropy.below(3)]
        installationFaultPercent = [0, 10, 50][entropy.below(3)]
        termFaultPercent = [0, 50][entropy.below(2)]
        if entropy.below(4) == 0 { lateSeconds = 5 + entropy.below(60) }
        var services = entropy.split()
        lockCallCount = [0, 3, 8][services.below(3)]
        userRequestCount = [0, 0, 100, 1000][services.below(4)]
        signsTokens = services.below(2)
        guard quotaByteCount > 0, entropy.below(5) > 0 else { return }
        // The quota is close to the size of the keys with part of their history, so that the cluster repeatedly runs
        // out of space and recovers.
        quotaByteCount = 50_000 + entropy.below(60_000)
        member.greatestValueByteCount = 1000 + entropy.below(8000)
        member.mix.compact = 1
    }

    /// The settings of the clients' requests.
    var workload: SimulationSettings {
        var workload = member
        workload.avoidsEmptyRanges = userRequestCount > 0
        // Rare long values would need a budget that a flood does not fill. Only they fill a quota.
        if floodCount > 0, quotaByteCount == 0 {
            workload.greatestValueByteCount = min(200, member.greatestValueByteCount)
        }
        return workload
    }

    /// Lowers the limits so that a flood reaches them. A list of all keys and the events of a revision still fit,
    /// even through the gateway.
    private func lowerLimits(_ settings: inout NodeSettings) {
        let byteCount = 8000 + (24 + 2 * member.keyCount) * (100 + workload.greatestValueByteCount)
        settings.responses.maxByteCount = byteCount
        settings.responses.pacedByteCount = byteCount / 4
        settings.responses.amplifiedByteCount = byteCount / 4
        settings.responses.minByteCount = 200
        settings.responses.readNanoseconds = 500_000_000
        settings.responses.loanNanoseconds = 2_000_000_000
        // A snapshot is admitted by chunks. With this size, each is one message, as `UnreadMessages` assumes.
        settings.snapshotChunkByteCount = 16 << 10
    }

    func nodeSettings() -> NodeSettings {
        var settings = member.nodeSettings()
        if floodCount > 0 { lowerLimits(&settings) }
        settings.heartbeatIntervalNanoseconds = heartbeatNanoseconds
        settings.electionTimeoutNanoseconds = electionNanoseconds
        settings.snapshotCatchUpEntryCount = catchUpEntryCount
        settings.catchUpByteCount = catchUpByteCount
        settings.transferCatchUpByteCount = catchUpByteCount
        settings.maxLearnerCount = maxLearnerCount
        settings.checkpointsLeases = leaseCheckpointNanoseconds > 0
        settings.persistsLeaseCheckpoints = leaseCheckpointNanoseconds > 0
        if leaseCheckpointNanoseconds > 0 { settings.leaseCheckpointIntervalNanoseconds = leaseCheckpointNanoseconds }
        settings.commitByteCount = commitByteCount
        settings.maxApplyLag = 5 * member.sliceEntryCount
        settings.maxPendingLogByteCount = pendingLogByteCount
        settings.quotaByteCount = Int64(quotaByteCount)
        if spaceRetention > 0 {
            settings.space.retainedRevisionCount = Int64(spaceRetention)
            (settings.space.defragmentationPercent, settings.space.disarmsAlarm) = (30, true)
        }
        // A follower lists its own keys if a lease has several.
        settings.maxForwardedKeyByteCount = 64
        if quotaByteCount > 0 { settings.bootstrapDefragmentationByteCount = 1 }
        if autoCompactionRevisions > 0 {
            settings.autoCompactionMode = .revision
            settings.autoCompactionRetention = Int64(autoCompactionRevisions)
        }
        settings.corruptionCheckIntervalNanoseconds = disks.hashCheckNanoseconds
        // Some tokens expire at members that rarely receive them.
        settings.tokenLifetimeNanoseconds = 30_000_000_000
        if signsTokens > 0 {
            // The clocks of the machines can differ by hours.
            settings.tokenSigner = TokenSigner(key: SimulatedTokenKey(), lifetimeSeconds: 1_000_000)
        }
        return settings
    }
}

/// Relative frequencies of the kinds of faults.
package struct FaultMix: Equatable, Sendable {
    package var crash = 10
    /// All members lose power at the same time.
    package var crashAll = 1
    package var partition = 10
    package var isolateLeader = 5
    /// Cuts single directions, so that a member can send but not receive, or the reverse.
    package var cutOneWay = 6
    package var clog = 6
    package var pause = 8
    package var slowDisk = 6
    package var syncError = 3
    package var moveLeader = 6
    package var changeMembers = 6
    /// The wall clock of a machine jumps.
    package var jumpClock = 2
    /// Each member can communicate only with its two neighbours.
    package var ring = 3
    /// Half of the links hold back all packets, then recover one by one.
    package var swizzle = 4
    /// All packets in flight on some links are lost, and both ends are notified.
    package var breakStreams = 6
    /// The clock of a machine changes its rate.
    package var changeClockRate = 2
    /// A member receives SIGTERM, and is restarted after its end.
    package var shutdown = 8
    /// A sync never returns.
    package var hungDisk = 2
    /// A second process starts with the flags of a member and an empty disk.
    package var lostData = 3

    package init() {}

    /// A mix without faults.
    package static var none: FaultMix {
        var mix = FaultMix()
        for path in all { mix[keyPath: path] = 0 }
        return mix
    }

    init(entropy: inout SeededEntropy) {
        leaveOut(Self.first, &entropy)
    }

    /// Disables some kinds of faults in each run, so that the remaining kinds coincide more often.
    fileprivate mutating func leaveOut(_ paths: [WritableKeyPath<FaultMix, Int>], _ entropy: inout SeededEntropy) {
        for path in paths where entropy.below(3) == 0 { self[keyPath: path] = 0 }
    }

    static var all: [WritableKeyPath<FaultMix, Int>] { first + second + third }

    private static var first: [WritableKeyPath<FaultMix, Int>] {
        [
            \.crash, \.crashAll, \.partition, \.isolateLeader, \.cutOneWay, \.clog, \.pause, \.slowDisk, \.syncError,
            \.moveLeader, \.changeMembers, \.jumpClock,
        ]
    }

    /// Faults that were added later. They are drawn after the first ones.
    fileprivate static var second: [WritableKeyPath<FaultMix, Int>] {
        [\.ring, \.swizzle, \.breakStreams, \.changeClockRate]
    }

    fileprivate static var third: [WritableKeyPath<FaultMix, Int>] { [\.shutdown, \.hungDisk, \.lostData] }

    var sum: Int { Self.all.reduce(0) { $0 + self[keyPath: $1] } }
}

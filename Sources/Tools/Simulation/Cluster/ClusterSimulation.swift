internal import Environment
internal import EtcdMessages
internal import Node
internal import Primitives
internal import Raft
internal import SimulatedPlatform

/// Simulates a complete cluster: members on simulated machines, the network between them, clients, and all kinds of
/// faults, all determined by one seed.
///
/// Everything runs in one thread, with events ordered by time: packets arrive, machines execute their work, clients
/// send requests, and faults occur. Each purpose has its own random numbers, so that an additional draw for one purpose
/// does not change the others.
///
/// A run has two phases. Faults occur in the first. In the second, all faults are repaired, and the cluster must reach
/// one state that contains every acknowledged write (docs/internals/simulation.md).
package final class ClusterSimulation {
    let settings: ClusterSettings
    /// Virtual time since the start, in nanoseconds. The machines have their own clocks.
    var now: UInt64 = 0
    var hosts: [SimulatedHost] = []
    var network: SimulatedNetwork<ClusterPacket>
    var committed = CommittedLog()
    /// The voters of a leader before and after it committed the entries that no member has applied yet, by index.
    var committingVoters: [UInt64: [[UInt64]]] = [:]
    var restarts = RestartChecker()
    var clients: ClusterHistory
    var leases: ClusterLeases
    var hashes = HashChecker()
    var states = StateChecker()
    /// The current step of the recovery from a lack of space, and the time of the next check.
    var remedy: SpaceRemedy?
    var nextRemedy: UInt64 = 0
    /// End of the last recovery from a lack of space.
    var remedyEnd: UInt64?
    /// The latest successful request of the operator.
    var lastGranted: CallNumber?
    /// Data received so far by clients that read in chunks, and their scheduled reads.
    var streams: [CallNumber: Bytes] = [:]
    var scheduledReads: [ScheduledRead] = []
    /// Requests with an unknown outcome that clients will repeat, by client.
    var retries: [Int: WorkloadRequest] = [:]
    var watches: [ClusterWatches]
    var locks: LockClients
    /// Time of the next action of a client of locks and elections.
    var nextLockTime: UInt64 = 0
    var users: UserClients
    /// Time of the next request of an administrator.
    var nextUserTime: UInt64 = 0
    var nextFloodTime: UInt64 = 0
    var trace = SimulationTrace()
    var outcome = Outcome()

    /// True during the first phase, in which faults occur.
    var isFaulty = true
    var nextFault: UInt64 = 0
    /// Scheduled repairs.
    var repairs: [(time: UInt64, repair: Repair)] = []
    /// Time of the next request of each client; nil while it waits for a response.
    var nextRequestTimes: [UInt64?]
    /// Time before which a client does not send another request, even if it has received the response.
    var earliestRequestTimes: [UInt64]
    var requestCount = 0
    var load = LoadCount()
    /// Purposes of the requests that do not come from clients.
    var purposes: [CallNumber: Purpose] = [:]
    /// Peer requests without a response, by the number with which the receiver handles them.
    var peerRequests: [UInt64: ReceivedPeerRequest] = [:]
    var nextToken: UInt64 = 1
    /// The connections that members have been notified of.
    var connections: Set<SimulatedNetwork<ClusterPacket>.Link> = []
    var joinerCount = 0
    var starters: [Starter] = []
    var registry = SimulatedRegistry()
    /// Members that have stopped after their removal. Those that applied it may be down when the process ends.
    var knownRemovals: Set<MemberID> = []
    /// Time of the latest request for a membership change; nil if there was none.
    var memberChangeTime: UInt64?
    /// True if leaders compare the members' hashes, independently of the settings.
    var comparesHashes = false
    /// Lost packets, and the times at which their senders are notified.
    var losses: [(time: UInt64, packet: ClusterPacket, link: SimulatedNetwork<ClusterPacket>.Link)] = []
    /// The first snapshot file that was sent, for `Canary.snapshotsOutdated`.
    var firstSnapshot: Bytes?

    var workload: Workload
    var choices: SeededEntropy
    var chance: SeededEntropy
    var crashes: SeededEntropy
    var seeds: SeededEntropy
    /// Random numbers for damage to snapshots in transit, and to the disks of indispensable voters.
    var harm: SeededEntropy
    /// Random numbers for faults at members that receive snapshots.
    var installationFaults: SeededEntropy

    /// A scheduled repair, or a scheduled part of a fault.
    enum Repair {
        case links([SimulatedNetwork<ClusterPacket>.Link])
        /// Not a repair: the link starts to hold back packets until the given time.
        case clog(SimulatedNetwork<ClusterPacket>.Link, until: UInt64)
        /// Not a repair: the machine with this name loses power, or only its process ends.
        case crash(String)
        /// The disk of the machine with this name has free space again.
        case space(String)
        /// An operator replaces members with corrupted disks.
        case replacements
    }

    enum Purpose {
        case hash
        /// A health request. Its response must be positive if `isRequired`.
        case health(isRequired: Bool)
        case maintenance
        /// A snapshot for a client. It must contain at least this revision.
        case snapshot(leastRevision: Int64)
        /// The keys of a lease, which must include the changes up to this revision.
        case leaseKeys(leastRevision: Int64)
        case memberChange
        case removal(MemberID)
        /// A watch with an invented token, which may end with any error.
        case stranger
    }

    /// A request between members, and the process that sent it.
    struct ReceivedPeerRequest {
        var request: PeerRequest
        var sender: MemberID
        /// The start number, as in `ClusterPacket`.
        var process: Int
    }

    /// Creates a cluster whose settings are drawn from the seed.
    ///
    /// - Parameter memberCount: The number of members; nil to draw it too.
    package convenience init(seed: UInt64, memberCount: Int? = nil, isTraced: Bool = false) {
        // The settings use the first random numbers. The designated initializer skips them.
        var entropy = SeededEntropy(seed: seed)
        var settingsEntropy = entropy.split()
        self.init(
            seed: seed, settings: ClusterSettings(entropy: &settingsEntropy, memberCount: memberCount),
            isTraced: isTraced)
    }

    /// Creates a cluster with these settings.
    ///
    /// - Parameter isTraced: True if a failure contains the latest events as text. The run is the same, but much
    ///   slower.
    package init(seed: UInt64, settings: ClusterSettings, isTraced: Bool = false) {
        var entropy = SeededEntropy(seed: seed)
        // Skips the random numbers for the settings.
        _ = entropy.split()
        self.settings = settings
        choices = entropy.split()
        chance = entropy.split()
        crashes = entropy.split()
        seeds = entropy.split()
        harm = SeededEntropy(seed: ~seed)
        workload = Workload(settings: settings.workload, entropy: entropy.split())
        network = SimulatedNetwork(settings: settings.network, entropy: entropy.split())
        installationFaults = entropy.split()
        locks = LockClients(maxCallCount: settings.lockCallCount, entropy: entropy.split())
        users = UserClients(requestCount: settings.userRequestCount, entropy: entropy.split())
        clients = ClusterHistory(keepsHistory: isTraced)
        // Calls are recorded in virtual time, so only the deviation of the leader's clock counts.
        leases = ClusterLeases(driftThousandths: settings.clockDriftThousandths)
        nextRequestTimes = (0..<settings.clientCount).map { UInt64($0) * 10_000_000 }
        earliestRequestTimes = Array(repeating: 0, count: settings.clientCount)
        watches = []
        trace.keepsLines = isTraced
        if settings.member.watchClientCount > 0 {
            for number in 0..<2 {
                watches.append(
                    ClusterWatches(
                        clients: WatchClients(
                            settings: settings.member, entropy: seeds.split(), isQuiet: !isTraced),
                        nextTime: UInt64(number) * 7_000_000))
            }
        }
    }

    /// Selects which events are formatted as text. Call this before `run`.
    func setTraceOutput(_ traceOutput: TraceOutput) {
        trace.setTraceOutput(traceOutput)
    }

    /// Runs the simulation to its end.
    ///
    /// - Throws: The first rule violation.
    package func run() throws(SimulationFailure) -> Outcome {
        do throws(SimulationFailure) {
            try start()
            while isSendingRequests || now < 3_000_000_000 { try step() }
            load.end(now: now)
            if try !corruptIndispensableDisk() {
                try converge()
                try check()
                if settings.disks.endsWithSpoiledValue > 0 { try spoilValue() }
            }
        } catch {
            var failure = error
            failure.trace = trace.lines
            throw failure
        }
        for host in hosts { trace.mix(disk: host.disk) }
        outcome.traceHash = trace.hash
        outcome.requestCount = requestCount
        outcome.countedNanoseconds = load.countedNanoseconds
        outcome.acknowledgedWriteCount = clients.acknowledgedWriteCount
        outcome.readCount = clients.readCount
        outcome.unknownCount = clients.unknownCount
        outcome.electionCount = committed.electionCount
        outcome.expiryCount = leases.expiryCount
        outcome.acquisitionCount = locks.acquisitionCount
        outcome.userChangeCount = users.changeCount
        outcome.tokenCount = users.tokenCount
        outcome.denialCount = users.denialCount
        outcome.watchEventCount = watches.reduce(0) { $0 + $1.clients.eventCount }
        outcome.deliveredPacketCount = network.deliveredCount
        outcome.comparisonCount = states.comparisonCount
        outcome.eventCount = trace.eventCount
        outcome.virtualNanoseconds = now
        return outcome
    }

    /// The requests and responses of the clients as a recorded history, for `martlet-sim check-history`.
    package var recordedHistory: History { clients.history }

    /// True while clients send requests.
    private var isSendingRequests: Bool {
        isFaulty && requestCount < settings.requestCount && now < settings.durationNanoseconds
    }

    /// Counts a client request.
    func countRequest() {
        requestCount += 1
        load.requested(now: now)
    }

    // MARK: Start

    private func start() throws(SimulationFailure) {
        let members = (0..<settings.memberCount).map { number in
            (name: "m\(number + 1)", peerURL: Bytes(text: "http://m\(number + 1):2380"))
        }
        for (name, peerURL) in members { addHost(name, peerURL) }
        initialMembers = members.map { InitialMember(name: $0.name, peerURLs: [$0.peerURL.text]) }
        for (index, host) in hosts.enumerated() {
            if settings.lateSeconds > 0, hosts.count > 2, index == hosts.count - 1 {
                host.restartTime = UInt64(settings.lateSeconds) * 1_000_000_000
            } else {
                try start(host)
            }
        }
        if settings.faultIntervalNanoseconds > 0 { scheduleFault() }
    }

    var initialMembers: [InitialMember] = []

    func addHost(_ name: String, _ peerURL: Bytes) {
        let drift = settings.clockDriftThousandths
        let seed = seeds.next()
        let disk = SimulatedDisk(seed: seed)
        if settings.disks.stallsPerTenThousand > 0 {
            disk.latency = DiskLatency(
                callNanoseconds: 20_000, syncNanoseconds: settings.syncNanoseconds / 2,
                stallsPerTenThousand: UInt64(settings.disks.stallsPerTenThousand),
                stallNanoseconds: settings.disks.stallNanoseconds, entropy: SeededEntropy(seed: seed))
        }
        hosts.append(
            SimulatedHost(
                name: name, peerURL: peerURL, disk: disk,
                clockRate: UInt64(1000 - drift + seeds.below(2 * drift + 1)),
                syncNanoseconds: settings.syncNanoseconds, installerNanoseconds: settings.installerNanoseconds,
                entropy: seeds.split(), now: now,
                clockOffsetSeconds: Int64(
                    seeds.below(2 * settings.clockOffsetSeconds + 1) - settings.clockOffsetSeconds)))
    }

    func takeToken() -> CallNumber {
        defer { nextToken += 1 }
        return CallNumber(rawValue: nextToken)
    }

    // MARK: Events

    private enum Event {
        case arrival
        case host(Int)
        case sendRequest(Int)
        case deadline
        case watch(Int)
        case lock
        case user
        case flood
        case repair
        case fault
        case loss
        case space
        case read
        case bootstrap(Int)
    }

    /// Processes the next event.
    func step() throws(SimulationFailure) {
        guard let (time, event) = nextEvent() else { throw SimulationFailure("nothing can happen any more") }
        now = max(now, time)
        switch event {
        case .arrival:
            if let arrival = network.takeArrival(now: now) { try arrive(arrival) }
        case .host(let index): try runCompletedWork(index)
        case .sendRequest(let client): try sendRequest(client)
        case .deadline: endOverdueCalls()
        case .watch(let index): try watch(index)
        case .lock: try useLocks()
        case .user: try administerUsers()
        case .flood: try flood()
        case .repair: try repair()
        case .fault: try fall()
        case .loss: try reportLosses()
        case .space: try remedySpace()
        case .read: try readChunks()
        case .bootstrap(let index): try advanceBootstrap(index)
        }
    }

    /// Returns the earliest event. Events with the same time have the order in which they are checked here.
    private func nextEvent() -> (time: UInt64, event: Event)? {
        var (time, event) = (network.nextArrival ?? .max, Event.arrival)
        for (index, host) in hosts.enumerated() {
            if let next = host.nextTime(now: now), next < time { (time, event) = (next, .host(index)) }
        }
        for index in starters.indices where starters[index].time < time {
            (time, event) = (starters[index].time, .bootstrap(index))
        }
        if isSendingRequests {
            for (client, next) in nextRequestTimes.enumerated() {
                if let next, next < time { (time, event) = (next, .sendRequest(client)) }
            }
        }
        if let next = clients.nextDeadline, next < time { (time, event) = (next, .deadline) }
        for index in watches.indices where watches[index].nextTime < time {
            (time, event) = (watches[index].nextTime, .watch(index))
        }
        if let first = losses.first, first.time < time { (time, event) = (first.time, .loss) }
        if let first = scheduledReads.first, first.time < time { (time, event) = (first.time, .read) }
        if settings.quotaByteCount > 0, nextRemedy < time { (time, event) = (nextRemedy, .space) }
        for repair in repairs where repair.time < time { (time, event) = (repair.time, .repair) }
        if isSendingRequests, settings.lockCallCount > 0, nextLockTime < time { (time, event) = (nextLockTime, .lock) }
        if isSendingRequests, settings.userRequestCount > 0, nextUserTime < time {
            (time, event) = (nextUserTime, .user)
        }
        if isSendingRequests, settings.floodCount > 0, nextFloodTime < time { (time, event) = (nextFloodTime, .flood) }
        if isFaulty, settings.faultIntervalNanoseconds > 0, nextFault < time { (time, event) = (nextFault, .fault) }
        return time == .max ? nil : (time, event)
    }
}

internal import Apply
internal import ClientAPI
internal import Environment
internal import EtcdMessages
internal import Node
internal import Primitives
internal import Raft
internal import Replica
internal import SimulatedPlatform
internal import Store

/// A machine of a simulated cluster: a disk, a clock with its own rate, and a member while it is running.
///
/// The work of a member takes virtual time. Each queue (`SimulatedMember.Actor`) executes one job at a time, which
/// takes effect when its time has elapsed. A paused process (SIGSTOP) does nothing, and executes all pending work at
/// once when it continues.
final class SimulatedHost {
    let name: String
    let peerURL: Bytes
    var disk: SimulatedDisk
    let clock: SimulatedClock
    /// Rate of the clock: the time in nanoseconds by which it advances in 1000 ns of virtual time.
    private(set) var clockRate: UInt64
    /// Virtual time and local time at which the current clock rate started.
    private var rateStart: (world: UInt64, local: UInt64) = (0, 0)
    private(set) var member: SimulatedMember?
    /// ID of the member; `.none` before its first start.
    private(set) var id = MemberID.none
    /// Terms of the synced log entries on the disk, by index. They count towards a quorum.
    private(set) var durableTerms: [UInt64: UInt64] = [:]
    /// Entries up to this index are in the store.
    private var durableBase = LogIndex.zero
    /// Number of starts.
    private(set) var startCount = 0
    /// Time of the next start if the member is down; nil if it does not restart.
    var restartTime: UInt64?
    /// End of the current pause.
    var pausedUntil: UInt64 = 0
    /// Time until which the disk is slow, and the factor by which it is slower.
    var slowUntil: UInt64 = 0
    var slowness: UInt64 = 1
    /// Time until which the clients read no large message.
    var clientsStalledUntil: UInt64 = 0
    /// The queue whose next job does not end until the machine is reset or repaired, like a sync that never returns.
    var hungActor: SimulatedMember.Actor?
    /// True if the member was removed from the cluster. It does not return.
    var isRemoved = false
    /// True if a disk fault may stop the member.
    var expectsStop = false
    /// The voters of the member's configuration at the last check.
    private(set) var voters: [UInt64] = []
    /// The voters of each configuration that the last process used or had in its log.
    private var lastVoters: [[UInt64]] = []
    /// The ID that the cluster has given to a member that joins; nil for the initial members.
    var addedID: MemberID?
    /// The result of the bootstrap; nil until it has succeeded.
    var bootstrapped: NodeSettings?

    /// Damage to the disk that has not been detected yet.
    var damage: DiskDamage.Applied?
    /// True if the disk is corrupted and the member waits to be replaced.
    var isCorrupted = false
    /// An earlier version of the backend file.
    var earlierStore: SimulatedDisk.KeptContents?
    /// The state that was durable when the last process ended.
    var memory = DurableMemory()
    private var durableTerm = Term.zero
    private var durableVote = MemberID.none
    private var durableCommitIndex: UInt64 = 0
    /// The member whose removal was applied last, and the index of that entry.
    private var latestRemoval: (id: MemberID, index: UInt64)?
    /// Disk calls that failed although the member continued.
    private var ignoredFaults: [SimulatedDisk.TriggeredFault] = []
    /// Time until which each queue is busy with disk calls.
    private var busyUntil: [SimulatedMember.Actor: UInt64] = [:]

    /// The saved backend file, for `Canary.storesOutdated`.
    private var oldStore: Bytes?
    /// True if the member was the leader at the last check.
    var wasLeader = false

    /// Input that a paused process receives when it continues.
    enum Held {
        case arrival(SimulatedNetwork<ClusterPacket>.Arrival)
        case request(ClusterHistory.Pending)

        var isRequest: Bool { if case .request = self { true } else { false } }
    }

    var held: [Held] = []

    /// Number of consecutive checks at which the member had more work to do immediately.
    private var sleeplessCount = 0
    /// True if the member has requested to continue immediately too many times in a row. A real member would then use a
    /// whole CPU core while waiting in vain. Work in small steps is completed long before this limit.
    var isSleepless: Bool { sleeplessCount > 20_000 }

    private var syncTime: UInt64
    private let installerTime: UInt64
    /// Completion time of each queue's current job, by actor number; `idle` if there is none.
    private var completionTimes = InlineArray<6, UInt64>(repeating: SimulatedHost.idle) {
        didSet { updateNextCompletion() }
    }
    private static let idle = UInt64.max
    /// Maximum time until the next wake-up of a member that reports no work.
    private static let longestSleep: UInt64 = 1_000_000_000
    private var wakeTime: UInt64 = 0 { didSet { updateNextCompletion() } }
    /// The earliest of `dues` and `wakeTime`. It is stored because it is read before every event of any host.
    private var nextCompletion: UInt64 = 0
    private var latencies: SeededEntropy

    init(
        name: String, peerURL: Bytes, disk: SimulatedDisk, clockRate: UInt64, syncNanoseconds: UInt64,
        installerNanoseconds: UInt64, entropy: SeededEntropy, now: UInt64, clockOffsetSeconds: Int64 = 0
    ) {
        self.name = name
        self.peerURL = peerURL
        self.disk = disk
        self.clockRate = clockRate
        syncTime = syncNanoseconds
        installerTime = installerNanoseconds
        latencies = entropy
        clock = SimulatedClock(
            monotonicNanoseconds: now * clockRate / 1000,
            unixNanoseconds: (1_700_000_000 + clockOffsetSeconds) * 1_000_000_000)
    }

    var isUp: Bool { member != nil }

    /// True if the other members must have the data on this disk.
    var isLost: Bool { damage != nil || isCorrupted }

    func isPaused(at now: UInt64) -> Bool { isUp && pausedUntil > now }

    // MARK: Starting and stopping

    /// Saves the backend file when this is called for the first time.
    func keepStore(_ path: String) {
        oldStore = oldStore ?? disk.contents(of: path)
    }

    /// Replaces the backend file by the saved one, as if all later writes had been lost.
    func restoreStore(_ path: String) {
        guard let old = oldStore else { return }
        try? disk.remove(path)
        disk.place(old, at: path)
    }

    /// Starts the member with the data on the disk.
    func start(_ settings: NodeSettings, of cluster: ClusterSettings, now: UInt64) throws(NodeError) {
        setClock(now)
        let gateway = SimulatedGateway.Share(
            percent: cluster.member.gatewayPercent, includesCertificates: cluster.userRequestCount == 0)
        var services = EtcdServicesSettings()
        if cluster.floodCount > 0 { services.capacityByteCount = cluster.capacityByteCount }
        let member = try SimulatedMember(
            disk: disk, clock: clock, settings: settings, frontEndCount: cluster.frontEndCount, gateway: gateway,
            services: services)
        self.member = member
        startCount += 1
        id = member.node.memberID
        restartTime = nil
        pausedUntil = 0
        // Faults that have not been triggered yet may still be.
        expectsStop = disk.hasFaults || disk.capacityByteCount != nil
        // Everything that the member read from its disk is durable.
        durableTerms = [:]
        let log = member.node.state.raft.log
        for entry in log.entries(after: log.compactedIndex, through: log.lastIndex) {
            durableTerms[entry.index] = entry.term
        }
        durableBase = log.compactedIndex
        (durableTerm, durableVote) = (member.node.state.raft.term, member.node.state.raft.vote)
        busyUntil = [:]
        voters = member.node.state.raft.configuration.voters
        schedule(now: now)
    }

    /// Stops a member that was removed from the cluster.
    func removed() {
        member?.close()
        crashed(leaving: disk)
        restartTime = nil
        durableTerms = [:]
    }

    /// Records the end of the process or of the machine. `disk` contains the remaining data.
    func crashed(leaving disk: SimulatedDisk) {
        if let member {
            lastVoters = member.node.state.raft.knownVoters
            memory = DurableMemory(
                base: durableBase, terms: durableTerms,
                storeIndex: max(memory.storeIndex, member.node.store.committedIndex), term: durableTerm,
                vote: durableVote)
        }
        member = nil
        disk.latency = self.disk.latency
        self.disk = disk
        completionTimes = InlineArray(repeating: Self.idle)
        held = []
        hungActor = nil
    }

    /// Repairs all faults of the machine.
    func repaired(now: UInt64) {
        pausedUntil = 0
        slowUntil = 0
        clientsStalledUntil = 0
        hungActor = nil
        disk.removeFaults()
        disk.capacityByteCount = nil
        // Jobs that a slow disk has delayed are completed as fast as new ones.
        for actor in SimulatedMember.Actor.allCases where completionTimes[actor.rawValue] != Self.idle {
            completionTimes[actor.rawValue] = min(completionTimes[actor.rawValue], now + latency(of: actor, now: now))
        }
    }

    /// The member's term; zero if it is not running.
    var term: Term { member?.node.state.raft.term ?? .zero }

    // MARK: Time

    /// Returns the time of the host's next event; nil if there is none.
    func nextTime(now: UInt64) -> UInt64? {
        guard isUp else { return restartTime }
        return pausedUntil > now ? max(nextCompletion, pausedUntil) : nextCompletion
    }

    private func updateNextCompletion() {
        var next = wakeTime
        for position in completionTimes.indices { next = min(next, completionTimes[position]) }
        nextCompletion = next
    }

    /// Changes the rate of the clock.
    func setClockRate(_ rate: UInt64, now: UInt64) {
        rateStart = (now, localTime(now))
        clockRate = rate
    }

    private func localTime(_ now: UInt64) -> UInt64 {
        rateStart.local + (now - rateStart.world) * clockRate / 1000
    }

    private func setClock(_ now: UInt64) {
        let local = localTime(now)
        let shown = clock.monotonicNanoseconds()
        if local > shown { clock.advance(nanoseconds: local - shown) }
    }

    /// Advances the member's time to the present. Call this before any other action on the member.
    func wake(now: UInt64) {
        setClock(now)
        member?.noteTime()
    }

    /// The work that `runDue` executed.
    struct Ran {
        /// The queues that executed a job, as a bit set of their numbers.
        var actors: UInt64 = 0
        /// True if the core was involved.
        var isNews = true

        /// The queues that executed a job, for the trace.
        var names: [SimulatedMember.Actor] {
            SimulatedMember.Actor.allCases.filter { actors >> UInt64($0.rawValue) & 1 == 1 }
        }
    }

    /// Executes all work that is completed by now.
    func runCompletedWork(now: UInt64) -> Ran {
        var ran = Ran()
        guard let member else { return ran }
        let isStoreStepCompleted = take(.store, completedBy: now, &ran)
        // Discards the faults of other queues.
        _ = disk.takeTriggeredFaults()
        let storeEnd = isStoreStepCompleted ? member.stepStore() : nil
        if isStoreStepCompleted, storeEnd == nil {
            noteDisk(.store, member, wasStopped: member.node.isStopped, now: now)
            if !concernsCore(now: now) {
                // Steps in the middle of a commit concern only the disk.
                ran.isNews = false
                schedule(.store, now: now)
                return ran
            }
        }
        wake(now: now)
        var hasActed = false
        if let storeEnd {
            let wasStopped = member.node.isStopped
            member.handle(.completed(storeEnd))
            noteDisk(.store, member, wasStopped: wasStopped, now: now)
            hasActed = true
        }
        for actor in [SimulatedMember.Actor.log, .reader, .installer, .passwords, .clients]
        where take(actor, completedBy: now, &ran) {
            _ = disk.takeTriggeredFaults()
            let attempted = actor == .log ? member.nextBatch : nil
            let wasStopped = member.node.isStopped
            let batch = member.run(actor)
            noteDisk(actor, member, wasStopped: wasStopped, now: now)
            if let batch {
                note(batch)
            } else if let attempted {
                // The write failed, and any part of it may be on the disk.
                void(by: attempted)
            }
            hasActed = true
        }
        if !hasActed { member.step() }
        return ran
    }

    /// Returns whether the job of a queue is completed by now, and marks the queue as idle.
    private func take(_ actor: SimulatedMember.Actor, completedBy now: UInt64, _ ran: inout Ran) -> Bool {
        guard completionTimes[actor.rawValue] <= now else { return false }
        completionTimes[actor.rawValue] = Self.idle
        ran.actors |= 1 << UInt64(actor.rawValue)
        return true
    }

    /// Returns whether the member is about to write its first entries of a term, followed by the hard state with this
    /// term.
    func writesNewTermNext(now: UInt64) -> Bool {
        guard completionTimes[SimulatedMember.Actor.log.rawValue] <= now, let last = member?.nextBatch?.entries.last
        else {
            return false
        }
        return Term(last.term) > durableTerm
    }

    /// Returns whether the member is about to record a snapshot before it knows the cluster version.
    func recordsEarlySnapshotNext(now: UInt64) -> Bool {
        guard completionTimes[SimulatedMember.Actor.log.rawValue] <= now, let member else { return false }
        return member.savesSnapshotNext && member.node.applier.cluster.storageVersion == nil
    }

    private func concernsCore(now: UInt64) -> Bool {
        if wakeTime <= now { return true }
        for position in completionTimes.indices where completionTimes[position] <= now { return true }
        return false
    }

    private func schedule(_ actor: SimulatedMember.Actor, now: UInt64) {
        let start = busyUntil.isEmpty ? now : max(now, busyUntil[actor] ?? 0)
        completionTimes[actor.rawValue] = start + latency(of: actor, now: now)
    }

    /// Records the duration and the errors of a queue's disk calls.
    ///
    /// - Parameter wasStopped: True if the node had stopped before. A removed member then only waits for its clients.
    private func noteDisk(_ actor: SimulatedMember.Actor, _ member: SimulatedMember, wasStopped: Bool, now: UInt64) {
        if disk.latency != nil { busyUntil[actor] = now + disk.takeBusyNanoseconds() }
        // If a snapshot cannot be prepared, the leader sends another one. Only errors of the log and the store are
        // subject to ordering rule 5.
        guard actor == .log || actor == .store, member.isRunning, !wasStopped else { return }
        ignoredFaults += disk.takeTriggeredFaults().filter { if case .fail = $0.fault { true } else { false } }
    }

    /// Returns the failed calls of the log and the store, since the last call of this function, after which the member
    /// continued.
    func takeIgnoredFaults() -> [SimulatedDisk.TriggeredFault] {
        defer { ignoredFaults = [] }
        return ignoredFaults
    }

    /// Schedules all queues with work, and the next wake-up.
    func schedule(now: UInt64) {
        guard let member else { return }
        let node = member.node
        durableBase = max(durableBase, node.state.raft.log.compactedIndex)
        voters = node.state.raft.configuration.voters
        for position in completionTimes.indices where completionTimes[position] == Self.idle {
            guard let actor = SimulatedMember.Actor(rawValue: position), member.isRunnable(actor) else { continue }
            schedule(actor, now: now)
        }
        let pause = member.nanosecondsToNextWork(max: Self.longestSleep)
        sleeplessCount = pause > 0 ? 0 : sleeplessCount + 1
        // Rounded up, so that the member does not wake up too early and without work.
        wakeTime = now + max(pause * 1000 / clockRate + 1, 1000)
    }

    private func latency(of actor: SimulatedMember.Actor, now: UInt64) -> UInt64 {
        if actor == hungActor { return Self.idle / 2 }
        if actor == .clients, clientsStalledUntil > now { return clientsStalledUntil - now }
        let factor = slowUntil > now ? slowness : 1
        let most: UInt64 =
            switch actor {
            case .log: syncTime
            case .store: syncTime / 4 + 1
            case .reader: 2_000_000
            case .installer: installerTime
            case .passwords, .clients: 100_000_000
            }
        return (1000 + latencies.next() % most) * factor
    }

    // MARK: Durability

    /// Records an applied entry if it removes a member.
    func noteRemoval(_ entry: RaftEntry) {
        guard entry.type == .confChange, let change = try? ConfChange(decoding: entry.data ?? []),
            change.type == .removeNode, MemberID(change.nodeID) != latestRemoval?.id
        else { return }
        latestRemoval = (MemberID(change.nodeID), entry.index)
    }

    /// Checks that a sole voter could restart alone once it has confirmed a removal.
    func checkConfirmedRemoval(of removed: MemberID) throws(SimulationFailure) {
        guard member?.node.state.raft.configuration.voters == [id.rawValue], let latestRemoval,
            latestRemoval.id == removed,
            latestRemoval.index > durableCommitIndex
        else { return }
        throw SimulationFailure(
            "\(name) confirmed the removal in entry \(latestRemoval.index), "
                + "but its synced commit index is \(durableCommitIndex)")
    }

    private func note(_ batch: LogBatch) {
        durableCommitIndex = batch.hardState?.commit ?? durableCommitIndex
        if let state = batch.hardState { (durableTerm, durableVote) = (Term(state.term), MemberID(state.vote)) }
        void(by: batch)
        for entry in batch.entries { durableTerms[entry.index] = entry.term }
    }

    /// Removes the entries that a batch replaces: those from its first entry on, and those after the new end of the
    /// log. A snapshot can replace more entries than it contains.
    private func void(by batch: LogBatch) {
        let last = batch.lastIndex.rawValue
        if durableTerms[last + 1] != nil { durableTerms = durableTerms.filter { $0.key <= last } }
        guard let first = batch.entries.first, durableTerms[first.index] != nil else { return }
        durableTerms = durableTerms.filter { $0.key < first.index }
    }

    /// The voters of each configuration that the member uses or has in its log. If it is down, this is the state at its
    /// end.
    var knownVoters: [[UInt64]] { member?.node.state.raft.knownVoters ?? lastVoters }

    /// Returns whether an entry is durable on the disk, in the log or in a snapshot.
    func isDurable(_ index: LogIndex, _ term: UInt64) -> Bool {
        index <= durableBase || durableTerms[index.rawValue] == term
    }
}

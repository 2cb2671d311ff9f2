internal import Apply
internal import ClientAPI
internal import Environment
internal import EtcdMessages
internal import Node
internal import Primitives
package import SimulatedPlatform
internal import Store

/// Simulates one member, its clients, and crashes, all determined by one seed.
///
/// Everything runs in one thread, one event at a time. The next event is drawn from the seed. This interleaves the log,
/// the backend file, long reads, clients and the clock in many ways, and the same seed always produces the same run.
package final class Simulation {
    /// The result of a run.
    package struct Outcome: Equatable, Sendable {
        /// Hash of all events. Runs with equal seeds have equal hashes.
        package var traceHash: UInt64
        package var acknowledgedWriteCount: Int
        package var readCount: Int
        /// Number of events that watches received.
        package var watchEventCount: Int
        package var defragmentationCount: Int
        package var snapshotCount: Int
        package var crashCount: Int
        package var eventCount: Int
        package var virtualNanoseconds: UInt64
    }

    /// Maximum number of events without a response. After more events the member is considered stuck, because requests
    /// time out after 7 s of virtual time.
    private static let greatestPause = 20_000

    private let settings: SimulationSettings
    private var schedule: SeededEntropy
    private var crashes: SeededEntropy
    private var workload: Workload
    private var clock = SimulatedClock(unixNanoseconds: 1_700_000_000_000_000_000)
    private var member: SimulatedMember
    private var history = ClientHistory()
    private var hashes = HashChecker()
    private var leases = LeaseChecker()
    private var watches: WatchClients
    private var maintenance = MaintenanceChecker()
    private var trace = SimulationTrace()
    private var requestCount = 0
    /// Number of the event at which a request was last sent or completed.
    private var lastProgress = 0
    private var crashCount = 0
    private var nextToken: UInt64 = 1

    /// - Parameters:
    ///   - settings: The parameters of the run; nil to draw them from the seed.
    ///   - disk: The member's disk, which may have faults; nil for a disk without faults.
    package init(seed: UInt64, settings: SimulationSettings? = nil, disk: SimulatedDisk? = nil)
        throws(SimulationFailure)
    {
        var entropy = SeededEntropy(seed: seed)
        var settingsEntropy = entropy.split()
        schedule = entropy.split()
        crashes = entropy.split()
        let disk = disk ?? SimulatedDisk(seed: entropy.next())
        self.settings = settings ?? SimulationSettings(entropy: &settingsEntropy)
        workload = Workload(settings: self.settings, entropy: entropy.split())
        watches = WatchClients(settings: self.settings, entropy: entropy.split())
        member = try Self.start(on: disk, clock, self.settings)
    }

    private static func start(
        on disk: SimulatedDisk, _ clock: SimulatedClock, _ settings: SimulationSettings
    ) throws(SimulationFailure) -> SimulatedMember {
        do throws(NodeError) {
            return try SimulatedMember(
                disk: disk, clock: clock, settings: settings.nodeSettings(),
                gateway: .init(percent: settings.gatewayPercent))
        } catch {
            throw SimulationFailure("the member does not start: \(error)")
        }
    }

    /// Selects which events are formatted as text. Call this before `run`.
    func setTraceOutput(_ traceOutput: TraceOutput) { trace.setTraceOutput(traceOutput) }

    /// Runs the simulation to its end.
    ///
    /// - Throws: The first rule violation.
    package func run() throws(SimulationFailure) -> Outcome {
        do throws(SimulationFailure) {
            while !isDone { try turn() }
            try outlastLeases()
            try restart(.keepAll)
            try watches.finish(member, history.model)
        } catch {
            var failure = error
            failure.trace = trace.lines
            throw failure
        }
        return outcome
    }

    /// Damages the member's file after `run`. The member is unusable afterwards.
    func checkDamage() throws(SimulationFailure) {
        try RunningDamage(member: member, clock: clock, settings: settings.nodeSettings()).check(&crashes)
    }

    /// True if the member is committing to its backend file.
    var isCommitting: Bool { member.node.store.isCommitting }

    private var isDone: Bool {
        requestCount == settings.requestCount
            && history.awaitedCount + hashes.awaitedCount + leases.awaitedCount + maintenance.awaitedCount == 0
            && crashCount >= settings.crashCount
    }

    private var outcome: Outcome {
        trace.mix(disk: member.disk)
        return Outcome(
            traceHash: trace.hash, acknowledgedWriteCount: history.acknowledgedWriteCount, readCount: history.readCount,
            watchEventCount: watches.eventCount,
            defragmentationCount: maintenance.defragmentationCount, snapshotCount: maintenance.snapshotCount,
            crashCount: crashCount, eventCount: trace.eventCount, virtualNanoseconds: clock.monotonicNanoseconds())
    }

    // MARK: Events

    private func turn() throws(SimulationFailure) {
        if let error = member.stopError { throw SimulationFailure("the member stopped: \(error)") }
        guard trace.eventCount - lastProgress < Self.greatestPause else {
            throw SimulationFailure(
                "no response in \(Self.greatestPause) events: \(history.awaitedCount) requests are pending")
        }
        let isSendingRequests =
            member.isReady && requestCount < settings.requestCount && history.awaitedCount < settings.clientCount
        let isCrashing = crashCount < settings.crashCount && crashes.below(1 + settings.eventsBetweenCrashes) == 0
        if isCrashing {
            try restart(Self.policy(&crashes))
        } else if isSendingRequests && schedule.below(3) == 0 {
            sendRequest()
        } else if member.isReady, settings.watchClientCount > 0, schedule.below(3) == 0 {
            let action = try watches.act(on: member, takeToken: takeToken)
            trace.add("watch", action)
        } else if let actor = pickActor() {
            trace.add("run", "\(actor)")
            member.run(actor)
        } else {
            let isLong = settings.mix.leases > 0 && schedule.below(20) == 0
            let pause = UInt64(1 + schedule.below(isLong ? 1500 : 20)) * 1_000_000
            trace.add("advance", "\(pause)")
            member.advance(nanoseconds: pause)
        }
        try takeReplies()
        try takeSnapshots()
        try member.checkUnreadMessages()
    }

    /// Returns a random queue with work. Sometimes returns nil, so that time passes while work is pending.
    private func pickActor() -> SimulatedMember.Actor? {
        let runnable = member.runnableActors
        guard !runnable.isEmpty, schedule.below(8) != 0 else { return nil }
        return runnable[schedule.below(runnable.count)]
    }

    private func sendRequest() {
        requestCount += 1
        lastProgress = trace.eventCount
        let token = takeToken()
        if schedule.below(30) == 0 {
            hashes.requested(token)
            trace.add("hash", "")
            member.call(.hashKV, HashKVRequest(), token)
            return
        }
        if schedule.below(100) < settings.maintenancePercent {
            maintain(token)
            return
        }
        if settings.largeKeyCount > 0, schedule.below(8) == 0 {
            let txn = workload.readOnlyTransaction(history.model)
            trace.add("call", "\(token.rawValue) \(WorkloadRequest.txn(txn))")
            history.requested(readOnly: txn, token)
            member.call(.txn, txn, token)
            return
        }
        let request = workload.next(history.model)
        trace.add("call", "\(token.rawValue) \(request)")
        switch request {
        case .leaseRenewal(let id): leases.requested(id, token)
        case .range(let range): history.requested(range, token)
        case .txn(let txn):
            let isProposed = member.call(.txn, txn, token) != nil
            return isProposed ? history.proposed(request, token) : history.delayed(txn, token)
        default:
            history.proposed(request, token)
            if case .leaseRevoke(let revoke) = request { leases.revoked(LeaseID(revoke.id)) }
        }
        let call = request.call
        member.call(call.method, call.message, token)
    }

    private func takeToken() -> CallNumber {
        defer { nextToken += 1 }
        return CallNumber(rawValue: nextToken)
    }

    private func maintain(_ token: CallNumber) {
        if schedule.below(2) == 0 {
            trace.add("defragment", "\(token.rawValue)")
            maintenance.defragmentationStarted(token)
            member.call(.defragment, DefragmentRequest(), token)
        } else {
            trace.add("snapshot", "\(token.rawValue)")
            maintenance.snapshotStarted(token, history)
            member.call(.snapshot, SnapshotRequest(), token)
        }
    }

    /// Handles snapshots. This must follow `takeResults`: the responses determine what an opened snapshot must contain.
    private func takeSnapshots() throws(SimulationFailure) {
        for token in member.takeStartedSnapshots() {
            trace.add("opened", "\(token.rawValue)")
            lastProgress = trace.eventCount
            maintenance.opened(token, history)
        }
        for (token, bytes) in member.takeSnapshots() {
            trace.add("read", "\(token.rawValue) \(bytes.count)")
            lastProgress = trace.eventCount
            try maintenance.read(token, bytes)
        }
    }

    private func takeReplies() throws(SimulationFailure) {
        var late = member.takeLateTransactions()[...]
        for revocation in member.takeRevocations() {
            while let first = late.first, first.index < revocation.index {
                try history.proposedLate(late.removeFirst().txn)
            }
            trace.add("expire", "\(revocation.id)")
            try leases.memberRevokes(revocation.id, now: clock.monotonicNanoseconds())
            history.memberRevokes(revocation.id)
        }
        for (_, txn) in late { try history.proposedLate(txn) }
        for (token, result) in try member.takeResults() {
            trace.add("result", "\(token.rawValue) \(result)")
            // A member that fails ends its streams.
            if member.stopError != nil, case .failure(.stopped) = result { continue }
            lastProgress = trace.eventCount
            if try maintenance.completed(token, result, disk: member.disk) { continue }
            if try hashes.completed(token, result, history.model) { continue }
            if let (id, ttl) = try leases.completed(token, result, now: clock.monotonicNanoseconds()) {
                try history.renewed(id, ttlSeconds: ttl)
                continue
            }
            let request = history.request(of: token)
            try history.completed(token, result)
            noteLease(request, result)
        }
        try watches.learn(history.model)
    }

    private func noteLease(_ request: WorkloadRequest?, _ result: Result<EncodedResponse, EtcdError>) {
        switch (request, result) {
        case (.leaseGrant(let grant), .success(let reply)):
            guard let response = try? LeaseGrantResponse(decoding: reply.body) else { break }
            leases.granted(LeaseID(grant.id), ttlSeconds: response.ttl, now: clock.monotonicNanoseconds())
        case (.leaseRevoke(let revoke), _): leases.revoked(LeaseID(revoke.id))
        default: break
        }
    }

    /// Advances the time until all leases must have expired.
    private func outlastLeases() throws(SimulationFailure) {
        let start = clock.monotonicNanoseconds()
        // The longest TTL is 9 s, and a rejected revocation is retried after 3 s.
        while clock.monotonicNanoseconds() < start + 16_000_000_000 {
            member.advance(nanoseconds: 100_000_000)
            while let actor = member.runnableActors.first { member.run(actor) }
            try takeReplies()
            if let error = member.stopError { throw SimulationFailure("the member stopped: \(error)") }
            guard clock.monotonicNanoseconds() > start + 4_000_000_000 else { continue }
            try leases.check(now: clock.monotonicNanoseconds()) { member.node.applier.leases.exists($0) }
        }
        guard member.node.applier.leases.leaseCount == 0 else {
            throw SimulationFailure("leases are left: \(member.node.applier.leases.leaseIDs)")
        }
    }

    // MARK: Crashes

    /// Starts a member on a disk that a crash of this run left, and compares its state with the responses that clients
    /// received.
    ///
    /// - Parameter simulation: The run; nil if it crashed during its first start.
    static func recover(
        on disk: SimulatedDisk, from simulation: Simulation?, settings: SimulationSettings
    ) throws(SimulationFailure) {
        let clock = SimulatedClock(
            monotonicNanoseconds: simulation?.clock.monotonicNanoseconds() ?? 0,
            unixNanoseconds: 1_700_000_000_000_000_000)
        var history = simulation?.history ?? ClientHistory()
        var hashes = simulation?.hashes ?? HashChecker()
        var watches = simulation?.watches
        let recovered = try Recovery(disk: disk, clock: clock, settings: settings)
        try history.crashed(recovered.state)
        try watches?.crashed(history.model)
        hashes.crashed()
        try hashes.check(recovered.member)
        try recovered.serves()
        recovered.member.close()
    }

    /// Runs on a disk with a fault. A member that stops because of it must not have returned a wrong response, and must
    /// be able to restart on the remaining data. A member that can handle the fault continues and must be correct at
    /// the end.
    ///
    /// - Returns: The disks on which a member was restarted.
    static func recoveries(
        seed: UInt64, settings: SimulationSettings, disk: SimulatedDisk
    ) throws(SimulationFailure) -> [SimulatedDisk] {
        var simulation: Simulation?
        // The member may fail to start.
        if let started = try? Simulation(seed: seed, settings: settings, disk: disk) {
            do throws(SimulationFailure) {
                while !started.isDone && started.member.stopError == nil { try started.turn() }
            } catch {
                var failure = error
                failure.trace = started.trace.lines
                throw failure
            }
            simulation = started
        }
        var entropy = SeededEntropy(seed: seed)
        var clones = [disk.processCrashClone()]
        for policy in CrashEverywhere.policies { clones.append(disk.crashClone(policy, entropy: &entropy)) }
        for clone in clones { try recover(on: clone, from: simulation, settings: settings) }
        return clones
    }

    private static func policy(_ entropy: inout SeededEntropy) -> CrashPolicy {
        switch entropy.below(4) {
        case 0: .loseAllUnsynced
        case 1: .keepAll
        case 2: .random(survivalPercent: entropy.below(101))
        default: .torn
        }
    }

    /// Simulates a power failure and restarts the member.
    private func restart(_ policy: CrashPolicy) throws(SimulationFailure) {
        crashCount += 1
        lastProgress = trace.eventCount
        trace.add("crash", "\(policy)")
        trace.mix(disk: member.disk)
        let disk = member.disk.crashClone(policy, entropy: &crashes)
        hashes.crashed()
        maintenance.crashed()
        let recovered = try Recovery(disk: disk, clock: clock, settings: settings)
        try history.crashed(recovered.state)
        try watches.crashed(history.model)
        try hashes.check(recovered.member)
        leases.crashed(recovered.state.leases, now: clock.monotonicNanoseconds())
        member = recovered.member
        watches.reconnect(member, takeToken: takeToken)
    }
}

internal import Apply
internal import EtcdMessages
internal import MVCC
internal import Node
internal import Primitives
internal import Raft
internal import SimulatedPlatform
internal import Store
internal import Watch

/// The second phase: all faults are repaired, and the resulting state is compared with all responses.
extension ClusterSimulation {
    /// Repairs all faults and runs until all members have applied the same log and no lease is left.
    func converge() throws(SimulationFailure) {
        isFaulty = false
        retries = [:]
        if settings.repairsCoreFirst > 0 { try convergeCore() }
        trace.add("heal", [now], "")
        network.heal()
        network.settings.lossPerTenThousand = 0
        network.settings.duplicationPerTenThousand = 0
        repairs = []
        lookForDamage()
        if hosts.contains(where: \.isCorrupted) { repairs.append((now, .replacements)) }
        for host in hosts { repair(host) }
        connect()
        try awaitStability("reach a stable state")
        // The errors of limits must end with the floods.
        if settings.floodCount > 0 {
            try requireResponses(hosts.filter { !$0.isRemoved })
            try awaitStability("complete a write after the floods")
        }
        try readEverywhere()
        try awaitStability("complete the last reads")
        try requireValidTokens()
        try outlastLeases(of: hosts)
        try awaitStability("reach a stable state after the leases expired")
    }

    /// Runs until these members have no leases, but at most as long as leases can last without renewals.
    func outlastLeases(of hosts: [SimulatedHost]) throws(SimulationFailure) {
        // Each new leader extends all leases to their full TTL, which has a minimum that depends on the settings.
        let longest = UInt64(max(committed.model.leases.values.max() ?? 0, settings.nodeSettings().minLeaseTTLSeconds))
        let end = now + 1_000_000_000 + longest * 2_700_000_000
        while now < end, !committed.model.leases.isEmpty || hosts.contains(where: hasLeases) { try step() }
    }

    func hasLeases(_ host: SimulatedHost) -> Bool {
        !host.isRemoved && host.member?.node.applier.leases.leaseCount ?? 0 > 0
    }

    /// Runs until the cluster is in a stable state.
    ///
    /// - Parameter goal: The expected result, for the error message.
    private func awaitStability(_ goal: String) throws(SimulationFailure) {
        let limit = now + settings.stabilityNanoseconds
        while let reason = instability {
            guard now < limit else { throw SimulationFailure("liveness: the cluster does not \(goal): \(reason)") }
            let until = now + 100_000_000
            while now < until { try step() }
            _ = try meetMembers()
        }
    }

    /// The reason why the cluster is not in a stable state; nil if it is.
    private var instability: String? {
        if clients.awaitedCount > 0 { return "\(clients.waiting.map(\.request)) wait" }
        for case .health(isRequired: true) in purposes.values { return "a health request waits" }
        // Without leases, there are no owners.
        if committed.model.leases.isEmpty, locks.isWaiting { return "clients wait for locks" }
        if users.isWaiting { return "an administrator waits" }
        // Until its successor has started, the cluster may lack a quorum.
        if let host = hosts.first(where: \.isCorrupted) { return "\(host.name) is not replaced" }
        return instability(of: hosts)
    }

    /// Returns the reason why these members are not in a stable state; nil if they are.
    func instability(of hosts: [SimulatedHost]) -> String? {
        if committed.alarms.hasNoSpace || remedy != nil { return "there is no space" }
        let running = hosts.filter { !$0.isRemoved }
        for host in running {
            guard let member = host.member else { return "\(host.name) does not run" }
            guard member.acceptsCalls, !member.shutdown.isRequested else { return "\(host.name) shuts down" }
            guard member.node.state.raft.leader != .none else { return "\(host.name) knows no leader" }
            guard member.node.state.raft.log.appliedIndex == committed.lastIndex else {
                return "\(host.name) applied \(member.node.state.raft.log.appliedIndex) of \(committed.lastIndex)"
            }
            // A slow disk can delay entries whose clients no longer wait.
            let last = member.node.state.raft.log.lastIndex
            guard last == committed.lastIndex else {
                return "\(host.name) has entries up to \(last), applied are \(committed.lastIndex)"
            }
            guard !member.node.mvcc.hasPendingCompaction else { return "\(host.name) compacts" }
            guard !member.transport.isSendingSnapshot else { return "\(host.name) sends a snapshot to a client" }
        }
        let leaders = running.count { $0.member?.node.state.raft.role == .leader }
        return leaders == 1 ? nil : "\(leaders) lead"
    }

    /// Sends a linearizable read of all keys and a health request to each voting member.
    private func readEverywhere() throws(SimulationFailure) {
        for index in hosts.indices where !hosts[index].isRemoved && hosts[index].member?.node.isLearner == false {
            var range = RangeRequest()
            range.key = [0]
            range.rangeEnd = [0]
            let pendingCall = ClusterHistory.Pending(
                token: takeToken(), client: 0, host: index, request: .range(range), call: now,
                deadline: now + settings.stabilityNanoseconds)
            clients.requested(pendingCall)
            try deliver(pendingCall)
            guard let member = hosts[index].member, committed.alarms.all.isEmpty else { continue }
            requestHealth(index, takeToken(), member, isRequired: true)
            try drain(index)
        }
    }

    // MARK: Final checks

    /// Compares the members with each other and with the model, and checks that the client history is linearizable.
    func check() throws(SimulationFailure) {
        // A member that was removed while it was down may run again without knowing of its removal. The other members
        // reject it.
        for (index, host) in hosts.enumerated() where !host.isRemoved {
            guard let member = host.member else { continue }
            try check(member, host)
            try checkWatches(at: index)
            try member.checkLimitsAreUnused()
        }
        // The responses were already checked when they arrived. If the history is recorded, the checker for histories
        // of real processes must come to the same result.
        guard clients.keepsHistory else { return }
        switch LinearizabilityChecker().check(watchedHistory) {
        case .linearizable: break
        case .violated(let text): throw SimulationFailure("not linearizable: \(text)")
        case .undecided(let text): throw SimulationFailure("linearizability was not decided: \(text)")
        }
    }

    /// The client history, extended by a watch of all keys with the committed changes. With this watch, the checker
    /// does not need to search for the order of operations.
    private var watchedHistory: History {
        var request = WatchCreateRequest()
        (request.key, request.rangeEnd) = ([0], [0])
        var witness = RecordedWatch(number: -1, request: request)
        for revision in stride(from: Int64(2), through: committed.model.revision, by: 1) {
            var response = WatchResponse()
            response.events = committed.model.changes(at: revision).map { key, record in
                var event = Event()
                event.type = record == nil ? .delete : .put
                var tombstone = KeyValue()
                tombstone.key = key
                tombstone.modRevision = revision
                event.kv = record ?? tombstone
                return event
            }
            witness.responses.append(RecordedWatch.Response(response))
        }
        var history = clients.history
        history.watches = [witness]
        return history
    }

    private func check(_ member: SimulatedMember, _ host: SimulatedHost) throws(SimulationFailure) {
        let state = try RecoveredState(member.node)
        guard state.matches(committed.model) else {
            throw SimulationFailure("\(host.name) has a state that differs from the log, at revision \(state.revision)")
        }
        guard member.node.applier.leases.leaseCount == 0 else {
            throw SimulationFailure("leases are left at \(host.name): \(member.node.applier.leases.leaseIDs)")
        }
        try StatisticsAudit.check(member.node, state.records, committed.model)
        try checkUsers(member, host)
        try states.compare(member.node)
        let hash = try member.hashNow(revision: state.revision)
        try hashes.note(hash, committed.model)
        guard let first = hosts.lazy.filter({ !$0.isRemoved }).compactMap(\.member).first else { return }
        let (mine, its) = (member.node.applier.cluster, first.node.applier.cluster)
        guard mine.members == its.members, mine.removedMembers == its.removedMembers else {
            throw SimulationFailure("\(host.name) has other members: \(mine.members), not \(its.members)")
        }
        // During a commit, some pages are neither free nor reachable.
        while member.runnableActors.contains(.store) { member.run(.store) }
        do {
            try member.node.store.check()
        } catch {
            throw SimulationFailure("the file of \(host.name) is not sound: \(error)")
        }
    }

    private func checkWatches(at index: Int) throws(SimulationFailure) {
        for position in watches.indices where watches[position].host == index {
            guard let member = hosts[index].member else { continue }
            // This runs at least once, because the preceding hash request may have produced new watch responses.
            repeat {
                member.step()
                updateReadiness(member)
                try watches[position].clients.drain(member)
                for (token, result) in try member.takeResults() { try handleResult(token, result, hosts[index]) }
                updateReadiness(member)
            } while member.node.watches.hasWork
                || !watches[position].clients.isDry || member.finishHistoryJob() || member.finishReading()
                || watches[position].clients.resumeEnded(at: member, takeToken: takeToken) != nil
            try watches[position].clients.conclude()
        }
    }

    private func updateReadiness(_ member: SimulatedMember) {
        let ready = member.takeReadyStreams()
        for index in watches.indices { watches[index].clients.markReady(ready) }
    }
}

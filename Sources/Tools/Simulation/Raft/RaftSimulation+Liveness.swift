internal import EtcdMessages
internal import Primitives
internal import Raft

/// The liveness phase after the faults. It checks these requirements in order, each with a limit of virtual time:
///
/// 1. A core of the members can communicate with each other. It contains a quorum of every configuration that may take
///    effect. The other members are permanently down, isolated, or can only send or only receive. **Without any
///    proposal**, the core reaches a stable state: one leader, its whole log applied by all members of the core, and no
///    joint configuration left.
/// 2. Every member of the core that belongs to the configuration completes a read before anything else is written.
/// 3. The core applies a new proposal.
/// 4. All other members return and reach the same state.
/// 5. A leader that can reach a quorum stays leader: one member that cannot reach it does not depose it.
extension RaftSimulation {
    /// Time limit of a requirement: the duration of many elections, in nanoseconds.
    private var patience: UInt64 { UInt64(200 * settings.electionTicks) * settings.tickNanoseconds }

    func converge() throws(SimulationFailure) {
        repairAll()
        // Events that a fault has delayed keep their times, such as the ticks of a paused leader.
        let delaysEnd = queue.lastTime
        let core = drawCore()
        note("the core is \(core.map { $0 + 1 })")
        for position in hosts.indices { try applyOutage(of: position, isInCore: core.contains(position)) }
        try require("the core \(core.map { $0 + 1 }) elects a leader") { $0.leader(of: core) != nil }
        for position in core where checker.configuration.hasMember(hosts[position].id) {
            try demandRead(at: position)
        }
        try demandWrite(by: core)

        for position in hosts.indices {
            isolate(position, isDeaf: false, isMute: false)
            try restart(position)
        }
        try run(until: max(now, delaysEnd))
        try require("all members reach the same state") { simulation in
            let all = simulation.membersOfConfiguration
            return simulation.leader(of: all) != nil
        }
        try checkStability()
        try require("all members are the same in the end") { simulation in
            simulation.leader(of: simulation.membersOfConfiguration) != nil
        }
    }

    private func require(_ what: String, _ isDone: @escaping (RaftSimulation) -> Bool) throws(SimulationFailure) {
        let deadline = now + patience
        // A joint configuration without automatic leaving is left by a proposal.
        while now < deadline {
            let next = now + UInt64(4 * settings.electionTicks) * settings.tickNanoseconds
            if try run(until: next, isDone: isDone) { return }
            try leaveJointByHand()
        }
        throw SimulationFailure("liveness: never \(what):\(hosts.map(stateLine).joined())")
    }

    private func stateLine(_ host: RaftHost) -> String {
        "\n  \(host.line), leader \(host.raft.leader), \(host.store.configuration)"
    }

    private func leaveJointByHand() throws(SimulationFailure) {
        for position in hosts.indices where hosts[position].raft.role == .leader {
            let configuration = hosts[position].raft.configuration
            guard !configuration.votersOutgoing.isEmpty, !configuration.autoLeave else { continue }
            try act(position, "leaves its joint configuration") { host in
                host.does { _ = try? $0.propose(type: .confChangeV2, data: ConfChangeV2().encoded()) }
            }
        }
    }

    // MARK: The core

    private var membersOfConfiguration: [Int] {
        hosts.indices.filter { checker.configuration.hasMember(hosts[$0].id) }
    }

    /// Returns random members that contain a quorum of every configuration that one of them uses or may adopt. Returns
    /// all members if a few draws find no such group.
    private func drawCore() -> [Int] {
        for _ in 0..<4 {
            let part = hosts.indices.filter { _ in draw(3) > 0 }
            if isCore(part) { return part }
        }
        return Array(hosts.indices)
    }

    /// The results of uncommitted changes. The core can still receive them from other members, or from the network.
    private var proposedConfigurations: [ConfState] {
        (hosts.flatMap { $0.isDown ? $0.disk.entries[...] : $0.allEntries } + network.entries)
            .filter { $0.type != .normal && LogIndex($0.index) > checker.committedIndex }
            .compactMap { ConfChangeV2(type: $0.type, data: $0.data) }
            .compactMap { try? checker.configuration.applying($0) }
    }

    private func isCore(_ part: [Int]) -> Bool {
        let ids = part.map { hosts[$0].id.rawValue }
        func hasQuorum(_ configuration: ConfState) -> Bool {
            [configuration.voters, configuration.votersOutgoing].allSatisfy { voters in
                voters.isEmpty || voters.count(where: ids.contains) > voters.count / 2
            }
        }
        guard hasQuorum(checker.configuration), proposedConfigurations.allSatisfy(hasQuorum) else { return false }
        return part.allSatisfy { position in
            let host = hosts[position]
            var store = host.isDown ? host.disk.store : host.store
            let entries = host.isDown ? host.disk.entries[...] : host.allEntries
            guard hasQuorum(store.configuration) else { return false }
            for entry in entries where LogIndex(entry.index) > store.index {
                if let configuration = store.apply(entry), !hasQuorum(configuration) { return false }
            }
            return true
        }
    }

    private func applyOutage(of position: Int, isInCore: Bool) throws(SimulationFailure) {
        if isInCore { return try restart(position) }
        switch draw(4) {
        case 0:
            isolate(position, isDeaf: true, isMute: true)
            try restart(position)
        case 1:
            isolate(position, isDeaf: true, isMute: false)
            try restart(position)
        case 2:
            isolate(position, isDeaf: false, isMute: true)
            try restart(position)
        default:
            isolate(position, isDeaf: true, isMute: true)
            crash(position)
        }
    }

    private func isolate(_ position: Int, isDeaf: Bool, isMute: Bool) {
        note("\(position + 1) is\(isDeaf ? " deaf" : "")\(isMute ? " mute" : "")\(isDeaf || isMute ? "" : " back")")
        for other in hosts.indices where other != position {
            network.links[network.link(from: other, to: position)].cuts = isDeaf ? 1 : 0
            network.links[network.link(from: position, to: other)].cuts = isMute ? 1 : 0
        }
    }

    /// Returns the leader of these members if the cluster is stable: there is exactly one leader, all members of its
    /// configuration among them follow it and have applied its whole log, and no joint configuration is left.
    private func leader(of part: [Int]) -> Int? {
        let leaders = part.filter { !hosts[$0].isDown && hosts[$0].raft.role == .leader }
        guard leaders.count == 1, let position = leaders.first else { return nil }
        let leader = hosts[position]
        let configuration = leader.raft.configuration
        guard configuration.votersOutgoing.isEmpty, configuration.voters.contains(leader.id.rawValue) else {
            return nil
        }
        let isAgreed = part.allSatisfy { other in
            let host = hosts[other]
            return !configuration.hasMember(host.id)
                || (!host.isDown && host.raft.leader == leader.id && host.store == leader.store
                    && host.store.index == leader.raft.log.lastIndex)
        }
        return isAgreed ? position : nil
    }

    // MARK: Requirements

    private func demandRead(at position: Int) throws(SimulationFailure) {
        let deadline = now + patience
        while now < deadline {
            let context = try read(1, at: position)
            let next = now + UInt64(settings.electionTicks) * settings.tickNanoseconds
            if try run(until: next, isDone: { $0.members[position].lastRead >= context }) { return }
        }
        throw SimulationFailure(
            "liveness: member \(position + 1) does not complete a read:\(hosts.map(stateLine).joined())")
    }

    /// Repeats a proposal until the core applies it, because a proposal can be lost when the leader changes.
    private func demandWrite(by core: [Int]) throws(SimulationFailure) {
        let deadline = now + patience
        let before = checker.committedIndex
        while now < deadline {
            guard let writer = leader(of: core) ?? core.first else { return }
            try propose(1, at: writer)
            let next = now + UInt64(4 * settings.electionTicks) * settings.tickNanoseconds
            let isDone = try run(until: next) { simulation in
                simulation.checker.committedIndex > before && simulation.leader(of: core) != nil
            }
            if isDone { return }
        }
        throw SimulationFailure("liveness: the core does not apply a proposal:\(hosts.map(stateLine).joined())")
    }

    /// Checks that one voter without a connection to the leader does not depose it. The voter repeatedly sends pre-vote
    /// requests, and the others reject them because they still receive messages from the leader (thesis, sections 4.2.3
    /// and 9.6).
    private func checkStability() throws(SimulationFailure) {
        let all = membersOfConfiguration
        guard let position = leader(of: all) else { return }
        let voters = all.filter { $0 != position && checker.configuration.voters.contains(hosts[$0].id.rawValue) }
        guard voters.count >= 2, let lonely = pick(voters) else { return }
        let term = hosts[position].raft.term
        note("\(lonely + 1) does not hear \(position + 1) any more")
        let links = [network.link(from: lonely, to: position), network.link(from: position, to: lonely)]
        for link in links { network.links[link].cuts = 1 }
        try run(until: now + UInt64(6 * settings.electionTicks) * settings.tickNanoseconds)
        for link in links { network.links[link].cuts = 0 }
        guard hosts[position].raft.role == .leader, hosts[position].raft.term == term else {
            throw SimulationFailure("\(lonely + 1) deposed a leader whom all others heard")
        }
    }
}

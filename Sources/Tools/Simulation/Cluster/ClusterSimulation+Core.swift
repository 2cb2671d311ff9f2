internal import Apply
internal import Environment
internal import EtcdMessages
internal import Node
internal import Primitives
internal import Raft
internal import SimulatedPlatform

/// In some runs, the second phase starts with a core of the members: a quorum of every configuration that may take
/// effect, with intact disks. Only these members are repaired. The others stay down, stopped or isolated, or can only
/// send or only receive. Without help, except from the operator who recovers disk space, the core must
///
/// 1. reach a stable state: one leader, the whole log applied by all, and free space for writes;
/// 2. complete a linearizable read at each of its voters, and a write;
/// 3. revoke all leases when they expire.
///
/// The other members are repaired afterwards (`converge`).
extension ClusterSimulation {
    /// The state of a member outside the core, until all members are repaired.
    private enum Outage: UInt64, CaseIterable {
        case down, stopped, deaf, mute, cutOff
    }

    func convergeCore() throws(SimulationFailure) {
        try awaitMemberChange()
        guard let core = drawCore() else { return }
        trace.add("core", [now, core.reduce(0) { $0 ^ $1.id.rawValue }], "\(core.map(\.name))")
        network.heal()
        network.settings.lossPerTenThousand = 0
        network.settings.duplicationPerTenThousand = 0
        repairs = []
        for host in core { repair(host) }
        for (index, host) in hosts.enumerated() where !host.isRemoved && !core.contains(where: { $0 === host }) {
            applyOutage(of: index)
        }
        connect()
        try awaitStability(core, "reach a stable state")
        try requireResponses(core)
        try outlastLeases(of: core)
        try awaitStability(core, "reach a stable state after the last requests")
        for host in core where hasLeases(host) {
            throw SimulationFailure("liveness: leases are left at \(host.name), of the core \(core.map(\.name))")
        }
        outcome.coreCount += 1
    }

    // MARK: Selecting the core

    /// Runs until the latest membership change is completed or dropped. No member keeps a proposal for longer than
    /// this.
    private func awaitMemberChange() throws(SimulationFailure) {
        repairs.removeAll { if case .replacements = $0.repair { true } else { false } }
        let end = (memberChangeTime ?? 0) + 15_000_000_000
        while memberChangeTime != nil, now < end { try step() }
        _ = try meetMembers()
    }

    /// Returns random machines with intact disks that form a quorum of every configuration that a member uses or has in
    /// its log, but not all machines. Returns nil if there is no such group.
    private func drawCore() -> [SimulatedHost]? {
        let known = hosts.filter { !$0.isRemoved && $0.id != .none }
        let sound = known.filter { !$0.isLost }.shuffled(using: &chance)
        guard let least = (1...max(1, sound.count)).first(where: { isCore(sound.prefix($0)) }), least < known.count
        else { return nil }
        let most = min(sound.count, known.count - 1)
        return Array(sound.prefix(least + chance.below(most - least + 1)))
    }

    private func isCore(_ part: ArraySlice<SimulatedHost>) -> Bool {
        let ids = part.map(\.id.rawValue)
        return hosts.filter { !$0.isRemoved }.flatMap(\.knownVoters).allSatisfy { voters in
            voters.count(where: ids.contains) > voters.count / 2
        }
    }

    private func applyOutage(of index: Int) {
        let host = hosts[index]
        // A member with a damaged disk stays down, so that the damage is not detected yet. One that has never
        // started has no links that could be cut.
        let outage = host.isLost || host.id == .none ? .down : Outage.allCases[crashes.below(Outage.allCases.count)]
        trace.add("fate", [now, UInt64(index), outage.rawValue], "\(host.name) is \(outage)")
        // The end of a bootstrap would start the member.
        starters.removeAll { $0.host === host }
        switch outage {
        case .down:
            if host.isUp { end(index, host.isLost ? .keepAll : crashPolicy()) }
            host.restartTime = nil
        case .stopped:
            host.restartTime = nil
            host.pausedUntil = .max
        case .deaf, .mute, .cutOff:
            repair(host)
            for other in hosts where other !== host && other.id != .none {
                network.setCut(Link(from: other.id.rawValue, to: host.id.rawValue), outage != .mute)
                network.setCut(Link(from: host.id.rawValue, to: other.id.rawValue), outage != .deaf)
            }
        }
    }

    /// Repairs a machine and starts its member if it is down.
    func repair(_ host: SimulatedHost) {
        host.repaired(now: now)
        if !host.isUp, !host.isRemoved, !host.isCorrupted { host.restartTime = now }
    }

    // MARK: Requirements

    private func awaitStability(_ core: [SimulatedHost], _ goal: String) throws(SimulationFailure) {
        let limit = now + settings.stabilityNanoseconds
        while let reason = instability(of: core) {
            guard now < limit else {
                throw SimulationFailure("liveness: the core \(core.map(\.name)) does not \(goal): \(reason)")
            }
            let until = now + 100_000_000
            while now < until { try step() }
        }
    }

    /// Requests a read of all keys from each voter, and a write from one of them.
    func requireResponses(_ core: [SimulatedHost]) throws(SimulationFailure) {
        for host in core where host.member?.node.isLearner == false {
            var range = RangeRequest()
            (range.key, range.rangeEnd) = ([0], [0])
            try require(.range(range), of: host)
        }
        guard let host = core.first(where: { $0.member?.node.isLearner == false }) else { return }
        var put = PutRequest()
        (put.key, put.value) = (Workload.key(0), Bytes(text: "of the core"))
        try require(.put(put), of: host)
    }

    /// Repeats a request until it succeeds, as clients do when the leader changes.
    func require(
        _ request: WorkloadRequest, of host: SimulatedHost, as sender: CallSender = .administrator
    ) throws(SimulationFailure) {
        guard let index = hosts.firstIndex(where: { $0 === host }) else { return }
        let limit = now + settings.stabilityNanoseconds
        while now < limit {
            let token = try requestAsOperator(request, index, patience: 10_000_000_000, as: sender)
            while clients.isAwaited(token) { try step() }
            if lastGranted == token { return }
            let until = now + 100_000_000
            while now < until { try step() }
        }
        throw SimulationFailure("liveness: \(host.name) does not grant \(request) of \(sender)")
    }
}

extension Raft {
    /// The voters of the current configuration and of every configuration that the log may lead to. The two halves of a
    /// joint configuration are separate elements.
    var knownVoters: [[UInt64]] {
        var state = configuration
        var known = [state.voters, state.votersOutgoing]
        for entry in log.entries(after: max(log.appliedIndex, log.compactedIndex), through: log.lastIndex)
        where entry.type != .normal {
            guard let change = ConfChangeV2(type: entry.type, data: entry.data), let next = try? state.applying(change)
            else { continue }
            state = next
            known += [state.voters, state.votersOutgoing]
        }
        return known.filter { !$0.isEmpty }
    }
}

internal import Apply
internal import ClientAPI
internal import Environment
internal import EtcdMessages
internal import Node
internal import Primitives
internal import Raft
internal import RaftStorage
internal import SimulatedPlatform
internal import Store

/// Disk faults, and the replacement of members whose disk is corrupted.
///
/// A disk may lose only data that other members have (a fault atlas). At any time, most voters of every configuration
/// that a member uses have intact disks. Otherwise the members could stop for a good reason, and the run would test
/// nothing. Clusters with one or two voters cannot lose any disk; damage there ends the run
/// (`ClusterSimulation+Ruin.swift`).
extension ClusterSimulation {
    // MARK: Errors

    /// Fails the next disk call of a random kind once. If the machine is down, the call is part of its next start.
    func failDisk() {
        guard let index = randomMachine else { return }
        let operations: [DiskOperation] = [
            .open, .list, .status, .rename, .remove, .syncDirectory, .byteCount, .read, .write, .write, .allocate,
            .sync, .map,
        ]
        let operation = operations[chance.below(operations.count)]
        hosts[index].expectsStop = true
        hosts[index].disk.inject(.fail(.inputOutput), atNext: operation)
        trace.add("fail", [now, UInt64(index)], "\(hosts[index].name): \(operation)")
    }

    /// Limits the free space of a disk for some time.
    func fillDisk() {
        guard let index = randomMachine else { return }
        let disk = hosts[index].disk
        disk.capacityByteCount = disk.usedByteCount + chance.below(60_000)
        hosts[index].expectsStop = true
        repairs.append((now + duration, .space(hosts[index].name)))
    }

    func makeSpace(_ name: String) {
        hosts.first { $0.name == name }?.disk.capacityByteCount = nil
    }

    /// Loses the next write of pages to a member's backend file, without reporting an error.
    func loseWrite() {
        guard let index = randomHost, mayLose(index) else { return }
        let host = hosts[index]
        // Writes of meta pages are excluded. If such a write is lost and the power fails during the next commit, the
        // state described by the remaining meta page has already lost pages, which a single machine cannot detect.
        host.disk.inject(.dropWrite, atNext: .write, under: nodeSettings(of: host).storePath, leastOffset: 2 * 4096)
        host.damage = DiskDamage.Applied(damage: nil, expectation: .either, text: "a lost write of the store's file")
        trace.add("lose", [now, UInt64(index)], host.name)
        host.expectsStop = true
    }

    // MARK: Damage

    /// Switches off a machine and damages its disk, if the cluster can lose its data.
    func damageDisk() {
        guard let index = randomHost else { return }
        let host = hosts[index]
        guard mayLose(index) else {
            host.earlierStore = host.disk.kept(nodeSettings(of: host).storePath)
            return
        }
        damage(index)
    }

    /// Switches off a running machine and damages its disk.
    ///
    /// - Parameter entropy: Random numbers that select the damage; nil to use those for crashes.
    func damage(_ index: Int, _ entropy: SeededEntropy? = nil) {
        let host = hosts[index]
        let wasCommitting = host.member?.runnableActors.contains(.store) ?? false
        end(index, .keepAll)
        var damaged = DamagedDisk(
            disk: host.disk, settings: nodeSettings(of: host), oldStore: host.earlierStore?.bytes,
            wasCommitting: wasCommitting,
            entropy: entropy ?? crashes.split())
        host.damage = damaged.damage(only: settings.disks.losesOnlyStores == 1 ? .storeLost : nil)
        trace.add("damage", [now, UInt64(index)], "\(host.name): \(host.damage?.text ?? "none")")
        if let kind = host.damage?.damage { outcome.faultCounts[kind.rawValue, default: 0] += 1 }
    }

    /// Returns whether the cluster can lose the data on a machine's disk.
    func mayLose(_ index: Int) -> Bool {
        let host = hosts[index]
        guard host.damage == nil, !hosts.contains(where: \.isCorrupted) else { return false }
        // The result of a recent membership change is not known yet.
        if let memberChangeTime, now < memberChangeTime + 10_000_000_000 { return false }
        // The configurations of all other members count, so these members must be running.
        let others = hosts.filter { $0 !== host && !$0.isRemoved }
        guard others.allSatisfy(\.isUp) else { return false }
        let configurations = hosts.filter { !$0.isRemoved }.map(\.voters)
        return configurations.allSatisfy { voters in
            guard voters.contains(host.id.rawValue) else { return true }
            let lost = hosts.count { voters.contains($0.id.rawValue) && ($0 === host || $0.isLost) }
            return lost <= (voters.count - 1) / 2
        }
    }

    /// Returns the damage to the next snapshot that a member receives; nil for none.
    func drawSnapshotDamage() -> SnapshotDamage? {
        guard isFaulty, harm.below(100) < settings.disks.damagedSnapshotPercent else { return nil }
        let damage = SnapshotDamage.allCases[harm.below(SnapshotDamage.allCases.count)]
        outcome.faultCounts[damage.rawValue, default: 0] += 1
        trace.add("damage", [now], damage.rawValue)
        return damage
    }

    // MARK: Starts

    /// Handles a member that failed to start.
    ///
    /// - Throws: If no fault explains the failure.
    func rejected(_ host: SimulatedHost, _ error: NodeError) throws(SimulationFailure) {
        trace.add("no start", [now], "\(host.name): \(error)")
        let isFull = host.disk.capacityByteCount != nil
        if let kind = error.diskErrorKind {
            let isTriggered = host.disk.takeTriggeredFaults().contains { $0.fault == .fail(kind) }
            guard isTriggered || (isFull && kind == .noSpace) else {
                throw SimulationFailure("\(host.name) does not start: \(error)")
            }
            host.crashed(leaving: host.disk.crashClone(.random(survivalPercent: crashes.below(101)), entropy: &crashes))
            host.restartTime = now + UInt64(1 + crashes.below(5000)) * 1_000_000
            return
        }
        guard let damage = host.damage, damage.expectation != .start else {
            throw SimulationFailure("\(host.name) does not start: \(error), after \(host.damage?.text ?? "no damage")")
        }
        host.isCorrupted = true
        host.restartTime = nil
        outcome.faultCounts["corrupted disk found", default: 0] += 1
        repairs.append((now + 1_000_000_000, .replacements))
    }

    /// Checks the state of a member that has started.
    func started(_ host: SimulatedHost) throws(SimulationFailure) {
        guard let member = host.member else { return }
        var before = host.memory
        if let damage = host.damage {
            guard damage.expectation != .rejection else {
                throw SimulationFailure(
                    "\(host.name) started without detecting damage to its disk: \(damage.text)")
            }
            if damage.storeGoesBack { before.storeIndex = .zero }
            host.damage = nil
        }
        guard member.respondsToLivenessProbe() || !member.isRunning else {
            throw SimulationFailure("\(host.name) does not respond to its liveness probe after its start")
        }
        try RestartAudit.check(member, nodeSettings(of: host), before: before)
        host.memory.storeIndex = member.node.store.committedIndex
        if settings.disks.damage + settings.disks.endsWithCorruption > 0 {
            host.earlierStore = host.disk.kept(nodeSettings(of: host).storePath)
        }
    }

    // MARK: Operators

    /// Replaces the members with corrupted disks, one after another: removes each of them and adds a new member.
    func replaceCorrupted() throws(SimulationFailure) {
        guard hosts.contains(where: \.isCorrupted) else { return }
        repairs.append((now + 1_000_000_000, .replacements))
        _ = try meetMembers()
        guard let leader = leaderIndex, let member = hosts[leader].member,
            let corrupted = hosts.first(where: \.isCorrupted)
        else { return }
        let token = takeToken()
        purposes[token] = .memberChange
        memberChangeTime = now
        hosts[leader].wake(now: now)
        if member.node.applier.cluster.isRemoved(corrupted.id) {
            corrupted.isCorrupted = false
            corrupted.damage = nil
            retire(corrupted)
            joinerCount += 1
            var request = MemberAddRequest()
            request.peerURLs = [Bytes(text: "http://n\(joinerCount):2380")]
            request.isLearner = chance.below(2) == 0
            member.call(.memberAdd, request, token)
        } else {
            var request = MemberRemoveRequest()
            request.id = corrupted.id.rawValue
            member.call(.memberRemove, request, token)
        }
        try drain(leader)
    }

    /// Restarts the members whose disks may contain undetected damage.
    func lookForDamage() {
        for (index, host) in hosts.enumerated() where host.damage != nil && host.isUp {
            end(index, .keepAll)
            host.restartTime = now
        }
    }

    /// A random machine that is running or will restart.
    private var randomMachine: Int? {
        let machines = hosts.indices.filter { !hosts[$0].isRemoved && (hosts[$0].isUp || hosts[$0].restartTime != nil) }
        return machines.isEmpty ? nil : machines[chance.below(machines.count)]
    }
}

extension NodeError {
    /// The error of the disk call that failed; nil for other errors.
    var diskErrorKind: DiskError.Kind? {
        switch self {
        case .disk(let error): error.kind
        case .log(WALError.disk(let error)): error.kind
        case .store(StoreError.disk(let error)): error.kind
        case .snapshot(SnapshotError.disk(let error)): error.kind
        default: nil
        }
    }
}

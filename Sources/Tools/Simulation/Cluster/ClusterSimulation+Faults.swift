internal import Apply
internal import ClientAPI
internal import Environment
internal import EtcdMessages
internal import Node
internal import Primitives
internal import Raft
internal import Replica
internal import SimulatedPlatform

/// Faults, and actions of operators.
extension ClusterSimulation {
    func scheduleFault() {
        nextFault = now + 1 + UInt64(chance.below(2000)) * settings.faultIntervalNanoseconds / 1000
    }

    /// Starts a random fault.
    func fall() throws(SimulationFailure) {
        scheduleFault()
        let mix = settings.faults
        let sum = mix.sum + settings.disks.sum
        guard sum > 0 else { return }
        var draw = chance.below(sum)
        /// Returns whether the draw is within the next `parts`.
        func falls(in parts: Int, _ name: String) -> Bool {
            draw -= parts
            guard draw < 0 else { return false }
            outcome.faultCounts[name, default: 0] += 1
            load.faulted(now: now)
            trace.add("fault", [now], name)
            return true
        }
        if falls(in: mix.crash, "crash") { return crash() }
        if falls(in: mix.crashAll, "crash of all") { return crashAll() }
        if falls(in: mix.partition, "partition") { return partition() }
        if falls(in: mix.isolateLeader, "leader alone") { return isolateLeader() }
        if falls(in: mix.cutOneWay, "one-way cut") { return cutOneWay() }
        if falls(in: mix.clog, "clog") { return clog() }
        if falls(in: mix.pause, "pause") { return pause() }
        if falls(in: mix.slowDisk, "slow disk") { return slowDisk() }
        if falls(in: mix.syncError, "sync error") { return failSync() }
        if falls(in: mix.moveLeader, "leader moved") { return try moveLeader() }
        if falls(in: mix.changeMembers, "members changed") { return try changeMembers() }
        if falls(in: mix.jumpClock, "clock jump") { return jumpClock() }
        if falls(in: mix.ring, "ring") { return ring() }
        if falls(in: mix.swizzle, "swizzle") { return swizzle() }
        if falls(in: mix.breakStreams, "broken streams") { return try breakStreams() }
        if falls(in: mix.changeClockRate, "clock rate") { return changeClockRate() }
        if falls(in: mix.shutdown, "shutdown") { return try shutDown() }
        if falls(in: mix.hungDisk, "hung disk") { return hangDisk() }
        if falls(in: mix.lostData, "start without data") { return startWithLostData() }
        failDisk(falls)
    }

    /// Starts one of the disk faults, which are less frequent.
    private func failDisk(_ falls: (Int, String) -> Bool) {
        if falls(settings.disks.error, "disk error") { return failDisk() }
        if falls(settings.disks.full, "full disk") { return fillDisk() }
        if falls(settings.disks.lostWrite, "lost write") { return loseWrite() }
        if falls(settings.disks.damage, "damaged disk") { return damageDisk() }
    }

    var randomHost: Int? { usableHosts.isEmpty ? nil : usableHosts[chance.below(usableHosts.count)] }

    /// The running member that has applied the most entries.
    var newestMember: SimulatedMember? {
        usableHosts.compactMap { hosts[$0].member }.max {
            $0.node.state.raft.log.appliedIndex < $1.node.state.raft.log.appliedIndex
        }
    }

    var leaderIndex: Int? {
        // If several members consider themselves leader, the latest term counts.
        usableHosts.filter { hosts[$0].member?.node.state.raft.role == .leader }
            .max { hosts[$0].term < hosts[$1].term }
    }

    var duration: UInt64 { 1 + UInt64(chance.below(1000)) * settings.faultNanoseconds / 1000 }

    // MARK: Machines

    func crashPolicy() -> CrashPolicy {
        switch crashes.below(4) {
        case 0: .loseAllUnsynced
        case 1: .keepAll
        case 2: .random(survivalPercent: crashes.below(101))
        default: .torn
        }
    }

    private func crash() {
        if let index = randomHost { end(index, crashPolicy()) }
    }

    private func crash(_ name: String) {
        for index in hosts.indices where hosts[index].name == name && hosts[index].isUp { end(index, crashPolicy()) }
    }

    private func crashAll() {
        for index in hosts.indices where hosts[index].isUp { end(index, crashPolicy()) }
    }

    private func pause() {
        guard let index = randomHost else { return }
        hosts[index].pausedUntil = now + duration
        connect()
    }

    private func slowDisk() {
        guard let index = randomHost else { return }
        hosts[index].slowUntil = now + duration
        hosts[index].slowness = UInt64([10, 100, 1000][chance.below(3)])
    }

    /// Lets the next sync of the log or of the backend hang, until an operator resets the machine.
    private func hangDisk() {
        guard let index = randomHost else { return }
        hosts[index].hungActor = chance.below(2) == 0 ? .log : .store
        repairs.append((now + 4 * duration, .crash(hosts[index].name)))
    }

    private func failSync() {
        guard let index = randomHost else { return }
        hosts[index].expectsStop = true
        hosts[index].disk.inject(.fail(chance.below(2) == 0 ? .inputOutput : .noSpace), atNext: .sync)
    }

    private func jumpClock() {
        guard let index = randomHost else { return }
        let clock = hosts[index].clock
        clock.setUnix(nanoseconds: clock.unixNanoseconds() + (Int64(chance.below(7200)) - 3600) * 1_000_000_000)
    }

    // MARK: Links

    private func partition() {
        // Every member is on one of the two sides.
        var sides: [[UInt64]] = [[], []]
        for host in hosts where host.id != .none { sides[chance.below(2)].append(host.id.rawValue) }
        repairLater(network.partition(sides[0], from: sides[1]))
    }

    private func isolateLeader() {
        guard let leader = leaderIndex else { return }
        let others = hosts.map(\.id.rawValue).filter { $0 != hosts[leader].id.rawValue }
        repairLater(network.partition([hosts[leader].id.rawValue], from: others))
    }

    /// Schedules the repair of cut links, all at the same time.
    func repairLater(_ links: [Link]) {
        repairs.append((now + duration, .links(links)))
        connect()
    }

    var aLink: Link? {
        guard hosts.count > 1 else { return nil }
        let from = chance.below(hosts.count)
        let to = (from + 1 + chance.below(hosts.count - 1)) % hosts.count
        return Link(from: hosts[from].id.rawValue, to: hosts[to].id.rawValue)
    }

    /// Cuts one direction of one or more links.
    private func cutOneWay() {
        for _ in 0..<1 + chance.below(3) {
            guard let link = aLink else { return }
            network.setCut(link, true)
            repairs.append((now + duration, .links([link])))
        }
        connect()
    }

    /// Holds back the packets on some links, each for a different time.
    private func clog() {
        for _ in 0..<1 + chance.below(4) {
            if let link = aLink { network.clog(link, until: now + duration) }
        }
    }

    /// Executes the scheduled repairs.
    func repair() throws(SimulationFailure) {
        let arrivalTime = repairs.filter { $0.time <= now }
        repairs.removeAll { $0.time <= now }
        for (time, repair) in arrivalTime {
            switch repair {
            case .space(let name): makeSpace(name)
            case .replacements: try replaceCorrupted()
            case .links(let links): for link in links { network.setCut(link, false) }
            case .clog(let link, let end): network.clog(link, until: end)
            case .crash(let name): crash(name)
            }
            trace.add("repair", [now, time], "\(repair)")
        }
        connect()
    }

    // MARK: Operators

    /// Sends SIGTERM to a member, often to the leader.
    private func shutDown() throws(SimulationFailure) {
        guard let index = chance.below(3) == 0 ? leaderIndex : randomHost, let member = hosts[index].member else {
            return
        }
        let id = hosts[index].id.rawValue
        hosts[index].wake(now: now)
        if !member.shutdown.isRequested {
            member.shutdown.hasSuccessor = member.node.state.raft.configuration.voters.contains {
                connections.contains(Link(from: id, to: $0))
            }
        }
        member.handle(.shutdownRequested)
        try drain(index)
    }

    func moveLeader() throws(SimulationFailure) {
        guard let leader = leaderIndex, let member = hosts[leader].member else { return }
        let target = hosts[chance.below(hosts.count)].id
        let token = takeToken()
        purposes[token] = .memberChange
        hosts[leader].wake(now: now)
        var request = MoveLeaderRequest()
        request.targetID = target.rawValue
        member.call(.moveLeader, request, token)
        try drain(leader)
    }

    /// Adds a voter or a learner, promotes a learner, or removes a member. If an earlier change took effect late, this
    /// only starts or stops the affected machines.
    private func changeMembers() throws(SimulationFailure) {
        if try meetMembers() { return }
        // An operator does not remove a healthy member while another one is unusable.
        guard !hosts.contains(where: \.isLost) else { return }
        memberChangeTime = now
        guard settings.memberCount > 1 || settings.changeBias > 0, let index = randomHost else { return }
        try requestMemberChange(at: index)
        // Sometimes another operator requests a change at the same time.
        if chance.below(4) == 0, let index = randomHost { try requestMemberChange(at: index) }
    }

    private func requestMemberChange(at index: Int) throws(SimulationFailure) {
        guard let member = hosts[index].member else { return }
        let token = takeToken()
        purposes[token] = .memberChange
        hosts[index].wake(now: now)
        let known = hosts.filter { !$0.isRemoved }
        let kinds = [[0, 1, 2, 3], [0, 2, 3, 3], [0, 1, 1, 2]][settings.changeBias]
        let draw = kinds[chance.below(4)]
        if draw == 0, known.count < 7 {
            joinerCount += 1
            let isLearner = chance.below(2) == 0 || settings.changeBias == 1
            var request = MemberAddRequest()
            request.peerURLs = [Bytes(text: "http://n\(joinerCount):2380")]
            request.isLearner = isLearner
            member.call(.memberAdd, request, token)
        } else if draw == 1, known.count > settings.memberCount {
            let victim = chance.below(3) == 0 ? leaderIndex.map { hosts[$0].id } : nil
            let other = known[chance.below(known.count)].id
            var request = MemberRemoveRequest()
            request.id = (victim ?? other).rawValue
            purposes[token] = .removal(victim ?? other)
            member.call(.memberRemove, request, token)
        } else {
            let learners = member.node.applier.cluster.members.filter(\.isLearner)
            guard let learner = learners.first else { return }
            var request = MemberPromoteRequest()
            request.id = learner.id.rawValue
            member.call(.memberPromote, request, token)
        }
        try drain(index)
    }

    /// Starts machines for new members of the cluster, and stops those of removed members.
    ///
    /// - Returns: True if there were any.
    func meetMembers() throws(SimulationFailure) -> Bool {
        guard let newest = newestMember else { return false }
        let cluster = newest.node.applier.cluster
        var found = false
        for host in hosts where !host.isRemoved && host.id != .none && cluster.isRemoved(host.id) {
            trace.add("remove", [now, host.id.rawValue], host.name)
            if host.isUp { retire(host) } else { host.isRemoved = true }
            found = true
        }
        for joiner in cluster.members where !hosts.contains(where: { $0.peerURL == joiner.peerURLs.first }) {
            let name = "n\(hosts.count)"
            addHost(name, joiner.peerURLs.first ?? [])
            hosts[hosts.count - 1].addedID = joiner.id
            try start(hosts[hosts.count - 1])
            found = true
        }
        return found
    }
}

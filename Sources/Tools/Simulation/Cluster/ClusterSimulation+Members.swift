internal import Apply
internal import ClientAPI
internal import Environment
internal import EtcdMessages
internal import MVCC
internal import Node
internal import Primitives
internal import Raft
internal import Replica
internal import SimulatedPlatform

/// The members: starting and stopping them, and processing their output.
extension ClusterSimulation {
    /// Returns the settings with which a machine starts its member.
    func nodeSettings(of host: SimulatedHost) -> NodeSettings {
        var nodeSettings = settings.nodeSettings()
        if comparesHashes { nodeSettings.corruptionCheckIntervalNanoseconds = 5_000_000_000 }
        nodeSettings.name = host.name
        nodeSettings.peerURLs = [host.peerURL.text]
        nodeSettings.clusterStart = host.bootstrapped?.clusterStart ?? .newCluster(initialMembers)
        nodeSettings.clusterVersion = host.bootstrapped?.clusterVersion
        return nodeSettings
    }

    func start(_ host: SimulatedHost) throws(SimulationFailure) {
        guard host.bootstrapped != nil else { return beginBootstrap(host) }
        trace.add("start", [now], host.name)
        if Canary.storesOutdated.isChosen { host.restoreStore(nodeSettings(of: host).storePath) }
        var own = nodeSettings(of: host)
        // Operators change this flag on one member at a time.
        if host.id.rawValue % 3 == 0 { own.maxLearnerCount = 1 }
        do throws(NodeError) {
            try host.start(own, of: settings, now: now)
        } catch {
            return try rejected(host, error)
        }
        try started(host)
        restarts.started(host.id)
        connections = connections.filter { $0.from != host.id.rawValue }
        if let position = hosts.firstIndex(where: { $0 === host }) { try drain(position) }
        connect()
    }

    /// Executes the pending work of a machine, or restarts it.
    func runCompletedWork(_ position: Int) throws(SimulationFailure) {
        let host = hosts[position]
        guard host.isUp else {
            try start(host)
            return
        }
        if !host.held.isEmpty { try release(position) }
        if settings.termFaultPercent > 0 { injectLogFault(host) }
        let ran = host.runCompletedWork(now: now)
        if ran.actors != 0 { trace.add("run", [now, UInt64(position), ran.actors], "\(host.name) \(ran.names)") }
        if ran.isNews { try drain(position) }
    }

    /// Continues a paused process, which then receives everything that arrived in the meantime.
    ///
    /// Clients and peers have separate connections. A former leader can therefore receive a request before the earlier
    /// messages of its successor.
    private func release(_ position: Int) throws(SimulationFailure) {
        var held = exchange(&hosts[position].held, with: [])
        if held.contains(where: \.isRequest), choices.below(2) == 0 {
            held = held.filter(\.isRequest) + held.filter { !$0.isRequest }
        }
        trace.add("resume", [now, UInt64(position)], hosts[position].name)
        connect()
        for item in held {
            switch item {
            case .arrival(let arrival): try arrive(arrival)
            case .request(let pendingCall):
                try deliver(pendingCall)
                // The cancellation of a client that gave up during the pause follows its request.
                guard !clients.isAwaited(pendingCall.token) else { break }
                cancel(pendingCall)
                try drain(position)
            }
        }
    }

    /// Makes a member that has lost leadership revoke leases as if it were still the leader.
    private func endLeases(_ member: SimulatedMember, _ host: SimulatedHost) {
        let isLeader = member.node.state.raft.role == .leader
        defer { host.wasLeader = isLeader }
        guard host.wasLeader, !isLeader else { return }
        for id in member.node.applier.leases.leaseIDs {
            var request = LeaseRevokeRequest()
            request.id = id.rawValue
            member.call(.leaseRevoke, request, takeToken())
        }
    }

    // MARK: Output

    /// Processes everything that a member has produced, such as messages, responses and applied entries, and checks the
    /// rules.
    func drain(_ position: Int) throws(SimulationFailure) {
        let host = hosts[position]
        guard let member = host.member else { return }
        // The member takes a step when a client reads, and can then apply further entries.
        repeat {
            // Applied entries are processed before responses, so that the history contains a write before its
            // client receives the response.
            if member.drainTime == nil, !member.acceptsCalls { member.drainTime = now }
            for revocation in member.takeRevocations() { leases.isProposed(revocation, at: member.drainTime ?? now) }
            // The history of a cluster takes the order of transactions from the committed log.
            _ = member.takeLateTransactions()
            try noteApplied(member, host)
            for (token, result) in try member.takeResults() { try handleResult(token, result, host) }
            try takeSnapshots(member)
            try notifyStreams(of: member, at: position)
        } while member.hasAppliedEntries
        for (number, response) in member.takeHealthResponses() {
            try handleHealth(CallNumber(rawValue: number), response, host)
        }
        for (number, response) in member.takePeerResponses() where !continueBootstrap(number, response) {
            respond(to: number, response, from: host)
        }
        try send(member.takeOutgoing(), from: host)
        if let error = member.stopError {
            try stopped(position, error)
            return
        }
        guard try followShutdown(position, member) else { return }
        if Canary.staleLeadersRevokeLeases.isChosen { endLeases(member, host) }
        if Canary.storesOutdated.isChosen, now > 500_000_000 { host.keepStore(nodeSettings(of: host).storePath) }
        if let fault = host.takeIgnoredFaults().first {
            throw SimulationFailure("rule 5: \(host.name) goes on after \(fault.operation) of \(fault.path) failed")
        }
        try member.checkUnreadMessages()
        let node = member.node
        try committed.check(node)
        try restarts.check(node)
        try member.logSize.check(node)
        if node.state.raft.role == .leader {
            try committed.leads(node.memberID, in: node.state.raft.term)
            leases.hasLeader(in: node.state.raft.term, now: now)
            noteCommits(of: node, earlierVoters: host.voters)
        }
        host.schedule(now: now)
        if host.isSleepless { throw SimulationFailure("\(host.name) never sleeps, and does nothing") }
    }

    /// Notifies the clients whose streams have a new message.
    func notifyStreams(of member: SimulatedMember, at position: Int) throws(SimulationFailure) {
        let ready = member.takeReadyStreams()
        guard !ready.isEmpty else { return }
        noteReady(ready, at: position)
        try readLeaders(ready, member)
        for number in watches.indices { watches[number].clients.markReady(ready) }
    }

    /// A configuration takes effect when it is applied. A leader whose entries wait for its backend therefore commits
    /// with an older one than its followers have.
    ///
    /// - Parameter earlierVoters: Those before its last event, in which it can have committed and then changed them.
    private func noteCommits(of leader: Node, earlierVoters: [UInt64]) {
        let last = leader.state.raft.log.committedIndex.rawValue
        for index in stride(from: committed.lastIndex.rawValue + 1, through: last, by: 1)
        where committingVoters[index] == nil {
            committingVoters[index] = [earlierVoters, leader.state.raft.configuration.voters]
        }
    }

    private func noteApplied(_ member: SimulatedMember, _ host: SimulatedHost) throws(SimulationFailure) {
        let entries = member.takeAppliedEntries()
        guard !entries.isEmpty else { return }
        var isNews = false
        for entry in entries {
            host.noteRemoval(entry)
            guard let news = try committed.applied(entry, by: member.node.memberID) else { continue }
            isNews = true
            try checkQuorum(entry, member, host)
            guard let operation = news.operation else { continue }
            if case .leaseRevoke(let revoke) = operation {
                try leases.isApplied(LeaseID(revoke.id), by: entry, now: now)
            }
            guard news.hasChanges else { continue }
            let model = committed.model
            try clients.changed(by: operation, model, now: now)
            try locks.changed(model.changes(at: model.revision), at: model.revision, by: operation)
            for number in watches.indices { watches[number].clients.note(committed.model) }
        }
        // At the end of a run, one member has a wrong value on purpose, which the members must detect themselves. If a
        // disk is damaged, the data to be hashed may be missing.
        if !comparesHashes, !host.isLost { try states.applied(member.node) }
        guard isNews else { return }
        trace.add(
            "applied", [now, host.id.rawValue, committed.lastIndex.rawValue],
            "\(host.name) \(committed.lastIndex) at revision \(committed.model.revision)")
        for number in watches.indices { try watches[number].clients.check() }
    }

    /// Checks ordering rules 1 and 2: an applied entry is durable on a quorum.
    private func checkQuorum(
        _ entry: RaftEntry, _ member: SimulatedMember, _ host: SimulatedHost
    ) throws(SimulationFailure) {
        // The initial entries of a new cluster are on every member's disk from the start and are not sent in messages.
        guard entry.index > UInt64(settings.memberCount) else { return }
        let index = LogIndex(entry.index)
        // The applied entries may include a configuration change, so the earlier or the current configuration must have
        // a quorum.
        var configurations = [host.voters, member.node.state.raft.configuration.voters]
        configurations += committingVoters.removeValue(forKey: entry.index) ?? []
        for voters in configurations {
            let holders = voters.count { voter in
                hosts.contains { $0.id.rawValue == voter && $0.isDurable(index, entry.term) }
            }
            if holders > voters.count / 2 { return }
        }
        throw SimulationFailure(
            "\(member.node.memberID) applied entry \(index) of term \(entry.term), which no quorum holds on its disks: \(configurations)"
        )
    }

    /// Ends a member that was removed from the cluster, with the connections of its clients.
    func retire(_ host: SimulatedHost) {
        guard let position = hosts.firstIndex(where: { $0 === host }) else { unreachable("a host of another cluster") }
        host.isRemoved = true
        locks.disconnected(from: position)
        users.disconnected(from: position)
        host.removed()
    }

    private func stopped(_ position: Int, _ error: NodeError) throws(SimulationFailure) {
        let host = hosts[position]
        trace.add("stop", [now, UInt64(position)], "\(host.name) \(error)")
        switch error {
        case .removed where knownRemovals.contains(host.id) || isRemoved(host.id):
            retire(host)
        case _ where host.expectsStop:
            // The process ends. The remaining disk is that of a power failure, because the member must be able to
            // handle both.
            end(position, .random(survivalPercent: crashes.below(101)))
        default: throw SimulationFailure("\(host.name) stopped: \(error)")
        }
    }

    /// Checks a member that may be shutting down, and ends its process after its last job. Returns false if it has
    /// ended.
    private func followShutdown(_ position: Int, _ member: SimulatedMember) throws(SimulationFailure) -> Bool {
        let host = hosts[position]
        try member.shutdown.check(member.node, name: host.name)
        guard !member.acceptsCalls else { return true }
        for number in watches.indices where watches[number].host == position { watches[number].host = nil }
        if member.node.isStopped, isRemoved(host.id) { knownRemovals.insert(host.id) }
        guard member.isExiting, member.runnableActors.isEmpty else { return true }
        outcome.shutdownCount += 1
        // A job can have failed after the member's last round.
        end(position, host.expectsStop ? crashPolicy() : .keepAll)
        return false
    }

    /// Returns whether any member has applied the removal of this member.
    func isRemoved(_ id: MemberID) -> Bool {
        hosts.contains { $0.member?.node.applier.cluster.isRemoved(id) == true }
    }

    /// Stops a member with a power failure or the end of its process. It restarts after some time.
    func end(_ position: Int, _ policy: CrashPolicy) {
        let host = hosts[position]
        guard let member = host.member else { return }
        trace.add("crash", [now, UInt64(position)], "\(host.name) \(policy)")
        trace.mix(disk: host.disk)
        member.close()
        host.crashed(leaving: host.disk.crashClone(policy, entropy: &crashes))
        host.restartTime = now + UInt64(1 + crashes.below(5000)) * 1_000_000
        for pendingCall in clients.waiting where pendingCall.host == position { abandon(pendingCall.token) }
        for number in watches.indices where watches[number].host == position { watches[number].host = nil }
        locks.disconnected(from: position)
        users.disconnected(from: position)
        connect()
    }
}

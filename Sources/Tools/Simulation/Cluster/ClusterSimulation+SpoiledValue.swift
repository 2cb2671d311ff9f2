internal import Apply
internal import Environment
internal import EtcdMessages
internal import Node
internal import Primitives
internal import Raft
internal import SimulatedPlatform

/// Corruption that a single machine cannot detect: a changed value in a page whose checksum is lost too. The file
/// format itself has no checksums for pages, so only the comparison with other members reveals the change
/// (docs/internals/simulation.md, "The disk").
extension ClusterSimulation {
    /// Changes a value of one member at the end of a run, and waits until all members report that member as corrupt.
    func spoilValue() throws(SimulationFailure) {
        let running = hosts.indices.filter { hosts[$0].isUp && !hosts[$0].isRemoved }
        guard running.count > 2, let voters = hosts[running[0]].member?.node.state.raft.configuration.voters,
            voters.count > 2
        else { return }
        // A corrupt leader would consider the other members corrupt, as in etcd, because two hashes do not show which
        // one is right. The other voters must therefore be able to elect a leader alone.
        guard running.count(where: { voters.contains(hosts[$0].id.rawValue) }) - 1 > voters.count / 2 else { return }
        let followers = running.filter {
            voters.contains(hosts[$0].id.rawValue) && hosts[$0].member?.node.state.raft.role == .follower
        }
        guard !followers.isEmpty else { return }
        let victim = followers[chance.below(followers.count)]
        watches = []
        comparesHashes = true
        for index in running {
            end(index, .keepAll)
            hosts[index].restartTime = now + (index == victim ? 30_000_000_000 : 1)
        }
        guard let spoiled = try spoilValue(of: hosts[victim]) else { return }
        let limit = now + 120_000_000_000
        while alarmedMembers(running) != [hosts[victim].id.rawValue] {
            guard now < limit else {
                // The leader may have replaced the changed file by a snapshot, because its log no longer contained the
                // entries that the member needed.
                guard try holds(spoiled, hosts[victim]) else { return }
                throw SimulationFailure(
                    "a value of \(hosts[victim].name) is another, and the alarms are \(alarmedMembers(running))")
            }
            try step()
        }
        outcome.faultCounts["spoiled value found", default: 0] += 1
    }

    /// Returns the members with a corruption alarm; empty while the members disagree.
    private func alarmedMembers(_ indexes: [Int]) -> [UInt64] {
        let received = indexes.map { index in
            hosts[index].member?.node.applier.alarms.alarms(of: .corrupt).map(\.memberID) ?? []
        }
        return received.allSatisfy { $0 == received[0] } ? received[0] : []
    }

    /// A changed value: the revision at which it was written, and its new last byte.
    private struct SpoiledValue {
        var revision: Int64
        var lastByte: UInt8
    }

    /// Flips a bit in the newest value that can be identified in the file. Returns nil if there is none.
    private func spoilValue(of host: SimulatedHost) throws(SimulationFailure) -> SpoiledValue? {
        let path = nodeSettings(of: host).storePath
        let store = try StoreFileAudit(host.disk.contents(of: path) ?? [])
        let records = committed.model.records([0], [0], at: committed.model.revision)
        let value = store.values.last { stored in
            // If the record has no lease, the value is its last field.
            records.contains { $0.modRevision == stored.revision && $0.lease == 0 && !$0.value.isEmpty }
                && store.values.count { $0.revision == stored.revision } == 1
        }
        guard let value else { return nil }
        host.disk.flipBit(chance.below(8), at: value.range.upperBound - 1, of: path)
        host.disk.lose(path + ".checksums")
        trace.add("spoil", [now, UInt64(bitPattern: value.revision)], "\(host.name), the value at \(value.revision)")
        let lastByte = host.disk.contents(of: path)?[value.range.upperBound - 1] ?? 0
        return SpoiledValue(revision: value.revision, lastByte: lastByte)
    }

    /// Returns whether a member's file still contains the changed value.
    private func holds(_ spoiled: SpoiledValue, _ host: SimulatedHost) throws(SimulationFailure) -> Bool {
        let contents = host.disk.contents(of: nodeSettings(of: host).storePath) ?? []
        return try StoreFileAudit(contents).values.contains {
            $0.revision == spoiled.revision && contents[$0.range.upperBound - 1] == spoiled.lastByte
        }
    }
}

/// Damage to the disk of an indispensable voter, in clusters with at most two voters. In larger clusters, the other
/// members have the data that a disk loses. Here data is lost permanently, and the only requirement is that the member
/// detects this.
extension ClusterSimulation {
    /// Switches off the machine of a voter and damages its disk, at the end of the first phase while other faults are
    /// still active. If the damage must be detected, the next start must reject the disk. Otherwise the member may
    /// start, but must have all acknowledged data, which the second phase checks.
    ///
    /// - Returns: True if the run is over, because the disk was rejected and the cluster cannot continue without it.
    func corruptIndispensableDisk() throws(SimulationFailure) -> Bool {
        guard settings.disks.endsWithCorruption > 0, let index = indispensableHost else { return false }
        let host = hosts[index]
        damage(index, harm.split())
        // All other faults of this machine are repaired, so that only the damage remains.
        host.repaired(now: now)
        host.restartTime = now + 1_000_000_000
        let limit = now + 60_000_000_000
        while !host.isUp, !host.isCorrupted {
            guard now < limit else { throw SimulationFailure("\(host.name) neither starts nor rejects its disk") }
            try step()
        }
        guard host.isCorrupted else { return false }
        outcome.faultCounts["cluster ended by its disk", default: 0] += 1
        // If there is another voter, it continues without a quorum and is still checked.
        let end = now + 10_000_000_000
        while now < end, hosts.contains(where: { $0.isUp || $0.restartTime != nil }) { try step() }
        return true
    }

    /// A running voter whose disk is necessary for the configurations of all members.
    private var indispensableHost: Int? {
        let members = hosts.filter { !$0.isRemoved }
        guard !members.contains(where: \.isLost), !members.contains(where: { $0.voters.count > 2 }) else { return nil }
        let indexes = hosts.indices.filter { index in
            !hosts[index].isRemoved && hosts[index].isUp
                && members.allSatisfy { $0.voters.isEmpty || $0.voters.contains(hosts[index].id.rawValue) }
        }
        return indexes.isEmpty ? nil : indexes[harm.below(indexes.count)]
    }
}

internal import Apply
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
        guard running.count > 2, let voters = hosts[running[0]].member?.node.raft.configuration.voters, voters.count > 2
        else { return }
        // A corrupt leader would consider the other members corrupt, as in etcd, because two hashes do not show which
        // one is right. The other voters must therefore be able to elect a leader alone.
        guard running.count(where: { voters.contains(hosts[$0].id.rawValue) }) - 1 > voters.count / 2 else { return }
        let followers = running.filter {
            voters.contains(hosts[$0].id.rawValue) && hosts[$0].member?.node.raft.role == .follower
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

internal import Apply
internal import EtcdMessages
internal import Node
internal import Primitives
internal import Raft
internal import SimulatedPlatform

/// Compares two parts of the replicated state between members after the same entry: Raft's configuration and the
/// checkpointed TTLs of leases. They are not stored as keys and are easily lost in a restart.
struct RestartChecker {
    /// Hash of the state after an entry, and the first member that had it.
    private var known: [LogIndex: (hash: UInt64, member: MemberID)] = [:]
    /// The last checked index of each member.
    private var looked: [(member: MemberID, index: LogIndex)] = []

    /// Compares a member with the first member that was checked at the same applied index.
    mutating func check(_ node: Node) throws(SimulationFailure) {
        // While a received snapshot is being installed, Raft's log starts after the applied index.
        let index = node.raft.log.appliedIndex
        guard index >= node.raft.log.compactedIndex else { return }
        guard look(at: node.memberID, index) else { return }
        let hash = Self.hash(of: node)
        guard let first = known[index] else {
            known[index] = (hash, node.memberID)
            return
        }
        guard first.hash == hash else {
            throw SimulationFailure(
                "after \(index) \(node.memberID) has another configuration or other checkpoints of leases than \(first.member): "
                    + "\(node.raft.configuration)")
        }
    }

    /// Ensures that a restarted member is checked even if its applied index has not changed.
    mutating func started(_ member: MemberID) {
        looked.removeAll { $0.member == member }
    }

    /// Returns whether a member must be checked at this index. A linear search is sufficient: there are only a few
    /// members.
    private mutating func look(at member: MemberID, _ index: LogIndex) -> Bool {
        guard let position = looked.firstIndex(where: { $0.member == member }) else {
            looked.append((member, index))
            return true
        }
        defer { looked[position].index = index }
        return looked[position].index != index
    }

    private static func hash(of node: Node) -> UInt64 {
        var hash = TraceHash()
        let configuration = node.raft.configuration
        for members in [
            configuration.voters, configuration.learners, configuration.votersOutgoing, configuration.learnersNext,
        ] {
            hash.mix(members.count)
            for member in members.sorted() { hash.mix(member) }
        }
        let leases = node.applier.leases
        for id in leases.leaseIDs {
            hash.mix(UInt64(bitPattern: id.rawValue))
            hash.mix(UInt64(bitPattern: leases.lease(id)?.checkpointedTTLSeconds ?? 0))
        }
        return hash.value
    }
}

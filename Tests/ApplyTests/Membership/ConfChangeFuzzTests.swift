import Apply
import Environment
import EtcdMessages
import Primitives
import SimulatedPlatform
import Store
import Testing

/// Random configuration changes: all members must accept or reject them alike, and the stored state must equal the
/// state in memory.
@Suite struct ConfChangeFuzzTests {
    /// Returns the context of a change: usually a valid one, sometimes truncated, corrupt or for another member.
    private static func context(of id: UInt64, _ entropy: inout SeededEntropy) -> Bytes? {
        let statedID = entropy.next() % 8 == 0 ? entropy.next() % 40 : id
        let urls = ["\"http://h\(statedID):1\"", "null", "\"zz\"", "\"http://h\(entropy.next() % 40):1\",\"x\""]
        let url = urls[entropy.next() % 4 == 0 ? Int(entropy.next() % 4) : 0]
        let flags = ["", ",\"isLearner\":true", ",\"isPromote\":true", ",\"name\":\"n\",\"isPromote\":false"]
        let limits = ["0", "3", "-1", "1e400", "18446744073709551615", "null", "\"2\"", "[]"]
        let limit = entropy.next() % 2 == 0 ? "" : ",\"maxLearners\":\(limits[Int(entropy.next() % 8)])"
        let flag = flags[Int(entropy.next() % 4)] + limit
        var bytes = Bytes(text: "{\"id\":\(statedID),\"peerURLs\":[\(url)]\(flag)}")
        switch entropy.next() % 16 {
        case 0: return nil
        case 1: return Bytes(bytes.prefix(Int(entropy.next() % UInt64(bytes.count))))
        case 2:
            for _ in 0..<(1 + entropy.next() % 3) {
                bytes[Int(entropy.next() % UInt64(bytes.count))] = UInt8(truncatingIfNeeded: entropy.next())
            }
            return bytes
        case 3: return Bytes(repeating: UInt8(ascii: "["), count: Int(entropy.next() % 20_000))
        default: return bytes
        }
    }

    private static func change(_ entropy: inout SeededEntropy) -> ConfChange {
        var change = ConfChange()
        let types: [ConfChangeType] = [
            .addNode, .addNode, .addLearnerNode, .removeNode, .updateNode, ConfChangeType(rawValue: 9),
        ]
        change.type = types[Int(entropy.next() % UInt64(types.count))]
        change.nodeID = entropy.next() % 16 == 0 ? entropy.next() : entropy.next() % 40
        change.context = context(of: change.nodeID, &entropy)
        return change
    }

    private func outcome(_ cluster: Cluster, _ change: ConfChange) -> Result<ConfState, EtcdError> {
        Result { () throws(EtcdError) in try cluster.apply(change) }
    }

    @Test(arguments: 1...20)
    func randomChangesAreAppliedOrRejected(seed: Int) throws {
        var entropy = SeededEntropy(seed: UInt64(seed))
        let stores = try (0..<2).map { _ in try Store.open(disk: SimulatedDisk(), path: "/db") }
        let clusters = try stores.map { try Cluster(store: $0, maxLearnerCount: 2) }
        var doneCount = 0
        for _ in 0..<300 {
            let change = Self.change(&entropy)
            let (state, members) = (clusters[0].confState, clusters[0].members)
            let outcomes = clusters.map { outcome($0, change) }
            #expect(outcomes[0] == outcomes[1])
            if case .failure = outcomes[0] {
                #expect(
                    clusters[0].confState == state && clusters[0].members == members, "rejected changes have no effect")
            } else {
                doneCount += 1
                #expect(!clusters[0].confState.voters.isEmpty)
            }
        }
        #expect(doneCount > 20)
        let restarted = try Cluster(store: stores[0], maxLearnerCount: 2)
        #expect(restarted.members == clusters[0].members && restarted.confState == clusters[0].confState)
        #expect(restarted.removedMembers == clusters[0].removedMembers)
    }

    /// The checks before a proposal must not crash for any request.
    @Test func acceptedMemberChangesCanBeApplied() throws {
        var entropy = SeededEntropy(seed: 99)
        let cluster = try Cluster(store: Store.open(disk: SimulatedDisk(), path: "/db"))
        for _ in 0..<2000 {
            let id = MemberID(entropy.next() % 6)
            let urls = (0..<Int(entropy.next() % 3)).map { _ in Self.context(of: id.rawValue, &entropy) ?? [] }
            let changes: [MemberChange] = [
                .add(ClusterMember(id: id, peerURLs: urls, isLearner: entropy.next() % 2 == 0)), .remove(id),
                .update(id, peerURLs: urls), .promote(id),
            ]
            let change = changes[Int(entropy.next() % 4)]
            let reach = MemberReach(
                own: MemberID(1), steady: [MemberID(2)], connected: [MemberID(2), MemberID(3)],
                isLearnerInSync: entropy.next() % 2 == 0)
            let check: Result<Void, EtcdError> = Result { () throws(EtcdError) in
                try cluster.check(change, isStrict: entropy.next() % 2 == 0, reach)
            }
            // A change that passes these checks must not be rejected when it is applied.
            guard case .success = check else { continue }
            guard case .success = outcome(cluster, change.confChange) else {
                Issue.record("the check accepted a change that apply rejected: \(change)")
                return
            }
        }
    }
}

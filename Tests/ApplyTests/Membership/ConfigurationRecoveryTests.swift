import Apply
import Environment
import EtcdMessages
import Primitives
import SimulatedPlatform
import Store
import Testing

/// Raft's configuration is recovered from the log, whatever the store has.
@Suite struct ConfigurationRecoveryTests {
    /// A random membership change as clients request it: each addition has a new id, but its URL may be taken.
    private func change(_ number: UInt64, _ entropy: inout SeededEntropy) -> ConfChange {
        let old = MemberID(1 + entropy.next() % number)
        let url = Bytes(text: "http://10.0.0.\(entropy.next() % 8):2380")
        let new = ClusterMember(id: MemberID(number + 1), peerURLs: [url], isLearner: entropy.next() % 2 == 0)
        let changes: [MemberChange] = [
            .add(new), .add(new), .remove(old), .promote(old), .update(old, peerURLs: [url]),
        ]
        return changes[Int(entropy.next() % 5)].confChange
    }

    @Test(arguments: 1...20) func theConfigurationIsRecoveredFromTheLog(seed: Int) throws {
        var entropy = SeededEntropy(seed: UInt64(seed))
        let cluster = try Cluster(store: try Store.open(disk: SimulatedDisk(), path: "/db"), maxLearnerCount: 2)
        var changes: [ConfChange] = []
        var states = [cluster.confState]
        var rejectedCount = 0
        for number in 1...60 {
            let change = change(UInt64(number), &entropy)
            do throws(EtcdError) {
                _ = try cluster.apply(change)
            } catch {
                rejectedCount += 1
            }
            changes.append(change)
            states.append(cluster.confState)
        }
        #expect(rejectedCount > 5 && cluster.members.count > 1)
        for (position, snapshot) in states.enumerated() {
            let recovered = cluster.configuration(after: snapshot, Array(changes[position...]))
            #expect(recovered == cluster.confState, "from change \(position)")
        }
    }

    @Test(arguments: [false, true]) func aRejectedAdditionWithTheSameIDHasNoEffect(isLearner: Bool) throws {
        let cluster = try Cluster(store: try Store.open(disk: SimulatedDisk(), path: "/db"))
        func addition(_ id: UInt64, url: UInt8, isLearner: Bool = false) -> ConfChange {
            MemberChange.add(ClusterMember(id: MemberID(id), peerURLs: [[url]], isLearner: isLearner)).confChange
        }
        let changes = [
            addition(1, url: 97), addition(2, url: 98), addition(3, url: 98, isLearner: !isLearner),
            MemberChange.remove(MemberID(2)).confChange, addition(3, url: 98, isLearner: isLearner),
        ]
        #expect(changes.map { (try? cluster.apply($0)) != nil } == [true, true, false, true, true])
        #expect(cluster.configuration(after: ConfState(), changes) == cluster.confState)
    }

    /// etcd 3.5 wrote promotions to its version 2 store only (etcd issue 19557).
    @Test func anOutdatedLearnerInTheStoreBecomesAVoter() throws {
        let store = try Store.open(disk: SimulatedDisk(), path: "/db")
        let cluster = try Cluster(store: store)
        for (id, isLearner) in [(1, false), (2, true)] {
            let member = ClusterMember(id: MemberID(UInt64(id)), peerURLs: [Bytes(text: "\(id)")], isLearner: isLearner)
            _ = try cluster.apply(MemberChange.add(member).confChange)
        }
        var state = ConfState()
        state.voters = [1, 2]
        #expect(cluster.correctConfiguration(state).map(\.id) == [MemberID(2)])
        #expect(cluster.correctConfiguration(state).isEmpty)
        let restarted = try Cluster(store: store)
        #expect(restarted.members.allSatisfy { !$0.isLearner } && restarted.confState == state)
    }

    /// Returns the entries of a cluster that adds two learners, and repeats the second addition after a promotion.
    private func learnerEntries() -> [RaftEntry] {
        func add(_ id: UInt64, _ host: String) -> MemberChange {
            .add(ClusterMember(id: MemberID(id), peerURLs: [Bytes(text: "http://\(host)")], isLearner: id > 1))
        }
        return zip(UInt64(1)..., [add(1, "a"), add(2, "b"), add(3, "c"), .promote(MemberID(2)), add(4, "c")]).map {
            var entry = RaftEntry()
            (entry.index, entry.term, entry.type, entry.data) = ($0, 1, .confChange, $1.confChange.encoded())
            return entry
        }
    }

    private func settings(learners: Int) -> ApplySettings {
        var settings = ApplySettings()
        settings.maxLearnerCount = learners
        settings.stopsAtUnknownMember = true
        return settings
    }

    @Test(arguments: [1, 2], [0, 1, 2]) func anotherLimitDoesNotChangeEarlierAdditions(old: Int, new: Int) throws {
        let fixture = try ApplyFixture(settings(learners: old))
        for entry in learnerEntries() { _ = try fixture.apply(entry) }
        let applier = try Applier.open(
            store: fixture.store, mvcc: fixture.applier.mvcc, settings: settings(learners: new))
        applier.cluster.replace(by: MembershipImage())
        for entry in learnerEntries() { try applier.applyMembershipAgain(entry) }
        #expect(applier.cluster.members == fixture.applier.cluster.members)
    }

    @Test(arguments: [1, 2]) func withoutStoredMembersTheLimitMustAdmitAllThatStart(limit: Int) throws {
        let applier = try ApplyFixture(settings(learners: limit)).applier
        for entry in learnerEntries() { try applier.applyMembershipAgain(entry) }
        var request = InternalRaftRequest()
        request.clusterMemberAttrSet = ClusterMemberAttrSetRequest()
        request.clusterMemberAttrSet?.memberID = 3
        request.clusterMemberAttrSet?.memberAttributes = MembershipAttributes()
        var entry = RaftEntry()
        (entry.index, entry.data) = (6, request.encoded())
        if limit == 2 { return try applier.applyMembershipAgain(entry) }
        #expect(throws: ApplyError.unknownMember(LogIndex(6))) { try applier.applyMembershipAgain(entry) }
    }
}

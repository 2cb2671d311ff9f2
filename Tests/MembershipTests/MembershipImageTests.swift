import EtcdMessages
import Membership
import Primitives
import SimulatedPlatform
import Store
import Testing

/// The members of etcd 3.5 after entries that only its store has applied.
@Suite struct MembershipImageTests {
    private func member(_ id: UInt8, url: UInt8? = nil, isStarted: Bool = true, isLearner: Bool = false)
        -> ClusterMember
    {
        ClusterMember(
            id: MemberID(UInt64(id)), name: [id], peerURLs: [[url ?? id]], clientURLs: isStarted ? [[id]] : [],
            isLearner: isLearner)
    }

    private func image(_ members: [ClusterMember], removed: [UInt64] = []) -> MembershipImage {
        var state = ConfState()
        state.voters = members.filter { !$0.isLearner }.map(\.id.rawValue)
        state.learners = members.filter(\.isLearner).map(\.id.rawValue)
        return MembershipImage(members: members, removed: removed.map { MemberID($0) }, confState: state)
    }

    private func advance(_ earlier: MembershipImage, byStoreWith stored: MembershipImage) throws -> MembershipImage {
        let cluster = try Cluster(store: try Store.open(disk: SimulatedDisk(), path: "/db"))
        cluster.replace(by: stored)
        return cluster.advanced(earlier)
    }

    @Test func currentRecordsContainEveryKindOfChange() throws {
        let earlier = image([member(1), member(2, isLearner: true), member(3)])
        let stored = image([member(1, url: 9), member(2), member(4, isLearner: true)], removed: [3])
        #expect(try advance(earlier, byStoreWith: stored) == stored)
    }

    @Test func outdatedRecordsContributeOnlyNewMembers() throws {
        let earlier = image([member(1, url: 9), member(2, isLearner: true)])
        let added = member(3, isStarted: false, isLearner: true)
        var stored = image([member(1, isStarted: false), member(2, isStarted: false), added])
        stored.members[1].isLearner = true
        // A restore by etcdctl 3.4 leaves the records of the old cluster.
        stored.members.append(member(7))
        #expect(try advance(earlier, byStoreWith: stored) == image([member(1, url: 9), member(2), added]))
    }

    @Test(arguments: [[], [1], [7, 8], [1, 2, 3]] as [[UInt64]])
    func theConfigurationBeforeARestoreIsIgnored(voters: [UInt64]) throws {
        let earlier = image([member(1), member(2)])
        var stored = earlier
        stored.confState.voters = voters
        #expect(try advance(earlier, byStoreWith: stored) == earlier)
    }
}

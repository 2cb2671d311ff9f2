import Apply
import EtcdMessages
import Primitives
import SimulatedPlatform
import Store
import Testing

/// The comparison of a store of etcd 3.5 with an earlier image of its members.
@Suite struct MembershipImageTests {
    private func mayBeNewer(_ change: (inout MembershipImage) -> Void) throws -> Bool {
        var image = MembershipImage(version: .etcd35)
        image.members = [1, 2].map { ClusterMember(id: MemberID(UInt64($0)), peerURLs: [[$0]], clientURLs: [[$0]]) }
        image.confState.voters = [1, 2]
        var stored = image
        change(&stored)
        let cluster = try Cluster(store: try Store.open(disk: SimulatedDisk(), path: "/db"))
        cluster.replace(by: stored)
        return cluster.mayBeNewer(than: image, of: MemberID(1))
    }

    @Test func everyKindOfChangeIsNoticed() throws {
        #expect(try mayBeNewer { $0.confState.voters = [1] })
        #expect(try mayBeNewer { $0.confState.learners = [3] })
        #expect(try mayBeNewer { $0.members[1].peerURLs = [[9]] })
        #expect(try mayBeNewer { $0.members[1].clientURLs = [[9]] })
        #expect(try mayBeNewer { $0.version = .etcd36 })
    }

    @Test func recordsThatCanOnlyBeOlderAreIgnored() throws {
        #expect(try !mayBeNewer { _ in })
        #expect(try !mayBeNewer { $0.members[1].clientURLs = [] })
        #expect(try !mayBeNewer { $0.confState.voters = [7, 8] })
    }
}

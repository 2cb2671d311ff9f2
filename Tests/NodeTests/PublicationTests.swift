import Apply
import EtcdMessages
import Node
import Primitives
import SimulatedPlatform
import Testing

/// Publication of a member's name and client URLs at each start.
@Suite struct PublicationTests {
    private let leader = ClusterMember(id: MemberID(7), name: Bytes(text: "old"), peerURLs: [Bytes(text: "http://a:1")])

    /// A member that joins the cluster of `leader`.
    private func joining() throws -> TestMember {
        var settings = TestMember.settings
        settings.name = "new"
        let own = ClusterMember(id: MemberID(8), name: Bytes(text: "new"), peerURLs: [Bytes(text: "http://b:1")])
        settings.clusterStart = .join(ClusterID(5), [leader, own])
        return try TestMember(settings: settings)
    }

    private func heartbeat(term: UInt64) -> RaftMessage {
        var message = RaftMessage()
        (message.type, message.from, message.to, message.term) = (.heartbeat, leader.id.rawValue, 8, term)
        return message
    }

    /// The leader of the first term has lost its quorum and drops proposals.
    @Test func aMemberPublishesItselfAgainToANewLeader() throws {
        let member = try joining()
        for term in UInt64(2)...4 {
            member.sent = []
            for _ in 1...3 {
                member.node.receive(heartbeat(term: term))
                member.pump()
                member.settle()
            }
            #expect(member.sent.count { $0.type == .prop } == 1, "term \(term)")
        }
    }
}

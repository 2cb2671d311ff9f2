import EtcdMessages
import MVCC
import Node
import Primitives
import Raft
import SimulatedPlatform
import Testing

/// Proposals on followers, and proposals without a leader.
@Suite struct ForwardingTests {
    @Test func aFollowerForwardsProposals() throws {
        let cluster = try TestCluster.ready()
        defer { cluster.close() }
        let follower = try cluster.followers()[0]
        let token = follower.put("a")
        #expect(!follower.hasResponse(token))
        cluster.settle()
        #expect(try #require(follower.reply(to: token)).get().revision == 2)
        #expect(follower.node.state.raft.role == .follower)
    }

    @Test func everyMemberReportsAnUndecodableEntry() throws {
        let cluster = try TestCluster.ready()
        defer { cluster.close() }
        let leader = try cluster.theLeader()
        _ = leader.put("a")
        _ = leader.propose(Proposal(.put, payload: [0xFF]))
        cluster.settle()
        for member in try cluster.followers() + [leader] {
            let skipped = member.events.compactMap { if case .entrySkipped(let index, _) = $0 { index } else { nil } }
            #expect(skipped == [member.node.state.raft.log.appliedIndex])
        }
    }

    @Test func aStartReportsAnUndecodableEntry() throws {
        let first = try TestMember.ready()
        _ = first.propose(Proposal(.put, payload: [0xFF]))
        first.settle()
        let index = first.node.state.raft.log.appliedIndex
        // The next batch records that the entry is committed.
        first.put("a")
        first.settle()
        first.close()
        let member = try TestMember(disk: first.crashed(.keepAll))
        defer { member.close() }
        #expect(member.events.contains(.entrySkipped(index, .malformedEntry("an undecodable request"))))
    }

    @Test func aProposalWaitsForALeader() throws {
        let cluster = try TestCluster.ready()
        defer { cluster.close() }
        let old = try cluster.theLeader().node.memberID
        let survivors = try cluster.followers()
        cluster.crash(old)
        cluster.isolate(survivors[0])
        try cluster.advance(until: "the missing leader is detected") { _ in !survivors[0].node.hasLeader }
        let tokens = (1...5).map { survivors[0].put("key \($0)") }
        cluster.settle()
        #expect(tokens.allSatisfy { !survivors[0].hasResponse($0) })
        cluster.heal()
        _ = try cluster.elect()
        cluster.advance(milliseconds: 100)
        // The proposals keep their order.
        let revisions = try tokens.map { try #require(survivors[0].reply(to: $0)).get().revision }
        #expect(revisions == [2, 3, 4, 5, 6])
    }

    @Test func aProposalWithoutALeaderTimesOut() throws {
        let cluster = try TestCluster.ready()
        defer { cluster.close() }
        let survivor = try cluster.followers()[0]
        for id in cluster.ids where id != survivor.node.memberID { cluster.crash(id) }
        try cluster.advance(until: "the missing leader is detected") { _ in !survivor.node.hasLeader }
        let token = survivor.put("a")
        cluster.advance(milliseconds: 6900)
        #expect(!survivor.hasResponse(token))
        cluster.advance(milliseconds: 200)
        #expect(survivor.reply(to: token) == .failure(EtcdError(.deadlineExceeded, "context deadline exceeded")))
        // A proposal is dropped after its timeout.
        for id in cluster.ids where id != survivor.node.memberID { try cluster.start(id) }
        _ = try cluster.elect()
        cluster.advance(milliseconds: 500)
        #expect(survivor.node.mvcc.currentRevision == 1)
    }

    @Test func proposalsWaitingForALeaderAreLimited() throws {
        let cluster = try TestCluster.ready()
        defer { cluster.close() }
        let survivor = try cluster.followers()[0]
        for id in cluster.ids where id != survivor.node.memberID { cluster.crash(id) }
        try cluster.advance(until: "the missing leader is detected") { _ in !survivor.node.hasLeader }
        for _ in 1...64 { survivor.put("a", Bytes(repeating: 0, count: 1 << 20)) }
        let token = survivor.put("a", Bytes(repeating: 0, count: 1 << 20))
        #expect(survivor.reply(to: token) == .failure(.tooManyRequests))
    }

    @Test func aProposalLostWithItsLeaderReportsTheLeaderFailure() throws {
        let cluster = try TestCluster.ready()
        defer { cluster.close() }
        let old = try cluster.theLeader()
        let follower = try cluster.followers()[0]
        let token = follower.put("a")
        cluster.collect()
        #expect(cluster.messages.contains { $0.type == .prop })
        cluster.crash(old.node.memberID)
        let new = try cluster.elect()
        // The follower knows the new leader if it was elected itself.
        cluster.advance(milliseconds: 8000)
        let reason: EtcdError = new === follower ? .timeoutDueToLeaderFail : .timeout
        #expect(follower.reply(to: token) == .failure(reason))
        #expect(follower.node.measurements.failedProposalCount == 1)
    }

    @Test func aProposalWithoutConnectionToTheLeaderReportsIt() throws {
        let cluster = try TestCluster.ready()
        defer { cluster.close() }
        let follower = try cluster.followers()[0]
        let token = follower.put("a")
        cluster.collect()
        cluster.messages.removeAll { $0.type == .prop }
        cluster.advance(milliseconds: 3000)
        // There is always a leader with heartbeats, but the connection to it was interrupted.
        cluster.cut(follower.node.memberID, from: [try cluster.theLeader().node.memberID])
        cluster.heal()
        cluster.advance(milliseconds: 4500)
        #expect(follower.reply(to: token) == .failure(.timeoutDueToConnectionLost))
    }

    @Test func aLostProposalTimesOut() throws {
        let cluster = try TestCluster.ready()
        defer { cluster.close() }
        let follower = try cluster.followers()[0]
        let token = follower.put("a")
        cluster.collect()
        cluster.messages.removeAll { $0.type == .prop }
        cluster.advance(milliseconds: 7100)
        #expect(follower.reply(to: token) == .failure(.timeout))
    }

    @Test func aLeaderWithoutAQuorumReportsIt() throws {
        let cluster = try TestCluster.ready()
        defer { cluster.close() }
        let leader = try cluster.theLeader()
        cluster.advance(milliseconds: 3000)
        // The quorum was disconnected for a moment.
        cluster.stalledLogs = Set(cluster.ids)
        let token = leader.put("a")
        for follower in try cluster.followers() {
            leader.node.peers.disconnected(follower.node.memberID)
            leader.node.peers.connected(follower.node.memberID)
        }
        cluster.advance(milliseconds: 10)
        cluster.stalledLogs = Set(try cluster.followers().map(\.node.memberID))
        for follower in try cluster.followers() {
            leader.node.peers.disconnected(follower.node.memberID)
            leader.node.peers.connected(follower.node.memberID)
        }
        cluster.advance(milliseconds: 7100)
        #expect(leader.node.state.raft.role == .leader)
        #expect(leader.reply(to: token) == .failure(.timeoutDueToConnectionLost))
    }

    @Test func proposalsAreDroppedDuringALeadershipTransfer() throws {
        let cluster = try TestCluster.ready()
        defer { cluster.close() }
        let leader = try cluster.theLeader()
        let target = try cluster.followers()[0]
        // The target's log is behind, so the transfer takes some time.
        cluster.stalledLogs = [target.node.memberID]
        leader.put("a")
        cluster.settle()
        leader.node.leadership.move(to: target.node.memberID, leader.token())
        let token = leader.put("b")
        #expect(leader.reply(to: token) == .failure(EtcdError(.unknown, "raft proposal dropped")))
        cluster.stalledLogs = []
        try cluster.advance(until: "leadership is transferred") { $0.leader === target }
        let after = target.put("c")
        cluster.settle()
        #expect(target.hasResponse(after))
    }

    @Test func aMembershipChangeIsDroppedDuringALeadershipTransfer() throws {
        let cluster = try TestCluster.ready()
        defer { cluster.close() }
        cluster.advance(milliseconds: 6000)
        let (leader, target) = (try cluster.theLeader(), try cluster.followers()[0].node.memberID)
        cluster.stalledLogs = [target]
        leader.put("a")
        cluster.settle()
        leader.node.leadership.move(to: target, leader.token())
        let token = leader.token()
        leader.node.members.add(peerURLs: [Bytes(text: "http://127.0.0.1:1")], isLearner: true, token)
        leader.pump()
        #expect(leader.reply(to: token) == .failure(.proposalDropped))
    }

    @Test func aReadOfUsersTimesOutWithoutAConnectionToTheLeader() throws {
        var settings = TestCluster.settings
        settings.requestTimeoutNanoseconds = 300_000_000
        let cluster = try TestCluster.ready(settings: settings)
        defer { cluster.close() }
        cluster.advance(milliseconds: 3000)
        let follower = try cluster.followers()[0]
        cluster.isolate(follower)
        let token = follower.token()
        follower.node.users.read(.authStatus, token)
        cluster.advance(milliseconds: 500)
        #expect(follower.reply(to: token) == .failure(.timeoutDueToConnectionLost))
    }
}

import EtcdMessages
import MVCC
import Node
import Primitives
import Raft
import SimulatedPlatform
import Testing

/// Linearizable reads on all members of a cluster.
@Suite struct ClusterReadTests {
    @Test func readsOnAllMembersReturnAcknowledgedWrites() throws {
        let cluster = try TestCluster.ready()
        defer { cluster.close() }
        for number in 1...5 {
            let writer = cluster.up[number % 3]
            let token = writer.put("a", Bytes(text: "\(number)"))
            cluster.settle()
            #expect(writer.hasResponse(token))
            let reads = cluster.up.map { ($0, $0.range("a")) }
            cluster.settle()
            for (member, read) in reads {
                #expect(try member.rangeResponse(to: read).kvs.map(\.value) == [Bytes(text: "\(number)")])
            }
        }
    }

    /// A follower responds only after it has applied all earlier writes. It does not respond while it is isolated.
    @Test func aReadWaitsForEntriesCommittedBeforeIt() throws {
        let cluster = try TestCluster.ready()
        defer { cluster.close() }
        let (leader, follower) = (try cluster.theLeader(), try cluster.followers()[0])
        cluster.isolate(follower)
        let write = leader.put("a")
        cluster.settle()
        #expect(leader.hasResponse(write))
        let read = follower.range("a")
        let serializable = follower.range("a", serializable: true)
        cluster.settle()
        #expect(!follower.hasResponse(read))
        #expect(try follower.rangeResponse(to: serializable).count == 0, "a serializable read may be outdated")
        cluster.heal()
        cluster.advance(milliseconds: 700)
        #expect(try follower.rangeResponse(to: read).count == 1)
    }

    @Test func cancelledReadsAreDropped() throws {
        let cluster = try TestCluster.ready()
        defer { cluster.close() }
        let follower = try cluster.followers()[0]
        // The first read requests a read index, and the others wait for the next one.
        let reads = (0..<3).map { _ in follower.range("a") }
        for read in reads.prefix(2) { follower.node.cancel(read) }
        follower.pump()
        cluster.settle()
        #expect(reads.map(follower.hasResponse) == [false, false, true])
    }

    @Test func manyReadsWithOneReadIndexStartInSeveralRounds() throws {
        let cluster = try TestCluster.ready()
        defer { cluster.close() }
        let follower = try cluster.followers()[0]
        let reads = (0..<1000).map { _ in follower.range("a") }
        cluster.settle()
        var count = reads.count(where: follower.hasResponse)
        #expect(count < reads.count)
        while count < reads.count {
            try #require(follower.node.nanosecondsToNextWork(max: 1) == 0)
            follower.pump()
            let previous = exchange(&count, with: reads.count(where: follower.hasResponse))
            try #require((1...128).contains(count - previous))
        }
    }

    @Test func aLostReadIndexRequestIsRetried() throws {
        let cluster = try TestCluster.ready()
        defer { cluster.close() }
        let follower = try cluster.followers()[0]
        let read = follower.range("a")
        cluster.collect()
        #expect(cluster.messages.contains { $0.type == .readIndex })
        cluster.messages.removeAll { $0.type == .readIndex }
        cluster.advance(milliseconds: 400)
        #expect(!follower.hasResponse(read))
        cluster.advance(milliseconds: 200)
        #expect(try follower.rangeResponse(to: read).count == 0)
    }

    @Test func pendingReadsShareAReadIndexRequest() throws {
        let cluster = try TestCluster.ready()
        defer { cluster.close() }
        let follower = try cluster.followers()[0]
        var readIndexRequests = 0
        cluster.onSend = { if $0.type == .readIndex { readIndexRequests += 1 } }
        let reads = (1...20).map { follower.range("key \($0)") }
        cluster.settle()
        cluster.onSend = nil
        #expect(reads.allSatisfy { follower.hasResponse($0) })
        #expect(readIndexRequests == 2, "one for the first read and one for all later reads")
    }

    @Test func readContextsAreUnique() throws {
        let cluster = try TestCluster.ready()
        defer { cluster.close() }
        var contexts: [Bytes] = []
        cluster.onSend = { message in
            if message.type == .readIndex { contexts += message.entries.map { $0.data ?? [] } }
        }
        for _ in 1...3 {
            for follower in try cluster.followers() {
                _ = follower.range("a")
                cluster.settle()
            }
            let id = try cluster.followers()[0].node.memberID
            cluster.crash(id)
            try cluster.start(id)
            cluster.advance(milliseconds: 1000)
        }
        cluster.onSend = nil
        #expect(contexts.count >= 6 && Set(contexts).count == contexts.count)
        #expect(contexts.allSatisfy { $0.count == 8 })
    }

    /// An old leader that does not know the new one must not respond.
    @Test func anIsolatedLeaderServesNoReads() throws {
        let cluster = try TestCluster.ready()
        defer { cluster.close() }
        let old = try cluster.theLeader()
        cluster.isolate(old)
        try cluster.advance(until: "another member leads") { cluster in cluster.leader.map { $0 !== old } ?? false }
        let new = try cluster.theLeader()
        new.put("a")
        cluster.settle()
        let read = old.range("a")
        cluster.advance(milliseconds: 1000)
        #expect(!old.hasResponse(read))
        cluster.advance(milliseconds: 6500)
        #expect(old.reply(to: read) == .failure(.timeout))
    }

    @Test func pendingReadsFailWhenTheLeaderChanges() throws {
        let cluster = try TestCluster.ready()
        defer { cluster.close() }
        let old = try cluster.theLeader()
        let follower = try cluster.followers()[0]
        cluster.crash(old.node.memberID)
        let read = follower.range("a")
        _ = try cluster.elect()
        #expect(follower.reply(to: read) == .failure(.leaderChanged))
        // A read that arrives without a leader waits for the new one.
        let again = follower.range("a")
        cluster.advance(milliseconds: 100)
        #expect(try follower.rangeResponse(to: again).count == 0)
    }

    @Test func withoutALeaderAReadTimesOut() throws {
        let cluster = try TestCluster.ready()
        defer { cluster.close() }
        let survivor = try cluster.followers()[0]
        for id in cluster.ids where id != survivor.node.memberID { cluster.crash(id) }
        try cluster.advance(until: "the missing leader is detected") { _ in !survivor.node.hasLeader }
        let read = survivor.range("a")
        cluster.advance(milliseconds: 6900)
        #expect(!survivor.hasResponse(read))
        cluster.advance(milliseconds: 200)
        #expect(survivor.reply(to: read) == .failure(.timeout))
        #expect(survivor.node.measurements.failedReadIndexCount == 1)
    }

    private func authStatus(_ member: TestMember) -> RequestToken {
        let token = member.token()
        member.node.users.read(.authStatus, token)
        member.pump()
        return token
    }

    /// etcd proposes this request through the log, so its clients get the errors of a proposal.
    @Test func authStatusWithoutALeaderFailsLikeAProposal() throws {
        let cluster = try TestCluster.ready()
        defer { cluster.close() }
        let survivor = try cluster.followers()[0]
        for id in cluster.ids where id != survivor.node.memberID { cluster.crash(id) }
        try cluster.advance(until: "the missing leader is detected") { _ in !survivor.node.hasLeader }
        let status = authStatus(survivor)
        cluster.advance(milliseconds: 6900)
        #expect(!survivor.hasResponse(status))
        cluster.advance(milliseconds: 200)
        #expect(survivor.reply(to: status) == .failure(.contextDeadlineExceeded))
    }

    @Test func authStatusSurvivesALeaderChange() throws {
        let cluster = try TestCluster.ready()
        defer { cluster.close() }
        let follower = try cluster.followers()[0]
        cluster.crash(try cluster.theLeader().node.memberID)
        let status = authStatus(follower)
        _ = try cluster.elect()
        cluster.advance(milliseconds: 100)
        #expect(try follower.reply(to: status)?.get() != nil)
    }
}

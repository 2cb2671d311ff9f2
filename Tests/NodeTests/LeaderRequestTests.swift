import EtcdMessages
import Node
import Primitives
import Testing

/// Many requests that a follower forwards to its leader at the same time.
@Suite struct LeaderRequestTests {
    /// Starts renewals, which only reach the leader if the test passes them on.
    private func renew(count: Int, at follower: TestMember) -> [RequestToken] {
        let tokens = (0..<count).map { _ in follower.token() }
        for token in tokens { follower.node.leases.keepAlive(LeaseID(7), token) }
        follower.pump()
        return tokens
    }

    @Test func onlySomeAreSentAtATime() throws {
        let cluster = try TestCluster.ready()
        defer { cluster.close() }
        let follower = try cluster.followers()[0]
        let tokens = renew(count: 1000, at: follower)
        #expect(follower.requests.count == PeerRequest.maxForwardedCount)
        cluster.settle()
        #expect(tokens.allSatisfy { (try? follower.reply(to: $0)?.get()) != nil })
    }

    /// Returns whether a renewal is among the first 16 requests that are sent after the window has been full.
    private func nextRenewalOvertakes(at follower: TestMember) -> Bool {
        follower.node.leases.keepAlive(LeaseID(8), follower.token())
        return renewalCount(of: 8, amongNext: 16, at: follower) == 1
    }

    /// Completes some attempts, and returns how many of their successors renew a lease.
    private func renewalCount(of id: Int64, amongNext count: Int, at follower: TestMember) -> Int {
        for request in exchange(&follower.requests, with: []).prefix(count) {
            follower.node.peerRequests.completed(request.number, .failure(.rejected(status: 404, text: "")))
        }
        follower.pump()
        return follower.requests.count { if case .renewLease(LeaseID(id)) = $0.kind { true } else { false } }
    }

    @Test func clientsTakeTurns() throws {
        let cluster = try TestCluster.ready()
        defer { cluster.close() }
        let follower = try cluster.followers()[0]
        _ = renew(count: 2000, at: follower)
        follower.node.nameClients { _ in "modest" }
        #expect(nextRenewalOvertakes(at: follower))
    }

    @Test func theOldestRequestsHaveMostAttempts() throws {
        let cluster = try TestCluster.ready()
        defer { cluster.close() }
        let follower = try cluster.followers()[0]
        _ = renew(count: PeerRequest.maxForwardedCount, at: follower)
        for _ in 0..<100 { follower.node.leases.keepAlive(LeaseID(8), follower.token()) }
        follower.node.nameClients { "client \($0.rawValue)" }
        _ = renew(count: 1000, at: follower)
        #expect(renewalCount(of: 8, amongNext: 100, at: follower) >= 87)
    }

    @Test func aRenewalOvertakesTheOtherRequestsOfItsClient() throws {
        let cluster = try TestCluster.ready()
        defer { cluster.close() }
        let follower = try cluster.followers()[0]
        for _ in 0..<2000 { follower.node.leases.timeToLive(LeaseTimeToLiveRequest(), follower.token()) }
        follower.pump()
        #expect(nextRenewalOvertakes(at: follower))
    }

    @Test func manyFollowersShareTheConnectionsOfTheLeader() throws {
        let cluster = try TestCluster.ready(count: 7)
        defer { cluster.close() }
        let follower = try cluster.followers()[0]
        _ = renew(count: 1000, at: follower)
        #expect(follower.requests.count == 512)
    }

    @Test func waitingRequestsTimeOutBehindSlowAttempts() throws {
        let cluster = try TestCluster.ready()
        defer { cluster.close() }
        let follower = try cluster.followers()[0]
        let tokens = renew(count: 1000, at: follower)
        follower.requests = []
        follower.advance(milliseconds: 400)
        #expect(follower.requests.isEmpty)
        cluster.advance(milliseconds: 7100)
        // The loss probes of six seconds have reached the leader, which does not know the lease.
        let served = tokens.filter { follower.reply(to: $0) != .failure(.timeout) }
        #expect(served == Array(tokens.dropFirst(PeerRequest.maxForwardedCount).prefix(60)))
    }

    @Test func attemptsAtAFormerLeaderDelayNoOthers() throws {
        let cluster = try TestCluster.ready()
        defer { cluster.close() }
        let (leader, follower, successor) = (
            try cluster.theLeader(), try cluster.followers()[0], try cluster.followers()[1]
        )
        _ = renew(count: PeerRequest.maxForwardedCount, at: follower)
        follower.requests = []
        let next = renew(count: 1, at: follower)[0]
        #expect(follower.requests.isEmpty)
        leader.node.leadership.move(to: successor.node.memberID, leader.token())
        leader.pump()
        cluster.settle()
        #expect(try follower.reply(to: next)?.get() != nil)
    }

    @Test func lostAttemptsAreRepeatedOnceALossProbeSucceeds() throws {
        let cluster = try TestCluster.ready()
        defer { cluster.close() }
        let follower = try cluster.followers()[0]
        let tokens = renew(count: 1000, at: follower)
        let lost = exchange(&follower.requests, with: []).map(\.number)
        cluster.advance(milliseconds: 900)
        #expect(!tokens.contains(where: follower.hasResponse))
        follower.advance(milliseconds: 100)
        try #require(follower.requests.count == 1 && follower.cancelledRequests.isEmpty)
        let probe = follower.requests.removeLast()
        follower.node.peerRequests.completed(probe.number, .success(.leaseRenewed(ttlSeconds: 5)))
        cluster.advance(milliseconds: 200)
        #expect(follower.cancelledRequests == lost)
        #expect(tokens.allSatisfy { (try? follower.reply(to: $0)?.get()) != nil })
    }

    @Test func abandonedAttemptsEndAfterASecond() throws {
        let cluster = try TestCluster.ready()
        defer { cluster.close() }
        let follower = try cluster.followers()[0]
        let tokens = renew(count: 4, at: follower)
        let numbers = exchange(&follower.requests, with: []).map(\.number)
        for token in tokens.dropLast() { follower.node.cancel(token) }
        cluster.advance(milliseconds: 900)
        #expect(follower.cancelledRequests.isEmpty)
        cluster.advance(milliseconds: 200)
        #expect(follower.cancelledRequests == numbers.dropLast())
    }

    @Test func cancelledRequestsAreNeitherSentNorRepeated() throws {
        let cluster = try TestCluster.ready()
        defer { cluster.close() }
        let follower = try cluster.followers()[0]
        let tokens = renew(count: 1000, at: follower)
        for token in tokens.dropLast() { follower.node.cancel(token) }
        for request in exchange(&follower.requests, with: []) {
            follower.node.peerRequests.completed(request.number, .failure(.unreachable("connection refused")))
        }
        follower.advance(milliseconds: 100)
        #expect(follower.requests.count == 1)
        cluster.advance(milliseconds: 8000)
        #expect(tokens.filter(follower.hasResponse) == [tokens[999]])
    }
}

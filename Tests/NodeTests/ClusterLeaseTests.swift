import Apply
import EtcdMessages
import Node
import Primitives
import Raft
import SimulatedPlatform
import Testing

extension TestCluster {
    func grant(_ id: Int64, ttl: Int64, at member: TestMember) throws {
        var request = LeaseGrantRequest()
        request.id = id
        request.ttl = ttl
        let token = member.propose(Proposal(.leaseGrant, request))
        settle()
        _ = try #require(member.reply(to: token)).get()
    }

    /// Renews a lease. Returns its new TTL in seconds.
    @discardableResult
    func keepAlive(_ id: Int64, at member: TestMember) throws -> Int64 {
        let token = member.token()
        member.node.leases.keepAlive(LeaseID(id), token)
        member.pump()
        settle()
        return try LeaseKeepAliveResponse(decoding: #require(member.reply(to: token)).get().body).ttl
    }

    func timeToLive(_ id: Int64, keys: Bool = false, at member: TestMember) throws -> LeaseTimeToLiveResponse {
        var request = LeaseTimeToLiveRequest()
        request.id = id
        request.keys = keys
        let token = member.token()
        member.node.leases.timeToLive(request, token)
        member.pump()
        settle()
        return try LeaseTimeToLiveResponse(decoding: #require(member.reply(to: token)).get().body)
    }
}

/// Leases in a cluster: the leader tracks their time, and other members forward requests to it.
@Suite struct ClusterLeaseTests {
    @Test func everyMemberForwardsRenewalsToTheLeader() throws {
        let cluster = try TestCluster.ready()
        defer { cluster.close() }
        let leader = try cluster.theLeader()
        try cluster.grant(7, ttl: 5, at: try cluster.followers()[0])
        for _ in 1...4 {
            cluster.advance(milliseconds: 3000)
            for member in cluster.up { #expect(try cluster.keepAlive(7, at: member) == 5) }
        }
        #expect(leader.node.leases.counters.renewedCount >= 12)
        for member in cluster.up { #expect(try cluster.keepAlive(8, at: member) == 0) }
        // Without renewals, the lease expires.
        cluster.advance(milliseconds: 6500)
        #expect(cluster.up.allSatisfy { $0.node.applier.leases.leaseIDs.isEmpty })
    }

    @Test(arguments: [0, 1000])
    func everyMemberReturnsTheLeadersTimeToLive(maxForwardedKeyByteCount: Int) throws {
        var settings = TestCluster.settings
        settings.maxForwardedKeyByteCount = maxForwardedKeyByteCount
        let cluster = try TestCluster.ready(settings: settings)
        defer { cluster.close() }
        let follower = try cluster.followers()[0]
        try cluster.grant(7, ttl: 60, at: follower)
        follower.put("leased", lease: 7)
        cluster.advance(milliseconds: 10_500)
        for member in cluster.up {
            let response = try cluster.timeToLive(7, keys: true, at: member)
            #expect(response.ttl == 49 && response.grantedTTL == 60 && response.keys == [Bytes(text: "leased")])
            let missing = try cluster.timeToLive(8, at: member)
            #expect(missing.id == 8 && missing.ttl == -1 && missing.grantedTTL == 0)
        }
    }

    @Test func aNewLeaderRestartsTheTimeToLive() throws {
        let cluster = try TestCluster.ready()
        defer { cluster.close() }
        let old = try cluster.theLeader()
        try cluster.grant(7, ttl: 5, at: old)
        cluster.advance(milliseconds: 4000)
        cluster.crash(old.node.memberID)
        let new = try cluster.elect()
        cluster.advance(milliseconds: 4000)
        // On the old leader, only one second was left. The new leader starts with the full TTL.
        #expect(new.node.applier.leases.leaseIDs == [LeaseID(7)])
        cluster.advance(milliseconds: 3500)
        #expect(new.node.applier.leases.leaseIDs.isEmpty)
        #expect(cluster.up.allSatisfy { $0.node.applier.leases.leaseIDs.isEmpty })
    }

    @Test func aRenewalWaitsForALeader() throws {
        let cluster = try TestCluster.ready()
        defer { cluster.close() }
        let old = try cluster.theLeader()
        try cluster.grant(7, ttl: 30, at: old)
        let follower = try cluster.followers()[0]
        cluster.crash(old.node.memberID)
        let token = follower.token()
        follower.node.leases.keepAlive(LeaseID(7), token)
        follower.pump()
        cluster.settle()
        #expect(!follower.hasResponse(token))
        _ = try cluster.elect()
        cluster.advance(milliseconds: 1500)
        let reply = try #require(follower.reply(to: token)).get()
        #expect(try LeaseKeepAliveResponse(decoding: reply.body).ttl == 30)
    }

    @Test func aRenewalWithoutALeaderTimesOut() throws {
        let cluster = try TestCluster.ready()
        defer { cluster.close() }
        let survivor = try cluster.followers()[0]
        try cluster.grant(7, ttl: 30, at: survivor)
        for id in cluster.ids where id != survivor.node.memberID { cluster.crash(id) }
        try cluster.advance(until: "the missing leader is detected") { _ in !survivor.node.hasLeader }
        let renewal = survivor.token()
        survivor.node.leases.keepAlive(LeaseID(7), renewal)
        let peerRequest = survivor.token()
        survivor.node.leases.timeToLive(LeaseTimeToLiveRequest(), peerRequest)
        cluster.advance(milliseconds: 6900)
        #expect(!survivor.hasResponse(renewal) && !survivor.hasResponse(peerRequest))
        cluster.advance(milliseconds: 200)
        #expect(survivor.reply(to: renewal) == .failure(.noLeader))
        #expect(survivor.reply(to: peerRequest) == .failure(.noLeader))
    }

    @Test func aRenewalOnADeposedLeaderIsForwardedToTheNextOne() throws {
        let cluster = try TestCluster.ready()
        defer { cluster.close() }
        let old = try cluster.theLeader()
        try cluster.grant(7, ttl: 30, at: old)
        cluster.isolate(old)
        let token = old.token()
        old.node.leases.keepAlive(LeaseID(7), token)
        old.pump()
        try cluster.advance(until: "another member leads") { cluster in cluster.leader.map { $0 !== old } ?? false }
        #expect(!old.hasResponse(token), "its leadership is not confirmed")
        cluster.heal()
        cluster.advance(milliseconds: 1500)
        let reply = try #require(old.reply(to: token)).get()
        #expect(try LeaseKeepAliveResponse(decoding: reply.body).ttl == 30)
    }

    /// Starts a renewal of the lease 7 without passing on messages. Returns whether it has a response.
    private func renewsAlone(_ leader: TestMember) -> Bool { leader.hasResponse(startRenewals(1, at: leader)[0]) }

    /// With a distant quorum, a follower's sequential renewals would otherwise be too slow.
    @Test func frequentRenewalsDoNotWaitForAQuorum() throws {
        let cluster = try TestCluster.ready()
        defer { cluster.close() }
        let leader = try cluster.theLeader()
        try cluster.grant(7, ttl: 30, at: leader)
        #expect(!renewsAlone(leader))
        cluster.settle()
        for _ in 0..<5 {
            cluster.advance(milliseconds: 700)
            #expect(renewsAlone(leader))
        }
        cluster.advance(milliseconds: 800)
        #expect(!renewsAlone(leader))
    }

    /// Starts renewals of the lease 7 without passing on messages.
    private func startRenewals(_ count: Int, at leader: TestMember) -> [RequestToken] {
        (0..<count).map { _ in
            let token = leader.token()
            leader.node.leases.keepAlive(LeaseID(7), token)
            leader.pump()
            return token
        }
    }

    /// Delivers the messages that have been sent, and their responses.
    private func completeRoundTrip(_ cluster: TestCluster) {
        for _ in 0..<2 {
            cluster.collect()
            for _ in cluster.messages { cluster.deliver() }
        }
    }

    /// At a distant quorum, a second read index would make the confirmation too old for the next burst, too.
    @Test(arguments: [3, 1100]) func aBurstOfRenewalsWaitsForOneRoundTrip(count: Int) throws {
        let cluster = try TestCluster.ready()
        defer { cluster.close() }
        let leader = try cluster.theLeader()
        try cluster.grant(7, ttl: 30, at: leader)
        let tokens = startRenewals(count, at: leader)
        leader.node.cancel(tokens[1])
        completeRoundTrip(cluster)
        #expect(tokens.count(where: leader.hasResponse) == min(count, 1024) - 1, "the work of a round is limited")
        cluster.settle()
        #expect(tokens.filter { !leader.hasResponse($0) } == [tokens[1]])
    }

    /// The first read index has been requested too long before the second renewal.
    @Test func atASlowQuorumALateRenewalNeedsItsOwnReadIndex() throws {
        let cluster = try TestCluster.ready()
        defer { cluster.close() }
        let leader = try cluster.theLeader()
        try cluster.grant(7, ttl: 30, at: leader)
        var tokens = startRenewals(1, at: leader)
        leader.advance(milliseconds: 800)
        tokens += startRenewals(1, at: leader)
        completeRoundTrip(cluster)
        #expect(tokens.map(leader.hasResponse) == [true, false])
        leader.advance(milliseconds: 800)
        completeRoundTrip(cluster)
        for token in tokens {
            #expect(try LeaseKeepAliveResponse(decoding: #require(leader.reply(to: token)).get().body).ttl == 30)
        }
    }

    /// The shell handles the calls of a round before it reads the clock.
    @Test func aRenewalAfterAPauseWaitsForAQuorum() throws {
        let cluster = try TestCluster.ready()
        defer { cluster.close() }
        let leader = try cluster.theLeader()
        try cluster.grant(7, ttl: 30, at: leader)
        try cluster.keepAlive(7, at: leader)
        let token = leader.token()
        leader.node.leases.keepAlive(LeaseID(7), token)
        leader.advance(milliseconds: 800)
        #expect(!leader.hasResponse(token))
    }

    @Test func aLeaseOutlastsTheWaitOfItsRenewalForAQuorum() throws {
        let cluster = try TestCluster.ready()
        defer { cluster.close() }
        let leader = try cluster.theLeader()
        try cluster.grant(7, ttl: 3, at: leader)
        cluster.advance(milliseconds: 2800)
        cluster.isolate(leader)
        let token = leader.token()
        leader.node.leases.keepAlive(LeaseID(7), token)
        cluster.advance(milliseconds: 700)
        cluster.heal()
        cluster.advance(milliseconds: 600)
        #expect(try LeaseKeepAliveResponse(decoding: #require(leader.reply(to: token)).get().body).ttl == 3)
    }

    @Test func aRecentConfirmationDoesNotOverrideAWaitingRevocation() throws {
        let cluster = try TestCluster.ready()
        defer { cluster.close() }
        let leader = try cluster.theLeader()
        try cluster.grant(7, ttl: 30, at: leader)
        try cluster.keepAlive(7, at: leader)
        var request = LeaseRevokeRequest()
        request.id = 7
        _ = leader.propose(Proposal(.leaseRevoke, request))
        #expect(!renewsAlone(leader))
    }

    @Test func aForwardedRenewalIsNotForwardedAgain() throws {
        let cluster = try TestCluster.ready()
        defer { cluster.close() }
        let (leader, follower) = (try cluster.theLeader(), try cluster.followers()[0])
        try cluster.grant(7, ttl: 30, at: leader)
        var (known, unknown) = (LeaseTimeToLiveRequest(), LeaseTimeToLiveRequest())
        (known.id, unknown.id) = (7, 8)
        let tokens = [follower.token(), follower.token()]
        follower.node.leases.keepAliveForPeer(LeaseID(8), tokens[0])
        follower.node.leases.timeToLiveForPeer(known, tokens[1])
        follower.pump()
        for token in tokens { #expect(follower.reply(to: token) == .failure(.notPrimary)) }
        let missing = [leader.token(), leader.token()]
        leader.node.leases.keepAliveForPeer(LeaseID(8), missing[0])
        leader.node.leases.timeToLiveForPeer(unknown, missing[1])
        leader.pump()
        cluster.settle()
        for token in missing { #expect(leader.reply(to: token) == .failure(.leaseNotFound)) }
    }

    /// A follower can report a missing lease itself, but only after a read index from the leader.
    @Test func aFollowerReportsAMissingLeaseAfterAReadIndex() throws {
        let cluster = try TestCluster.ready()
        defer { cluster.close() }
        let follower = try cluster.followers()[0]
        var request = LeaseTimeToLiveRequest()
        request.id = 8
        let (first, second) = (follower.token(), follower.token())
        follower.node.leases.timeToLiveForPeer(request, first)
        follower.pump()
        #expect(!follower.hasResponse(first))
        cluster.settle()
        #expect(follower.reply(to: first) == .failure(.leaseNotFound))
        cluster.isolate(follower)
        try cluster.grant(8, ttl: 30, at: try cluster.theLeader())
        follower.node.leases.timeToLiveForPeer(request, second)
        follower.pump()
        #expect(!follower.hasResponse(second), "only the leader knows the lease")
        cluster.heal()
        try cluster.advance(until: "there is a response") { _ in follower.hasResponse(second) }
        #expect(follower.reply(to: second) == .failure(.leaderChanged))
    }

    @Test func theNextLeaderRevokesExpiredLeases() throws {
        let cluster = try TestCluster.ready()
        defer { cluster.close() }
        let old = try cluster.theLeader()
        try cluster.grant(7, ttl: 2, at: old)
        cluster.isolate(old)
        try cluster.advance(until: "another member leads") { cluster in cluster.leader.map { $0 !== old } ?? false }
        cluster.advance(milliseconds: 6000)
        #expect(try cluster.theLeader().node.applier.leases.leaseIDs.isEmpty)
        cluster.heal()
        cluster.advance(milliseconds: 8000)
        #expect(old.node.applier.leases.leaseIDs.isEmpty)
        #expect(old.node.proposals.pendingCount == 0, "a lost revocation is not pending")
    }
}

import Apply
import EtcdMessages
import MVCC
import Node
import Primitives
import Raft
import SimulatedPlatform
import Testing

/// Leases in a whole member with a simulated clock.
@Suite struct LeaseTests {
    private static let second: UInt64 = 1000

    private func grant(_ member: TestMember, _ id: Int64, ttl: Int64) throws {
        var request = LeaseGrantRequest()
        request.id = id
        request.ttl = ttl
        let token = member.propose(Proposal(.leaseGrant, request))
        member.settle()
        _ = try #require(member.reply(to: token)).get()
    }

    private func keepAlive(_ member: TestMember, _ id: Int64) -> RequestToken {
        let token = member.token()
        member.node.leases.keepAlive(LeaseID(id), token)
        member.pump()
        return token
    }

    private func ttl(of token: RequestToken, _ member: TestMember) throws -> Int64 {
        try LeaseKeepAliveResponse(decoding: #require(try member.reply(to: token)?.get()).body).ttl
    }

    private func timeToLive(_ member: TestMember, _ id: Int64, keys: Bool = false) throws -> LeaseTimeToLiveResponse {
        var request = LeaseTimeToLiveRequest()
        request.id = id
        request.keys = keys
        let token = member.token()
        member.node.leases.timeToLive(request, token)
        member.pump()
        return try LeaseTimeToLiveResponse(decoding: #require(try member.reply(to: token)?.get()).body)
    }

    private func count(_ key: String, _ member: TestMember) throws -> Int64 {
        try member.rangeResponse(to: member.range(key)).count
    }

    private func exists(_ member: TestMember, _ id: Int64) -> Bool { member.node.applier.leases.exists(LeaseID(id)) }

    private var checkpointing: NodeSettings {
        var settings = TestMember.settings
        settings.checkpointsLeases = true
        return settings
    }

    // MARK: Expiry

    @Test func anExpiredLeaseIsRevokedWithItsKeys() throws {
        let member = try TestMember.ready()
        defer { member.close() }
        try grant(member, 7, ttl: 60)
        for key in ["a", "b", "c"] { member.put(key, lease: 7) }
        member.put("free")
        member.settle()
        let revision = member.node.mvcc.currentRevision
        member.advance(milliseconds: 60 * Self.second - 1)
        #expect(member.logJobs.isEmpty && exists(member, 7))
        #expect(member.node.nanosecondsToNextWork(max: 10_000_000_000) <= 1_000_000)
        member.advance(milliseconds: 1)
        #expect(member.logJobs.count == 1)
        member.settle()
        #expect(!exists(member, 7))
        #expect(member.node.mvcc.currentRevision == revision + 1, "all keys are deleted at one revision")
        #expect(try count("a", member) + count("b", member) + count("c", member) == 0)
        #expect(try count("free", member) == 1)
        let counters = member.node.leases.counters
        #expect(counters.grantedCount == 1 && counters.revokedCount == 1 && counters.expiredCount == 1)
        #expect(counters.ttlBuckets[6] == 1 && counters.ttlSecondsSum == 60)
    }

    @Test func aKeyMovedToAnotherLeaseIsKept() throws {
        let member = try TestMember.ready()
        defer { member.close() }
        try grant(member, 1, ttl: 5)
        try grant(member, 2, ttl: 50)
        member.put("moved", lease: 1)
        member.put("moved", lease: 2)
        member.put("freed", lease: 1)
        member.put("freed")
        member.settle()
        let revision = member.node.mvcc.currentRevision
        member.advance(milliseconds: 5 * Self.second)
        member.settle()
        #expect(!exists(member, 1) && exists(member, 2))
        #expect(
            member.node.mvcc.currentRevision == revision, "revoking a lease without keys does not change the revision")
        #expect(try count("moved", member) == 1 && count("freed", member) == 1)
    }

    /// The alarm prevents the revocation until it is disarmed. Renewals of the expired lease must time out like other
    /// requests.
    @Test(arguments: [false, true]) func renewalsOfAnExpiredLeaseTimeOut(isPeer: Bool) throws {
        let member = try TestMember.ready()
        defer { member.close() }
        try grant(member, 7, ttl: 5)
        var alarm = AlarmRequest()
        alarm.action = .activate
        alarm.alarm = .corrupt
        alarm.memberID = 9
        _ = member.propose(Proposal(.alarm, alarm))
        member.settle()
        member.advance(milliseconds: 5 * Self.second)
        member.settle()
        #expect(exists(member, 7))
        let token = member.token()
        if isPeer {
            member.node.leases.keepAliveForPeer(LeaseID(7), token)
        } else {
            member.node.leases.keepAlive(LeaseID(7), token)
        }
        member.pump()
        for _ in 1...13 {
            member.advance(milliseconds: 500)
            member.settle()
        }
        #expect(!member.hasResponse(token))
        for _ in 1...2 {
            member.advance(milliseconds: 500)
            member.settle()
        }
        #expect(member.reply(to: token) == .failure(.timeout))
        #expect(exists(member, 7))
    }

    @Test func renewalsKeepALeaseAlive() throws {
        let member = try TestMember.ready()
        defer { member.close() }
        try grant(member, 7, ttl: 10)
        for _ in 1...20 {
            member.advance(milliseconds: 9 * Self.second)
            #expect(try ttl(of: keepAlive(member, 7), member) == 10)
        }
        #expect(member.node.leases.counters.renewedCount == 20)
        member.advance(milliseconds: 10 * Self.second - 1)
        member.settle()
        #expect(exists(member, 7))
        member.advance(milliseconds: 1)
        member.settle()
        #expect(!exists(member, 7))
        #expect(try ttl(of: keepAlive(member, 7), member) == 0)
        #expect(try timeToLive(member, 7).ttl == -1)
    }

    @Test func revocationsAreLimitedPerRound() throws {
        let member = try TestMember.ready()
        defer { member.close() }
        for id in 1...700 as ClosedRange<Int64> {
            member.node.proposals.propose(grantProposal(id, ttl: 5), member.token())
        }
        member.pump()
        member.settle()
        #expect(member.node.applier.leases.leaseCount == 700)
        member.advance(milliseconds: 6 * Self.second)
        var batches: [Int] = []
        while case .batch(let batch)? = member.logJobs.first {
            batches.append(batch.entries.count)
            member.runLog()
        }
        #expect(batches.max() == 16 && batches.reduce(0, +) == 500)
        #expect(member.node.applier.leases.leaseCount == 200)
        #expect(member.node.nanosecondsToNextWork(max: 10_000_000_000) <= 500_000_000)
        member.advance(milliseconds: 499)
        #expect(member.logJobs.isEmpty)
        member.advance(milliseconds: 1)
        member.settle()
        #expect(member.node.applier.leases.leaseCount == 0)
        #expect(member.node.leases.counters.expiredCount == 700)
    }

    private func grantProposal(_ id: Int64, ttl: Int64) -> Proposal {
        var request = LeaseGrantRequest()
        request.id = id
        request.ttl = ttl
        return Proposal(.leaseGrant, request)
    }

    /// A second revocation in the log would revoke a lease that was granted with the same ID in between.
    @Test func aRevocationIsProposedOnlyOnceDespiteASlowLog() throws {
        let member = try TestMember.ready()
        defer { member.close() }
        try grant(member, 7, ttl: 5)
        member.advance(milliseconds: 5 * Self.second)
        // The log does not finish writing the revocation.
        let anew = member.propose(grantProposal(7, ttl: 5))
        for _ in 1...20 { member.advance(milliseconds: Self.second) }
        member.settle()
        #expect(exists(member, 7), "the new lease exists")
        #expect(member.node.leases.counters.revokedCount == 1 && member.node.leases.counters.expiredCount == 1)
        #expect(member.reply(to: anew) == .failure(.timeout))
        member.advance(milliseconds: 5 * Self.second)
        member.settle()
        #expect(!exists(member, 7))
    }

    /// If a revocation cannot be proposed, the member proposes it again later.
    @Test func aRejectedRevocationIsRetried() throws {
        var settings = TestMember.settings
        (settings.commitByteCount, settings.maxFrozenTableCount, settings.maxApplyLag) = (1, 3, 2)
        let member = try TestMember.ready(settings: settings)
        defer { member.close() }
        try grant(member, 7, ttl: 5)
        // The backend does not make progress, so proposals are rejected.
        for number in 1...10 {
            member.put("\(number)")
            while !member.logJobs.isEmpty { member.runLog() }
        }
        member.advance(milliseconds: 5 * Self.second)
        #expect(member.logJobs.isEmpty)
        member.settle()
        member.advance(milliseconds: 3 * Self.second - 1)
        member.settle()
        #expect(exists(member, 7))
        member.advance(milliseconds: 1)
        member.settle()
        #expect(!exists(member, 7) && member.node.leases.counters.expiredCount == 1)
    }

    // MARK: Renewal

    /// etcd issue 20590: a renewal succeeded although the lease was being revoked.
    @Test func aRenewalOfAnExpiredLeaseWaitsForTheRevocation() throws {
        let member = try TestMember.ready()
        defer { member.close() }
        try grant(member, 7, ttl: 5)
        member.put("a", lease: 7)
        member.settle()
        let revision = member.node.mvcc.currentRevision
        member.advance(milliseconds: 5 * Self.second)
        let tokens = [keepAlive(member, 7), keepAlive(member, 7)]
        #expect(tokens.allSatisfy { !member.hasResponse($0) })
        member.settle()
        for token in tokens {
            #expect(try ttl(of: token, member) == 0)
            // The header has the revision before the revocation.
            #expect(try #require(member.reply(to: token)).get().revision == revision)
        }
        #expect(member.node.mvcc.currentRevision == revision + 1)
    }

    @Test func aRenewalOfAnExpiredLeaseStopsWaitingWithTheLeadership() throws {
        let cluster = try TestCluster.ready()
        defer { cluster.close() }
        let leader = try cluster.theLeader()
        _ = leader.propose(grantProposal(7, ttl: 2))
        cluster.settle()
        cluster.stalledLogs = Set(try cluster.followers().map(\.node.memberID))
        try cluster.advance(until: "the revocation is proposed") { _ in leader.node.proposals.pendingCount > 0 }
        let token = leader.token()
        leader.node.leases.keepAliveForPeer(LeaseID(7), token)
        leader.pump()
        cluster.settle()
        #expect(!leader.hasResponse(token))
        cluster.isolate(leader)
        try cluster.advance(until: "the renewal has a response") { _ in leader.hasResponse(token) }
        #expect(leader.reply(to: token) == .failure(.notPrimary))
    }

    @Test func aLeaseCanEndBeforeAFollowerListsItsKeys() throws {
        var settings = TestCluster.settings
        settings.maxForwardedKeyByteCount = 1
        let cluster = try TestCluster.ready(settings: settings)
        defer { cluster.close() }
        let (leader, follower) = (try cluster.theLeader(), try cluster.followers()[0])
        _ = leader.propose(grantProposal(7, ttl: 60))
        leader.put("key", lease: 7)
        try cluster.advance(until: "the follower has the key") { _ in follower.node.mvcc.keyCount == 1 }
        var (request, revocation) = (LeaseTimeToLiveRequest(), LeaseRevokeRequest())
        (request.id, request.keys, revocation.id) = (7, true, 7)
        let token = follower.token()
        follower.node.leases.timeToLive(request, token)
        follower.pump()
        // The leader finds the lease, but Raft's messages overtake its response.
        repeat { cluster.collect() } while cluster.deliver()
        _ = leader.propose(Proposal(.leaseRevoke, revocation))
        repeat {
            for member in cluster.up { member.settle() }
            cluster.collect()
        } while cluster.deliver()
        try cluster.advance(until: "the request has a response") { _ in follower.hasResponse(token) }
        let response = try LeaseTimeToLiveResponse(decoding: #require(try follower.reply(to: token)?.get()).body)
        #expect(response.ttl == -1 && response.keys.isEmpty)
    }

    @Test func aCancelledRenewalOfAnExpiredLeaseIsDropped() throws {
        let member = try TestMember.ready()
        defer { member.close() }
        try grant(member, 7, ttl: 5)
        member.advance(milliseconds: 5 * Self.second)
        let (cancelled, waiting) = (keepAlive(member, 7), keepAlive(member, 7))
        member.node.cancel(cancelled)
        member.settle()
        #expect(try ttl(of: waiting, member) == 0 && !member.hasResponse(cancelled))
    }

    @Test func timeToLiveIsReported() throws {
        let member = try TestMember.ready()
        defer { member.close() }
        try grant(member, 7, ttl: 60)
        for key in ["b", "a"] { member.put(key, lease: 7) }
        member.settle()
        member.advance(milliseconds: 10 * Self.second + 500)
        var response = try timeToLive(member, 7, keys: true)
        #expect(response.id == 7 && response.ttl == 49 && response.grantedTTL == 60)
        #expect(response.keys == [Bytes(text: "a"), Bytes(text: "b")])
        response = try timeToLive(member, 7)
        #expect(response.keys.isEmpty)
        response = try timeToLive(member, 8, keys: true)
        #expect(response.id == 8 && response.ttl == -1 && response.grantedTTL == 0 && response.keys.isEmpty)
    }

    @Test func leasesAreListedByExpiry() throws {
        let member = try TestMember.ready()
        defer { member.close() }
        for (id, ttl) in [(1, 300), (2, 20), (3, 100), (4, 20)] as [(Int64, Int64)] { try grant(member, id, ttl: ttl) }
        func list() throws -> [Int64] {
            let token = member.token()
            member.node.leases.list(token)
            member.pump()
            return try LeaseLeasesResponse(decoding: #require(try member.reply(to: token)?.get()).body).leases.map(\.id)
        }
        #expect(try list() == [2, 4, 3, 1])
        member.advance(milliseconds: 10 * Self.second)
        #expect(try ttl(of: keepAlive(member, 2), member) == 20)
        #expect(try list() == [4, 2, 3, 1])
    }

    // MARK: Restart

    @Test func aRestartRenewsTheTimeToLive() throws {
        let first = try TestMember.ready()
        try grant(first, 7, ttl: 60)
        first.put("a", lease: 7)
        first.settle()
        first.advance(milliseconds: 50 * Self.second)
        first.close()
        let member = try TestMember.ready(disk: first.crashed())
        defer { member.close() }
        #expect(try timeToLive(member, 7, keys: true).keys == [Bytes(text: "a")])
        // The TTL plus the election timeout.
        member.advance(milliseconds: 61 * Self.second - 1)
        member.settle()
        #expect(exists(member, 7))
        member.advance(milliseconds: 1)
        member.settle()
        #expect(!exists(member, 7))
        #expect(try count("a", member) == 0)
    }

    /// etcd issues 13491 and 17132: a lease lived forever if the leader changed often enough.
    @Test func checkpointsLimitALeaseAcrossRestarts() throws {
        var member = try TestMember.ready(settings: checkpointing)
        try grant(member, 7, ttl: 1000)
        for left in [698, 398, 98] as [Int64] {
            // Each new leader extends the lease by the election timeout.
            member.advance(milliseconds: 301 * Self.second)
            member.settle()
            #expect(try timeToLive(member, 7).ttl == left)
            // Commit the checkpoint to the backend. Otherwise the restart would apply it from the log again.
            member.commit()
            member.close()
            member = try TestMember.ready(disk: member.crashed(), settings: checkpointing)
        }
        // The remaining time is shorter than the checkpoint interval.
        member.advance(milliseconds: 110 * Self.second)
        member.settle()
        #expect(!exists(member, 7))
        member.close()
    }

    /// A checkpoint is due after 10 seconds, and the expiry after 12.
    @Test(arguments: [9, 11] as [UInt64])
    func aLeaseThatIsGrantedAgainKeepsNoTimeOfTheOldOne(seconds: UInt64) throws {
        var settings = checkpointing
        settings.leaseCheckpointIntervalNanoseconds = 10_000_000_000
        let member = try TestMember.ready(settings: settings)
        defer { member.close() }
        try grant(member, 7, ttl: 12)
        member.advance(milliseconds: seconds * Self.second)
        member.settle()
        var (revocation, request) = (LeaseRevokeRequest(), LeaseGrantRequest())
        (revocation.id, request.id, request.ttl) = (7, 7, 5000)
        _ = member.propose(Proposal(.leaseRevoke, revocation))
        _ = member.propose(Proposal(.leaseGrant, request))
        member.advance(milliseconds: 2 * Self.second)
        member.settle()
        #expect(member.node.applier.leases.lease(LeaseID(7))?.remainingTTLSeconds == 5000)
    }

    @Test func aRenewalFirstResetsTheCheckpoint() throws {
        var settings = checkpointing
        settings.leaseCheckpointIntervalNanoseconds = 10_000_000_000
        let member = try TestMember.ready(settings: settings)
        try grant(member, 7, ttl: 60)
        member.advance(milliseconds: 10 * Self.second)
        member.settle()
        #expect(member.node.applier.leases.lease(LeaseID(7))?.checkpointedTTLSeconds == 50)
        let token = keepAlive(member, 7)
        #expect(!member.hasResponse(token), "the response waits for the log")
        member.settle()
        #expect(try ttl(of: token, member) == 60)
        #expect(try timeToLive(member, 7).ttl == 59)
        member.close()
        let restarted = try TestMember.ready(disk: member.crashed(), settings: settings)
        defer { restarted.close() }
        #expect(try timeToLive(restarted, 7).ttl == 60)
        // Without a checkpoint, the renewal does not need to reset it.
        #expect(try ttl(of: keepAlive(restarted, 7), restarted) == 60)
    }

    /// The renewal arrives while the checkpoint is being written to the log. It must be followed by another checkpoint
    /// with the full TTL, or the next leader would use the old one.
    @Test func aRenewalResetsACheckpointInProgress() throws {
        var settings = checkpointing
        settings.leaseCheckpointIntervalNanoseconds = 10_000_000_000
        let member = try TestMember.ready(settings: settings)
        try grant(member, 7, ttl: 60)
        member.advance(milliseconds: 10 * Self.second)
        #expect(member.logJobs.count == 1)
        #expect(member.node.applier.leases.lease(LeaseID(7))?.checkpointedTTLSeconds == 0)
        let token = keepAlive(member, 7)
        #expect(!member.hasResponse(token), "the response waits for the log")
        member.settle()
        #expect(try ttl(of: token, member) == 60)
        member.close()
        let restarted = try TestMember.ready(disk: member.crashed(), settings: settings)
        defer { restarted.close() }
        #expect(try timeToLive(restarted, 7).ttl == 60)
    }

    @Test func checkpointsRequireTheFeatureGate() throws {
        let member = try TestMember.ready()
        defer { member.close() }
        try grant(member, 7, ttl: 1000)
        member.advance(milliseconds: 400 * Self.second)
        #expect(member.logJobs.isEmpty)
        #expect(member.node.applier.leases.lease(LeaseID(7))?.checkpointedTTLSeconds == 0)
    }

    @Test func theMinimumTimeToLiveDependsOnTheElectionTimeout() throws {
        for (election, heartbeat, least) in [(1000, 100, 2), (5000, 500, 8), (100, 10, 1)] as [(UInt64, UInt64, Int64)]
        {
            var settings = TestMember.settings
            settings.electionTimeoutNanoseconds = election * 1_000_000
            settings.heartbeatIntervalNanoseconds = heartbeat * 1_000_000
            let member = try TestMember.ready(settings: settings)
            defer { member.close() }
            try grant(member, 7, ttl: 1)
            #expect(member.node.applier.leases.lease(LeaseID(7))?.grantedTTLSeconds == least)
        }
    }
}

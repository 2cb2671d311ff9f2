import Apply
import EtcdMessages
import MVCC
import Node
import Primitives
import Raft
import SimulatedPlatform
import Testing

/// Members that join a cluster of several voters, are promoted, and are removed.
@Suite struct ClusterMemberTests {
    private func send(_ cluster: TestCluster, _ member: TestMember, _ body: (Node, RequestToken) -> Void)
        -> RequestToken
    {
        let token = member.token()
        body(member.node, token)
        member.pump()
        return token
    }

    private func add(
        _ cluster: TestCluster, to member: TestMember, _ host: Int, isLearner: Bool = false
    ) -> RequestToken {
        send(cluster, member) { node, token in
            node.members.add(peerURLs: [Bytes(text: "http://10.0.0.\(host):2380")], isLearner: isLearner, token)
        }
    }

    private func rejection(_ member: TestMember, _ token: RequestToken) -> EtcdError? {
        if case .failure(let error) = member.reply(to: token) { error } else { nil }
    }

    private func addedID(_ member: TestMember, _ token: RequestToken) throws -> MemberID {
        let response = try MemberAddResponse(decoding: #require(try member.reply(to: token)?.get()).body)
        return MemberID(try #require(response.member).id)
    }

    /// Returns a cluster whose members have been connected for more than five seconds.
    private func steadyCluster(_ count: Int = 3, _ settings: NodeSettings = TestCluster.settings) throws -> TestCluster
    {
        let cluster = try TestCluster.ready(count: count, settings: settings)
        cluster.advance(milliseconds: 5100)
        _ = try cluster.elect()
        return cluster
    }

    private func put(_ cluster: TestCluster, _ count: Int) throws {
        let leader = try cluster.theLeader()
        for number in 0..<count { leader.put("key \(number)") }
        cluster.settle()
    }

    // MARK: Joining

    @Test func anAddedVoterCountsForTheQuorum() throws {
        let cluster = try steadyCluster()
        try put(cluster, 20)
        // The request goes through a follower.
        let pendingRequests = try #require(try cluster.followers().first)
        let token = add(cluster, to: pendingRequests, 4)
        cluster.settle()
        let id = try addedID(pendingRequests, token)
        let joined = try cluster.join(id, name: "m4")
        #expect(joined.peers.count == 3, "it knows the other members before it receives a message")
        var changes: [Int] = []
        joined.onEffect = { if case .peersChanged(let peers) = $0 { changes.append(peers.count) } }
        try cluster.advance(until: "the new member serves") { _ in joined.readyCount == 1 }
        #expect(
            changes.count >= 4 && changes.allSatisfy { $0 == 3 }, "nobody is forgotten while it catches up: \(changes)")
        joined.onEffect = nil
        #expect(
            joined.node.applier.cluster.members.count == 4 && joined.node.applier.cluster.member(id)?.name.text == "m4")
        #expect(cluster.up.allSatisfy { $0.node.state.raft.configuration.voters.count == 4 })
        let other = try #require(try cluster.followers().first { $0 !== joined })
        cluster.crash(other.node.memberID)
        try put(cluster, 5)
        try cluster.expectSameKeys()
        #expect(joined.node.mvcc.currentRevision == 26)
        cluster.close()
    }

    /// The snapshot may contain the new member's own publication, which the member then never applies as an entry.
    @Test func aNewMemberServesAfterInstallingItsSnapshot() throws {
        var settings = TestCluster.settings
        settings.snapshotCatchUpEntryCount = 10
        let cluster = try steadyCluster(3, settings)
        for _ in 1...10 { try put(cluster, 10) }
        let leader = try cluster.theLeader()
        let token = add(cluster, to: leader, 4)
        cluster.settle()
        let id = try addedID(leader, token)
        cluster.holdsSnapshots = true
        let joined = try cluster.join(id, name: "m4")
        try cluster.advance(until: "the member is published, and a snapshot is in transfer") {
            leader.node.applier.cluster.member(id)?.name.text == "m4" && !$0.snapshotsInTransfer.isEmpty
        }
        // The first snapshot was created before the publication. It fails, and the next one contains the publication.
        let (_, transfer) = cluster.snapshotsInTransfer.removeFirst()
        leader.node.peerSnapshots.sent(transfer.token, to: id, succeeded: false)
        leader.pump()
        cluster.holdsSnapshots = false
        try cluster.advance(until: "it is installed") { _ in !joined.installed.isEmpty }
        cluster.advance(milliseconds: 500)
        #expect(joined.readyCount == 1)
        // The member does not publish itself again after the timeout of the proposal.
        cluster.advance(milliseconds: 10_000)
        let index = leader.node.state.raft.log.lastIndex
        cluster.advance(milliseconds: 10_000)
        #expect(joined.readyCount == 1 && leader.node.state.raft.log.lastIndex == index)
        cluster.close()
    }

    /// A new member crashes before it receives a message, and then joins after a restart.
    @Test func aNewMemberMayCrashBeforeItReceivesAMessage() throws {
        let cluster = try steadyCluster()
        let token = add(cluster, to: try cluster.theLeader(), 4)
        cluster.settle()
        let id = try addedID(try cluster.theLeader(), token)
        try cluster.join(id, name: "m4")
        cluster.crash(id)
        try cluster.start(id)
        try cluster.advance(until: "the new member serves") { $0.member(id).readyCount == 1 }
        cluster.close()
    }

    @Test func additionsAreRejectedWithoutAConnectedQuorum() throws {
        let cluster = try steadyCluster()
        let leader = try cluster.theLeader()
        let stopped = try #require(try cluster.followers().first)
        cluster.crash(stopped.node.memberID)
        #expect(rejection(leader, add(cluster, to: leader, 4)) == .unhealthy)
        #expect(rejection(leader, add(cluster, to: leader, 4, isLearner: true)) == .unhealthy)
        // The member is back, but has not been connected for long enough.
        try cluster.start(stopped.node.memberID)
        cluster.advance(milliseconds: 2000)
        #expect(rejection(leader, add(cluster, to: leader, 4)) == .unhealthy)
        cluster.advance(milliseconds: 4000)
        let token = add(cluster, to: leader, 4)
        cluster.settle()
        #expect(rejection(leader, token) == nil && leader.hasResponse(token))
        // The first added member has not started, but a second one is still allowed.
        #expect(rejection(leader, add(cluster, to: leader, 5)) == nil)
        cluster.close()
    }

    @Test func concurrentChangesOnTwoMembersAreSequential() throws {
        let cluster = try steadyCluster()
        let followers = try cluster.followers()
        let leader = try cluster.theLeader()
        let own = send(cluster, leader) { node, token in
            node.members.update(node.memberID, peerURLs: [Bytes(text: "http://10.0.0.91:2380")], token)
        }
        let theirs = send(cluster, followers[0]) { node, token in
            node.members.update(node.memberID, peerURLs: [Bytes(text: "http://10.0.0.92:2380")], token)
        }
        cluster.advance(milliseconds: 8000)
        #expect(try leader.reply(to: own)?.get() != nil)
        // The leader already had a change in progress, and Raft drops a second one. The client only gets a timeout.
        #expect(followers[0].hasResponse(theirs))
        #expect(rejection(followers[0], theirs) == .timeout || rejection(followers[0], theirs) == nil)
        let again = send(cluster, followers[0]) { node, token in
            node.members.update(node.memberID, peerURLs: [Bytes(text: "http://10.0.0.93:2380")], token)
        }
        cluster.settle()
        #expect(try followers[0].reply(to: again)?.get() != nil)
        #expect(
            cluster.up.allSatisfy { member in
                member.node.applier.cluster.member(followers[0].node.memberID)?.peerURLs
                    == [Bytes(text: "http://10.0.0.93:2380")]
            })
        cluster.close()
    }

    // MARK: Learners

    private func learner(_ cluster: TestCluster) throws -> MemberID {
        let leader = try cluster.theLeader()
        let token = add(cluster, to: leader, 4, isLearner: true)
        cluster.settle()
        return try addedID(leader, token)
    }

    private func promote(_ cluster: TestCluster, _ id: MemberID, through member: TestMember) -> RequestToken {
        send(cluster, member) { node, token in node.members.promote(id, userToken: Bytes(text: "abc.7"), token) }
    }

    @Test func aLaggingFollowerAcceptsAChangeThatDependsOnThePreviousOne() throws {
        let cluster = try steadyCluster()
        let follower = try cluster.followers()[0]
        cluster.paused = [follower.node.memberID]
        let id = try learner(cluster)
        cluster.paused = []
        let removal = send(cluster, follower) { $0.members.remove(id, $1) }
        cluster.advance(milliseconds: 700)
        _ = try #require(try follower.reply(to: removal)?.get())
        #expect(cluster.up.allSatisfy { $0.node.applier.cluster.isRemoved(id) })
    }

    /// Older releases of etcd take the role from an update, and would make the new voter a learner again.
    @Test func anUpdateAtALaggingFollowerContainsTheCurrentRole() throws {
        let cluster = try steadyCluster()
        let id = try learner(cluster)
        try cluster.join(id, name: "m4")
        cluster.advance(milliseconds: 500)
        let leader = try cluster.theLeader()
        let follower = try #require(try cluster.followers().first { $0.node.memberID != id })
        cluster.isolate(follower)
        let promotion = promote(cluster, id, through: leader)
        cluster.settle()
        _ = try #require(try leader.reply(to: promotion)?.get())
        cluster.heal()
        var proposed: [Bytes] = []
        cluster.onSend = { if $0.type == .prop { proposed += $0.entries.compactMap(\.data) } }
        let urls = [Bytes(text: "http://10.0.0.9:2380")]
        let update = send(cluster, follower) { $0.members.update(id, peerURLs: urls, $1) }
        cluster.advance(milliseconds: 700)
        _ = try #require(try follower.reply(to: update)?.get())
        let expected = MemberChange.update(id, peerURLs: urls, isLearner: false).confChange.context
        #expect(try proposed.map { try ConfChange(decoding: $0).context } == [expected])
    }

    @Test func aLearnerIsPromotedOnceItIsInSync() throws {
        let cluster = try steadyCluster()
        try put(cluster, 100)
        let id = try learner(cluster)
        let leader = try cluster.theLeader()
        let follower = try #require(try cluster.followers().first)
        // The learner has no data yet. A follower asks the leader.
        for member in [leader, follower] {
            let token = promote(cluster, id, through: member)
            cluster.settle()
            #expect(rejection(member, token) == .learnerNotReady)
        }
        #expect(cluster.promotionTokens == [Bytes(text: "abc.7")])
        try cluster.join(id, name: "m4")
        cluster.advance(milliseconds: 500)
        #expect(cluster.member(id).node.state.raft.role == .follower && cluster.member(id).node.isLearner)
        let token = promote(cluster, id, through: follower)
        cluster.settle()
        let response = try MemberPromoteResponse(decoding: #require(try follower.reply(to: token)?.get()).body)
        #expect(response.members.count == 4 && response.members.allSatisfy { !$0.isLearner })
        cluster.advance(milliseconds: 200)
        #expect(cluster.up.allSatisfy { $0.node.state.raft.configuration.voters.count == 4 })
        #expect(!cluster.member(id).node.isLearner)
        for (wanted, error) in [(id, EtcdError.memberNotLearner), (MemberID(77), .memberNotFound)] {
            for member in [leader, follower] {
                let token = promote(cluster, wanted, through: member)
                cluster.settle()
                #expect(rejection(member, token) == error)
            }
        }
        cluster.close()
    }

    @Test func aPromotionWaitsForALeader() throws {
        let cluster = try steadyCluster()
        let id = try learner(cluster)
        try cluster.join(id, name: "m4")
        cluster.advance(milliseconds: 500)
        let followers = try cluster.followers().filter { $0.node.memberID != id }
        let (follower, other) = (followers[0], followers[1].node.memberID)
        cluster.crash(try cluster.theLeader().node.memberID)
        cluster.crash(other)
        try cluster.advance(until: "there is no leader") { _ in follower.node.state.raft.leader == .none }
        let token = promote(cluster, id, through: follower)
        cluster.advance(milliseconds: 500)
        #expect(!follower.hasResponse(token))
        try cluster.start(other)
        try cluster.advance(until: "there is a response") { _ in follower.hasResponse(token) }
        // The new leader may not know the learner's progress yet.
        let response = rejection(follower, token)
        #expect(response == nil || response == .learnerNotReady)
        cluster.close()
    }

    /// The follower retries if the leader rejects a promotion for a reason other than the learner's progress.
    @Test func aFailedPromotionIsRetried() throws {
        let cluster = try steadyCluster()
        defer { cluster.close() }
        let id = try learner(cluster)
        let follower = try #require(try cluster.followers().first)
        let token = promote(cluster, id, through: follower)
        for status in [500, 408, 412] {
            let peerRequest = try #require(follower.requests.last)
            follower.requests = []
            follower.node.peerRequests.completed(
                peerRequest.number, .failure(.rejected(status: status, text: "of no use")))
            follower.pump()
            #expect(!follower.hasResponse(token))
            follower.advance(milliseconds: 50)
        }
        cluster.settle()
        #expect(rejection(follower, token) == .learnerNotReady)
    }

    // MARK: Without a leader

    /// Returns a cluster in which only one member is running.
    private func isolatedSurvivor(isStrict: Bool = true) throws -> (TestCluster, TestMember) {
        var settings = TestCluster.settings
        settings.isReconfigurationStrict = isStrict
        let cluster = try steadyCluster(3, settings)
        let survivor = try cluster.followers()[0]
        for id in cluster.ids where id != survivor.node.memberID { cluster.crash(id) }
        try cluster.advance(until: "there is no leader") { _ in !survivor.node.hasLeader }
        return (cluster, survivor)
    }

    @Test func riskyChangesAreRejectedImmediatelyWithoutALeader() throws {
        let (cluster, survivor) = try isolatedSurvivor()
        defer { cluster.close() }
        let down = try #require(cluster.ids.first { $0 != survivor.node.memberID })
        #expect(rejection(survivor, add(cluster, to: survivor, 4)) == .unhealthy)
        #expect(rejection(survivor, add(cluster, to: survivor, 4, isLearner: true)) == .unhealthy)
        #expect(rejection(survivor, remove(cluster, survivor.node.memberID, through: survivor)) == .unhealthy)
        // Other changes wait for a leader.
        let waiting = [remove(cluster, down, through: survivor), promote(cluster, down, through: survivor)]
        cluster.advance(milliseconds: 6900)
        #expect(waiting.allSatisfy { !survivor.hasResponse($0) })
        cluster.advance(milliseconds: 200)
        #expect(waiting.map { rejection(survivor, $0) } == [.timeoutDueToLeaderFail, .noLeader])
    }

    @Test func withoutTheStrictCheckAChangeWaitsForALeader() throws {
        let (cluster, survivor) = try isolatedSurvivor(isStrict: false)
        defer { cluster.close() }
        let token = add(cluster, to: survivor, 4)
        cluster.advance(milliseconds: 1000)
        #expect(!survivor.hasResponse(token))
    }

    // MARK: Leaving

    private func remove(_ cluster: TestCluster, _ id: MemberID, through member: TestMember) -> RequestToken {
        send(cluster, member) { node, token in node.members.remove(id, token) }
    }

    @Test func aRemovedMemberStopsAndCannotRestart() throws {
        let cluster = try steadyCluster()
        let leader = try cluster.theLeader()
        let followers = try cluster.followers()
        let (stopped, stays) = (followers[0], followers[1])
        let id = stopped.node.memberID
        let token = remove(cluster, id, through: stays)
        cluster.settle()
        #expect(try stays.reply(to: token)?.get() != nil)
        #expect(stopped.stops.isEmpty, "it stops after a delay")
        cluster.advance(milliseconds: 1100)
        #expect(stopped.stops.map(\.description) == ["the member has been permanently removed from the cluster"])
        #expect(stays.peers.map(\.id) == [leader.node.memberID])
        cluster.crash(id)
        try cluster.start(id)
        #expect(
            cluster.member(id).stops.map(\.description) == ["the member has been permanently removed from the cluster"])
        try put(cluster, 3)
        #expect(stays.node.mvcc.currentRevision == leader.node.mvcc.currentRevision)
        cluster.crash(id)
        cluster.close()
    }

    @Test func aRemovedLeaderIsReplaced() throws {
        let cluster = try steadyCluster()
        let leader = try cluster.theLeader()
        let token = remove(cluster, leader.node.memberID, through: leader)
        cluster.settle()
        #expect(try leader.reply(to: token)?.get() != nil, "its client receives a response")
        cluster.advance(milliseconds: 1200)
        #expect(leader.stops.count == 1)
        cluster.crash(leader.node.memberID)
        _ = try cluster.elect()
        try put(cluster, 3)
        #expect(cluster.up.count == 2)
        try cluster.expectSameKeys()
        cluster.close()
    }

    /// The removed member has stopped, so the other one cannot commit the removal again after a restart.
    @Test(arguments: [true, false]) func theLastVoterRestartsAfterItHasConfirmedARemoval(isLeader: Bool) throws {
        let cluster = try steadyCluster(2)
        let (leader, follower) = (try cluster.theLeader(), try cluster.followers()[0])
        let (stays, removed) = isLeader ? (leader, follower.node.memberID) : (follower, leader.node.memberID)
        let id = stays.node.memberID
        cluster.stalledStores.insert(id)
        let token = remove(cluster, removed, through: stays)
        while !stays.hasResponse(token) {
            cluster.collect()
            if !cluster.deliver() { try #require(cluster.up.first { !$0.logJobs.isEmpty }).runLog() }
        }
        #expect(try stays.reply(to: token)?.get() != nil)
        cluster.crash(removed)
        cluster.crash(id)
        try cluster.start(id)
        #expect(try cluster.elect().node.memberID == id)
        cluster.close()
    }

    @Test func aStoppedMemberCanBeRemoved() throws {
        let cluster = try steadyCluster()
        let leader = try cluster.theLeader()
        let followers = try cluster.followers()
        cluster.crash(followers[0].node.memberID)
        #expect(
            rejection(leader, remove(cluster, followers[1].node.memberID, through: leader)) == .unhealthy,
            "nobody would be left to agree with")
        let token = remove(cluster, followers[0].node.memberID, through: leader)
        cluster.settle()
        #expect(rejection(leader, token) == nil && leader.hasResponse(token))
        cluster.close()
    }
}

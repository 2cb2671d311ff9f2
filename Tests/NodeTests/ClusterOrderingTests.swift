import Apply
import Environment
import EtcdMessages
import MVCC
import Node
import Primitives
import Raft
import RaftStorage
import SimulatedPlatform
import Store
import Testing

/// The ordering rules of docs/architecture.md that need several members.
@Suite struct ClusterOrderingTests {
    // MARK: Rule 1: messages wait for the sync that they depend on

    @Test func anAppendIsAcknowledgedOnlyAfterItsSync() throws {
        let cluster = try TestCluster.ready()
        defer { cluster.close() }
        let follower = try cluster.followers()[0]
        let id = follower.node.memberID
        cluster.stalledLogs = [id]
        let before = follower.node.state.raft.log.lastIndex
        try cluster.theLeader().put("a")
        var sent: [RaftMessage] = []
        cluster.onSend = { if $0.from == id.rawValue { sent.append($0) } }
        cluster.settle()
        #expect(follower.node.state.raft.log.lastIndex == before.next, "the entry was received")
        #expect(!follower.logJobs.isEmpty)
        #expect(!sent.contains { $0.type == .appResp && $0.index > before.rawValue }, "it is not written")
        // Meanwhile, the follower receives another entry, and an append that it already has.
        try cluster.theLeader().put("b")
        cluster.advance(milliseconds: 200)
        #expect(!sent.contains { $0.type == .appResp && $0.index > before.rawValue }, "still not")
        #expect(sent.contains { $0.type == .heartbeatResp }, "heartbeats are acknowledged immediately")
        cluster.stalledLogs = []
        cluster.settle()
        #expect(sent.contains { $0.type == .appResp && $0.index >= before.rawValue + 2 })
    }

    /// After a crash at any moment, a member still has every entry that it acknowledged and every vote that it sent.
    @Test func acknowledgedEntriesAndVotesSurviveACrash() throws {
        let cluster = try TestCluster(count: 3)
        defer { cluster.close() }
        var checked = (appends: 0, votes: 0)
        cluster.onSend = { message in
            guard let member = cluster.members[MemberID(message.from)], !message.reject else { return }
            switch message.type {
            case .appResp:
                checked.appends += 1
                #expect((try? TestMember.lastLogIndex(on: member.crashed())) ?? 0 >= message.index)
            case .vote, .voteResp:
                checked.votes += 1
                let state = try? TestMember.hardState(on: member.crashed())
                #expect(state?.term == message.term)
                #expect(state?.vote == (message.type == .vote ? message.from : message.to))
            default: break
            }
        }
        try cluster.advance(until: "all are ready") { $0.up.allSatisfy { $0.readyCount == 1 } }
        for round in 1...3 {
            let leader = try cluster.elect()
            for number in 1...5 { leader.put("key \(round) \(number)") }
            cluster.advance(milliseconds: 50)
            cluster.isolate(leader)
            try cluster.advance(until: "the other members elect a leader") { cluster in
                cluster.leader.map { $0 !== leader } ?? false
            }
            cluster.heal()
            cluster.advance(milliseconds: 300)
        }
        #expect(checked.appends > 20 && checked.votes > 8)
        cluster.onSend = nil
    }

    @Test func aVoteIsSentOnlyAfterItsSync() throws {
        let cluster = try TestCluster.ready()
        defer { cluster.close() }
        let leader = try cluster.theLeader()
        let voters = try cluster.followers()
        cluster.stalledLogs = Set(voters.map(\.node.memberID))
        var votes: [RaftMessage] = []
        cluster.onSend = { if $0.type == .vote || $0.type == .voteResp { votes.append($0) } }
        cluster.crash(leader.node.memberID)
        cluster.advance(milliseconds: 5000)
        #expect(voters.contains { $0.node.state.raft.role == .candidate }, "one member campaigns")
        #expect(votes.isEmpty && cluster.leader == nil)
        cluster.stalledLogs = []
        _ = try cluster.elect()
        #expect(!votes.isEmpty)
    }

    // MARK: Rule 2: responses to clients wait until a quorum has synced

    @Test func twoOfThreeMembersAreAQuorum() throws {
        let cluster = try TestCluster.ready()
        defer { cluster.close() }
        let leader = try cluster.theLeader()
        let followers = try cluster.followers()
        cluster.stalledLogs = [leader.node.memberID, followers[0].node.memberID]
        let first = leader.put("a")
        cluster.advance(milliseconds: 200)
        #expect(!leader.hasResponse(first), "only one member has synced it")
        cluster.stalledLogs = [leader.node.memberID]
        cluster.settle()
        #expect(leader.hasResponse(first), "two followers have synced it")
        #expect(leader.node.state.raft.log.syncedIndex < leader.node.state.raft.log.appliedIndex)
        // The leader continues while its own log is written.
        let second = leader.put("b")
        cluster.settle()
        #expect(leader.hasResponse(second))
        cluster.stalledLogs = []
        cluster.advance(milliseconds: 200)
        try cluster.expectSameKeys()
    }

    @Test func acknowledgedWritesAreDurableOnAQuorum() throws {
        let cluster = try TestCluster.ready()
        defer { cluster.close() }
        let leader = try cluster.theLeader()
        var checked = 0
        leader.onEffect = { effect in
            guard case .respond(_, .success) = effect else { return }
            checked += 1
            let applied = leader.node.state.raft.log.appliedIndex.rawValue
            let holders = cluster.up.filter { ((try? TestMember.lastLogIndex(on: $0.crashed())) ?? 0) >= applied }
            #expect(holders.count >= 2)
        }
        for number in 1...20 {
            cluster.stalledLogs = [cluster.ids[number % 3]]
            leader.put("key \(number)")
            cluster.settle()
        }
        leader.onEffect = nil
        #expect(checked >= 20)
    }

    @Test func proposalsShareASyncDuringReplication() throws {
        let cluster = try TestCluster.ready()
        defer { cluster.close() }
        let leader = try cluster.theLeader()
        cluster.stalledLogs = [leader.node.memberID]
        var tokens = [leader.put("first")]
        for number in 1...50 { tokens.append(leader.put("key \(number)")) }
        cluster.settle()
        #expect(tokens.allSatisfy { leader.hasResponse($0) })
        cluster.stalledLogs = []
        var batches: [Int] = []
        leader.onEffect = { if case .log(.batch(let batch)) = $0 { batches.append(batch.entries.count) } }
        cluster.settle()
        leader.onEffect = nil
        #expect(batches.reduce(0, +) == 50, "the first proposal is in the current batch, all others are in the next")
        #expect(batches.count == 1)
    }

    // MARK: Rule 3: the backend is never ahead of the log

    @Test func theBackendIsNeverAheadOfTheLog() throws {
        var settings = TestCluster.settings
        settings.commitChangeCount = 1
        let cluster = try TestCluster.ready(settings: settings)
        defer { cluster.close() }
        let leader = try cluster.theLeader()
        cluster.advance(milliseconds: 200)
        #expect(leader.node.store.committedIndex == leader.node.store.appliedIndex)
        cluster.stalledLogs = [leader.node.memberID]
        let token = leader.put("a")
        cluster.settle()
        #expect(leader.hasResponse(token) && leader.node.store.appliedIndex > leader.node.state.raft.log.syncedIndex)
        cluster.advance(milliseconds: 300)
        #expect(leader.node.store.committedIndex <= leader.node.state.raft.log.syncedIndex)
        // After a crash at this point, the backend contains no entry that is missing in the log.
        let disk = leader.crashed()
        let inFile = try TestMember.withStore(on: disk) { $0.appliedIndex }
        #expect(try inFile.rawValue <= TestMember.lastLogIndex(on: disk))
        cluster.stalledLogs = []
        cluster.advance(milliseconds: 300)
        #expect(leader.node.store.committedIndex == leader.node.store.appliedIndex)
    }

    /// Members crash with their logs and backends in various states. The backend must never be ahead of the log.
    @Test(arguments: 1...4) func aMemberStartsAfterACrashInAnyState(seed: Int) throws {
        var settings = TestCluster.settings
        settings.commitChangeCount = 3
        settings.snapshotEntryCount = 20
        let cluster = try TestCluster.ready(settings: settings)
        defer { cluster.close() }
        var entropy = SeededEntropy(seed: UInt64(seed))
        var acknowledged = 0
        for round in 1...12 {
            let leader = try cluster.elect()
            cluster.stalledLogs = Set(cluster.ids.filter { _ in entropy.next() % 4 == 0 })
            cluster.stalledStores = Set(cluster.ids.filter { _ in entropy.next() % 3 == 0 })
            let tokens = (1...8).map { leader.put("key \(round) \($0)") }
            cluster.advance(milliseconds: 100)
            acknowledged += tokens.filter { leader.hasResponse($0) }.count
            let victim = cluster.ids[Int(entropy.next() % 3)]
            cluster.crash(victim, [.loseAllUnsynced, .torn, .keepAll][Int(entropy.next() % 3)])
            cluster.stalledLogs = []
            cluster.stalledStores = []
            try cluster.start(victim)
            cluster.advance(milliseconds: 300)
        }
        _ = try cluster.elect()
        cluster.advance(milliseconds: 500)
        try cluster.expectSameKeys()
        #expect(acknowledged > 20)
        #expect(try cluster.theLeader().node.mvcc.currentRevision > acknowledged)
    }

    /// The commit index in a snapshot record must not exceed the last entry in the log. Otherwise the log could not be
    /// opened.
    @Test func aSnapshotRecordRefersOnlyToWrittenEntries() throws {
        var settings = TestCluster.settings
        settings.snapshotEntryCount = 1
        settings.commitChangeCount = 1
        // Each of the puts below fills a table, and must be applied before a commit.
        settings.maxFrozenTableCount = 16
        let cluster = try TestCluster.ready(settings: settings)
        defer { cluster.close() }
        let leader = try cluster.theLeader()
        let id = leader.node.memberID
        cluster.advance(milliseconds: 300)
        (cluster.stalledLogs, cluster.stalledStores) = ([id], [id])
        leader.put("a")
        cluster.settle()
        for number in 1...5 { leader.put("b \(number)") }
        cluster.settle()
        // The first entry is synced and being committed to the backend, while the log writes the others.
        leader.runLog()
        cluster.settle()
        #expect(leader.commitJob != nil)
        for number in 1...5 { leader.put("c \(number)") }
        cluster.settle()
        #expect(
            leader.node.state.raft.log.appliedIndex == leader.node.state.raft.log.lastIndex,
            "the other members have all entries")
        leader.runStore()
        var isSaved = false
        while !isSaved, let job = leader.logJobs.first {
            if case .snapshotRecord = job { isSaved = true }
            leader.runLog()
        }
        #expect(isSaved)
        let disk = leader.crashed(.keepAll)
        #expect(try TestMember.hardState(on: disk).commit <= TestMember.lastLogIndex(on: disk))
        cluster.crash(id, .keepAll)
        (cluster.stalledLogs, cluster.stalledStores) = ([], [])
        try cluster.start(id)
        _ = try cluster.elect()
        cluster.advance(milliseconds: 500)
        try cluster.expectSameKeys()
    }

    // MARK: Rule 8: actions of the leader carry its term

    @Test func aDeposedLeaderRevokesNoLeases() throws {
        let cluster = try TestCluster.ready()
        defer { cluster.close() }
        let old = try cluster.theLeader()
        let new = try cluster.followers()[0]
        try cluster.grant(7, ttl: 2, at: old)
        cluster.advance(milliseconds: 200)
        // The lease expires on the old leader after the new leader has renewed it.
        let transfer = old.token()
        old.node.leadership.move(to: new.node.memberID, transfer)
        old.pump()
        try cluster.advance(until: "the other leads") { $0.leader === new }
        cluster.settle()
        var revocations = 0
        cluster.onSend = { message in
            let isRevocation = message.entries.contains { entry in
                guard let request = try? InternalRaftRequest(decoding: entry.data ?? []) else { return false }
                if case .leaseRevoke? = request.operation { return true }
                return false
            }
            if isRevocation, message.from == old.node.memberID.rawValue { revocations += 1 }
        }
        for _ in 1...5 {
            cluster.advance(milliseconds: 1000)
            try cluster.keepAlive(7, at: new)
        }
        #expect(revocations == 0)
        #expect(cluster.up.allSatisfy { $0.node.applier.leases.leaseIDs == [LeaseID(7)] })
        cluster.onSend = nil
    }

    /// The old leader asks the members for their versions, and loses leadership before the last response.
    @Test func decisionsOfADeposedLeaderAreDropped() throws {
        let cluster = try TestCluster(count: 3, holdsVersions: true)
        defer { cluster.close() }
        try cluster.advance(until: "the leader requests the versions") { ($0.heldVersions ?? []).count == 2 }
        let old = try cluster.theLeader()
        let next = try cluster.followers()[0].node.memberID
        var heartbeat = RaftMessage()
        heartbeat.type = .heartbeat
        heartbeat.from = next.rawValue
        heartbeat.to = old.node.memberID.rawValue
        heartbeat.term = old.node.state.raft.term.next.rawValue
        old.node.receive(heartbeat)
        for peerRequest in try #require(cluster.heldVersions) {
            #expect(peerRequest.requester == old.node.memberID)
            old.node.peerRequests.completed(peerRequest.number, .success(.version(server: "3.6.0", cluster: "3.6.0")))
        }
        old.pump()
        #expect(old.node.state.raft.leader == next)
        let proposals = old.sent.filter { $0.type == .prop }.flatMap(\.entries).filter { entry in
            guard let request = try? InternalRaftRequest(decoding: entry.data ?? []) else { return false }
            if case .clusterVersionSet? = request.operation { return true }
            return false
        }
        #expect(proposals.isEmpty)
    }
}

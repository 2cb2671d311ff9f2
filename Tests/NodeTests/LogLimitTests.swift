import Apply
import Auth
import EtcdMessages
import MVCC
import Node
import Primitives
import Raft
import SimulatedPlatform
import Store
import Testing

/// The memory of entries and changes that wait for a disk.
@Suite struct LogLimitTests {
    @Test func uncommittedChangesAreLimitedInBytes() throws {
        let member = try TestMember.ready(settings: smallBackend)
        var rejected: RequestToken?
        for number in 1...100 where rejected == nil {
            let token = member.put("key", Bytes(repeating: UInt8(number), count: 1030))
            if !member.logJobs.isEmpty { member.runLog() }
            if case .failure? = member.reply(to: token) { rejected = token }
            // Proposals that have timed out stay in the log.
            member.advance(milliseconds: 1000)
        }
        #expect(member.reply(to: try #require(rejected)) == .failure(.tooManyRequests))
        // A change counts as about 1,260 bytes.
        #expect((21..<27).contains(member.node.mvcc.currentRevision) && member.node.state.raft.log.byteCount < 32_000)
        member.settle()
        let later = member.put("later")
        member.settle()
        #expect(try #require(member.reply(to: later)).get().revision > 1)
    }

    /// Settings with which the uncommitted changes may use 30,000 bytes, and the log as much while it waits for them.
    private var smallBackend: NodeSettings {
        var settings = TestMember.settings
        (settings.commitByteCount, settings.maxFrozenTableCount) = (10_000, 3)
        settings.maxPendingLogByteCount = 30_000
        return settings
    }

    /// Appends 100 short puts to the log. Each put rewrites a value of 10,000 bytes.
    private func rewriteValue(_ member: TestMember) -> [RequestToken] {
        member.put("key", Bytes(repeating: 1, count: 10_000))
        member.commit()
        var request = PutRequest()
        (request.key, request.ignoreValue) = (Bytes(text: "key"), true)
        let tokens = (0..<100).map { _ in member.propose(Proposal(.put, request)) }
        while !member.logJobs.isEmpty { member.runLog() }
        return tokens
    }

    @Test func committedEntriesWaitForAFullBackend() throws {
        let member = try TestMember.ready(settings: smallBackend)
        let tokens = rewriteValue(member)
        #expect(member.node.store.pendingByteCount + member.node.store.frozenByteCount < 45_000)
        #expect(try TestMember.hardState(on: member.crashed()).commit == member.node.state.raft.log.lastIndex.rawValue)
        let last = member.put("waits, too")
        member.settle()
        #expect(try (tokens + [last]).map { try member.reply(to: $0)?.get().revision } == Array(3...103))
    }

    @Test func aFollowerWithAFullBackendLimitsItsLogAndCatchesUpLater() throws {
        var settings = TestCluster.settings
        (settings.commitByteCount, settings.maxFrozenTableCount) = (10_000, 3)
        (settings.catchUpByteCount, settings.maxPendingLogByteCount) = (20_000, 30_000)
        let cluster = try TestCluster.ready(settings: settings)
        defer { cluster.close() }
        let (leader, follower) = (try cluster.theLeader(), try cluster.followers()[0])
        cluster.stalledStores = [follower.node.memberID]
        cluster.holdsSnapshots = true
        for _ in 0..<100 {
            let token = leader.put("key", Bytes(repeating: 1, count: 2000))
            cluster.settle()
            #expect(try leader.reply(to: token)?.get() != nil)
        }
        #expect(follower.node.state.raft.log.byteCount < 55_000 && follower.node.mvcc.currentRevision < 20)
        #expect(
            try TestMember.hardState(on: follower.crashed()).commit
                == follower.node.state.raft.log.committedIndex.rawValue)
        var resentCount = 0
        cluster.onSend = { if !$0.entries.isEmpty || $0.reject { resentCount += 1 } }
        cluster.advance(milliseconds: 1000)
        #expect(resentCount == 0)
        (cluster.stalledStores, cluster.holdsSnapshots) = ([], false)
        try cluster.advance(until: "the follower has caught up") { _ in follower.node.mvcc.currentRevision == 101 }
        try cluster.expectSameKeys()
    }

    @Test func aStartCommitsBetweenEntries() throws {
        let member = try TestMember.ready()
        _ = rewriteValue(member)
        // The commit index is written with the next entry.
        member.put("next")
        member.runLog()
        let again = try TestMember(disk: member.crashed(), settings: smallBackend)
        #expect(again.node.mvcc.currentRevision == 102)
        #expect(again.node.store.pendingByteCount + again.node.store.frozenByteCount < 45_000)
    }

    @Test func aLeaseThatWaitingEntriesGrantAgainIsNotRevoked() throws {
        let member = try TestMember.ready(settings: smallBackend)
        var (grant, revocation) = (LeaseGrantRequest(), LeaseRevokeRequest())
        (grant.id, grant.ttl, revocation.id) = (7, 2, 7)
        _ = member.propose(Proposal(.leaseGrant, grant))
        member.settle()
        _ = rewriteValue(member)
        grant.ttl = 100
        _ = member.propose(Proposal(.leaseRevoke, revocation))
        _ = member.propose(Proposal(.leaseGrant, grant))
        while !member.logJobs.isEmpty { member.runLog() }
        for _ in 0..<8 { member.advance(milliseconds: 500) }
        member.settle()
        #expect(member.node.applier.leases.exists(LeaseID(7)))
    }

    /// Grants lease 7 for five seconds, and fills the backend of the leader, which it returns.
    private func delayLeader(of cluster: TestCluster) throws -> TestMember {
        let leader = try cluster.theLeader()
        var grant = LeaseGrantRequest()
        (grant.id, grant.ttl) = (7, 5)
        _ = leader.propose(Proposal(.leaseGrant, grant))
        leader.put("leased", lease: 7)
        cluster.stalledStores = [leader.node.memberID]
        for _ in 0..<5 {
            leader.put("key", Bytes(repeating: 1, count: 10_000))
            cluster.settle()
        }
        try #require(leader.node.state.raft.log.isApplyPaused)
        return leader
    }

    private var clusterWithSmallBackends: NodeSettings {
        var settings = TestCluster.settings
        (settings.commitByteCount, settings.maxFrozenTableCount) = (10_000, 3)
        return settings
    }

    @Test func leasesAreRenewedWhileEntriesWait() throws {
        let cluster = try TestCluster.ready(settings: clusterWithSmallBackends)
        defer { cluster.close() }
        let leader = try delayLeader(of: cluster)
        for member in try [leader] + cluster.followers() {
            let token = member.token()
            member.node.leases.keepAlive(LeaseID(7), token)
            cluster.advance(milliseconds: 3000)
            let reply = member.reply(to: token)
            #expect(try LeaseKeepAliveResponse(decoding: #require(reply).get().body).ttl == 5)
        }
        #expect(try cluster.followers().allSatisfy { $0.node.applier.leases.exists(LeaseID(7)) })
    }

    /// Only a member of etcd proposes a revocation without checking it. The responses then wait for its entry.
    @Test(arguments: [true, false])
    func aDeniedRevocationDoesNotEndALease(isChecked: Bool) throws {
        let cluster = try TestCluster.ready(settings: clusterWithSmallBackends)
        defer { cluster.close() }
        let (leader, follower) = (try delayLeader(of: cluster), try cluster.followers()[0])
        for member in cluster.up {
            try KnownBugTests.addUsers(to: member.node.applier.auth)
            try member.node.applier.auth.enable()
        }
        var revocation = LeaseRevokeRequest()
        revocation.id = 7
        let (proposal, alice) = (Proposal(.leaseRevoke, revocation), Sender.user(Bytes(text: "alice")))
        let denied = follower.token()
        if isChecked {
            follower.node.clientProposals.propose(.leaseRevoke(revocation), as: proposal, from: alice, denied)
        } else {
            follower.node.proposals.propose(proposal, from: alice, denied)
        }
        cluster.advance(milliseconds: 300)
        let (denial, renewals) = (follower.reply(to: denied), (0..<3).map { _ in leader.token() })
        #expect(denial == .failure(.permissionDenied))
        for token in renewals {
            leader.node.leases.keepAlive(LeaseID(7), token)
            cluster.advance(milliseconds: 2000)
        }
        let earlyCount = renewals.count(where: leader.hasResponse)
        #expect(earlyCount == (isChecked ? 3 : 0))
        cluster.stalledStores = []
        cluster.advance(milliseconds: 300)
        let times = try renewals.compactMap(leader.reply).map {
            try LeaseKeepAliveResponse(decoding: $0.get().body).ttl
        }
        #expect(times == [5, 5, 5])
    }

    /// A member of etcd proposes the unknown fields of a request, too.
    @Test(arguments: [(false, 0), (true, 0), (true, 2000)])
    func aRenewalStillWaitsForARevocationOrAQuorum(isRevoked: Bool, unknownByteCount: Int) throws {
        let cluster = try TestCluster.ready(settings: clusterWithSmallBackends)
        defer { cluster.close() }
        let leader = try delayLeader(of: cluster)
        var revocation = ProtoWriter(byteCount: 0)
        revocation.field(1, varint: 7)
        revocation.field(15, bytes: Bytes(repeating: 0, count: unknownByteCount))
        if isRevoked { _ = try cluster.followers()[0].propose(Proposal(.leaseRevoke, payload: revocation.bytes)) }
        cluster.settle()
        if !isRevoked { cluster.isolate(leader) }
        let token = leader.token()
        leader.node.leases.keepAlive(LeaseID(7), token)
        cluster.advance(milliseconds: 300)
        let earlyReply = leader.reply(to: token)
        try #require(earlyReply == nil)
        cluster.stalledStores = []
        cluster.heal()
        cluster.advance(milliseconds: 1000)
        let response = try LeaseKeepAliveResponse(decoding: #require(leader.reply(to: token)).get().body)
        #expect(response.ttl == (isRevoked ? 0 : 5))
    }

    @Test func leasesExpireWhileEntriesWait() throws {
        let member = try TestMember.ready(settings: smallBackend)
        var grant = LeaseGrantRequest()
        (grant.id, grant.ttl) = (7, 2)
        _ = member.propose(Proposal(.leaseGrant, grant))
        member.settle()
        _ = rewriteValue(member)
        let lastIndex = member.node.state.raft.log.lastIndex
        for _ in 0..<8 { member.advance(milliseconds: 500) }
        #expect(member.node.state.raft.log.isApplyPaused && member.node.state.raft.log.lastIndex == lastIndex.next)
        member.settle()
        #expect(!member.node.applier.leases.exists(LeaseID(7)))
    }

    /// The followers commit the entries, so the leader applies them.
    @Test func aLeaderLimitsEntriesThatItCannotSync() throws {
        var settings = TestCluster.settings
        settings.maxPendingLogByteCount = 30_000
        let cluster = try TestCluster.ready(settings: settings)
        defer { cluster.close() }
        let leader = try cluster.theLeader()
        cluster.stalledLogs = [leader.node.memberID]
        let results = (0..<20).map { _ in
            let token = leader.put("key", Bytes(repeating: 1, count: 2000))
            cluster.settle()
            return leader.reply(to: token)
        }
        #expect(leader.node.mvcc.currentRevision == 15 && results.last == .failure(.tooManyRequests))
        cluster.stalledLogs = []
        cluster.settle()
        #expect(leader.node.state.raft.log.pendingByteCount == 0)
    }

    @Test func aFollowerLimitsItsLogWhileItInstallsASnapshot() throws {
        var settings = TestCluster.settings
        (settings.snapshotCatchUpEntryCount, settings.maxPendingLogByteCount) = (10, 30_000)
        settings.commitChangeCount = 1
        let cluster = try TestCluster.ready(settings: settings)
        defer { cluster.close() }
        let (leader, follower) = (try cluster.theLeader(), try cluster.followers()[0])
        func put(count: Int) {
            for _ in 0..<count {
                leader.put("key", Bytes(repeating: 1, count: 2000))
                cluster.advance(milliseconds: 100)
            }
        }
        // The installation waits for the commit in progress.
        cluster.stalledStores = [follower.node.memberID]
        put(count: 2)
        cluster.isolate(follower)
        put(count: 20)
        cluster.heal()
        put(count: 50)
        #expect(
            follower.node.state.raft.log.isInstalling
                && (28_000..<33_000).contains(follower.node.state.raft.log.byteCount))
        cluster.stalledStores = []
        try cluster.advance(until: "the follower has caught up") { _ in follower.node.mvcc.currentRevision == 73 }
    }

    @Test(arguments: [false, true]) func aLeaderLimitsEntriesThatItCannotCommit(isForwarded: Bool) throws {
        var settings = TestCluster.settings
        settings.maxPendingLogByteCount = 30_000
        let cluster = try TestCluster.ready(settings: settings)
        defer { cluster.close() }
        let (leader, followers) = (try cluster.theLeader(), try cluster.followers())
        cluster.stalledLogs = Set(followers.map(\.node.memberID))
        let proposer = isForwarded ? followers[0] : leader
        let tokens = (0..<100).map { _ in proposer.put("key", Bytes(repeating: 1, count: 2000)) }
        cluster.settle()
        #expect((30_000..<33_000).contains(leader.node.state.raft.log.pendingByteCount))
        #expect(proposer.reply(to: tokens[99]) == (isForwarded ? nil : .failure(.tooManyRequests)))
        let small = proposer.put("small")
        cluster.stalledLogs = []
        try cluster.advance(until: "the small put has a response") { _ in proposer.hasResponse(small) }
        #expect(try proposer.reply(to: small)?.get() != nil && leader.node.state.raft.log.pendingByteCount == 0)
    }

    /// Their entries are committed only together with the first entry of the next leader.
    @Test func membersWithFullLogsElectALeader() throws {
        var settings = TestCluster.settings
        settings.maxPendingLogByteCount = 10_000
        let cluster = try TestCluster.ready(settings: settings)
        defer { cluster.close() }
        let (leader, followers) = (try cluster.theLeader(), try cluster.followers())
        cluster.stalledLogs = Set(followers.map(\.node.memberID))
        for _ in 0..<200 { leader.put("key") }
        cluster.settle()
        cluster.crash(leader.node.memberID)
        cluster.stalledLogs = []
        #expect(followers.allSatisfy { $0.node.state.raft.log.pendingByteCount >= 20_000 })
        try cluster.advance(until: "the entries are applied") { _ in
            followers.allSatisfy { $0.node.state.raft.log.pendingByteCount == 0 && $0.node.mvcc.currentRevision > 100 }
        }
    }

    @Test func theDeletionsOfABranchShareTheirLimit() throws {
        var settings = TestMember.settings
        settings.maxDeletionByteCount = 1300
        let member = try TestMember.ready(settings: settings)
        for key in ["a1", "a2", "b1", "b2"] { member.put(key) }
        func deletion(of prefix: String) -> RequestOp {
            var (deletion, operation) = (DeleteRangeRequest(), RequestOp())
            (deletion.key, deletion.rangeEnd) = (Bytes(text: prefix), Bytes(text: prefix + "z"))
            deletion.prevKv = true
            operation.request = .deleteRange(deletion)
            return operation
        }
        func result(of txn: TxnRequest) -> Result<Int64, EtcdError>? {
            let token = member.token()
            member.node.clientProposals.propose(.txn(txn), as: Proposal(.txn, txn), from: .anonymous, token)
            member.pump()
            member.settle()
            return member.reply(to: token)?.map(\.revision)
        }
        member.settle()
        var txn = TxnRequest()
        txn.success = [deletion(of: "a"), deletion(of: "b")]
        #expect(result(of: txn) == .failure(.deletionTooLarge) && member.node.mvcc.keyCount == 4)
        // Neither the other branch nor a repetition counts.
        txn.failure = txn.success
        txn.success = [deletion(of: "a1"), deletion(of: "a"), deletion(of: "a2"), deletion(of: "a")]
        #expect(result(of: txn) == .success(6) && member.node.mvcc.keyCount == 2)
        member.put("b" + String(repeating: "3", count: 100))
        member.settle()
        txn.success = [deletion(of: "b")]
        #expect(result(of: txn) == .failure(.deletionTooLarge), "three short keys would fit")
    }

    @Test(arguments: [false, true]) func aDeletionIsRejectedIfItsResponseExceedsTheMemory(returnsValues: Bool) throws {
        var settings = TestMember.settings
        settings.limit(toMemoryByteCount: 1 << 20)
        let member = try TestMember.ready(settings: settings)
        for number in 0..<30 {
            member.put("\(number)", Bytes(repeating: 1, count: 10_000))
            member.settle()
        }
        var deletion = DeleteRangeRequest()
        (deletion.key, deletion.rangeEnd, deletion.prevKv) = ([0], [0], returnsValues)
        let token = member.token()
        member.node.clientProposals.propose(
            .deleteRange(deletion), as: Proposal(.deleteRange, deletion), from: .anonymous, token)
        member.pump()
        member.settle()
        #expect(
            member.reply(to: token)?.map(\.revision) == (returnsValues ? .failure(.responseTooLarge) : .success(32)))
        #expect(member.node.mvcc.keyCount == (returnsValues ? 30 : 0))
    }

    @Test func aFollowerCatchesUpBeforeItChoosesTheBranchOfALargeDeletion() throws {
        var settings = TestCluster.settings
        settings.maxDeletionByteCount = 100
        let cluster = try TestCluster.ready(settings: settings)
        defer { cluster.close() }
        let (leader, follower) = (try cluster.theLeader(), try cluster.followers()[0])
        leader.put("key")
        try cluster.advance(until: "the follower has the key") { _ in follower.node.mvcc.keyCount == 1 }
        cluster.isolate(follower)
        leader.put("lock")
        cluster.settle()
        cluster.heal()
        var (compare, deletion, operation, txn) = (Compare(), DeleteRangeRequest(), RequestOp(), TxnRequest())
        (compare.key, compare.result) = (Bytes(text: "lock"), .greater)
        (deletion.key, deletion.rangeEnd) = ([0], [0])
        operation.request = .deleteRange(deletion)
        (txn.compare, txn.success) = ([compare], [operation])
        let token = follower.token()
        follower.node.clientProposals.propose(.txn(txn), as: Proposal(.txn, txn), from: .anonymous, token)
        try cluster.advance(until: "the transaction has a response") { _ in follower.hasResponse(token) }
        #expect(follower.reply(to: token) == .failure(.deletionTooLarge))
    }

    @Test func aCancelledRequestIsNotCheckedAgain() throws {
        var settings = TestCluster.settings
        settings.maxDeletionByteCount = 100
        let cluster = try TestCluster.ready(settings: settings)
        defer { cluster.close() }
        let leader = try cluster.theLeader()
        leader.put("key")
        cluster.settle()
        var deletion = DeleteRangeRequest()
        (deletion.key, deletion.rangeEnd) = (Bytes(repeating: 0, count: 1 << 20), [0])
        // Together, they exceed the memory for waiting requests.
        let tokens = (0..<20).map { _ in leader.token() }
        for token in tokens {
            leader.node.clientProposals.propose(
                .deleteRange(deletion), as: Proposal(.deleteRange, deletion), from: .anonymous, token)
            if token != tokens[19] { leader.node.cancel(token) }
        }
        try cluster.advance(until: "the last deletion has a response") { _ in leader.hasResponse(tokens[19]) }
        #expect(leader.reply(to: tokens[19]) == .failure(.deletionTooLarge))
        #expect(!tokens.dropLast().contains(where: leader.hasResponse))
    }

    /// Proposes a transaction that rewrites one value.
    private func rewrite(at member: TestMember) -> RequestToken {
        var (put, operation, txn) = (PutRequest(), RequestOp(), TxnRequest())
        (put.key, put.ignoreValue) = (Bytes(text: "key"), true)
        operation.request = .put(put)
        txn.success = [operation]
        let token = member.token()
        member.node.clientProposals.propose(.txn(txn), as: Proposal(.txn, txn), from: .anonymous, token)
        return token
    }

    @Test func uncommittedEntriesCountForTheChangesOfATransaction() throws {
        var settings = TestCluster.settings
        settings.responses.maxByteCount = 20_000
        let cluster = try TestCluster.ready(settings: settings)
        defer { cluster.close() }
        let leader = try cluster.theLeader()
        leader.put("key")
        cluster.settle()
        cluster.stalledLogs = Set(try cluster.followers().map(\.node.memberID))
        leader.put("key", Bytes(repeating: 1, count: 11_000))
        let token = rewrite(at: leader)
        try cluster.advance(until: "the transaction has a response") { _ in leader.hasResponse(token) }
        #expect(leader.reply(to: token) == .failure(.tooManyRequests))
    }

    @Test func aFollowerCatchesUpBeforeItChecksTheChangesOfATransaction() throws {
        var settings = TestCluster.settings
        settings.responses.maxByteCount = 20_000
        let cluster = try TestCluster.ready(settings: settings)
        defer { cluster.close() }
        let (leader, follower) = (try cluster.theLeader(), try cluster.followers()[0])
        cluster.isolate(follower)
        leader.put("key", Bytes(repeating: 1, count: 11_000))
        cluster.settle()
        cluster.heal()
        #expect(follower.node.mvcc.currentRevision == 1)
        let token = rewrite(at: follower)
        try cluster.advance(until: "the transaction has a response") { _ in follower.hasResponse(token) }
        #expect(follower.reply(to: token) == .failure(.requestTooLarge))
    }
}

import EtcdMessages
import MVCC
import Node
import Primitives
import Raft
import SimulatedPlatform
import Store
import Testing

/// Proposals: shared syncs, rejections and timeouts.
@Suite struct ProposalTests {
    // MARK: Group commit

    @Test func proposalsDuringASyncFormOneBatch() throws {
        let member = try TestMember.ready()
        let first = member.put("first")
        let rest = (1...100).map { member.put("key \($0)") }
        #expect(member.logJobs.count == 1, "the log writes one batch at a time")
        member.runLog()
        #expect(member.hasResponse(first) && rest.allSatisfy { !member.hasResponse($0) })
        guard case .batch(let batch)? = member.logJobs.first, member.logJobs.count == 1 else {
            throw TestProblem("no second batch")
        }
        #expect(batch.entries.count == 100)
        let syncs = member.disk.count(of: .sync)
        member.runLog()
        #expect(member.disk.count(of: .sync) == syncs + 1)
        #expect(rest.allSatisfy { member.hasResponse($0) })
        #expect(try rest.map { try #require(member.reply(to: $0)).get().revision } == (3...102).map { Int64($0) })
    }

    // MARK: Limits

    @Test func pendingProposalsAreLimitedAndSmallOnesHaveMoreRoom() throws {
        var settings = TestMember.settings
        settings.maxPendingWriteByteCount = 50_000
        let member = try TestMember.ready(settings: settings)
        func acceptedCount(of key: String) -> Int { (0..<50).count { _ in !member.hasResponse(member.put(key)) } }
        let (large, small) = (String(repeating: "k", count: 20_000), String(repeating: "k", count: 900))
        #expect(acceptedCount(of: large) == 3 && (30...35).contains(acceptedCount(of: small)))
        #expect(member.reply(to: member.put("k")) == .failure(.tooManyRequests))
        while !member.logJobs.isEmpty { member.runLog() }
        #expect(member.node.proposals.writeByteCount == 0 && acceptedCount(of: large) == 3)
    }

    @Test func requestsWithoutAdmissionHaveTheirOwnLimit() throws {
        let member = try TestMember.ready()
        var request = AuthRoleDeleteRequest()
        request.role = Bytes(repeating: 0x61, count: 1 << 20)
        let tokens = (0..<33).map { RequestToken(.call, 1000 + $0) }
        for token in tokens { member.node.proposals.propose(Proposal(.authRoleDelete, request), token) }
        let put = member.put(String(repeating: "k", count: 20_000))
        #expect(tokens.filter(member.hasResponse) == [tokens[32]] && !member.hasResponse(put))
    }

    @Test func proposalsThatWereLostWithTheLeaderDoNotCount() throws {
        let cluster = try TestCluster.ready()
        defer { cluster.close() }
        let follower = try cluster.followers()[0]
        let old = try cluster.theLeader()
        cluster.isolate(old)
        let token = follower.put("lost")
        #expect(follower.node.proposals.writeByteCount > 0)
        follower.node.proposals.connected(old.node.memberID)
        #expect(follower.node.proposals.writeByteCount == 0)
        follower.put("lost, too")
        try cluster.advance(until: "a new leader") { _ in
            ![.none, old.node.memberID].contains(follower.node.state.raft.leader)
        }
        #expect(follower.node.proposals.writeByteCount == 0 && !follower.hasResponse(token))
    }

    @Test func largeEntriesCauseAnEarlySnapshotRecord() throws {
        var settings = TestMember.settings
        settings.snapshotByteCount = 25_000
        let member = try TestMember.ready(settings: settings)
        var recordCount = 0
        member.onEffect = { if case .log(.snapshotRecord) = $0 { recordCount += 1 } }
        for number in 1...7 {
            member.put(String(repeating: "k", count: 10_000))
            member.commit()
            #expect(recordCount == number / 3)
        }
        settings.snapshotByteCount = 5000
        let again = try TestMember(disk: member.crashed(), settings: settings)
        again.onEffect = member.onEffect
        again.commit()
        #expect(recordCount == 3)
    }

    @Test func writesWaitIfCommitsLagBehind() throws {
        var settings = TestMember.settings
        settings.commitChangeCount = 1
        settings.maxFrozenTableCount = 3
        let member = try TestMember.ready(settings: settings)
        let tokens = (1...10).map { number in
            let token = member.put("key \(number)")
            if !member.logJobs.isEmpty { member.runLog() }
            return token
        }
        #expect(member.node.mvcc.currentRevision == 5 && member.node.store.frozenTableCount == 4)
        var request = RangeRequest()
        (request.key, request.serializable) = (Bytes(text: "key 1"), true)
        let read = member.token()
        member.node.reads.range(request, read)
        member.pump()
        #expect(try member.rangeResponse(to: read).count == 1, "serializable reads continue")
        member.settle()
        #expect(try tokens.map { try member.reply(to: $0)?.get().revision } == Array(2...11))
    }

    @Test func aCompactionLeavesTablesForWrites() throws {
        var settings = TestMember.settings
        (settings.commitChangeCount, settings.compactionBatchCount) = (5, 5)
        let member = try TestMember.ready(settings: settings)
        for _ in 0..<200 { member.put("key") }
        member.settle()
        _ = member.compact(200)
        member.runLog()
        for _ in 0..<100 { member.advance(milliseconds: 10) }
        member.put("key")
        member.runLog()
        #expect(member.node.store.frozenTableCount == 5 && member.node.mvcc.currentRevision == 202)
    }

    @Test func uncommittedChangesUseAQuarterOfTheQuota() throws {
        var settings = TestMember.settings
        settings.quotaByteCount = 40 << 20
        let member = try TestMember.ready(settings: settings)
        for _ in 0..<15 { member.put("key", Bytes(repeating: 1, count: 1 << 20)) }
        while !member.logJobs.isEmpty { member.runLog() }
        #expect(member.node.mvcc.currentRevision == 11)
        member.settle()
        #expect(member.node.mvcc.currentRevision == 16)
    }

    /// A hash freezes the current memory table, even a small one. This must not cause rejections.
    @Test(arguments: [10_000, .max]) func manyHashesDuringACommitDoNotBlockWrites(batchLimit: Int) throws {
        var settings = TestMember.settings
        settings.commitChangeCount = batchLimit
        let member = try TestMember.ready(settings: settings)
        for number in 1...30 {
            let token = member.put("key \(number)")
            member.runLog()
            #expect(try #require(member.reply(to: token)).get().revision == Int64(number) + 1)
            _ = member.hashKV()
            member.runReader()
        }
        #expect(member.node.store.frozenTableCount > TestMember.settings.maxFrozenTableCount)
        member.settle()
        #expect(member.node.store.frozenTableCount == 0)
    }

    /// If the disk is slow, few large tables are created instead of a small one per interval.
    @Test func aSlowCommitDoesNotAccumulateTables() throws {
        let member = try TestMember.ready()
        for number in 1...30 {
            let token = member.put("key \(number)")
            member.runLog()
            #expect(try #require(member.reply(to: token)).get().revision == Int64(number) + 1)
            member.advance(milliseconds: 200)
        }
        #expect(member.commitJob != nil)
        #expect(member.node.store.frozenTableCount == 1)
        #expect(member.node.nanosecondsToNextWork(max: 100) == 100, "there is nothing to do before the commit is done")
        member.runStore()
        #expect(member.node.store.frozenTableCount == 1)
        member.runStore()
        #expect(member.node.store.committedIndex == member.node.store.appliedIndex)
    }

    @Test func proposalsAreRejectedIfApplyLagsBehind() throws {
        let member = try TestMember.ready()
        member.put("first")
        for number in 1...5001 {
            var request = PutRequest()
            request.key = Bytes(text: "\(number)")
            member.node.proposals.propose(Proposal(.put, request), member.token())
        }
        member.runLog()
        guard case .batch(let batch) = member.logJobs.removeFirst() else { throw TestProblem("no batch") }
        #expect(batch.entries.count == 5001)
        try member.write(batch)
        // The entries are committed, but not applied yet.
        member.node.complete(.logWritten(through: batch.lastIndex, LogTiming()))
        var request = PutRequest()
        request.key = [1]
        let token = member.token()
        member.node.proposals.propose(Proposal(.put, request), token)
        member.pump()
        #expect(member.reply(to: token) == .failure(.tooManyRequests))
        let later = member.put("later")
        member.settle()
        #expect(try #require(member.reply(to: later)).get().revision == 5004)
    }

    @Test func requestsUpToTheSizeLimitAreAccepted() throws {
        var settings = TestMember.settings
        settings.maxRequestByteCount = 1000
        let member = try TestMember.ready(settings: settings)
        var sizes: [Int: Bool] = [:]
        for size in 900...1000 {
            let token = member.put("k", Bytes(repeating: 1, count: size))
            if !member.logJobs.isEmpty, case .batch(let batch) = member.logJobs[0] {
                sizes[size] = batch.entries.allSatisfy { ($0.data?.count ?? 0) <= 1000 }
            } else {
                #expect(member.reply(to: token) == .failure(.requestTooLarge))
            }
            member.settle()
        }
        // All requests from a certain size on are rejected, and all accepted entries are within the limit.
        let greatest = try #require(sizes.keys.max())
        #expect(sizes.count == greatest - 899 && greatest < 1000 && sizes.values.allSatisfy { $0 })
    }

    // MARK: Timeouts

    @Test func aProposalTimesOutAndHasOneResponse() throws {
        let member = try TestMember.ready()
        let token = member.put("a")
        member.advance(milliseconds: 1000)
        let second = member.put("b")
        member.advance(milliseconds: 5999)
        #expect(!member.hasResponse(token))
        member.advance(milliseconds: 1)
        #expect(member.reply(to: token) == .failure(.timeout))
        #expect(!member.hasResponse(second))
        member.settle()
        // The write was applied, but its client does not get a second response.
        #expect(member.reply(to: token) == .failure(.timeout))
        #expect(try #require(member.reply(to: second)).get().revision == 3)
    }

    @Test func aReadTimesOut() throws {
        let member = try TestMember()
        let tokens = [member.range("a"), member.range("b")]
        let serializable = member.range("a", serializable: true)
        #expect(member.hasResponse(serializable))
        member.advance(milliseconds: 6999)
        #expect(tokens.allSatisfy { !member.hasResponse($0) })
        let late = member.range("c")
        member.advance(milliseconds: 1)
        #expect(tokens.allSatisfy { member.reply(to: $0) == .failure(.timeout) })
        member.settle()
        #expect(try member.rangeResponse(to: late).count == 0)
    }

    @Test func aProposalWaitsForTheFirstLeader() throws {
        let member = try TestMember(isStarted: false)
        #expect(!member.node.hasLeader)
        let token = member.put("a")
        #expect(!member.hasResponse(token))
        member.node.start()
        member.pump()
        member.settle()
        #expect(try #require(member.reply(to: token)).get().revision == 2)
    }

    // MARK: Request IDs

    @Test func requestIDsAreNotReusedAfterAnImmediateRestart() throws {
        var seen: Set<UInt64> = []
        var disk = SimulatedDisk()
        let clock = SimulatedClock(unixNanoseconds: 1_700_000_000_000_000_000)
        for _ in 1...3 {
            clock.advance(nanoseconds: 1000)
            let member = try TestMember(disk: disk, clock: clock)
            member.onEffect = { effect in
                guard case .log(.batch(let batch)) = effect else { return }
                for entry in batch.entries where entry.type == .normal {
                    guard let data = entry.data, let request = try? InternalRaftRequest(decoding: data) else {
                        continue
                    }
                    let id = request.header?.id ?? 0
                    #expect(id != 0 && seen.insert(id).inserted)
                    #expect(id >> 48 == member.node.memberID.rawValue & 0xffff)
                }
            }
            member.settle()
            // More proposals than etcd's counter supports per millisecond, while the clock does not advance.
            for number in 1...700 { member.put("key \(number)") }
            member.settle()
            member.onEffect = nil
            disk = member.crashed()
        }
        #expect(seen.count > 2100)
    }

    @Test func generatedLeaseIDsArePositiveAndUnique() throws {
        let member = try TestMember.ready()
        let ids = (1...1000).map { _ in member.node.leases.nextID() }
        #expect(Set(ids).count == 1000 && ids.allSatisfy { $0.rawValue > 0 })
    }

    /// The member receives the later term and the write in the same round of its loop.
    @Test func aHeldProposalOutlastsTheLossOfTheLeader() throws {
        let member = try TestMember.ready()
        var message = RaftMessage()
        (message.type, message.from, message.to) = (.vote, 7, member.node.memberID.rawValue)
        message.term = member.node.state.raft.term.rawValue + 1
        message.context = Bytes(text: "CampaignTransfer")
        member.node.receive(message)
        let token = member.put("a")
        member.settle()
        try #require(member.node.state.raft.leader == .none && !member.hasResponse(token))
        member.node.start()
        member.pump()
        member.settle()
        #expect(try member.reply(to: token)?.get().revision == 2)
    }

    @Test func heldProposalsThatExceedTheLogAreRejected() throws {
        var settings = TestMember.settings
        settings.maxPendingLogByteCount = 2000
        // A later time prevents the request IDs of the previous process.
        let clock = SimulatedClock(unixNanoseconds: 1_800_000_000_000_000_000)
        let member = try TestMember(
            disk: TestMember.ready().crashed(), clock: clock, settings: settings, isStarted: false)
        let tokens = (0..<2).map { member.put("\($0)", Bytes(repeating: 0, count: 5000)) }
        member.node.start()
        member.pump()
        member.settle()
        #expect(try member.reply(to: tokens[0])?.get().revision == 2)
        #expect(member.reply(to: tokens[1]) == .failure(.tooManyRequests) && member.node.mvcc.currentRevision == 2)
    }
}

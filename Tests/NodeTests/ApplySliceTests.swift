import EtcdMessages
import MVCC
import Node
import Primitives
import Raft
import Store
import Testing

/// Committed entries that need more than one time slice.
@Suite struct ApplySliceTests {
    private func slowEntries(of member: TestMember, milliseconds: UInt64) {
        member.node.measurements.stopwatch = { [unowned member] in
            member.node.store.appliedIndex.rawValue * milliseconds * 1_000_000
        }
    }

    /// A round has two slices of 5 ms.
    @Test(arguments: [(0, 20), (2, 6), (1000, 2)] as [(UInt64, Int64)])
    func slowEntriesAreAppliedInSeveralRounds(milliseconds: UInt64, countPerRound: Int64) throws {
        let member = try TestMember.ready()
        slowEntries(of: member, milliseconds: milliseconds)
        let puts = (0..<21).map { _ in member.put("key") }
        let counts = puts.map { _ in
            let revision = member.node.mvcc.currentRevision
            if member.logJobs.isEmpty { member.pump() } else { member.runLog() }
            return member.node.mvcc.currentRevision - revision
        }
        #expect(counts.max() == countPerRound && puts.allSatisfy(member.hasResponse))
    }

    @Test func aSingleMemberContinuesSlowEntriesDuringASync() throws {
        let member = try TestMember.ready()
        slowEntries(of: member, milliseconds: 1000)
        let puts = (0..<21).map { _ in member.put("key") }
        for _ in 0..<2 { member.runLog() }
        let unsynced = member.put("key")
        for _ in puts where member.node.nanosecondsToNextWork(max: 1) == 0 { member.pump() }
        let responseCount = (puts + [unsynced]).count(where: member.hasResponse)
        #expect(responseCount == puts.count)
    }

    /// The key of a cancelled lock would block the later callers until its lease ends.
    @Test func aLongBacklogRejectsWritesButNoCleanup() throws {
        let member = try TestMember.ready()
        slowEntries(of: member, milliseconds: 1000)
        for _ in 0..<Limits.maxApplyLag + 20 { member.put("key") }
        for _ in 0..<2 { member.runLog() }
        var deletion = DeleteRangeRequest()
        deletion.key = Bytes(text: "key")
        var proposal = Proposal(.deleteRange, deletion)
        let rejection = member.reply(to: member.propose(proposal))
        proposal.isCleanup = true
        _ = member.propose(proposal)
        slowEntries(of: member, milliseconds: 0)
        member.settle()
        #expect(rejection == .failure(.tooManyRequests) && member.node.mvcc.keyCount == 0)
    }

    @Test func aFollowerLimitsItsLogWhileItsEntriesAreSlow() throws {
        var settings = TestCluster.settings
        settings.maxPendingLogByteCount = 30_000
        let cluster = try TestCluster.ready(settings: settings)
        defer { cluster.close() }
        let (leader, follower) = (try cluster.theLeader(), try cluster.followers()[0])
        slowEntries(of: follower, milliseconds: 100)
        cluster.isolate(follower)
        for _ in 0..<100 {
            leader.put("key", Bytes(repeating: 1, count: 1000))
            cluster.settle()
        }
        var log: RaftLog { follower.node.state.raft.log }
        for _ in 0..<10 {
            var append = RaftMessage()
            (append.type, append.from, append.to) = (
                .app, leader.node.memberID.rawValue, follower.node.memberID.rawValue
            )
            (append.term, append.logTerm) = (leader.node.term.rawValue, log.lastTerm.rawValue)
            (append.index, append.commit) = (log.lastIndex.rawValue, log.lastIndex.rawValue + 10)
            append.entries = Array(
                leader.node.state.raft.log.entries(after: log.lastIndex, through: LogIndex(append.commit)))
            follower.node.receive(append)
            follower.pump()
            while !follower.logJobs.isEmpty { follower.runLog() }
            #expect(log.pendingByteCount < 42_000 && follower.node.nanosecondsToNextWork(max: 1) == 0)
        }
        cluster.heal()
        try cluster.advance(until: "the follower has caught up") { _ in follower.node.mvcc.currentRevision == 101 }
    }
}

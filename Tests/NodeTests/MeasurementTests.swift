import Apply
import EtcdMessages
import MVCC
import Node
import Primitives
import SimulatedPlatform
import Testing

/// Measurements of a member. In these tests, the stopwatch advances by one millisecond with each reading.
@Suite struct MeasurementTests {
    private final class Ticks {
        var milliseconds: UInt64 = 0
    }

    private func member() throws -> TestMember {
        let member = try TestMember.ready()
        let ticks = Ticks()
        member.node.measurements.stopwatch = {
            ticks.milliseconds += 1
            return ticks.milliseconds * 1_000_000
        }
        return member
    }

    @Test func entriesAreTimedByOperationAndOutcome() throws {
        let member = try member()
        _ = member.put("a")
        _ = member.put("b")
        var put = PutRequest()
        put.key = Bytes(text: "c")
        put.lease = 5
        member.node.proposals.propose(Proposal(.put, put), RequestToken(rawValue: 99))
        member.settle()
        let measurements = member.node.measurements
        #expect(measurements.applyTimes(of: .put, succeeded: true)?.count == 2)
        #expect(measurements.applyTimes(of: .put, succeeded: true)?.sum == 0.002)
        #expect(measurements.applyTimes(of: .put, succeeded: false)?.count == 1)
        #expect(measurements.applyTimes(of: .txn, succeeded: true) == nil)
        #expect(measurements.slowApplyCount == 0)
        #expect(measurements.leaderChangeCount == 1)
    }

    @Test func slowRequestsAreReported() throws {
        let member = try member()
        member.node.measurements.slowApplyNanoseconds = 500_000
        _ = member.put("a")
        member.settle()
        _ = member.range("a")
        member.settle()
        #expect(member.node.measurements.slowApplyCount == 2)
        let slow = member.events.compactMap { if case .slowRequest(let request) = $0 { request } else { nil } }
        #expect(slow.map(\.nanoseconds) == [1_000_000, 1_000_000])
        guard case .entry(let data) = slow.first?.request, case .range = slow.last?.request else {
            Issue.record("not an entry and a range")
            return
        }
        #expect(try InternalRaftRequest(decoding: data).put?.key == Bytes(text: "a"))
        #expect(try slow.last?.response.get().keyCount == 1)
    }

    @Test func aSlowRangeThatFailsIsReportedWithItsError() throws {
        let member = try member()
        member.node.measurements.slowApplyNanoseconds = 500_000
        var request = RangeRequest()
        (request.key, request.revision) = (Bytes(text: "a"), 1000)
        member.node.reads.range(request, member.token())
        member.pump()
        let slow = member.events.compactMap { if case .slowRequest(let request) = $0 { request } else { nil } }
        #expect(slow.map(\.response) == [.failure(.futureRev)])
    }

    @Test func rangesAreTimedUntilTheirLastSlice() throws {
        let member = try member()
        _ = member.range("a")
        var request = RangeRequest()
        request.key = Bytes(text: "a")
        request.revision = 1000
        member.node.reads.range(request, RequestToken(rawValue: 77))
        member.settle()
        #expect(member.node.measurements.succeededRangeTimes?.count == 1)
        #expect(member.node.measurements.failedRangeTimes?.count == 1)
    }

    @Test func compactionsAreTimedPerSliceAndInTotal() throws {
        let member = try member()
        for _ in 0..<10 { _ = member.put("a") }
        member.settle()
        _ = member.compact(member.node.mvcc.currentRevision)
        for _ in 0..<10 {
            member.settle()
            member.advance(milliseconds: 100)
        }
        let measurements = member.node.measurements
        #expect(measurements.compactionTimes.count == 1)
        #expect(measurements.indexCompactionPauses.count >= 1 && measurements.recordCompactionPauses.count >= 1)
        #expect(measurements.lastCompaction != nil)
    }

    @Test func defragmentationsAreTimedAndReported() throws {
        let member = try member()
        let token = member.token()
        #expect(!member.node.defragmentation.isRunning)
        member.node.defragmentation.run(token)
        // The second request joins the same defragmentation, which is measured once.
        member.node.defragmentation.run(member.token())
        member.pump()
        #expect(member.node.defragmentation.isRunning && member.node.measurements.defragmentationTimes.count == 0)
        for _ in 0..<100 where !member.hasResponse(token) {
            member.settle()
            member.advance(milliseconds: 5)
        }
        #expect(!member.node.defragmentation.isRunning && member.node.measurements.defragmentationTimes.count == 1)
        #expect(member.node.measurements.defragmentationTimes.sum > 0)
    }

    @Test func failedPromotionsAreCountedByReason() throws {
        let member = try member()
        let own = member.node.memberID
        for id in [MemberID(77), own, MemberID(78)] { member.node.members.promote(id, member.token()) }
        member.node.members.remove(MemberID(77), member.token())
        member.settle()
        let failed = member.node.measurements.failedPromotions
        #expect(failed.map(\.reason) == ["membership: ID not found", "membership: can only promote a learner member"])
        #expect(failed.map(\.count) == [2, 1])
        #expect(member.node.measurements.promotionCount == 0)
    }

    @Test func failuresAreCounted() throws {
        let member = try TestMember.ready()
        _ = member.put("a")
        _ = member.range("a")
        member.clock.advance(nanoseconds: Limits.requestTimeoutNanoseconds * 2)
        member.node.tick(now: member.clock.monotonicNanoseconds())
        #expect(member.node.measurements.failedProposalCount == 1)
        #expect(member.node.proposals.pendingCount == 0)
        #expect(AppliedOperation.clusterVersionSet.name == "ClusterVersionSet")
        #expect(AppliedOperation.oldPut.name == "PUT" && AppliedOperation.oldPut.apiVersion == "v2")
    }
}

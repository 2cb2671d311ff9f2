import ClientAPI
import Environment
import EtcdMessages
import GRPCCore
import MVCC
import Node
import Primitives
import Testing

/// Clients that wait for a lock.
@Suite struct LockWaitingTests {
    private let member: TestMember

    init() throws {
        member = try .forLocks(leaseCount: 6)
    }

    @Test func waitingClientsAcquireTheLockInOrder() throws {
        let calls = (1...5).map { member.lock("l", lease: Int64($0)) }
        member.settle()
        for (number, call) in calls.enumerated() {
            #expect(try member.lockKey(call) == "l/\(number + 1)")
            let revision = try member.revision(call)
            #expect(revision == (number == 0 ? 2 : member.node.mvcc.currentRevision))
            #expect(calls[(number + 1)...].allSatisfy { member.result($0) == nil })
            member.unlock("l/\(number + 1)")
        }
        try member.expectNothingLeft()
    }

    @Test func aCancelledCallIsSkipped() throws {
        let calls = (1...4).map { member.lock("l", lease: Int64($0)) }
        member.settle()
        member.cancel(calls[1])
        member.cancel(calls[3])
        member.settle()
        #expect(try member.keys("l").map(\.key.text) == ["l/1", "l/3"])
        member.unlock("l/1")
        #expect(try member.lockKey(calls[2]) == "l/3")
        member.unlock("l/3")
        try member.expectNothingLeft()
    }

    /// Locks do not count towards the limits on requests, so their reads could fill the memory.
    @Test func aCancelledCallDoesNotReadItsQueue() throws {
        let name = String(repeating: "l", count: RangeBudget.slice.byteCount)
        member.isReadingStalled = true
        let calls = (1...3).map { member.lock(name, lease: Int64($0)) }
        member.settle()
        try #require(member.readJobCount == 1)
        for call in calls { member.cancel(call) }
        member.isReadingStalled = false
        member.settle()
        #expect(member.readJobCount == 1)
        // The first client may already have repeated its call.
        #expect(try member.keys(name).map(\.lease) == [1])
        try member.revoke(1)
        try member.expectNothingLeft()
    }

    /// Small slices make the repeated call wait for a job that reads the queue.
    @Test(arguments: [false, true]) func anOwnerKeepsItsKeyIfItCancelsARepeatedCall(isCampaign: Bool) throws {
        let member = try TestMember(configure: { $0.rangeSlice.keyCount = 1 })
        member.start()
        try member.grant(1)
        try member.put("earlier")
        _ = member.lock("l", lease: 1)
        member.settle()
        for number in 2...10 { try member.put("l/\(number)") }
        member.isReadingStalled = true
        let again = isCampaign ? member.campaign("l", lease: 1, "") : member.lock("l", lease: 1)
        member.settle()
        try #require(member.result(again) == nil)
        member.cancel(again)
        member.isReadingStalled = false
        member.settle()
        #expect(try member.keys("l").first?.key.text == "l/1")
    }

    @Test func aClientWithAnExpiredLeaseIsSkipped() throws {
        let calls = (1...3).map { member.lock("l", lease: Int64($0)) }
        member.settle()
        try member.revoke(2)
        #expect(member.result(calls[2]) == nil, "the first client still has the lock")
        try member.revoke(1)
        #expect(try member.lockKey(calls[2]) == "l/3")
        #expect(member.error(calls[1]) == "mutex: session is expired")
        member.unlock("l/3")
        try member.expectNothingLeft()
    }

    @Test func aClientWaitsAcrossACompaction() throws {
        let first = member.lock("l", lease: 1)
        let second = member.lock("l", lease: 2)
        member.settle()
        var compaction = CompactionRequest()
        compaction.revision = member.node.mvcc.currentRevision
        try member.call("KV/Compact", compaction, as: CompactionResponse.self)
        member.settle()
        #expect(member.result(first) != nil && member.result(second) == nil)
        member.unlock("l/1")
        #expect(try member.lockKey(second) == "l/2")
    }

    @Test func aShutdownEndsWaitingCalls() throws {
        let first = member.lock("l", lease: 1)
        let second = member.lock("l", lease: 2)
        member.settle()
        member.services.endStreams()
        member.settle()
        #expect(member.result(first) != nil && member.error(second) == EtcdError.stopped.message)
        #expect(try member.keys("l").map(\.key.text) == ["l/1"])
        member.expectNoCalls()
    }

    /// Clients lock, unlock, disconnect and lose their leases in random order. Only one owns the lock at a time, in the
    /// order of their requests, and each one gets it eventually.
    @Test(arguments: 1...8)
    func aLockHasOneOwner(seed: UInt64) throws {
        var entropy = SeededEntropy(seed: seed)
        var waiting: [(lease: Int64, call: CallID)] = []
        var owner: Int64?
        var acquiredCount = 0
        for lease in 100..<140 {
            try member.grant(Int64(lease))
            waiting.append((Int64(lease), member.lock("m", lease: Int64(lease))))
            if Int.random(in: 0..<3, using: &entropy) == 0 {
                member.settle()
            } else if Int.random(in: 0..<2, using: &entropy) == 0 {
                member.writeLogOnce()
            }
            switch Int.random(in: 0..<6, using: &entropy) {
            case 0 where !waiting.isEmpty:
                let removed = waiting.remove(at: Int.random(in: 0..<waiting.count, using: &entropy))
                if member.result(removed.call) == nil {
                    let isWaiting = try member.keys("m").contains { $0.lease == removed.lease }
                    member.cancel(removed.call)
                    member.settle()
                    // The client cannot know the result of a cancelled put.
                    if !isWaiting { try member.revoke(removed.lease) }
                } else {
                    member.unlock("m/" + String(removed.lease, radix: 16))
                }
            case 1 where !waiting.isEmpty:
                try member.revoke(waiting[Int.random(in: 0..<waiting.count, using: &entropy)].lease)
            default: break
            }
            member.settle()
            let keys = try member.keys("m").sorted { $0.createRevision < $1.createRevision }
            owner = nil
            for (lease, call) in waiting where member.result(call) != nil {
                guard case .success? = member.result(call), keys.contains(where: { $0.lease == lease }) else {
                    continue
                }
                #expect(owner == nil, "several clients own the lock")
                owner = lease
                acquiredCount += 1
            }
            #expect(owner == keys.first?.lease, "the client with the oldest key owns the lock")
            if let owner, Int.random(in: 0..<2, using: &entropy) == 0 {
                member.unlock("m/" + String(owner, radix: 16))
                waiting.removeAll { $0.lease == owner }
            }
        }
        #expect(acquiredCount > 5)
        while let first = try member.keys("m").min(by: { $0.createRevision < $1.createRevision }) {
            member.unlock(first.key.text)
        }
        try member.expectNothingLeft("m")
        for (_, call) in waiting { #expect(member.result(call) != nil) }
    }
}

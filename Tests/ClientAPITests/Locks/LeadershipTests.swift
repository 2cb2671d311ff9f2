import EtcdMessages
import GRPCCore
import MVCC
import Node
import Primitives
import Testing
import Watch

/// Changes of the elected leader, and their observers.
@Suite struct LeadershipTests {
    private let member: TestMember

    init() throws {
        member = try .forLocks(leaseCount: 4)
    }

    private func values(_ observer: CallID) throws -> [String?] {
        try member.leaders(observer).map(\.kv?.value.text)
    }

    @Test func theNextCandidateLeadsAfterAResignation() throws {
        let first = member.campaign("e", lease: 1, "one")
        let second = member.campaign("e", lease: 2, "two")
        let third = member.campaign("e", lease: 3, "three")
        member.settle()
        #expect(member.result(second) == nil)
        member.cancel(second)
        member.settle()
        _ = member.resign(try member.leaderKey(first))
        let key = try member.leaderKey(third)
        #expect(key.key.text == "e/3" && key.rev == 4)
        #expect(try member.revision(third) == 4, "the header has the revision at which the key was put")
        #expect(try member.keys("e").count == 1)
        member.expectNoCalls()
    }

    @Test func aCandidateWithAnExpiredLeaseDoesNotLead() throws {
        let first = member.campaign("e", lease: 1, "one")
        let second = member.campaign("e", lease: 2, "two")
        member.settle()
        try member.revoke(2)
        try member.revoke(1)
        #expect(member.result(first) != nil)
        #expect(member.error(second) == "election: not leader")
    }

    @Test func observersReceiveEachLeaderAndEachValue() throws {
        let observer = member.observe("e")
        #expect(try values(observer).isEmpty)
        let first = member.campaign("e", lease: 1, "a")
        _ = member.campaign("e", lease: 2, "b")
        member.settle()
        #expect(try values(observer) == ["a"])
        let key = try member.leaderKey(first)
        _ = member.proclaim(key, "c")
        _ = member.proclaim(key, "d")
        _ = member.resign(key)
        #expect(try values(observer) == ["a", "c", "d", "b"])
        let late = member.observe("e")
        #expect(try values(late) == ["b"])
        let leaders = try member.leaders(observer)
        #expect(leaders[0].header?.revision == 2 && leaders[1].header?.revision == leaders[1].kv?.modRevision)
        try member.revoke(2)
        #expect(try values(observer).count == 4, "there is no leader")
        _ = member.campaign("e", lease: 3, "e")
        member.settle()
        #expect(try values(observer) == ["a", "c", "d", "b", "e"])
        #expect(try values(late) == ["b", "e"])
        member.cancel(observer)
        member.cancel(late)
        member.expectNoCalls()
    }

    @Test func aSlowObserverMissesNoValue() throws {
        let first = member.campaign("e", lease: 1, "0")
        member.settle()
        let observer = member.observe("e", readsAutomatically: false)
        member.client.read(observer)
        member.settle()
        let key = try member.leaderKey(first)
        for number in 1...20 { _ = member.proclaim(key, String(number)) }
        _ = member.resign(key)
        _ = member.campaign("e", lease: 2, "next")
        member.settle()
        #expect(try values(observer) == ["0"])
        for _ in 1...21 {
            member.client.read(observer)
            member.settle()
        }
        #expect(try values(observer) == (0...20).map(String.init) + ["next"])
    }

    @Test func anObserverOfALargeValueWaitsForMemory() throws {
        let value = String(repeating: "v", count: 20_000)
        _ = member.campaign("e", lease: 1, value)
        member.settle()
        try member.fillBudget(leaving: 0)
        let observer = member.observe("e")
        #expect(try values(observer).isEmpty && member.node.watches.counters.streamCount == 0)
        try member.fillBudget(leaving: 100_000)
        member.settle()
        #expect(try values(observer) == [value])
    }

    @Test func waitingObserversReadTheLeaderOnlyOnceMore() throws {
        let value = String(repeating: "v", count: 20_000)
        _ = member.campaign("e", lease: 1, value)
        member.settle()
        try member.fillBudget(leaving: 0)
        let observers = (0..<10).map { _ in member.observe("e") }
        let rangeCount = member.node.mvcc.counts.rangeCount
        try member.fillBudget(leaving: 1)
        for _ in observers { member.settle() }
        #expect(try observers.allSatisfy { try values($0) == [value] })
        #expect(member.node.mvcc.counts.rangeCount == rangeCount + 10)
    }

    @Test func unsentValuesDoNotAdmitTheValueOfTheNextLeader() throws {
        let first = member.campaign("e", lease: 1, "")
        _ = member.campaign("e", lease: 2, String(repeating: "n", count: 200_000))
        member.settle()
        let (observer, key) = (member.observe("e"), try member.leaderKey(first))
        try member.fillBudget(leaving: 0)
        for _ in 0..<9 { _ = member.proclaim(key, String(repeating: "v", count: 20_000)) }
        _ = member.resign(key)
        try member.fillBudget(leaving: 1)
        let peak = (0..<100).reduce(0) { peak, _ in
            member.turn()
            return max(peak, member.node.responses.usedByteCount)
        }
        #expect(peak < member.node.settings.responses.maxByteCount + 201_000)
        member.settle()
        #expect(try values(observer).map { $0?.count } == [0] + Array(repeating: 20_000, count: 9) + [200_000])
    }
}

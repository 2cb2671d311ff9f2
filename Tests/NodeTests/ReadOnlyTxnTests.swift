import EtcdMessages
import MVCC
import Node
import Primitives
import Store
import Testing

/// Read-only transactions that continue in jobs after their first slice.
@Suite struct ReadOnlyTxnTests {
    private static let keyCount = 100

    /// Returns a member that reads about ten keys per slice.
    private func member() throws -> TestMember {
        var settings = TestMember.settings
        settings.rangeSlice.keyCount = 10
        let member = try TestMember.ready(settings: settings)
        write([1], to: member)
        return member
    }

    private func write(_ value: Bytes, to member: TestMember) {
        for number in 0..<Self.keyCount { member.put("key \(100 + number)", value) }
        member.commit()
    }

    /// Starts a transaction that reads all keys twice if all values are 1, and otherwise once.
    private func start(_ member: TestMember, rangeEnd: Bytes = [0], revision: Int64 = 0, compares: Bool = true)
        -> RequestToken
    {
        var (compare, range, operation, request) = (Compare(), RangeRequest(), RequestOp(), TxnRequest())
        (compare.key, compare.rangeEnd, compare.target, compare.targetUnion) = ([0], rangeEnd, .value, .value([1]))
        (range.key, range.rangeEnd, range.revision) = ([0], rangeEnd, revision)
        operation.request = .range(range)
        (request.compare, request.success, request.failure) = (
            compares ? [compare] : [], [operation, operation], [operation]
        )
        let token = member.token()
        member.node.reads.readOnlyTxn(request, isSerializable: true, token)
        member.pump()
        return token
    }

    /// Returns the values of each range in a response.
    private func values(_ member: TestMember, _ token: RequestToken) throws -> [[Bytes]] {
        try TxnResponse(decoding: #require(member.reply(to: token)).get().body).responses.map { operation in
            if case .range(let range) = operation.response { range.kvs.map(\.value) } else { [] }
        }
    }

    @Test func theClientsOfWaitingTransactionsTakeTurns() throws {
        let member = try member()
        let greedy = (0..<10).map { _ in start(member) }
        member.node.nameClients { greedy.contains($0) ? "" : "modest" }
        let modest = start(member)
        member.settle()
        let order = member.replies.suffix(11).map(\.token)
        #expect(try #require(order.firstIndex(of: modest)) <= 2)
    }

    @Test func writesAndCompactionsDoNotAffectATransaction() throws {
        let member = try member()
        let (revision, viewCount) = (member.node.mvcc.currentRevision, member.node.store.openViewCount)
        let token = start(member)
        let delayed = exchange(&member.readJobs, with: [])
        for _ in 0..<3 {
            write([2], to: member)
            _ = member.compact(member.node.mvcc.currentRevision)
            member.commit()
        }
        #expect(member.node.mvcc.compactedRevision > revision && !member.hasResponse(token))
        member.readJobs = delayed
        member.settle()
        let all = [Bytes](repeating: [1], count: Self.keyCount)
        #expect(try values(member, token) == [all, all])
        #expect(try member.reply(to: token)?.get().revision == revision)
        #expect(member.node.store.openViewCount == viewCount)
    }

    @Test func largeTransactionsWaitForEachOtherWithoutAViewButOthersDoNot() throws {
        let member = try member()
        let viewCount = member.node.store.openViewCount
        let large = (0..<3).map { _ in start(member) }
        #expect(member.readJobs.count == 1 && member.hasResponse(start(member, rangeEnd: [])))
        let medium = start(member, rangeEnd: Bytes(text: "key 105"))
        #expect(!member.hasResponse(medium))
        while !member.hasResponse(medium) {
            try #require((1...2).contains(member.readJobs.count) && member.node.store.openViewCount <= viewCount + 2)
            member.runReader()
        }
        #expect(!large.contains { member.hasResponse($0) })
        member.settle()
        #expect(member.replies.suffix(large.count).map(\.token) == large)
        for token in large { #expect(try values(member, token).map(\.count) == [Self.keyCount, Self.keyCount]) }
    }

    @Test func waitingTransactionsThatFailAtOnceEndInSeparateRounds() throws {
        let member = try member()
        let running = start(member)
        let waiting = (0..<10).map { _ in start(member, revision: 5, compares: false) }
        let delayed = exchange(&member.readJobs, with: [])
        _ = member.compact(member.node.mvcc.currentRevision)
        member.node.cancel(running)
        member.commit()
        for job in delayed { member.node.complete(job.run()) }
        #expect(member.node.nanosecondsToNextWork(max: 1) == 0)
        #expect(member.node.takeEffects().count { if case .respond = $0 { true } else { false } } == 1)
        for token in waiting.dropFirst() {
            #expect(!member.hasResponse(token))
            member.pump()
            #expect(member.reply(to: token) == .failure(.compacted))
        }
    }

    @Test func anErrorInAJobEndsOnlyItsTransaction() throws {
        let member = try member()
        let viewCount = member.node.store.openViewCount
        let (failing, next) = (start(member, revision: 1_000_000), start(member))
        #expect(!member.hasResponse(failing))
        member.settle()
        #expect(member.reply(to: failing) == .failure(.futureRev))
        #expect(try values(member, next).count == 2 && member.node.store.openViewCount == viewCount)
    }

    @Test func cancelledTransactionsAreNotContinued() throws {
        let member = try member()
        let viewCount = member.node.store.openViewCount
        let cancelled = [start(member), start(member)]
        for token in cancelled { member.node.cancel(token) }
        member.runReader()
        #expect(member.readJobs.isEmpty && member.node.store.openViewCount == viewCount)
        #expect(!cancelled.contains { member.hasResponse($0) })
    }
}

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
    private func start(_ member: TestMember, rangeEnd: Bytes = [0], revision: Int64 = 0) -> RequestToken {
        var (compare, range, operation, request) = (Compare(), RangeRequest(), RequestOp(), TxnRequest())
        (compare.key, compare.rangeEnd, compare.target, compare.targetUnion) = ([0], rangeEnd, .value, .value([1]))
        (range.key, range.rangeEnd, range.revision) = ([0], rangeEnd, revision)
        operation.request = .range(range)
        (request.compare, request.success, request.failure) = ([compare], [operation, operation], [operation])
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

    @Test func longTransactionsWaitForEachOtherWithoutAViewButShortOnesDoNot() throws {
        let member = try member()
        let viewCount = member.node.store.openViewCount
        let long = (0..<10).map { _ in start(member) }
        #expect(member.readJobs.count == 1 && member.node.store.openViewCount <= viewCount + 1)
        #expect(member.hasResponse(start(member, rangeEnd: [])))
        member.settle()
        #expect(member.replies.suffix(long.count).map(\.token) == long)
        for token in long { #expect(try values(member, token).map(\.count) == [Self.keyCount, Self.keyCount]) }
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
        for token in cancelled { member.node.reads.cancel(token) }
        member.runReader()
        #expect(member.readJobs.isEmpty && member.node.store.openViewCount == viewCount)
        #expect(!cancelled.contains { member.hasResponse($0) })
    }
}

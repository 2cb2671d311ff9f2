import Auth
import EtcdMessages
import Primitives
import Testing

@testable import Node

/// Reads that wait for a read index, and then until it is applied.
@Suite struct PendingReadsTests {
    private let first = RequestToken(.call, 1)
    private let second = RequestToken(.call, 2)

    /// Returns two reads that received these read indexes one after the other.
    private func acknowledged(_ indexes: UInt64...) -> PendingReads {
        var reads = PendingReads()
        for (token, index) in zip([first, second], indexes) {
            reads.add(.range(RangeRequest(), .anonymous, token), for: token, deadline: 10)
            reads.requested(token.number, now: 0)
            reads.received(token.number, index: LogIndex(index))
        }
        return reads
    }

    private func take(_ reads: inout PendingReads, at index: UInt64) -> [RequestToken] {
        reads.takeReady(appliedIndex: LogIndex(index)).compactMap {
            if case .range(_, _, let token) = $0 { token } else { nil }
        }
    }

    /// Otherwise, reads on a member that is always slightly behind could wait forever.
    @Test func aReadWaitsOnlyForItsOwnIndex() {
        var reads = acknowledged(5, 9)
        #expect(take(&reads, at: 4) == [])
        #expect(take(&reads, at: 5) == [first])
        #expect(take(&reads, at: 8) == [])
        #expect(take(&reads, at: 9) == [second])
        #expect(take(&reads, at: 9) == [])
    }

    /// A wrong index from another member only blocks the reads that received it.
    @Test func anUnreachableIndexBlocksOnlyItsOwnReads() {
        var reads = acknowledged(1 << 60, 9)
        #expect(take(&reads, at: 9) == [second])
        #expect(reads.takeExpired(now: 10).count == 1)
        #expect(take(&reads, at: 1 << 61) == [])
    }

    @Test func aReadIsRemovedWhileItWaitsForItsEntries() {
        var reads = acknowledged(5, 9)
        reads.cancel(second)
        #expect(take(&reads, at: 9) == [first])
    }

    /// The cancelled reads once took quadratic time.
    @Test func onlyReadsOfTheStoreWaitForALaterRound() {
        var reads = PendingReads()
        let tokens = (0..<200_000).map { RequestToken(.call, $0) }
        for token in tokens { reads.add(.range(RangeRequest(), .anonymous, token), for: token, deadline: 10) }
        for token in tokens.dropFirst(127).dropLast(100) { reads.cancel(token) }
        reads.add(.other { _ in }, for: nil, deadline: 10)
        reads.requested(1, now: 0)
        reads.received(1, index: LogIndex(5))
        #expect(
            reads.takeReady(appliedIndex: LogIndex(5)).map(\.readsStore) == repeatElement(true, count: 128) + [false])
        #expect(reads.nextDeadline == 0 && reads.takeExpired(now: 10).isEmpty)
        reads.cancel(tokens[199_999])
        #expect(take(&reads, at: 5) == Array(tokens.suffix(99).dropLast()) && reads.nextDeadline == .max)
    }

    @Test func readsWithTheSameIndexStartTogether() {
        var reads = acknowledged(5, 5)
        #expect(take(&reads, at: 7) == [first, second])
    }
}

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
        reads.takeCompleted(appliedIndex: LogIndex(index)).compactMap {
            if case .range(_, _, let token) = $0.read, case .success = $0.result { token } else { nil }
        }
    }

    /// Returns the failure of each read in the next round, or nil for its success.
    private func failures(_ reads: inout PendingReads) -> [PendingReads.Failure?] {
        reads.takeCompleted(appliedIndex: LogIndex(5)).map {
            if case .failure(let why) = $0.result { why } else { nil }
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
        #expect(reads.failExpired(now: 10) == true && failures(&reads) == [.timeout])
        #expect(take(&reads, at: 1 << 61) == [])
    }

    @Test func aReadIsRemovedWhileItWaitsForItsEntries() {
        var reads = acknowledged(5, 9)
        reads.cancel(second)
        #expect(take(&reads, at: 9) == [first])
    }

    /// The cancelled reads once took quadratic time.
    @Test func otherReadsDoNotWaitBehindThoseOfTheStore() {
        var reads = PendingReads()
        let tokens = (0..<200_000).map { RequestToken(.call, $0) }
        for token in tokens { reads.add(.range(RangeRequest(), .anonymous, token), for: token, deadline: 10) }
        for token in tokens.dropFirst(127).dropLast(100) { reads.cancel(token) }
        reads.add(.other { _ in }, for: nil, deadline: 10)
        reads.requested(1, now: 0)
        reads.received(1, index: LogIndex(5))
        let round = reads.takeCompleted(appliedIndex: LogIndex(5))
        #expect(round.map(\.read.readsStore) == repeatElement(true, count: 128) + [false])
        #expect(reads.nextDeadline == 0 && reads.failExpired(now: 10) == false)
        reads.cancel(tokens[199_999])
        #expect(take(&reads, at: 5) == Array(tokens.suffix(99).dropLast()) && reads.nextDeadline == .max)
    }

    /// Otherwise, the reads that have waited for a quorum block the loop for seconds.
    @Test(arguments: [nil, PendingReads.Failure.timeout, .leaderChanged])
    func manyReadsEndInRounds(failure: PendingReads.Failure?) {
        var reads = PendingReads()
        for _ in 0..<2500 { reads.add(.other { _ in }, for: nil, deadline: 10) }
        reads.requested(1, now: 0)
        switch failure {
        case nil: reads.received(1, index: LogIndex(5))
        case .timeout: #expect(reads.failExpired(now: 10) == true)
        case .leaderChanged: reads.failRequested()
        }
        for count in [1024, 1024, 452] {
            #expect(failures(&reads) == Array(repeating: failure, count: count))
            #expect(reads.nextDeadline == (reads.isEmpty ? .max : 0))
        }
    }

    /// Reads keep their deadline when they wait again for a new leader. Adding them once took quadratic time.
    @Test func aLaterReadCanTimeOutFirst() {
        var reads = PendingReads()
        for deadline in (1...UInt64(200_000)).reversed() { reads.add(.other { _ in }, for: nil, deadline: deadline) }
        #expect(reads.nextDeadline == 1)
        #expect(reads.failExpired(now: 2) == true && failures(&reads) == [.timeout, .timeout])
        #expect(reads.nextDeadline == 3)
    }

    @Test func readsWithTheSameIndexStartTogether() {
        var reads = acknowledged(5, 5)
        #expect(take(&reads, at: 7) == [first, second])
    }
}

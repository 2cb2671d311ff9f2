import EtcdMessages
import Primitives
import Store
import Testing

@testable import MVCC
@testable import Node

/// The memory that ranges need beside their responses.
extension LongRangeTests {
    @Test func rangesKeepNoOldIndex() throws {
        let member = try member()
        let tokens = (0..<10).map { _ in list(member) }
        for _ in tokens { member.runReader() }
        try #require(member.readJobs.count == 4 && member.node.longRanges.waitingCount == 6)
        weak let oldRoot = member.node.mvcc.index.root
        let delayed = exchange(&member.readJobs, with: [])
        member.put("key 100", [255])
        member.settle()
        try #require(oldRoot != nil && oldRoot !== member.node.mvcc.index.root)
        member.readJobs = delayed
        for _ in delayed { member.runReader() }
        #expect(oldRoot == nil && !tokens.contains(where: member.hasResponse))
        member.settle()
        for token in tokens {
            #expect(try member.rangeResponse(to: token).kvs.map(\.value) == (0..<Self.keyCount).map { [UInt8($0)] })
        }
    }

    @Test func aWaitingRangeStartsAgainAfterACompaction() throws {
        let member = try member()
        let viewCount = member.node.store.openViewCount
        let tokens = (0..<5).map { _ in list(member) }
        for _ in tokens { member.runReader() }
        let delayed = exchange(&member.readJobs, with: [])
        for number in 0..<Self.keyCount { member.put("key \(100 + number)", [255]) }
        member.commit()
        _ = member.compact(member.node.mvcc.currentRevision)
        member.commit()
        member.readJobs = delayed
        member.settle()
        let values = try tokens.map { try member.rangeResponse(to: $0).kvs.map(\.value) }
        #expect(values.dropLast().allSatisfy { $0 == (0..<Self.keyCount).map { [UInt8($0)] } })
        #expect(values.last == Array(repeating: [255], count: Self.keyCount))
        #expect(member.node.store.openViewCount == viewCount && member.node.responses.usedByteCount == 0)
    }

    /// The first records suggest a much shorter response. Every seventh record is lent.
    @Test(arguments: [false, true]) func aLongResponseIsNotCopiedWhileItGrows(isTxn: Bool) throws {
        let member = try member {
            $0.rangeSlice = RangeBudget(byteCount: 1000, keyCount: 10_000)
            $0.responses.lendingByteCount = 1000
        }
        let values = (0..<800).map { Bytes(repeating: UInt8($0 % 251), count: $0 % 7 == 0 ? 1000 : $0) }
        for (number, value) in values.enumerated() { member.put("a \(1000 + number)", value) }
        member.commit()
        member.unsent = []
        var request = RangeRequest()
        (request.key, request.rangeEnd, request.serializable) = (Bytes(text: "a"), Bytes(text: "b"), true)
        var txn = TxnRequest()
        txn.success = [RequestOp()]
        txn.success[0].request = .range(request)
        if isTxn {
            member.node.reads.readOnlyTxn(txn, isSerializable: true, member.token())
        } else {
            member.node.reads.range(request, member.token())
        }
        member.pump()
        var longestByteCount = 0
        while let job = member.readJobs.first {
            if case .range(let job) = job {
                longestByteCount = max(longestByteCount, job.range.cursor.body.copied.count)
            }
            member.runReader()
        }
        let body = try #require(member.unsent?.first).response.body
        #expect(longestByteCount < 50_000 && body.count > 300_000 && body.lentByteCount > 0)
        let ranges =
            isTxn
            ? try TxnResponse(decoding: body.joined()).responses.compactMap {
                if case .range(let range)? = $0.response { range } else { nil }
            } : [try RangeResponse(decoding: body.joined())]
        #expect(ranges.map { $0.kvs.map(\.value) } == [values])
    }

    @Test func theChargeDoesNotDependOnTheCapacityOfABuffer() throws {
        let charges = try [0, 1 << 20].map { capacity in
            let member = try member { $0.rangeSlice.byteCount = 1000 }
            for number in 0..<100 { member.put("a \(number)", Bytes(repeating: 1, count: 900)) }
            member.settle()
            member.unsent = []
            _ = list(member)
            guard case .range(let job)? = member.readJobs.first else { throw EtcdError.compacted }
            job.range.cursor.body.copied.reserveCapacity(capacity)
            member.settle()
            return member.node.responses.usedByteCount
        }
        #expect(charges[0] == charges[1] && charges[0] > 90_000)
    }
}

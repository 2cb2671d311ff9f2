import EtcdMessages
import Primitives
import Store
import Testing

@testable import MVCC
@testable import Node

/// The snapshots of the key index that ranges keep.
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
}

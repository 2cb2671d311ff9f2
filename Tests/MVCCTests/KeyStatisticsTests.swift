import Environment
import EtcdMessages
import Primitives
import Testing

@testable import MVCC

@Suite struct KeyStatisticsTests {
    private func prefixes(_ bench: Bench, _ prefix: String = "", depth: UInt32 = 1, since revision: Int64 = 0)
        -> PrefixesResponse
    {
        var request = PrefixesRequest()
        (request.prefix, request.depth) = (Bytes(text: prefix), depth)
        return bench.mvcc.statistics(since: revision, milliseconds: 1).prefixes(request)
    }

    /// Computes the usage of a prefix from the stored records.
    private func scan(_ bench: Bench, _ prefix: Bytes, since revision: Int64) throws -> PrefixUsage {
        var (usage, live) = (PrefixUsage(), [Bytes: Int]())
        try bench.mvcc.scanHistory(from: 1) { head, record in
            guard head.key.starts(with: prefix) else { return true }
            live[head.key] = head.isDeletion ? nil : record.byteCount
            usage.revisions += 1
            usage.totalBytes += Int64(record.byteCount)
            if head.revision.main > revision { usage.recentWrites += 1 }
            return true
        }
        (usage.prefix, usage.keys, usage.liveBytes) = (prefix, Int64(live.count), Int64(live.values.reduce(0, +)))
        return usage
    }

    /// The limit for the length of a response permits eight of these prefixes.
    @Test(arguments: [(3, 3, false), (8, 8, false), (1000, 8, true)] as [(UInt32, Int, Bool)])
    func onlyTheLargestPrefixesAreKept(limit: UInt32, count: Int, isIncomplete: Bool) throws {
        let bench = try Bench()
        let common = String(repeating: "x", count: 1_000_000)
        for number in 0..<20 {
            try bench.put("\(common)\(10 + number)/", String(repeating: "v", count: 200 + number * 7 % 20))
        }
        var request = PrefixesRequest()
        (request.prefix, request.limit) = (Bytes(text: common), limit)
        let response = bench.mvcc.statistics(since: 0, milliseconds: 1).prefixes(request)
        let largest = (0..<20).sorted { $0 * 7 % 20 > $1 * 7 % 20 }.prefix(count)
        #expect(response.prefixes.map { Bytes($0.prefix.suffix(3)).text } == largest.map { "\(10 + $0)/" })
        #expect(response.incomplete == isIncomplete)
    }

    @Test func sumsMatchTheRecordsAfterSplitsMergesAndRestarts() throws {
        let bench = try Bench()
        var entropy = SeededEntropy(seed: 1)
        // Long keys make the tree deep.
        func key() -> String { "\(entropy.below(3))/\(String(repeating: "x", count: 1500))\(entropy.below(300))" }
        for round in 0..<12 {
            for _ in 0..<150 { try bench.put(key(), String(repeating: "v", count: entropy.below(200))) }
            try bench.delete(key(), to: key())
            if round % 3 == 2 { _ = try bench.mvcc.compact(to: bench.mvcc.currentRevision - 20) }
            while bench.mvcc.hasPendingCompaction { try bench.mvcc.compactionStep(budget: 100) }
            if round == 7 { try bench.restart() }
            let since = bench.mvcc.currentRevision - Int64(round % 2 * 10)
            let response = prefixes(bench, since: since)
            #expect(response.prefixes.count == 3)
            for usage in try response.prefixes + [#require(response.total)] {
                #expect(try usage == scan(bench, usage.prefix, since: since))
            }
            var sum = KeyUsage()
            bench.mvcc.index.root.cover(
                from: nil, to: nil, subtree: { _ in false }, entry: { sum.add($0, keyByteCount: $1) })
            #expect(bench.mvcc.indexByteCount == sum.indexByteCount)
            let deletions = TxnRequest([], [.delete(key(), to: key()), .delete(key(), to: key())]).rangeDeletions
            var byteCount = 0
            bench.mvcc.index.visit(from: [], to: nil) { (leaf, position) throws(Never) in
                let key = leaf.keys[position]
                let isDeleted = deletions.contains { !key.precedes($0.key) && key.precedes($0.rangeEnd) }
                if isDeleted, leaf.entries[position].isLive { byteCount += 300 + 4 * key.count }
                return true
            }
            #expect(bench.mvcc.memoryByteCount(of: deletions) == byteCount)
        }
    }

    @Test func prefixesEndWithASlash() throws {
        let bench = try Bench()
        for key in ["/r/a/1", "/r/b/1", "/r/b/2", "/r/c", "top", "x/1"] { try bench.put(key) }
        #expect(prefixes(bench).prefixes.map(\.prefix.text) == ["/r/", "x/"])
        #expect(prefixes(bench, depth: 2).prefixes.map(\.prefix.text) == ["/r/b/", "/r/a/"])
        #expect(prefixes(bench, "/r/").prefixes.map(\.keys) == [2, 1] && prefixes(bench, "/r/").total?.keys == 4)
    }

    @Test func theEstimateOfASortedRangeIncludesAllItsKeys() throws {
        let bench = try Bench()
        for number in 100..<400 { try bench.put("\(number)") }
        var request = RangeRequest()
        (request.key, request.rangeEnd, request.limit) = ([0], [0], 1)
        let unsorted = bench.mvcc.estimatedByteCount(of: request)
        (request.sortTarget, request.sortOrder) = (.mod, .descend)
        #expect(bench.mvcc.estimatedByteCount(of: request) == unsorted + 300 * 56)
    }

    /// A write is rejected by this number, so it must not be too high.
    @Test func noTransactionFitsIntoLessThanItsEstimate() throws {
        let bench = try Bench()
        var entropy = SeededEntropy(seed: 1)
        func key() -> String { "\(entropy.below(10))" }
        func operation() -> RequestOp {
            var (operation, deletion) = (RequestOp(), DeleteRangeRequest())
            switch entropy.below(5) {
            case 0: return .put(key())
            case 1: return .delete(key())
            case 2:
                (deletion.key, deletion.rangeEnd) = (Bytes(text: key()), Bytes(text: key()))
                deletion.prevKv = entropy.below(4) > 0
                operation.request = .deleteRange(deletion)
                return operation
            default:
                return .range(key(), to: "a") {
                    $0.limit = Int64(entropy.below(8))
                    $0.sortOrder = entropy.pick([.ascend, .descend])
                    if $0.limit == 0 { $0.sortTarget = entropy.pick([.key, .mod, .value]) }
                }
            }
        }
        var checkedCount = 0
        for _ in 0..<1500 {
            for _ in 0..<4 { try bench.put(key(), String(repeating: "v", count: entropy.below(2) * 2000)) }
            let txn = TxnRequest([], (0...entropy.below(3)).map { _ in operation() })
            let byteCount = try bench.mvcc.estimatedRecordByteCount(of: txn)
            guard byteCount > 0 else { continue }
            checkedCount += 1
            let error = #expect(throws: MVCCError.self, "\(txn)") {
                try bench.mvcc.txn(txn, leases: bench.leases, records: .bytes(byteCount - 1))
            }
            #expect(error?.etcdError == .responseOmitted)
        }
        #expect(checkedCount > 400)
    }

    @Test(arguments: [.ascend, .descend] as [SortOrder]) func theRecordsWithinALimitAreCountedExactly(order: SortOrder)
        throws
    {
        let bench = try Bench()
        for number in 100..<500 { try bench.put("\(number)", String(repeating: "v", count: number)) }
        try bench.delete("25", to: "35")
        var (request, operation) = (RangeRequest(key: Bytes(text: "15"), rangeEnd: [0]), RequestOp())
        for limit: Int64 in [1, 64, 170, 249, 250] {
            (request.limit, request.sortOrder) = (limit, order)
            operation.request = .range(request)
            let byteCount = try bench.range(request).kvs.reduce(0) { $0 + $1.encoded().count }
            #expect(try bench.mvcc.estimatedRecordByteCount(of: TxnRequest([], [operation])) == byteCount)
        }
    }

    @Test func estimatesRespectTheLimit() throws {
        let bench = try Bench()
        for number in 100..<400 { try bench.put("\(number)", String(repeating: "v", count: 1000)) }
        for (end, limit, kilobytes) in [("3", 0, 100), ("3", 10, 10), ("3", 1000, 100), ("\0", 0, 200), ("1", 5, 0)] {
            var request = RangeRequest()
            (request.key, request.rangeEnd, request.limit) = (Bytes(text: "2"), Bytes(text: end), Int64(limit))
            #expect((kilobytes * 1000...kilobytes * 1020).contains(bench.mvcc.estimatedByteCount(of: request)))
        }
    }
}

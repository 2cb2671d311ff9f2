import AllocationCounting
import EtcdMessages
import Primitives
import Testing

@testable import MVCC

@Suite struct SortedRunsTests {
    /// Returns the number of bytes allocated while all candidates of one batch are taken.
    private func allocatedByteCount(candidateCount: Int) throws -> UInt64 {
        var request = RangeRequest()
        request.sortTarget = .mod
        request.sortOrder = .descend
        let order = try #require(RangeOrder(request))
        var runs = SortedRuns()
        let candidates = (0..<candidateCount).map { RangeCandidate(revision: .zero, ordinal: $0, number: Int64($0)) }
        runs.add(candidates, order: order)
        runs.beginMerge(order: order)
        let before = allocated_byte_count()
        for number in (0..<candidateCount).reversed() { #expect(runs.take(order: order)?.ordinal == number) }
        return allocated_byte_count() - before
    }

    /// Most values are equal, so the order of the keys must survive the dropping of candidates.
    @Test(arguments: [SortTarget.key, .version, .mod, .value], [SortOrder.ascend, .descend])
    func aLimitBoundsTheCandidatesAndKeepsTheResult(target: SortTarget, order: SortOrder) throws {
        let bench = try Bench()
        for number in 0..<300 { try bench.put("\(number * 7 % 290)", "\(number % 97)") }
        var request = RangeRequest(key: [0], rangeEnd: [0])
        (request.sortTarget, request.sortOrder) = (target, order)
        let all = try bench.range(request).kvs
        request.limit = 15
        var cursor = try bench.mvcc.openRange(request)
        while try !bench.mvcc.step(&cursor, budget: RangeBudget(byteCount: .max, keyCount: 20)) {
            let count = cursor.candidates.count
            #expect(count <= 31)
        }
        let response = try RangeResponse(response: cursor.response)
        #expect(response.kvs == Array(all.prefix(15)) && response.more && response.count == 290)
    }

    @Test func theCandidatesOfAWriteMustFitIntoItsAllowance() throws {
        let bench = try Bench()
        for number in 0..<8 { try bench.put("\(number)", String(repeating: "v", count: 100_000)) }
        var request = RangeRequest(key: [0], rangeEnd: [0])
        (request.sortTarget, request.sortOrder, request.keysOnly) = (.value, .ascend, true)
        for limit in [Int64(0), 1] {
            request.limit = limit
            var records = RecordAllowance.bytes(200_000)
            let body = try bench.mvcc.range(request, current: bench.mvcc.currentRevision, &records)
            let fits = records.spend(0)
            #expect(fits == (limit == 1) && fits != body.isEmpty)
        }
    }

    @Test func theEstimateOfAWriteExcludesItsSorts() throws {
        let bench = try Bench()
        for number in 100..<200 { try bench.put("\(number)") }
        var (request, operation) = (RangeRequest(key: [0], rangeEnd: [0]), RequestOp())
        let recordByteCount = bench.mvcc.estimatedByteCount(of: request)
        request.sortOrder = .descend
        operation.request = .range(request)
        let estimate = try bench.mvcc.estimatedRecordByteCount(of: TxnRequest([], [operation, operation]))
        #expect(estimate == 2 * recordByteCount)
    }

    @Test func takingACandidateDoesNotCopyItsBatch() throws {
        let small = try allocatedByteCount(candidateCount: 200)
        #expect(try allocatedByteCount(candidateCount: 1600) < 12 * small + 10_000)
    }
}

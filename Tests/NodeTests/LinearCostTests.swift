import AllocationCounting
import EtcdMessages
import MVCC
import Node
import Primitives
import Testing
import Watch

/// The cost of a large response grows linearly with its size. Each test counts allocated bytes at two sizes: if the
/// response were copied once per chunk, eight times the size would need eight times the memory per byte.
@Suite struct LinearCostTests {
    private static let valueByteCount = 50_000
    private static let smallCount = 60
    private static let factor = 8

    private func member(keyCount: Int) throws -> TestMember {
        var settings = TestMember.settings
        // Lent records would leave nearly nothing to copy.
        settings.responses.lendingByteCount = .max
        let member = try TestMember.ready(settings: settings)
        for number in 0..<keyCount {
            member.put("key \(number)", Bytes(repeating: UInt8(truncatingIfNeeded: number), count: Self.valueByteCount))
        }
        member.settle()
        return member
    }

    /// Expects that `work` allocates about eight times as many bytes for eight times as many keys.
    ///
    /// - Parameter work: Returns the encoded chunks of the response.
    private func expectLinear(_ work: (TestMember) throws -> [SplicedBytes]) throws {
        var byteCounts: [Double] = []
        for keyCount in [Self.smallCount, Self.smallCount * Self.factor] {
            let member = try member(keyCount: keyCount)
            let before = allocated_byte_count()
            let chunks = try work(member)
            byteCounts.append(Double(allocated_byte_count() - before))
            #expect(try chunks.reduce(0) { try $0 + RangeResponse(decoding: $1.joined()).kvs.count } == keyCount)
            member.close()
        }
        #expect(byteCounts[1] < 1.5 * Double(Self.factor) * byteCounts[0], "allocated bytes: \(byteCounts)")
    }

    private func everything(_ change: (inout RangeRequest) -> Void = { _ in }) -> RangeRequest {
        var request = RangeRequest()
        request.key = [0]
        request.rangeEnd = [0]
        change(&request)
        return request
    }

    /// Returns the response as a transport receives it. Joining would copy only the responses with several segments.
    private func response(to request: RangeRequest, from member: TestMember) throws -> [SplicedBytes] {
        member.unsent = []
        member.node.reads.range(request, member.token())
        member.pump()
        while !member.readJobs.isEmpty { member.runReader() }
        return [try #require(member.unsent?.first).response.body]
    }

    @Test func aRangeIsNotCopiedPerSlice() throws {
        try expectLinear { try response(to: everything(), from: $0) }
    }

    @Test func aRangeSortedByValueIsNotCopiedPerSlice() throws {
        let request = everything {
            $0.sortTarget = .value
            $0.sortOrder = .descend
        }
        try expectLinear { try response(to: request, from: $0) }
    }

    @Test func aStreamedRangeIsNotCopiedPerChunk() throws {
        try expectLinear { member in
            let token = member.token()
            member.node.rangeStreams.open(everything(), token)
            var chunks: [SplicedBytes] = []
            while true {
                member.pump()
                member.settle()
                guard let (chunk, isLast) = member.node.rangeStreams.nextChunk(token) else { continue }
                chunks.append(SplicedBytes(chunk.body))
                if isLast { return chunks }
            }
        }
    }

    /// A scan copies the key of each record that it visits.
    @Test func deferredWatchersDoNotEachScanTheWholeRevision() throws {
        var settings = TestMember.settings
        (settings.watches.heldByteCount, settings.watches.sharedHeldByteCount) = (1000, 0)
        let byteCounts = try [10, 10 * Self.factor].map { watcherCount in
            let member = try TestMember.ready(settings: settings)
            defer { member.close() }
            let suffix = String(repeating: "k", count: 1000)
            for number in 0..<watcherCount * 10 { member.put("\(1000 + number)\(suffix)") }
            var deletion = DeleteRangeRequest()
            (deletion.key, deletion.rangeEnd) = ([0], [0])
            _ = member.propose(Proposal(.deleteRange, deletion))
            member.settle()
            let streams = (0..<watcherCount).map { _ in member.token() }
            let before = allocated_byte_count()
            for (number, stream) in streams.enumerated() {
                var request = WatchCreateRequest()
                (request.key, request.rangeEnd) = (Bytes(text: "\(100 + number)"), Bytes(text: "\(101 + number)"))
                request.startRevision = member.node.mvcc.currentRevision
                member.node.watches.open(stream)
                member.node.watches.create(request, on: stream)
            }
            while member.node.watches.hasWork {
                member.pump()
                member.settle()
            }
            for stream in streams { while member.node.watches.nextMessage(stream) != nil {} }
            #expect(member.node.watches.counters.sentEventCount == watcherCount * 10)
            return Double(allocated_byte_count() - before)
        }
        #expect(byteCounts[1] < 1.5 * Double(Self.factor) * byteCounts[0], "allocated bytes: \(byteCounts)")
    }
}

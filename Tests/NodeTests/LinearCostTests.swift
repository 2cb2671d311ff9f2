import AllocationCounting
import EtcdMessages
import Node
import Primitives
import Testing

/// The cost of a large response grows linearly with its size. Each test counts allocated bytes at two sizes: if the
/// response were copied once per chunk, eight times the size would need eight times the memory per byte.
@Suite struct LinearCostTests {
    private static let valueByteCount = 50_000
    private static let smallCount = 60
    private static let factor = 8

    private func member(keyCount: Int) throws -> TestMember {
        let member = try TestMember.ready()
        for number in 0..<keyCount {
            member.put("key \(number)", Bytes(repeating: UInt8(truncatingIfNeeded: number), count: Self.valueByteCount))
        }
        member.settle()
        return member
    }

    /// Expects that `work` allocates about eight times as many bytes for eight times as many keys.
    ///
    /// - Parameter work: Returns the encoded chunks of the response.
    private func expectLinear(_ work: (TestMember) throws -> [Bytes]) throws {
        var byteCounts: [Double] = []
        for keyCount in [Self.smallCount, Self.smallCount * Self.factor] {
            let member = try member(keyCount: keyCount)
            let before = allocated_byte_count()
            let chunks = try work(member)
            byteCounts.append(Double(allocated_byte_count() - before))
            #expect(try chunks.reduce(0) { try $0 + RangeResponse(decoding: $1).kvs.count } == keyCount)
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

    private func response(to request: RangeRequest, from member: TestMember) throws -> [Bytes] {
        let token = member.token()
        member.node.reads.range(request, token)
        member.pump()
        while !member.readJobs.isEmpty { member.runReader() }
        return [try #require(try member.reply(to: token)?.get()).body]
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
            var chunks: [Bytes] = []
            while true {
                member.pump()
                member.settle()
                guard let (chunk, isLast) = member.node.rangeStreams.nextChunk(token) else { continue }
                chunks.append(chunk.body)
                if isLast { return chunks }
            }
        }
    }
}

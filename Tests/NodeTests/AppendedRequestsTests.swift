import Auth
import EtcdMessages
import Primitives
import Testing

@testable import Node

/// The decoded requests that a leader keeps for its own entries.
@Suite struct AppendedRequestsTests {
    private var requests = AppendedRequests()

    private static func put(_ value: Bytes) -> PutRequest {
        var request = PutRequest()
        request.key = Bytes(text: "k")
        request.value = value
        return request
    }

    /// Appends a request, and returns its entry.
    @discardableResult
    private mutating func append(_ operation: RaftOperation, _ proposal: Proposal, at index: UInt64) -> RaftEntry {
        var header = RequestHeader()
        header.id = index
        let data = ProposalEncoder.entry(field: proposal.field.rawValue, payload: proposal.payload, header: header)
        requests.append(operation, header: header, data: data, at: LogIndex(index))
        var entry = RaftEntry()
        (entry.index, entry.data) = (index, data)
        return entry
    }

    @discardableResult
    private mutating func appendPut(_ value: Bytes = [], at index: UInt64) -> RaftEntry {
        append(.put(Self.put(value)), Proposal(.put, Self.put(value)), at: index)
    }

    private mutating func hasRequest(for entry: RaftEntry) -> Bool { requests.take(for: entry) != nil }

    @Test mutating func aRequestServesOnlyTheEntryWithItsBytes() {
        var replaced = appendPut([1], at: 5)
        let kept = appendPut([2], at: 6)
        replaced.data?[0] ^= 1
        let found = [hasRequest(for: replaced), hasRequest(for: kept), hasRequest(for: kept)]
        #expect(found == [false, true, false])
    }

    @Test mutating func anEntryRemovesTheEarlierRequestsAndNoLaterOnes() {
        let entries = (1...4).map { appendPut(at: $0) }
        let isFound = hasRequest(for: entries[2])
        #expect(isFound && requests.count == 1)
    }

    @Test mutating func aNewEntryReplacesTheRequestsOfATruncatedLog() {
        for index: UInt64 in 1...4 { appendPut([1], at: index) }
        let entry = appendPut([2], at: 2)
        #expect(requests.count == 2)
        let isFound = hasRequest(for: entry)
        #expect(isFound)
    }

    @Test mutating func theNumberAndTheMemoryOfRequestsAreLimited() {
        appendPut(Bytes(repeating: 0, count: AppendedRequests.maxRequestByteCount), at: 1)
        var txn = TxnRequest()
        txn.success = Array(repeating: RequestOp(), count: 100)
        let entry = append(.txn(txn), Proposal(.txn, txn), at: 2)
        #expect(requests.count == 0 && (entry.data ?? []).count < AppendedRequests.maxRequestByteCount)
        for offset in 0...AppendedRequests.maxCount { appendPut(at: 3 + UInt64(offset)) }
        #expect(requests.count == AppendedRequests.maxCount)
    }

    @Test func aFormerLeaderAppliesTheEntriesThatReplacedItsOwn() throws {
        let cluster = try TestCluster.ready()
        defer { cluster.close() }
        let old = try cluster.theLeader()
        func put(_ value: UInt8, to member: TestMember) {
            let request = Self.put([value])
            member.node.clientProposals.propose(
                .put(request), as: Proposal(.put, request), from: .anonymous, member.token())
            member.pump()
        }
        cluster.isolate(old)
        for _ in 0..<10 { put(1, to: old) }
        try cluster.advance(until: "another member leads") { $0.up.contains { $0 !== old && $0.node.isLeader } }
        put(2, to: try #require(cluster.up.first { $0 !== old && $0.node.isLeader }))
        cluster.heal()
        cluster.advance(milliseconds: 3000)
        try cluster.expectSameKeys()
        #expect(try old.rangeResponse(to: old.range("k", serializable: true)).kvs.map(\.value) == [[2]])
    }
}

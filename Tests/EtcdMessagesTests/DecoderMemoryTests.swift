import CEtcdMessages
import Primitives
import Testing

@testable import EtcdMessages

/// Limits for the memory that deeply nested and long messages need.
@Suite struct DecoderMemoryTests {
    /// Returns a transaction nested in `depth - 1` transactions.
    private func nestedTransactions(depth: Int) -> Bytes {
        nestedMessages(depth: 2 * depth - 1)
    }

    /// Returns a transaction with nested messages of the given depth, alternately operations and transactions.
    private func nestedMessages(depth: Int) -> Bytes {
        // Built from the innermost message, and therefore in reverse order.
        var reversed: Bytes = []
        for level in (1..<depth).reversed() {
            reversed += encodedVarint(UInt64(reversed.count)).reversed()
            reversed.append(level % 2 == 1 ? 0x12 : 0x22)
        }
        return reversed.reversed()
    }

    private func error<Message: EtcdMessage>(_ type: Message.Type, _ bytes: Bytes) -> MessageError? {
        do throws(MessageError) {
            _ = try type.init(decoding: bytes)
            return nil
        } catch {
            return error
        }
    }

    @Test func nestingUpToEtcdsLimitIsAccepted() throws {
        // A request can have 128 operations: 128 nested transactions, with an empty one in the last.
        let bytes = nestedTransactions(depth: Limits.maxTxnOperations + 1)
        let transaction = try TxnRequest(decoding: bytes)
        #expect(transaction.encoded() == bytes)
        let entry = ProposalEncoder.entry(field: 6, payload: bytes, header: RequestHeader())
        #expect(try InternalRaftRequest(decoding: entry).txn == transaction)
    }

    @Test func theDeepestRequestCanBeDecodedFromTheLog() throws {
        // In a log entry, the request is nested one level deeper.
        let deepest = nestedMessages(depth: Limits.maxMessageDepth)
        #expect(error(TxnRequest.self, deepest) == nil)
        let entry = ProposalEncoder.entry(field: 6, payload: deepest, header: RequestHeader())
        #expect(error(InternalRaftRequest.self, entry) == nil)
        let deeper = nestedMessages(depth: Limits.maxMessageDepth + 1)
        #expect(error(TxnRequest.self, deeper) == .nestedTooDeeply(limit: Limits.maxMessageDepth))
    }

    @Test func twoMebibytesOfNestingAreRejected() {
        #expect(
            error(TxnRequest.self, nestedTransactions(depth: 300_000))
                == .nestedTooDeeply(limit: Limits.maxMessageDepth))
    }

    @Test func deeplyNestedRaftMessagesAreRejected() {
        var bytes: Bytes = []
        for _ in 0..<1000 { bytes = [0x72] + encodedVarint(UInt64(bytes.count)) + bytes }
        #expect(error(RaftMessage.self, bytes) == .nestedTooDeeply(limit: Limits.maxMessageDepth))
    }

    @Test func aMillionEmptyMessagesAreRejected() throws {
        let bytes = (0..<1_000_000).flatMap { _ in [0x12, 0] as Bytes }
        guard case .unpackedTooLarge(let byteCount, let limit)? = error(TxnRequest.self, bytes) else {
            Issue.record("accepted, or rejected for another reason")
            return
        }
        #expect(limit < 64 << 20 && byteCount > limit)
    }

    @Test(arguments: [0x0A, 0x12] as Bytes)
    func aMillionEmptyMessagesInTheLogAreAccepted(tag: UInt8) throws {
        let payload = (0..<1_000_000).flatMap { _ in [tag, 0] as Bytes }
        let entry = ProposalEncoder.entry(field: 6, payload: payload, header: RequestHeader())
        let transaction = try #require(try InternalRaftRequest(decoding: entry).txn)
        #expect(transaction.compare.count + transaction.success.count == 1_000_000)
    }

    @Test func aRaftMessageWithMillionsOfVotersIsRejected() throws {
        let voters = Bytes(repeating: 1, count: 8 << 20)
        // The fields `snapshot`, `metadata`, `conf_state` and `voters`.
        let bytes = ([0x0A, 0x0A, 0x12, 0x4A] as Bytes).reduce(voters) { [$1] + encodedVarint(UInt64($0.count)) + $0 }
        guard case .unpackedTooLarge? = error(RaftMessage.self, bytes) else {
            Issue.record("accepted, or rejected for another reason")
            return
        }
    }

    @Test func theLongestRaftMessagesOfMembersAreAccepted() throws {
        // Each entry has a term and an index, in six bytes.
        let count = (1 << 20) / 6
        let bytes = (0..<count).flatMap { _ in [0x3A, 6, 0x10, 1, 0x18, 0x81, 0x80, 1] as Bytes }
        var message = try RaftMessage(decoding: bytes)
        #expect(message.entries.count == count)
        message.entries = [RaftEntry()]
        message.entries[0].data = Bytes(repeating: 1, count: 64 << 20)
        #expect(try RaftMessage(decoding: message.encoded()).entries[0].data?.count == 64 << 20)
    }

    @Test func aHundredThousandEmptyMessagesAreAccepted() throws {
        let transaction = try TxnRequest(decoding: (0..<100_000).flatMap { _ in [0x12, 0] as Bytes })
        #expect(transaction.success.count == 100_000)
    }

    @Test func aMillionUnknownFieldsAreAccepted() throws {
        let put = try PutRequest(decoding: (0..<700_000).flatMap { _ in [0xF8, 0x01, 1] as Bytes } + [0x0A, 1, 97])
        #expect(put.key == [97])
    }

    @Test func aMillionValuesOfOneFieldAreAccepted() throws {
        let put = try PutRequest(decoding: (0..<1_000_000).flatMap { [0x18, UInt8($0 & 0x7F)] as Bytes })
        #expect(put.lease == Int64(999_999 & 0x7F))
    }

    @Test func aMillionOccurrencesOfAMessageAreMerged() throws {
        let bytes = (0..<500_000).flatMap { _ in [0x22, 2, 0x18, 7] as Bytes }
        #expect(try InternalRaftRequest(decoding: bytes).put?.lease == 7)
    }

    @Test func aMillionPackedNumbersAreAccepted() throws {
        let bytes = [0x2A] + encodedVarint(2_000_000) + Bytes(repeating: 1, count: 2_000_000)
        #expect(try WatchCreateRequest(decoding: bytes).filters.count == 2_000_000)
    }

    @Test func theArenaReturnsAlignedMemoryUntilItIsFull() throws {
        var arena = MessageArena(retainedByteCount: 4096)
        arena.prepare(byteCount: 2000)
        let allocator = arena.allocator.pointee
        let first = try #require(allocator.alloc(allocator.allocator_data, 3))
        let second = try #require(allocator.alloc(allocator.allocator_data, 8))
        #expect(second - first == 8)
        #expect(Int(bitPattern: first) % MessageArena.alignment == 0)
        #expect(allocator.alloc(allocator.allocator_data, 5000) == nil)
        arena.reset()
        #expect(allocator.alloc(allocator.allocator_data, 8) == first)
    }

    @Test func theArenaReturnsNothingUnlessPrepared() {
        let arena = MessageArena(retainedByteCount: 4096)
        let allocator = arena.allocator.pointee
        #expect(allocator.alloc(allocator.allocator_data, 1) == nil)
    }

    @Test func aDecoderIsReusable() throws {
        let decoder = MessageDecoder()
        for size in [0, 1, 100, 300_000, 5, 2_000_000, 7] {
            var put = PutRequest()
            put.key = [97]
            put.value = Bytes(repeating: 98, count: size)
            let bytes = put.encoded()
            #expect(try decoder.decode(PutRequest.self, bytes.span.bytes) == put)
            #expect(throws: MessageError.self) {
                _ = try decoder.decode(PutRequest.self, Bytes(bytes.dropLast()).span.bytes)
            }
        }
    }
}

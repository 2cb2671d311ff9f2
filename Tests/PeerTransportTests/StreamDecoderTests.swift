import AllocationCounting
import EtcdMessages
import Primitives
import Replica
import Testing

@testable import PeerTransport

@Suite struct StreamDecoderTests {
    /// Returns the number of bytes that are allocated to decode one message with an entry of `entryByteCount` bytes in
    /// chunks of 16 KiB.
    private func allocatedByteCount(_ kind: PeerStreamKind, entryByteCount: Int) throws -> UInt64 {
        var entry = RaftEntry()
        entry.index = 9
        entry.data = Bytes(repeating: 1, count: entryByteCount)
        var message = RaftMessage()
        message.type = .app
        message.entries = [entry]
        // 2 is the type of a frame with a complete message.
        var stream: Bytes = kind == .append ? [2] : []
        message.appendFrame(to: &stream)
        let decoder = StreamDecoder(kind, from: MemberID(1), to: MemberID(2), MessageDecoder())
        var messages: [RaftMessage] = []
        let before = allocated_byte_count()
        for start in stride(from: 0, to: stream.count, by: 16384) {
            let end = min(start + 16384, stream.count)
            try decoder.decode(stream.span.bytes.extracting(start..<end), into: &messages)
        }
        #expect(messages == [message])
        return allocated_byte_count() - before
    }

    @Test(arguments: [PeerStreamKind.append, .message])
    func aLargeMessageIsNotCopiedPerChunk(kind: PeerStreamKind) throws {
        let small = try allocatedByteCount(kind, entryByteCount: 1_000_000)
        #expect(try allocatedByteCount(kind, entryByteCount: 8_000_000) < 12 * small)
    }
}

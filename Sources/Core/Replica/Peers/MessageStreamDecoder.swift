package import EtcdMessages
package import Primitives

/// Decodes the `message` stream, in which each `raftpb.Message` follows its length (etcd v3.6
/// `server/etcdserver/api/rafthttp/message_codec.go`).
///
/// ```
/// | length: 8 bytes, big-endian | message |
/// ```
package struct MessageStreamDecoder: PeerStreamDecoder {
    /// Maximum length of a message, in bytes.
    package static let maxByteCount: UInt64 = 512 << 20

    private let decoder: MessageDecoder
    private var reader = ItemReader()
    /// Length of the next message; nil until it is received.
    private var byteCount: Int?

    /// - Parameter decoder: The message decoder of the thread that uses this value.
    package init(_ decoder: MessageDecoder) {
        self.decoder = decoder
    }

    /// Decodes a chunk of the stream and appends the completed messages. Link heartbeats are dropped.
    package mutating func decode(_ chunk: RawSpan, into messages: inout [RaftMessage]) throws(PeerProtocolError) {
        var position = 0
        while true {
            if let count = byteCount {
                let decoder = decoder
                var message = RaftMessage()
                let isWhole = try reader.take(count, chunk, &position) { (item) throws(PeerProtocolError) in
                    message = try decoder.peerMessage(item)
                }
                guard isWhole else { return }
                byteCount = nil
                if !message.isLinkHeartbeat { messages.append(message) }
            } else {
                var length: UInt64 = 0
                guard try reader.take(8, chunk, &position, { length = $0.bigEndianNumber }) else { return }
                guard length <= Self.maxByteCount else { throw .limitExceeded(byteCount: length) }
                byteCount = Int(length)
            }
        }
    }
}

extension MessageDecoder {
    /// Decodes a Raft message from etcd 3.5 or a later version.
    package func peerMessage(_ bytes: RawSpan) throws(PeerProtocolError) -> RaftMessage {
        do throws(MessageError) {
            var message = try decode(RaftMessage.self, bytes)
            // etcd 3.5 includes an empty snapshot in every message.
            if message.type != .snap { message.snapshot = nil }
            return message
        } catch {
            throw .message(error)
        }
    }
}

extension RaftMessage {
    /// The message that shows that an idle stream is alive.
    package static let linkHeartbeat: RaftMessage = {
        var message = RaftMessage()
        message.type = .heartbeat
        return message
    }()

    package var isLinkHeartbeat: Bool { type == .heartbeat && from == 0 && to == 0 }

    /// Appends the message with its length to a `message` stream.
    package func appendFrame(to output: inout Bytes) {
        let encoded = encoded()
        output.append(bigEndian: UInt64(encoded.count))
        output += encoded
    }
}

extension Array where Element == UInt8 {
    /// Appends a number as 8 bytes, big-endian.
    mutating func append(bigEndian number: UInt64) {
        for shift in stride(from: 56, through: 0, by: -8) { append(UInt8(truncatingIfNeeded: number >> shift)) }
    }
}

/// Decodes the Raft messages of a stream from a peer.
package protocol PeerStreamDecoder {
    /// Decodes a chunk of the stream and appends the completed messages. Link heartbeats are dropped.
    mutating func decode(_ chunk: RawSpan, into messages: inout [RaftMessage]) throws(PeerProtocolError)
}

/// Splits a sequence of chunks of any length into items of known length.
///
/// An item within one chunk is passed on without a copy. An item that spans several chunks is buffered. The buffer
/// grows with the received data, not with the announced length.
///
/// ```
/// chunks  |----------|--------------------|-------|
/// items   |--|----|------|------------|------------
///                  ^ buffered          ^ incomplete
/// ```
struct ItemReader {
    private var buffer: Bytes = []
    /// Maximum buffer capacity that is kept for the next item, in bytes.
    private static let retainedByteCount = 64 * 1024

    /// Whether an incomplete item is buffered.
    var isWithinItem: Bool { !buffer.isEmpty }

    /// Reads the next item of `byteCount` bytes, starting at `position` in the chunk.
    ///
    /// - Returns: False if the item is incomplete. `read` is then not called.
    @inline(__always)
    mutating func take(
        _ byteCount: Int, _ chunk: RawSpan, _ position: inout Int,
        _ read: (RawSpan) throws(PeerProtocolError) -> Void
    ) throws(PeerProtocolError) -> Bool {
        let left = chunk.byteCount - position
        if buffer.isEmpty, left >= byteCount {
            let item = chunk.extracting(position..<position + byteCount)
            position += byteCount
            try read(item)
            return true
        }
        let part = min(byteCount - buffer.count, left)
        unsafe chunk.extracting(position..<position + part).withUnsafeBytes { unsafe buffer.append(contentsOf: $0) }
        position += part
        guard buffer.count == byteCount else { return false }
        defer { buffer.removeAll(keepingCapacity: byteCount <= Self.retainedByteCount) }
        try unsafe read(buffer.span.bytes)
        return true
    }
}

extension RawSpan {
    /// The big-endian number in a span of 8 bytes.
    var bigEndianNumber: UInt64 {
        assertAlways(byteCount == 8, "the number has eight bytes")
        return UInt64(bigEndian: unsafe unsafeLoadUnaligned(as: UInt64.self))
    }
}

/// Decodes the body of a snapshot request (etcd v3.6 `server/etcdserver/api/rafthttp/snapshot_sender.go`).
///
/// ```
/// | length: 8 bytes, big-endian | message | database file, up to the end of the body |
/// ```
package struct SnapshotBodyDecoder {
    /// Maximum length of the message, in bytes. It contains the cluster configuration but no keys.
    package static let maxMessageByteCount: UInt64 = 64 << 20

    private let decoder: MessageDecoder
    private var reader = ItemReader()
    private var byteCount: Int?
    /// The message, once it is complete.
    package private(set) var message: RaftMessage?

    /// - Parameter decoder: The message decoder of the thread that uses this value.
    package init(_ decoder: MessageDecoder) {
        self.decoder = decoder
    }

    /// Decodes a chunk of the body.
    ///
    /// - Returns: The number of bytes at the start of the chunk that are not part of the file.
    package mutating func take(_ chunk: RawSpan) throws(PeerProtocolError) -> Int {
        var position = 0
        while message == nil {
            if let count = byteCount {
                let decoder = decoder
                var read: RaftMessage?
                let isWhole = try reader.take(count, chunk, &position) { (item) throws(PeerProtocolError) in
                    read = try decoder.peerMessage(item)
                }
                guard isWhole else { return position }
                guard let read, read.type == .snap, let snapshot = read.snapshot, snapshot.metadata.index > 0 else {
                    throw .notASnapshot
                }
                message = read
            } else {
                var length: UInt64 = 0
                guard try reader.take(8, chunk, &position, { length = $0.bigEndianNumber }) else { return position }
                guard length <= Self.maxMessageByteCount else { throw .limitExceeded(byteCount: length) }
                byteCount = Int(length)
            }
        }
        return position
    }

    /// Ends the body.
    ///
    /// - Throws: `PeerProtocolError.endOfBody` if the message is incomplete.
    package func end() throws(PeerProtocolError) {
        if message == nil { throw .endOfBody(isEmpty: !reader.isWithinItem) }
    }

    /// Returns the part of the body before the file.
    package static func head(_ message: RaftMessage) -> Bytes {
        var head: Bytes = []
        message.appendFrame(to: &head)
        return head
    }
}

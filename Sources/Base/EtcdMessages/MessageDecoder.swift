internal import CEtcdMessages
internal import CProtobufC
internal import Primitives

/// Decodes messages from untrusted data in three steps: it scans the bytes, unpacks them with protobuf-c and copies the
/// result into a Swift value.
///
/// The decoder reuses the memory of the scan and of protobuf-c. Decoding a small message therefore only allocates
/// memory for the byte fields of the value. A decoder can be used on one thread only. For occasional use,
/// `EtcdMessage.init(decoding:)` creates a decoder for a single message.
package final class MessageDecoder {
    /// Maximum size of an arena that is reused for the next message, in bytes.
    package static let retainedByteCount = 256 * 1024
    /// Memory that every unpacked message may use regardless of its length, in bytes.
    static let baseByteLimit = 16 * 1024 * 1024

    private var unpacker = MessageUnpacker(retainedByteCount: MessageDecoder.retainedByteCount)

    package init() {}

    /// Decodes a message.
    package func decode<Message: EtcdMessage>(_ type: Message.Type, _ bytes: RawSpan) throws(MessageError) -> Message {
        let unpacked = try unsafe unpacker.unpack(bytes, Message.unpacking)
        defer { unpacker.reset() }
        return unsafe Message(unpacked: unpacked.message)
    }

    /// Decodes a part of a log entry, with the rules of the whole entry.
    func decodePartOfEntry<Message: EtcdMessage>(_ type: Message.Type, _ bytes: RawSpan) throws(MessageError) -> Message
    {
        var parameters = unsafe InternalRaftRequest.unpacking
        unsafe parameters.descriptor = Message.schema.descriptor
        let unpacked = try unsafe unpacker.unpack(bytes, parameters)
        defer { unpacker.reset() }
        return unsafe Message(unpacked: unpacked.message)
    }

    /// Decodes a message and returns whether its bytes are canonical (`MessageScanner`). With it, tests and the fuzzer
    /// compare the two ways to unpack a message.
    package func decodeCanonical<Message: EtcdMessage>(
        _ type: Message.Type, _ bytes: RawSpan
    ) throws(MessageError) -> (message: Message, isCanonical: Bool) {
        let unpacked = try unsafe unpacker.unpack(bytes, Message.unpacking)
        defer { unpacker.reset() }
        return unsafe (Message(unpacked: unpacked.message), unpacked.isCanonical)
    }
}

extension EtcdMessage {
    /// The parameters of the unpacker for this type.
    fileprivate static var unpacking: MessageUnpacker.Parameters {
        unsafe MessageUnpacker.Parameters(
            descriptor: schema.descriptor, maxDepth: maxDepth, maxBytesPerByte: maxUnpackedBytesPerByte,
            maxGrowthByteCount: maxUnpackedGrowthByteCount, skipsMistypedFields: skipsMistypedFields)
    }
}

/// The part of decoding that is independent of the message type: from bytes to protobuf-c's struct.
@safe
private struct MessageUnpacker: ~Copyable {
    @unsafe
    struct Parameters {
        var descriptor: UnsafePointer<ProtobufCMessageDescriptor>
        /// See `EtcdMessage.maxDepth`.
        var maxDepth: Int
        /// See `EtcdMessage.maxUnpackedBytesPerByte`.
        var maxBytesPerByte: Int
        /// See `EtcdMessage.maxUnpackedGrowthByteCount`.
        var maxGrowthByteCount: Int
        var skipsMistypedFields: Bool
    }

    /// protobuf-c's struct, which is valid until the arena is reset, and whether the bytes are canonical.
    @unsafe
    struct Unpacked {
        var message: UnsafeRawPointer
        var isCanonical: Bool
    }

    private var scanner = MessageScanner()
    private var arena: MessageArena

    init(retainedByteCount: Int) {
        arena = MessageArena(retainedByteCount: retainedByteCount)
    }

    mutating func reset() {
        arena.reset()
    }

    mutating func unpack(_ bytes: RawSpan, _ parameters: Parameters) throws(MessageError) -> Unpacked {
        try unsafe bytes.withUnsafeBytes { (buffer) throws(MessageError) in
            try unsafe unpack(buffer, parameters)
        }
    }

    private mutating func unpack(
        _ bytes: UnsafeRawBufferPointer, _ parameters: Parameters
    ) throws(MessageError) -> Unpacked {
        let scan = try unsafe scanner.scan(
            bytes, as: parameters.descriptor, maxDepth: parameters.maxDepth,
            skipsMistypedFields: parameters.skipsMistypedFields)
        if scan.isCanonical {
            return unsafe Unpacked(message: try unpack(bytes, scan, parameters), isCanonical: true)
        }
        let clean = try unsafe MessageCleaner.clean(bytes, as: parameters.descriptor)
        return try unsafe clean.span.bytes.withUnsafeBytes { (bytes) throws(MessageError) in
            let scan = try unsafe scanner.scan(bytes, as: parameters.descriptor, maxDepth: parameters.maxDepth)
            assertAlways(scan.isCanonical, "a cleaned message is canonical")
            return unsafe Unpacked(message: try unpack(bytes, scan, parameters), isCanonical: false)
        }
    }

    /// Unpacks a canonical message with protobuf-c.
    private mutating func unpack(
        _ bytes: UnsafeRawBufferPointer, _ scan: MessageScan, _ parameters: Parameters
    ) throws(MessageError) -> UnsafeRawPointer {
        let growth = unsafe min((parameters.maxBytesPerByte - 1) * bytes.count, parameters.maxGrowthByteCount)
        let limit = MessageDecoder.baseByteLimit + bytes.count + growth
        guard scan.unpackedByteCount <= limit else {
            throw .unpackedTooLarge(byteCount: scan.unpackedByteCount, limit: limit)
        }
        arena.prepare(byteCount: scan.unpackedByteCount)
        let base = unsafe bytes.baseAddress?.assumingMemoryBound(to: UInt8.self)
        let message = unsafe protobuf_c_message_unpack(parameters.descriptor, arena.allocator, bytes.count, base)
        guard let message = unsafe message else {
            arena.reset()
            throw .unpackFailed
        }
        return UnsafeRawPointer(message)
    }
}

/// The memory into which protobuf-c unpacks a message: one block, allocated from front to back and freed as a whole.
///
/// The scan computes the maximum memory that a message needs, so the block never grows while a message is unpacked. The
/// block is reused for the next message unless it is exceptionally large.
///
/// ```
/// block [ message | key | value | nested message | ...      free      ]
///                                                  ^ next              ^ end
/// ```
@safe
struct MessageArena: ~Copyable {
    /// The state that the callbacks of protobuf-c receive.
    @unsafe
    private struct State {
        var block: UnsafeMutableRawPointer?
        var next: Int
        var end: Int
    }

    /// Alignment of all allocations, in bytes: that of pointers and 64-bit integers.
    static let alignment = 8

    /// Rounds a size up to the alignment.
    ///
    /// - Precondition: The size is less than `Int.max - alignment`, which is true for every object in memory.
    @inline(__always)
    static func aligned(_ byteCount: Int) -> Int {
        (byteCount + alignment - 1) & ~(alignment - 1)
    }

    private let state: UnsafeMutablePointer<State>
    private let allocatorPointer: UnsafeMutablePointer<ProtobufCAllocator>
    /// Maximum size of a block that is reused, in bytes.
    private let retainedByteCount: Int

    init(retainedByteCount: Int) {
        self.retainedByteCount = retainedByteCount
        unsafe state = .allocate(capacity: 1)
        unsafe state.initialize(to: State(block: nil, next: 0, end: 0))
        unsafe allocatorPointer = .allocate(capacity: 1)
        unsafe allocatorPointer.initialize(
            to: ProtobufCAllocator(
                alloc: { data, byteCount in unsafe MessageArena.allocate(data, byteCount) },
                free: { _, _ in },
                allocator_data: state))
    }

    deinit {
        unsafe state.pointee.block?.deallocate()
        unsafe state.deallocate()
        unsafe allocatorPointer.deallocate()
    }

    /// The allocator for protobuf-c. It is valid as long as the arena exists.
    var allocator: UnsafeMutablePointer<ProtobufCAllocator> { unsafe allocatorPointer }

    /// Ensures that the block has enough memory for a message.
    mutating func prepare(byteCount: Int) {
        unsafe state.pointee.next = 0
        guard unsafe byteCount > state.pointee.end else { return }
        unsafe state.pointee.block?.deallocate()
        let capacity = byteCount > retainedByteCount ? byteCount : min(max(2 * byteCount, 1024), retainedByteCount)
        unsafe state.pointee.block = .allocate(byteCount: capacity, alignment: Self.alignment)
        unsafe state.pointee.end = capacity
    }

    /// Frees all allocations.
    mutating func reset() {
        unsafe state.pointee.next = 0
        guard unsafe state.pointee.end > retainedByteCount else { return }
        unsafe state.pointee.block?.deallocate()
        unsafe state.pointee.block = nil
        unsafe state.pointee.end = 0
    }

    private static func allocate(_ data: UnsafeMutableRawPointer?, _ byteCount: Int) -> UnsafeMutableRawPointer? {
        guard let state = unsafe data?.assumingMemoryBound(to: State.self) else { return nil }
        let start = unsafe state.pointee.next
        guard unsafe byteCount <= state.pointee.end - start, let block = unsafe state.pointee.block else { return nil }
        unsafe state.pointee.next = min(start + aligned(byteCount), state.pointee.end)
        return unsafe block + start
    }
}

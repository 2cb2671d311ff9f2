internal import CEtcdMessages
internal import CProtobufC
internal import Primitives

/// Result of scanning a message.
struct MessageScan: Equatable {
    /// Whether the bytes can be unpacked without a cleaning (see `MessageScanner`).
    var isCanonical = true
    /// Maximum total size of protobuf-c's allocations for the message, in bytes. Only valid if the message is
    /// canonical.
    var unpackedByteCount = 0
}

/// Validates untrusted bytes in one pass before protobuf-c processes them.
///
/// protobuf-c has no limit on recursion into nested messages, rejects or misreads some messages that etcd's own decoder
/// accepts, and allocates any amount of memory for a message of 2 MiB. This scan does not recurse and allocates
/// nothing: open messages are frames in memory that is reused for the next message.
///
/// ```
/// frame 0   TxnRequest    [.....................................]end
/// frame 1     RequestOp         [.......................]end
/// frame 2       PutRequest          [...............]end
///                                        ^ position
/// ```
///
/// A message is *canonical* if it meets these conditions, and its nested messages do too:
///
/// - All fields are known.
/// - Each non-repeated field occurs at most once, and each `oneof` has at most one field.
/// - Tags and lengths have at most five bytes, booleans one byte.
///
/// protobuf-c interprets such bytes like gogo (etcd up to 3.6), so it can unpack them without changes. The order of
/// fields, explicit default values and padded varints are irrelevant.
@safe
struct MessageScanner: ~Copyable {
    /// A message that is being scanned.
    @unsafe
    private struct Frame {
        var descriptor: UnsafePointer<ProtobufCMessageDescriptor>
        /// End position of the message.
        var end: Int
        /// Set of the fields seen so far, by index in the descriptor. The highest bit represents the oneof.
        var seen: UInt64
        var fieldCount: Int
    }

    /// Maximum number of fields per message. A message has at most one oneof. Tests verify both for all etcd messages.
    static let maxFieldCount = 63
    private static let oneofBit: UInt64 = 1 << 63

    private var frames: UnsafeMutablePointer<Frame>
    private var frameCapacity = 16
    private var depth = 0
    private var skipsMistypedFields = false
    private var scan = MessageScan()

    init() {
        unsafe frames = .allocate(capacity: frameCapacity)
    }

    deinit {
        unsafe frames.deallocate()
    }

    /// Scans a message.
    ///
    /// - Parameters:
    ///   - maxDepth: Maximum nesting depth. The outermost message has depth 1.
    ///   - skipsMistypedFields: See `EtcdMessage.skipsMistypedFields`.
    /// - Throws: The first error in the order of the bytes, if they are not a valid message of this type.
    mutating func scan(
        _ bytes: UnsafeRawBufferPointer, as descriptor: UnsafePointer<ProtobufCMessageDescriptor>, maxDepth: Int,
        skipsMistypedFields: Bool = false
    ) throws(MessageError) -> MessageScan {
        self.skipsMistypedFields = skipsMistypedFields
        scan = MessageScan()
        depth = 0
        try unsafe open(descriptor, end: bytes.count, maxDepth: maxDepth)
        guard let base = bytes.baseAddress else { return scan }
        var cursor = unsafe WireCursor(base: base.assumingMemoryBound(to: UInt8.self), position: 0)
        while depth > 0 {
            if cursor.position < (unsafe frames[depth - 1].end) {
                try scanField(&cursor, maxDepth: maxDepth)
            } else {
                close()
            }
        }
        return scan
    }

    /// Scans a field. If it is a message, its fields follow.
    @inline(__always)
    private mutating func scanField(_ cursor: inout WireCursor, maxDepth: Int) throws(MessageError) {
        let frame = unsafe frames + (depth - 1)
        let end = unsafe frame.pointee.end
        let start = cursor.position
        let tag = try cursor.varint(end: end)
        let wireType = Int(tag & 7)
        // Like Go, keeps only 32 bits of the field number. A larger number may thus match a known field.
        let number = Int32(truncatingIfNeeded: tag >> 3)
        guard wireType != 4, number > 0 else { throw unsafe badTag(tag, of: frame.pointee.descriptor) }
        guard let index = unsafe fieldIndex(of: number, in: frame.pointee.descriptor) else {
            return try skipField(&cursor, at: start, end: end)
        }
        let field = unsafe frame.pointee.descriptor.pointee.fields + index
        guard unsafe field.pointee.accepts(wireType: wireType) else {
            guard skipsMistypedFields else { throw unsafe wrongWireType(wireType, field) }
            return try skipField(&cursor, at: start, end: end)
        }
        if cursor.position - start > 5 { scan.isCanonical = false }
        unsafe note(field, at: index, in: frame)
        if wireType == 0 {
            try unsafe scanVarint(&cursor, field, end: end)
        } else {
            try unsafe scanDelimited(&cursor, field, end: end, maxDepth: maxDepth)
        }
    }

    private mutating func skipField(_ cursor: inout WireCursor, at start: Int, end: Int) throws(MessageError) {
        scan.isCanonical = false
        cursor.position = start
        try cursor.skipField(end: end)
    }

    /// Marks a field as seen in its message.
    @inline(__always)
    private mutating func note(
        _ field: UnsafePointer<ProtobufCFieldDescriptor>, at index: Int, in frame: UnsafeMutablePointer<Frame>
    ) {
        let bit = unsafe field.pointee.isInOneof ? Self.oneofBit : 1 << UInt64(truncatingIfNeeded: index)
        let isFirst = unsafe frame.pointee.seen & bit == 0
        unsafe frame.pointee.seen |= bit
        unsafe frame.pointee.fieldCount += 1
        guard unsafe field.pointee.label == PROTOBUF_C_LABEL_REPEATED else {
            if !isFirst { scan.isCanonical = false }
            return
        }
        // protobuf-c allocates the array once. The arena may round up its size.
        if isFirst { scan.unpackedByteCount += MessageArena.alignment }
    }

    @inline(__always)
    private mutating func scanVarint(
        _ cursor: inout WireCursor, _ field: UnsafePointer<ProtobufCFieldDescriptor>, end: Int
    ) throws(MessageError) {
        let start = cursor.position
        _ = try cursor.varint(end: end)
        if unsafe field.pointee.type == PROTOBUF_C_TYPE_BOOL, cursor.position - start > 1 { scan.isCanonical = false }
        if unsafe field.pointee.label == PROTOBUF_C_LABEL_REPEATED {
            scan.unpackedByteCount += unsafe field.pointee.elementByteCount
        }
    }

    @inline(__always)
    private mutating func scanDelimited(
        _ cursor: inout WireCursor, _ field: UnsafePointer<ProtobufCFieldDescriptor>, end: Int, maxDepth: Int
    ) throws(MessageError) {
        let isRepeated = unsafe field.pointee.label == PROTOBUF_C_LABEL_REPEATED
        let start = cursor.position
        let length = try cursor.length(end: end)
        if cursor.position - start > 5 { scan.isCanonical = false }
        let contentEnd = cursor.position + length
        var elementCount = 1
        switch unsafe field.pointee.type {
        case PROTOBUF_C_TYPE_BYTES:
            scan.unpackedByteCount += MessageArena.aligned(length)
            cursor.position = contentEnd
        case PROTOBUF_C_TYPE_MESSAGE:
            try unsafe open(field.pointee.messageDescriptor, end: contentEnd, maxDepth: maxDepth)
        default:
            elementCount = 0
            while cursor.position < contentEnd {
                _ = try cursor.varint(end: contentEnd)
                elementCount += 1
            }
        }
        if isRepeated { scan.unpackedByteCount += unsafe elementCount * field.pointee.elementByteCount }
    }

    /// Starts a nested message. The next fields belong to it until it is closed.
    @inline(__always)
    private mutating func open(
        _ descriptor: UnsafePointer<ProtobufCMessageDescriptor>, end: Int, maxDepth: Int
    ) throws(MessageError) {
        guard depth < maxDepth else { throw .nestedTooDeeply(limit: maxDepth) }
        if depth == frameCapacity { growFrames() }
        unsafe (frames + depth).initialize(to: Frame(descriptor: descriptor, end: end, seen: 0, fieldCount: 0))
        depth += 1
        scan.unpackedByteCount += unsafe MessageArena.aligned(descriptor.pointee.sizeof_message)
    }

    /// Ends the innermost open message.
    @inline(__always)
    private mutating func close() {
        depth -= 1
        let fieldCount = unsafe frames[depth].fieldCount
        if fieldCount > Self.firstSlabCount { scan.unpackedByteCount += Self.slabByteCount(fieldCount) }
    }

    private mutating func growFrames() {
        let larger = UnsafeMutablePointer<Frame>.allocate(capacity: 2 * frameCapacity)
        unsafe larger.moveInitialize(from: frames, count: depth)
        unsafe frames.deallocate()
        unsafe frames = larger
        frameCapacity *= 2
    }

    // MARK: Allocations of protobuf-c 1.4

    /// Number of fields per message that protobuf-c records on the stack.
    private static let firstSlabCount = 16
    /// Size of the record of a field, in bytes.
    private static let slabElementByteCount = 32

    /// Returns the size of the additional slabs in which protobuf-c records the fields, in bytes. Each slab is twice as
    /// large as the previous one.
    private static func slabByteCount(_ fieldCount: Int) -> Int {
        var slabCount = firstSlabCount
        var total = firstSlabCount
        while total < fieldCount {
            slabCount *= 2
            total += slabCount
        }
        return (total - firstSlabCount) * slabElementByteCount
    }

    // MARK: Errors

    private func badTag(
        _ tag: UInt64, of descriptor: UnsafePointer<ProtobufCMessageDescriptor>
    ) -> MessageError {
        let name = unsafe String(cString: descriptor.pointee.short_name)
        guard tag & 7 != 4 else { return .malformed("\(name): wiretype end group for non-group") }
        return .malformed("\(name): illegal tag \(Int32(truncatingIfNeeded: tag >> 3)) (wire type \(tag))")
    }

    private func wrongWireType(
        _ wireType: Int, _ field: UnsafePointer<ProtobufCFieldDescriptor>
    ) -> MessageError {
        unsafe .malformed("wrong wireType = \(wireType) for field \(field.pointee.goName)")
    }
}

/// Returns the index of a field in the descriptor of its message, or nil if the field is unknown.
@inline(__always)
func fieldIndex(of number: Int32, in descriptor: UnsafePointer<ProtobufCMessageDescriptor>) -> Int? {
    // The ranges of field numbers are in ascending order. An additional last element contains the total number of
    // fields.
    let ranges = unsafe descriptor.pointee.field_ranges
    guard let ranges = unsafe ranges else { return nil }
    var low = 0
    var high = Int(unsafe descriptor.pointee.n_field_ranges)
    while low < high {
        let middle = (low + high) / 2
        let firstNumber = unsafe ranges[middle].start_value
        if number < firstNumber {
            high = middle
            continue
        }
        let firstIndex = Int(unsafe ranges[middle].orig_index)
        let index = firstIndex + Int(number - firstNumber)
        if index < Int(unsafe ranges[middle + 1].orig_index) { return index }
        low = middle + 1
    }
    return nil
}

extension ProtobufCFieldDescriptor {
    /// Whether values are encoded as varints. This is true for all types except bytes and messages, because etcd's
    /// messages contain no fixed-size numbers.
    @inline(__always)
    var isVarint: Bool {
        unsafe type != PROTOBUF_C_TYPE_BYTES && type != PROTOBUF_C_TYPE_MESSAGE
    }

    /// Returns whether values can have a wire type. Repeated numbers can be packed.
    @inline(__always)
    func accepts(wireType: Int) -> Bool {
        unsafe wireType == 0 ? isVarint : wireType == 2 && (!isVarint || label == PROTOBUF_C_LABEL_REPEATED)
    }

    /// Size of an element of a repeated field after unpacking, in bytes.
    @inline(__always)
    var elementByteCount: Int {
        switch unsafe type {
        case PROTOBUF_C_TYPE_BYTES: unsafe MemoryLayout<ProtobufCBinaryData>.size
        case PROTOBUF_C_TYPE_ENUM, PROTOBUF_C_TYPE_UINT32, PROTOBUF_C_TYPE_BOOL: 4
        default: 8
        }
    }
}

/// Reads protobuf's wire format from untrusted data.
///
/// ```
/// field  := tag value          tag := varint of (number << 3 | wire type)
/// value  := varint             wire type 0
///         | 8 bytes            wire type 1
///         | length bytes       wire type 2
///         | field* end         wire types 3 and 4, groups
///         | 4 bytes            wire type 5
/// ```
///
/// Limits and errors are those of gogo/protobuf 1.3.
///
/// - Precondition: The `end` passed to each method is not after the end of the data. This is the only bounds check, so
///   code outside this file must not read from `base` without its own check.
@safe
struct WireCursor {
    let base: UnsafePointer<UInt8>
    /// Position of the next read.
    var position: Int

    init(base: UnsafePointer<UInt8>, position: Int) {
        unsafe self.base = base
        self.position = position
    }

    /// Reads a varint of up to ten bytes. As in Go, bits above 64 are ignored.
    @inline(__always)
    mutating func varint(end: Int) throws(MessageError) -> UInt64 {
        guard position < end else { throw .unexpectedEndOfInput }
        let first = unsafe base[position]
        if first < 0x80 {
            position += 1
            return UInt64(first)
        }
        return try longVarint(end: end)
    }

    private mutating func longVarint(end: Int) throws(MessageError) -> UInt64 {
        let start = position
        let bytes = unsafe UnsafeRawBufferPointer(start: base, count: end)
        if let value = unsafe bytes.bytes.varint(at: &position) { return value }
        throw position - start == 10 ? .integerOverflow : .unexpectedEndOfInput
    }

    /// Reads the length of a field's content, and verifies that the content ends before `end`.
    @inline(__always)
    mutating func length(end: Int) throws(MessageError) -> Int {
        let length = Int(truncatingIfNeeded: try varint(end: end))
        guard length >= 0 else { throw .negativeLength }
        guard length <= end - position else {
            throw length > Int.max - position ? .negativeLength : .unexpectedEndOfInput
        }
        return length
    }

    /// Skips an unknown field including its tag. A group is skipped with its content.
    ///
    /// As in gogo, only the number of open groups is tracked, so the end of one group can end another.
    mutating func skipField(end: Int) throws(MessageError) {
        var openGroups = 0
        repeat {
            let tag = try varint(end: end)
            switch tag & 7 {
            case 0: _ = try varint(end: end)
            case 1: try skip(8, end: end)
            case 2: position += try length(end: end)
            case 3: openGroups += 1
            case 4:
                guard openGroups > 0 else { throw .unexpectedEndOfGroup }
                openGroups -= 1
            case 5: try skip(4, end: end)
            default: throw .malformed("illegal wireType \(tag & 7)")
            }
        } while openGroups > 0
    }

    private mutating func skip(_ byteCount: Int, end: Int) throws(MessageError) {
        guard byteCount <= end - position else { throw .unexpectedEndOfInput }
        position += byteCount
    }
}

extension [UInt8] {
    /// Counts a field of an encoded message, without nested messages, up to the first malformed field.
    package func protobufFieldCount(number: Int) -> Int {
        unsafe withUnsafeBufferPointer { buffer in
            guard let base = buffer.baseAddress else { return 0 }
            var cursor = unsafe WireCursor(base: base, position: 0)
            var fieldCount = 0
            while case var field = cursor, (try? cursor.skipField(end: count)) != nil,
                let tag = try? field.varint(end: count)
            {
                // As in gogo, the number has 32 bits.
                if Int32(truncatingIfNeeded: tag >> 3) == number { fieldCount += 1 }
            }
            return fieldCount
        }
    }
}

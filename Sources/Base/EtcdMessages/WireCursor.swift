internal import Primitives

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

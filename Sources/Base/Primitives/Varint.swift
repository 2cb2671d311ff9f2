// Varints of Protocol Buffers: seven bits per byte, lowest first; the high bit is set in all bytes but the last.

extension RawSpan {
    /// Decodes a varint of up to ten bytes, and advances the position past the bytes that it has read. As in Go, bits
    /// above 64 are ignored.
    ///
    /// - Returns: Nil if the varint is truncated or too long.
    @inlinable @inline(__always)
    package func varint(at position: inout Int) -> UInt64? {
        var number: UInt64 = 0
        var shift: UInt64 = 0
        while shift < 64, position < byteCount {
            let byte = unsafe unsafeLoad(fromByteOffset: position, as: UInt8.self)
            position += 1
            number |= UInt64(byte & 0x7F) &<< shift
            if byte < 0x80 { return number }
            shift += 7
        }
        return nil
    }
}

extension Array where Element == UInt8 {
    /// Decodes a varint like `RawSpan.varint(at:)`.
    @inlinable @inline(__always)
    package func varint(at position: inout Int) -> UInt64? {
        unsafe span.bytes.varint(at: &position)
    }

    /// Appends the shortest varint of a number.
    @inlinable
    package mutating func append(varint value: UInt64) {
        var rest = value
        while rest >= 0x80 {
            append(UInt8(truncatingIfNeeded: rest) | 0x80)
            rest >>= 7
        }
        append(UInt8(truncatingIfNeeded: rest))
    }
}

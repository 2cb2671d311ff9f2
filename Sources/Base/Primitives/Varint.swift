extension RawSpan {
    /// Decodes a varint of Protocol Buffers and advances the position. Returns nil if it is truncated or too long.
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

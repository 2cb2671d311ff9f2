internal import Primitives

/// Protocol Buffers encoding for responses. Responses contain stored records unchanged, so they are assembled here
/// without the message encoder.
extension Array where Element == UInt8 {
    mutating func appendField(_ number: UInt8, varint value: UInt64) {
        append(number << 3)
        append(varint: value)
    }

    /// Appends the tag and length of a length-delimited field. The caller appends the content.
    mutating func appendField(_ number: UInt8, contentByteCount: Int) {
        append(number << 3 | 2)
        append(varint: UInt64(contentByteCount))
    }

    mutating func appendField(_ number: UInt8, content: Bytes) {
        appendField(number, contentByteCount: content.count)
        append(contentsOf: content)
    }

    mutating func append(contentsOf span: RawSpan) {
        unsafe span.withUnsafeBytes { unsafe append(contentsOf: $0) }
    }
}

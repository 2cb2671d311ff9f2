internal import Glibc

/// A byte string: a key, a value or an encoded message.
///
/// etcd's strings use this type, too: etcd 3.6 neither validates the UTF-8 of received strings nor stops at a NUL. Text
/// is therefore decoded only for display.
package typealias Bytes = [UInt8]

extension Array where Element == UInt8 {
    /// Creates the UTF-8 bytes of a text.
    package init(text: String) {
        self = Array(text.utf8)
    }

    /// The bytes as text for display. Malformed UTF-8 becomes replacement characters, and the text is `streamSafe`.
    package var text: String {
        String(decoding: self, as: UTF8.self).streamSafe
    }

    /// The first 256 bytes in double quotes, for an error text. Equivalent to Go's `%q` for printable text.
    package var quotedPrefix: String {
        "\"" + Bytes(prefix(256)).text.replacing("\\", with: "\\\\").replacing("\"", with: "\\\"") + "\""
    }

    /// The first key after all keys with this prefix; nil if there is none.
    package var prefixEnd: Bytes? {
        guard let last = lastIndex(where: { $0 < 0xFF }) else { return nil }
        var end = Bytes(self[...last])
        end[last] += 1
        return end
    }

    /// The `range_end` of a request for all keys with this prefix. In etcd's API, a single NUL means no end.
    package var prefixRangeEnd: Bytes { prefixEnd ?? [0] }

    /// Returns whether these bytes sort before `other`. The comparison is bytewise and unsigned; a prefix sorts before
    /// a longer string.
    ///
    /// This is the key order of bbolt and of etcd's index.
    @inline(__always)
    package func precedes(_ other: borrowing Bytes) -> Bool {
        compare(other) < 0
    }

    /// Compares two byte strings in key order: negative if `self` sorts first, 0 if both are equal, positive otherwise.
    @inline(__always)
    package func compare(_ other: borrowing Bytes) -> Int {
        unsafe self.withUnsafeBytes { left in
            unsafe other.withUnsafeBytes { right in
                unsafe compareBytes(left, right)
            }
        }
    }
}

/// Compares two byte strings in key order: negative if `left` sorts first, 0 if both are equal, positive otherwise.
@inlinable @inline(__always)
package func compareBytes(_ left: UnsafeRawBufferPointer, _ right: UnsafeRawBufferPointer) -> Int {
    // The first eight bytes decide between most revisions, without a call.
    if min(left.count, right.count) >= 8 {
        let first = unsafe UInt64(bigEndian: left.loadUnaligned(as: UInt64.self))
        let second = unsafe UInt64(bigEndian: right.loadUnaligned(as: UInt64.self))
        if first != second { return first < second ? -1 : 1 }
    }
    return unsafe compareAllBytes(left, right)
}

@usableFromInline
func compareAllBytes(_ left: UnsafeRawBufferPointer, _ right: UnsafeRawBufferPointer) -> Int {
    if let leftBase = left.baseAddress, let rightBase = right.baseAddress {
        let order = unsafe memcmp(leftBase, rightBase, min(left.count, right.count))
        if order != 0 { return Int(order) }
    }
    return left.count - right.count
}

extension Array where Element == UInt8 {
    /// Encodes a number in eight bytes, big-endian, as etcd stores its counters.
    package init(bigEndian number: UInt64) {
        self = (0..<8).map { UInt8(truncatingIfNeeded: number >> UInt64(56 - 8 * $0)) }
    }

    /// Copies the bytes of a span.
    package init(copying span: RawSpan) {
        self = unsafe span.withUnsafeBytes { unsafe Bytes($0) }
    }
}

extension UInt64 {
    /// Decodes eight big-endian bytes; nil if the length is not 8.
    package init?(bigEndianBytes bytes: Bytes) {
        guard bytes.count == 8 else { return nil }
        self = bytes.reduce(0) { $0 << 8 | UInt64($1) }
    }
}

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

    /// Appends zeros. In a debug build, `repeatElement` would make a generic call for each byte.
    package mutating func appendZeros(count: Int) {
        append(addingCapacity: count) { output in
            unsafe output.withUnsafeMutableBufferPointer { buffer, initializedCount in
                unsafe UnsafeMutableRawBufferPointer(buffer)[..<count].initializeMemory(as: UInt8.self, repeating: 0)
                initializedCount = count
            }
        }
    }

    /// Appends the shortest varint of a number.
    @inlinable
    package mutating func append(varint value: UInt64) {
        value.forEachVarintByte { append($0) }
    }
}

extension UInt64 {
    /// Calls `body` with each byte of the number's shortest varint.
    @inlinable @inline(__always)
    package func forEachVarintByte(_ body: (UInt8) -> Void) {
        var rest = self
        while rest >= 0x80 {
            body(UInt8(truncatingIfNeeded: rest) | 0x80)
            rest >>= 7
        }
        body(UInt8(truncatingIfNeeded: rest))
    }
}

/// Numbers with 16 lowercase hexadecimal digits, as used in etcd's file names.
extension UInt64 {
    /// The number with 16 digits.
    package var fixedHexadecimal: String {
        let digits = String(self, radix: 16)
        return String(repeating: "0", count: 16 - digits.utf8.count) + digits
    }

    /// Parses exactly 16 lowercase digits; nil for any other text.
    package init?(fixedHexadecimal digits: ArraySlice<UInt8>) {
        guard digits.count == 16 else { return nil }
        var value: UInt64 = 0
        for digit in digits {
            switch digit {
            case UInt8(ascii: "0")...UInt8(ascii: "9"): value = value << 4 | UInt64(digit - UInt8(ascii: "0"))
            case UInt8(ascii: "a")...UInt8(ascii: "f"): value = value << 4 | UInt64(digit - UInt8(ascii: "a") + 10)
            default: return nil
            }
        }
        self = value
    }
}

extension UInt8 {
    /// The value of a hexadecimal digit in ASCII; nil for any other byte.
    @inlinable package var hexDigitValue: UInt8? {
        switch self {
        case UInt8(ascii: "0")...UInt8(ascii: "9"): self - UInt8(ascii: "0")
        case UInt8(ascii: "a")...UInt8(ascii: "f"): self - UInt8(ascii: "a") + 10
        case UInt8(ascii: "A")...UInt8(ascii: "F"): self - UInt8(ascii: "A") + 10
        default: nil
        }
    }
}

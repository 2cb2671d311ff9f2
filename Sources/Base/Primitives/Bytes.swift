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
@inline(__always)
package func compareBytes(_ left: UnsafeRawBufferPointer, _ right: UnsafeRawBufferPointer) -> Int {
    let common = min(left.count, right.count)
    // The first eight bytes decide between most revisions, without a call.
    if common >= 8 {
        let first = unsafe UInt64(bigEndian: left.loadUnaligned(as: UInt64.self))
        let second = unsafe UInt64(bigEndian: right.loadUnaligned(as: UInt64.self))
        if first != second { return first < second ? -1 : 1 }
    }
    if common > 0, let leftBase = left.baseAddress, let rightBase = right.baseAddress {
        let order = unsafe memcmp(leftBase, rightBase, common)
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

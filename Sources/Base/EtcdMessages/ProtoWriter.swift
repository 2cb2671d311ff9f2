package import Primitives

/// Writes protobuf's wire format from the beginning to the end, for messages that are assembled manually.
package struct ProtoWriter {
    package private(set) var bytes: Bytes = []

    /// - Parameter byteCount: Expected total length in bytes. This much memory is reserved.
    package init(byteCount: Int) {
        bytes.reserveCapacity(byteCount)
    }

    /// Writes a number without a tag.
    package mutating func varint(_ value: UInt64) {
        bytes.append(varint: value)
    }

    /// Writes bytes unchanged.
    package mutating func raw(_ value: Bytes) {
        bytes.append(contentsOf: value)
    }

    /// Writes the tag and length of a length-delimited field. The caller then writes the content.
    package mutating func field(_ number: Int, contentByteCount: Int) {
        varint(UInt64(number) << 3 | 2)
        varint(UInt64(contentByteCount))
    }

    package mutating func field(_ number: Int, varint value: UInt64) {
        varint(UInt64(number) << 3)
        varint(value)
    }

    package mutating func field(_ number: Int, bytes value: Bytes) {
        field(number, contentByteCount: value.count)
        bytes.append(contentsOf: value)
    }

    package mutating func field(_ number: Int, message: some EtcdMessage) {
        field(number, bytes: message.encoded())
    }

    package mutating func field(_ number: Int, packed values: [UInt64]) {
        field(number, contentByteCount: values.reduce(0) { $0 + ProtoSize.varint($1) })
        for value in values { varint(value) }
    }
}

/// Lengths of encoded fields, in bytes.
package enum ProtoSize {
    package static func varint(_ value: UInt64) -> Int {
        (70 - (value | 1).leadingZeroBitCount) / 7
    }

    /// Returns the length of a field's tag.
    package static func tag(_ number: Int) -> Int {
        varint(UInt64(number) << 3)
    }

    package static func field(_ number: Int, varint value: UInt64) -> Int {
        tag(number) + varint(value)
    }

    /// Returns the length of a length-delimited field with content of this length.
    package static func field(_ number: Int, contentByteCount count: Int) -> Int {
        tag(number) + varint(UInt64(count)) + count
    }

    package static func field(_ number: Int, bytes value: Bytes) -> Int {
        field(number, contentByteCount: value.count)
    }

    package static func field(_ number: Int, message: some EtcdMessage) -> Int {
        field(number, contentByteCount: message.encodedByteCount)
    }

    package static func field(_ number: Int, packed values: [UInt64]) -> Int {
        field(number, contentByteCount: values.reduce(0) { $0 + varint($1) })
    }
}

/// Writes protobuf's wire format from the end to the beginning.
///
/// In the wire format, the length of a message precedes its content. A forward writer must therefore compute the length
/// of every nested message in advance, again at each level, which is too expensive for nested transactions. A backward
/// writer knows the length when it writes it. Each message is thus measured once as a whole and written once.
///
/// ```
/// buffer [        free          |tag|length|content of the last field]
///                               ^ position
/// ```
///
/// - Precondition: The buffer is large enough. Measuring and writing use the same description of a message, so a buffer
///   that is too small is a bug and traps.
@safe
package struct BackwardWriter {
    private let base: UnsafeMutablePointer<UInt8>?
    /// Number of free bytes. The written bytes follow them.
    package private(set) var position: Int

    /// - Parameter count: Number of bytes of the buffer to fill, at most its size.
    init(_ buffer: UnsafeMutableBufferPointer<UInt8>, count: Int) {
        assertAlways(count <= buffer.count, "the buffer is large enough")
        unsafe base = buffer.baseAddress
        position = count
    }

    /// Returns the `byteCount` bytes that `body` writes.
    @inline(__always)
    static func write(byteCount: Int, _ body: (inout BackwardWriter) -> Void) -> Bytes {
        // In Swift 6.3, `init(unsafeUninitializedCapacity:)` looks up the array's type at run time.
        var bytes: Bytes = []
        bytes.append(addingCapacity: byteCount) { output in
            unsafe output.withUnsafeMutableBufferPointer { buffer, initializedCount in
                var writer = unsafe BackwardWriter(buffer, count: byteCount)
                body(&writer)
                assertAlways(writer.position == 0, "the encoded message has the computed length")
                initializedCount = byteCount
            }
        }
        return bytes
    }

    /// Reserves bytes before the written ones.
    @inline(__always)
    private mutating func take(_ byteCount: Int) -> UnsafeMutablePointer<UInt8> {
        assertAlways(byteCount <= position, "the encoded message has the computed length")
        guard let base = unsafe base else { unreachable("a non-empty buffer has an address") }
        position -= byteCount
        return unsafe base + position
    }

    /// Writes a number without a tag.
    @inline(__always)
    package mutating func varint(_ value: UInt64) {
        var destination = unsafe take(value < 0x80 ? 1 : ProtoSize.varint(value))
        value.forEachVarintByte { byte in
            unsafe destination.initialize(to: byte)
            unsafe destination += 1
        }
    }

    /// Writes bytes unchanged.
    package mutating func raw(_ value: Bytes) {
        unsafe value.withUnsafeBytes { unsafe raw($0) }
    }

    /// Writes bytes unchanged.
    @inline(__always)
    mutating func raw(_ value: UnsafeRawBufferPointer) {
        guard let source = value.baseAddress, value.count > 0 else { return }
        let destination = unsafe take(value.count)
        unsafe UnsafeMutableRawPointer(destination).copyMemory(from: source, byteCount: value.count)
    }

    /// Writes the length and tag of a field. Its content must have been written since `position` was `contentEnd`.
    package mutating func prefix(_ number: Int, contentEnd: Int) {
        varint(UInt64(contentEnd - position))
        varint(UInt64(number) << 3 | 2)
    }

    package mutating func field(_ number: Int, varint value: UInt64) {
        varint(value)
        varint(UInt64(number) << 3)
    }

    package mutating func field(_ number: Int, bytes value: Bytes) {
        raw(value)
        varint(UInt64(value.count))
        varint(UInt64(number) << 3 | 2)
    }

    /// Writes a field with an already encoded message.
    package mutating func field(_ number: Int, content: RawSpan) {
        unsafe content.withUnsafeBytes { unsafe raw($0) }
        varint(UInt64(content.byteCount))
        varint(UInt64(number) << 3 | 2)
    }

    package mutating func field(_ number: Int, message: some EtcdMessage) {
        let end = position
        message.encode(into: &self)
        prefix(number, contentEnd: end)
    }

    package mutating func field(_ number: Int, packed values: [UInt64]) {
        let end = position
        for value in values.reversed() { varint(value) }
        prefix(number, contentEnd: end)
    }
}

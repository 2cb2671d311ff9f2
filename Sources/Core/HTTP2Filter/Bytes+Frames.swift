internal import Primitives

/// Writes HTTP/2 frames (RFC 9113, section 6).
extension [UInt8] {
    package mutating func append(_ bytes: Span<UInt8>) {
        if !bytes.isEmpty { unsafe bytes.withUnsafeBufferPointer { unsafe append(contentsOf: $0) } }
    }

    mutating func append(bigEndian number: UInt32) {
        append(bytesOf: number.bigEndian)
    }

    /// Appends the memory of a number, or of a tuple without padding. The length is constant, so this needs no call.
    @inline(__always)
    private mutating func append<Value: BitwiseCopyable>(bytesOf value: Value) {
        let count = MemoryLayout<Value>.size
        append(addingCapacity: count) { output in
            unsafe output.withUnsafeMutableBufferPointer { buffer, initializedCount in
                unsafe UnsafeMutableRawBufferPointer(buffer).storeBytes(of: value, as: Value.self)
                initializedCount = count
            }
        }
    }

    package mutating func append(_ header: FrameHeader) {
        let first = UInt64(header.length) << 40 | UInt64(header.kind.rawValue) << 32
        let number = first | UInt64(header.flags.rawValue) << 24 | UInt64(header.stream >> 8)
        append(bytesOf: (number.bigEndian, UInt8(truncatingIfNeeded: header.stream)))
    }

    /// Sets the length in the header at `offset` so that its frame ends with these bytes. Returns the length.
    @discardableResult
    mutating func endFrame(at offset: Int) -> Int {
        let length = count - offset - FrameHeader.byteCount
        self[offset] = UInt8(truncatingIfNeeded: length >> 16)
        self[offset + 1] = UInt8(truncatingIfNeeded: length >> 8)
        self[offset + 2] = UInt8(truncatingIfNeeded: length)
        return length
    }

    /// Appends a HEADERS frame, and CONTINUATION frames if the block is long.
    package mutating func appendHeaders(_ block: Span<UInt8>, stream: UInt32, endsStream: Bool) {
        var start = 0
        repeat {
            let end = Swift.min(block.count, start + HTTP2.defaultFrameByteCount)
            var flags: FrameHeader.Flags = end == block.count ? .endHeaders : []
            if start == 0, endsStream { flags.insert(.endStream) }
            append(FrameHeader(start == 0 ? .headers : .continuation, flags, stream: stream, length: end - start))
            append(block.extracting(start..<end))
            start = end
        } while start < block.count
    }

    package mutating func appendReset(stream: UInt32, _ code: HTTP2.ErrorCode) {
        append(FrameHeader(.resetStream, stream: stream, length: 4))
        append(bigEndian: code.rawValue)
    }

    package mutating func appendWindowUpdate(stream: UInt32, byteCount: Int) {
        append(FrameHeader(.windowUpdate, stream: stream, length: 4))
        append(bigEndian: UInt32(byteCount))
    }

    package mutating func appendSettings(_ settings: [(HTTP2.Setting, UInt32)]) {
        append(FrameHeader(.settings, length: settings.count * HTTP2.Setting.byteCount))
        for (setting, value) in settings {
            self += [UInt8(setting.rawValue >> 8), UInt8(truncatingIfNeeded: setting.rawValue)]
            append(bigEndian: value)
        }
    }

    mutating func appendGoAway(lastStream: UInt32, _ code: HTTP2.ErrorCode, text: String = "") {
        append(FrameHeader(.goAway, length: 8 + text.utf8.count))
        append(bigEndian: lastStream)
        append(bigEndian: code.rawValue)
        self += text.utf8
    }
}

/// Writes header fields without Huffman coding (RFC 7541, sections 5 and 6).
extension [UInt8] {
    /// Appends a number to the `prefixBitCount` low bits of a byte whose other bits are `pattern`.
    mutating func appendPackedInteger(_ number: Int, prefixBitCount: Int, pattern: UInt8) {
        let limit = 1 << prefixBitCount - 1
        append(pattern | UInt8(Swift.min(number, limit)))
        guard number >= limit else { return }
        var rest = number - limit
        while rest >= 0x80 {
            append(0x80 | UInt8(rest & 0x7f))
            rest >>= 7
        }
        append(UInt8(rest))
    }

    mutating func appendPackedString(_ text: Span<UInt8>) {
        appendPackedInteger(text.count, prefixBitCount: 7, pattern: 0)
        append(text)
    }

    /// Appends a field with a literal name and value.
    ///
    /// - Parameter isIndexed: Whether the receiver adds the field to its dynamic table.
    package mutating func appendField(_ name: Span<UInt8>, _ value: Span<UInt8>, isIndexed: Bool = false) {
        append(isIndexed ? 0x40 : 0)
        appendPackedString(name)
        appendPackedString(value)
    }

    package mutating func appendField(_ name: String, _ value: String) {
        let (name, value) = (Bytes(text: name), Bytes(text: value))
        appendField(name.span, value.span)
    }

    /// Appends a change of the maximum size of the dynamic table, which must precede the fields of a block.
    mutating func appendTableSize(_ byteCount: Int) {
        appendPackedInteger(byteCount, prefixBitCount: 5, pattern: 0x20)
    }
}

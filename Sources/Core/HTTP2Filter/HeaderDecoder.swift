internal import CNghttp2
internal import Primitives

/// Decodes the header blocks of one direction of a connection with libnghttp2 (RFC 7541).
@safe
package struct HeaderDecoder: ~Copyable {
    /// Maximum length in bytes of an encoded name or value that libnghttp2 accepts.
    static var maxStringByteCount: Int { 65_536 }
    /// Maximum size of the dynamic table in bytes (RFC 9113, section 6.5.2).
    static var tableByteCount: Int { 4096 }
    /// Size in bytes that each field has in addition to its name and value (RFC 7541, section 4.1).
    static var fieldOverheadByteCount: Int { 32 }

    private let inflater: OpaquePointer

    package init() {
        var inflater: OpaquePointer?
        guard unsafe nghttp2_hd_inflate_new(&inflater) == 0, let inflater = unsafe inflater else {
            unreachable("libnghttp2 has no memory")
        }
        unsafe self.inflater = inflater
    }

    deinit {
        unsafe nghttp2_hd_inflate_del(inflater)
    }

    /// Calls `body` with the name and the value of each field of a complete block. The cost is linear in the encoded
    /// length.
    ///
    /// grpc-go accepts strings that are too long for libnghttp2. `body` receives a filler instead, unless the string
    /// can be a token. After an error, the decoder is unusable.
    package mutating func decode(
        _ block: Span<UInt8>, _ body: (_ name: Span<UInt8>, _ value: Span<UInt8>) -> Void
    ) throws(HTTP2.ErrorCode) {
        guard block.count > Self.maxStringByteCount else { return try inflate(block, body) }
        let long = try LongStrings(block)
        var index = 0
        try inflate(long.shortenedBlock.span) { name, value in
            if let token = long.values[index] { body(name, token.span) } else { body(name, value) }
            index += 1
        }
    }

    private func inflate(_ block: Span<UInt8>, _ body: (Span<UInt8>, Span<UInt8>) -> Void) throws(HTTP2.ErrorCode) {
        var position = 0
        while true {
            var field = unsafe nghttp2_nv()
            var flags: Int32 = 0
            let count = unsafe block.extracting(droppingFirst: position).withUnsafeBufferPointer {
                unsafe nghttp2_hd_inflate_hd2(inflater, &field, &flags, $0.baseAddress, $0.count, 1)
            }
            guard count >= 0 else { throw .compressionError }
            position += count
            if UInt32(flags) & NGHTTP2_HD_INFLATE_EMIT.rawValue != 0 {
                let name = unsafe UnsafeBufferPointer(start: field.name, count: field.namelen)
                let value = unsafe UnsafeBufferPointer(start: field.value, count: field.valuelen)
                unsafe body(name.span, value.span)
            } else {
                guard UInt32(flags) & NGHTTP2_HD_INFLATE_FINAL.rawValue != 0 else { throw .compressionError }
                unsafe nghttp2_hd_inflate_end_headers(inflater)
                return
            }
        }
    }
}

/// The strings of a header block that are too long for libnghttp2.
struct LongStrings {
    /// Like any string that it replaces, the filler exceeds the dynamic table. It therefore has the same effect on the
    /// table.
    private static let filler = Bytes(repeating: UInt8(ascii: "x"), count: HeaderDecoder.tableByteCount)

    /// The characters with Huffman codes of 5 to 8 bits, in the order of their codes (RFC 7541, appendix B). They
    /// include all characters of tokens.
    private static let characters = [
        (5, "012aceiost"), (6, " %-./3456789=A_bdfghlmnpru"), (7, ":BCDEFGHIJKLMNOPQRSTUVWYjkqvwxyz"), (8, "&*,;XZ"),
    ]
    /// The character at the start of 8 bits, and the length of its code. The last two entries belong to longer codes,
    /// and are missing.
    private static let codes: [(character: UInt8, bitCount: Int)] = characters.flatMap { bitCount, text in
        text.utf8.flatMap { repeatElement(($0, bitCount), count: 1 << (8 - bitCount)) }
    }

    /// The block with a filler in place of each long string.
    private(set) var shortenedBlock: Bytes = []
    /// The long values that can be tokens, by the index of their field.
    private(set) var values: [Int: Bytes] = [:]

    init(_ block: Span<UInt8>) throws(HTTP2.ErrorCode) {
        var copiedCount = 0
        var position = 0
        var fieldIndex = 0
        while position < block.count {
            // The number of leading zeros distinguishes an index, a literal with indexing, a table size and other
            // literals.
            let kind = min(block[position].leadingZeroBitCount, 3)
            let index = try Self.integer(block, &position, prefixBitCount: 7 - kind)
            let stringCount = kind == 0 || kind == 2 ? 0 : index == 0 ? 2 : 1
            for number in 0..<stringCount {
                let start = position
                let length = try Self.integer(block, &position, prefixBitCount: 7)
                guard length <= block.count - position else { throw .compressionError }
                let text = block.extracting(position..<position + length)
                position += length
                guard length > HeaderDecoder.maxStringByteCount else { continue }
                shortenedBlock.append(block.extracting(copiedCount..<start))
                shortenedBlock.appendPackedString(Self.filler.span)
                copiedCount = position
                if number == stringCount - 1 { values[fieldIndex] = Self.value(text, isHuffman: block[start] >= 0x80) }
            }
            if kind != 2 { fieldIndex += 1 }
        }
        shortenedBlock.append(block.extracting(droppingFirst: copiedCount))
    }

    /// Decodes a string; nil if it has a long Huffman code or invalid padding.
    private static func value(_ text: Span<UInt8>, isHuffman: Bool) -> Bytes? {
        var result: Bytes = []
        guard isHuffman else {
            result.append(text)
            return result
        }
        let codes = codes
        var bitIndex = 0
        while true {
            let (index, restCount) = (bitIndex / 8, 8 * text.count - bitIndex)
            // The padding consists of ones.
            let pair =
                (index < text.count ? Int(text[index]) : 0xff) << 8
                | (index + 1 < text.count ? Int(text[index + 1]) : 0xff)
            let bits = pair >> (8 - bitIndex % 8) & 0xff
            if bits == 0xff, restCount < 8 { return result }
            guard bits < codes.count, codes[bits].bitCount <= restCount else { return nil }
            result.append(codes[bits].character)
            bitIndex += codes[bits].bitCount
        }
    }

    /// Reads a number (RFC 7541, section 5.1).
    private static func integer(
        _ block: Span<UInt8>, _ position: inout Int, prefixBitCount: Int
    ) throws(HTTP2.ErrorCode) -> Int {
        guard position < block.count else { throw .compressionError }
        let limit = 1 << prefixBitCount - 1
        var number = Int(block[position]) & limit
        position += 1
        guard number == limit else { return number }
        for shift in stride(from: 0, to: 32, by: 7) where position < block.count {
            number += Int(block[position] & 0x7f) << shift
            position += 1
            if block[position - 1] < 0x80 { return number }
        }
        throw .compressionError
    }
}

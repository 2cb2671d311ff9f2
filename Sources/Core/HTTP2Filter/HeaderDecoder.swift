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

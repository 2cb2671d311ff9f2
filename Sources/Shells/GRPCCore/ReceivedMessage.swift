internal import CGRPC
internal import CGRPCShim
internal import HTTP2Filter
internal import Primitives

/// A received message, which owns the core's memory.
@safe
struct ReceivedMessage: ~Copyable {
    enum Outcome {
        case delivered
        /// The filter has replaced an invalid message.
        case rejected(EtcdError)
        /// The decompressed message exceeds the limit.
        case tooLongDecompressed
        /// The compressed data is invalid.
        case unreadable
    }

    private let buffer: UnsafeMutablePointer<grpc_byte_buffer>

    init(_ buffer: UnsafeMutablePointer<grpc_byte_buffer>) {
        unsafe self.buffer = buffer
    }

    deinit {
        unsafe grpc_byte_buffer_destroy(buffer)
    }

    var isCompressed: Bool { unsafe martlet_received_compression(buffer) != GRPC_COMPRESS_NONE }

    /// Calls `body` with the message if it has at most `limit` bytes. Copies the bytes only if they arrived in several
    /// chunks.
    consuming func withMessage(limit: Int, _ body: (RawSpan) -> Void) -> Outcome {
        func deliver(_ message: RawSpan) -> Outcome {
            if let error = MessageFraming.rejection(of: message, limit: limit) { return .rejected(error) }
            body(message)
            return .delivered
        }
        var start: UnsafePointer<UInt8>?
        var length = 0
        if unsafe martlet_received_contiguous(buffer, &start, &length) != 0 {
            return deliver(unsafe UnsafeRawBufferPointer(start: start, count: length).bytes)
        }
        var copy = unsafe grpc_slice()
        guard unsafe martlet_received_copy(buffer, &copy) != 0 else { return .unreadable }
        let compression = unsafe martlet_received_compression(buffer)
        let outcome = unsafe withUnsafeMutablePointer(to: &copy) { slice in
            let bytes = unsafe UnsafeRawBufferPointer(slice: slice)
            if compression != GRPC_COMPRESS_NONE {
                return unsafe Self.unpack(bytes, isGzip: compression == GRPC_COMPRESS_GZIP, limit: limit, body)
            }
            return deliver(unsafe bytes.bytes)
        }
        unsafe grpc_slice_unref(copy)
        return outcome
    }

    /// Decompresses a message and calls `body` with it if it has at most `limit` bytes.
    ///
    /// The length at the end of gzip data is checked first. Decompressing up to the limit takes 2 ms, and a few
    /// kilobytes can contain gigabytes.
    private static func unpack(
        _ packed: UnsafeRawBufferPointer, isGzip: Bool, limit: Int, _ body: (RawSpan) -> Void
    ) -> Outcome {
        if isGzip, unsafe gzipLength(packed) > limit { return .tooLongDecompressed }
        var length = 0
        let unpacked = unsafe Bytes(unsafeUninitializedCapacity: limit) { output, count in
            let input = unsafe packed.bindMemory(to: UInt8.self)
            length = unsafe martlet_inflate(
                input.baseAddress, input.count, isGzip ? 1 : 0, output.baseAddress, output.count)
            count = max(0, length)
        }
        guard length >= 0 else { return length == tooLongToDecompress ? .tooLongDecompressed : .unreadable }
        body(unsafe unpacked.span.bytes)
        return .delivered
    }

    /// Length of the decompressed data modulo 2^32, as the last four bytes state it (RFC 1952, 2.3.1); 0 if it is not
    /// gzip data.
    private static func gzipLength(_ packed: UnsafeRawBufferPointer) -> Int {
        guard packed.count >= gzipOverheadByteCount, unsafe packed.starts(with: gzipMagic) else { return 0 }
        let offset = packed.count - MemoryLayout<UInt32>.size
        let length = unsafe packed.loadUnaligned(fromByteOffset: offset, as: UInt32.self)
        return Int(UInt32(littleEndian: length))
    }

    private static let gzipMagic: [UInt8] = [0x1f, 0x8b]
    /// Length in bytes of the shortest header and the trailer.
    private static let gzipOverheadByteCount = 18

    /// Result of `martlet_inflate` if the output exceeds the capacity.
    private static let tooLongToDecompress = -2
}

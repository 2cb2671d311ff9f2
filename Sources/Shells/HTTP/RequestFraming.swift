internal import NIOCore
internal import NIOHTTP1
internal import Primitives

/// Divides the input of an HTTP/1 connection so that no slice extends beyond a request (RFC 9112, section 6).
///
/// SwiftNIO's decoder decodes all of its input at once, and a waiting request needs twenty times the memory of its
/// text. The decoder alone validates and interprets the input, and its output changes the state.
///
/// ```
///          text          decoded head                      decoded end
///   idle -------> head ---------------> body ----------------------------------> idle, or discarding
///                   |                                                     ^
///                   +---> chunkSize <---> chunkData                       |
///                             +---------------------> trailers -----------+
/// ```
struct RequestFraming {
    private enum State: Equatable {
        case idle
        case head
        case body(remainingByteCount: UInt64)
        /// The digits so far.
        case chunkSize(UInt64)
        /// The rest of the line after a chunk's size.
        case chunkExtension(size: UInt64)
        /// The count includes the line end after the data.
        case chunkData(remainingByteCount: UInt64)
        case trailers
        /// No request follows. The decoder would keep the input after an upgrade.
        case discarding
    }

    private static let (carriageReturn, lineFeed) = (UInt8(ascii: "\r"), UInt8(ascii: "\n"))

    /// Maximum length in bytes of a slice with fields, whose memory counts only after the decoder has received it.
    private static let maxFieldSliceByteCount = 4096
    /// Maximum number of chunks in a slice. Each costs several microseconds, however short it is.
    private static let maxChunkCount = 16

    /// Length in bytes of the head or the trailers that the decoder has received, but not completed.
    private(set) var fieldByteCount = 0
    private var state = State.idle
    private var isLastRequest = false
    /// Whether the current line of fields has no text so far, and whether its latest byte is CR.
    private var isLineEmpty = true
    private var followsCarriageReturn = false

    // MARK: Input

    /// Removes empty lines between requests (RFC 9112, section 2.2).
    func skipEmptyLines(in input: inout ByteBuffer) {
        guard state == .idle || state == .discarding else { return }
        let text = input.readableBytesView.firstIndex { $0 != Self.carriageReturn && $0 != Self.lineFeed }
        input.moveReaderIndex(to: text ?? input.writerIndex)
    }

    /// Removes and returns the next slice for the decoder; nil if no input is left.
    mutating func takeSlice(from input: inout ByteBuffer) -> ByteBuffer? {
        if state == .discarding { input.moveReaderIndex(to: input.writerIndex) }
        skipEmptyLines(in: &input)
        guard input.readableBytes > 0 else { return nil }
        if state == .idle { state = .head }
        if state == .head || state == .trailers { return takeFields(from: &input) }
        return input.readSlice(length: scanBody(input.readableBytesView))
    }

    /// Takes lines up to the first empty one. They are a copy, so that the decoder does not keep the whole input.
    ///
    /// LF becomes CRLF. Go's server accepts both line ends, and SwiftNIO's decoder only CRLF. Probes in shell scripts,
    /// such as `printf 'GET /health HTTP/1.0\n\n' | nc`, use LF.
    private mutating func takeFields(from input: inout ByteBuffer) -> ByteBuffer {
        var fields = Bytes()
        var takenCount = 0
        for byte in input.readableBytesView.prefix(Self.maxFieldSliceByteCount) {
            takenCount += 1
            if byte == Self.lineFeed, !followsCarriageReturn { fields.append(Self.carriageReturn) }
            fields.append(byte)
            followsCarriageReturn = byte == Self.carriageReturn
            if byte == Self.lineFeed, exchange(&isLineEmpty, with: true) { break }
            if byte != Self.lineFeed, byte != Self.carriageReturn { isLineEmpty = false }
        }
        input.moveReaderIndex(forwardBy: takenCount)
        fieldByteCount += fields.count
        return ByteBuffer(bytes: fields)
    }

    /// Returns the number of bytes in the next slice of the body, without its trailers. It is at least 1.
    private mutating func scanBody(_ bytes: ByteBufferView) -> Int {
        var rest = bytes
        var chunkCount = 0
        /// Skips bytes, and returns how many are missing.
        func skip(_ count: UInt64) -> UInt64 {
            let skipped = min(count, UInt64(rest.count))
            rest = rest.dropFirst(Int(skipped))
            return count - skipped
        }
        while let byte = rest.first, chunkCount < Self.maxChunkCount {
            switch state {
            case .body(let count):
                // The decoder reports the end. If it expects more, it receives one byte at a time.
                state = .body(remainingByteCount: skip(max(1, count)))
                return bytes.count - rest.count
            case .chunkSize(let size):
                guard let digit = byte.hexDigitValue else {
                    state = .chunkExtension(size: size)
                    continue
                }
                // The decoder rejects a size that overflows.
                state = .chunkSize(size &<< 4 | UInt64(digit))
                rest = rest.dropFirst()
            case .chunkExtension(let size):
                rest = rest.dropFirst()
                guard byte == Self.lineFeed else { continue }
                state = size == 0 ? .trailers : .chunkData(remainingByteCount: min(size, .max - 2) + 2)
            case .chunkData(let count):
                let missingCount = skip(count)
                state = missingCount == 0 ? .chunkSize(0) : .chunkData(remainingByteCount: missingCount)
                chunkCount += 1
            case .idle, .head, .trailers, .discarding: return bytes.count - rest.count
            }
        }
        return bytes.count - rest.count
    }

    // MARK: Output of the decoder

    /// Notes a decoded part. Returns false if it must be dropped.
    mutating func decoded(_ part: HTTPServerRequestPart) -> Bool {
        // A second request in one slice would mean that the decoder divides the input differently.
        if state == .idle { discard() }
        guard state != .discarding else { return false }
        switch part {
        case .head(let head):
            // The decoder rejects a length beside chunks, and ends a request without either at once.
            let length = head.headers.first(name: "content-length").flatMap { UInt64($0.prefix(while: \.isNumber)) }
            state = length.map { .body(remainingByteCount: $0) } ?? .chunkSize(0)
            isLastRequest = head.isLast
            fieldByteCount = 0
        case .body: break
        case .end:
            state = isLastRequest ? .discarding : .idle
            fieldByteCount = 0
        }
        return true
    }

    /// Drops all further input. The decoder keeps its incomplete fields.
    mutating func discard() { state = .discarding }
}

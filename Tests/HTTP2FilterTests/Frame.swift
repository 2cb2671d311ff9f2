import HTTP2Filter
import Primitives

typealias Fields = [(name: String, value: String)]

/// A complete HTTP/2 frame.
struct Frame: Equatable {
    var header: FrameHeader
    var payload: Bytes

    init(_ kind: FrameHeader.Kind, _ flags: FrameHeader.Flags = [], stream: UInt32 = 0, _ payload: Bytes = []) {
        header = FrameHeader(kind, flags, stream: stream, length: payload.count)
        self.payload = payload
    }

    var bytes: Bytes {
        var bytes: Bytes = []
        bytes.append(header)
        return bytes + payload
    }

    static func parse(_ bytes: Bytes) -> [Frame] {
        var frames: [Frame] = []
        var offset = bytes.starts(with: HTTP2.preface) ? HTTP2.preface.count : 0
        while offset < bytes.count {
            let header = FrameHeader(bytes.span, at: offset)
            offset += FrameHeader.byteCount + header.length
            let payload = Bytes(bytes[offset - header.length..<offset])
            frames.append(Frame(header.kind, header.flags, stream: header.stream, payload))
        }
        return frames
    }

    static let acknowledgement = Frame(.settings, .acknowledgement)
    static let ping = Frame(.ping, [], [1, 2, 3, 4, 5, 6, 7, 8])

    static func data(_ stream: UInt32, _ bytes: Bytes, ends: Bool = false) -> Frame {
        Frame(.data, ends ? .endStream : [], stream: stream, bytes)
    }

    static func headers(_ stream: UInt32, _ fields: Fields, ends: Bool = false) -> Frame {
        Frame(.headers, ends ? [.endHeaders, .endStream] : .endHeaders, stream: stream, block(fields))
    }

    static func reset(_ stream: UInt32, _ code: HTTP2.ErrorCode) -> Frame {
        Frame(.resetStream, stream: stream, bigEndian(code.rawValue))
    }

    static func windowUpdate(_ stream: UInt32, _ byteCount: UInt32) -> Frame {
        Frame(.windowUpdate, stream: stream, bigEndian(byteCount))
    }

    static func settings(_ values: (HTTP2.Setting, UInt32)...) -> Frame {
        Frame(.settings, [], values.flatMap { [0, UInt8($0.rawValue)] + bigEndian($1) })
    }

    static func goAway(_ last: UInt32, _ code: HTTP2.ErrorCode, _ text: String = "") -> Frame {
        Frame(.goAway, [], bigEndian(last) + bigEndian(code.rawValue) + text.utf8)
    }
}

func bigEndian(_ number: UInt32) -> Bytes { Bytes(Bytes(bigEndian: UInt64(number)).suffix(4)) }

/// Returns a gRPC message with its prefix.
func message(_ count: Int, format: UInt8 = 0) -> Bytes {
    [format] + bigEndian(UInt32(count)) + (0..<count).map { UInt8($0 % 251) }
}

func block(_ fields: Fields, isIndexed: Bool = false) -> Bytes {
    var block: Bytes = []
    for field in fields {
        let (name, value) = (Bytes(text: field.name), Bytes(text: field.value))
        block.appendField(name.span, value.span, isIndexed: isIndexed)
    }
    return block
}

func call(_ others: Fields = [], method: String = "POST", type: String = "application/grpc") -> Fields {
    [(":method", method), (":scheme", "http"), (":path", "/a/b"), (":authority", "h"), ("content-type", type)] + others
}

func plainRequest(_ others: Fields = []) -> Fields {
    [(":method", "GET"), (":scheme", "http"), (":path", "/health"), (":authority", "h")] + others
}

func lines(_ fields: Fields) -> [String] { fields.map { "\($0.name): \($0.value)" } }

/// Decodes the header blocks of a connection, as lines of the form `name: value`.
func decodeBlocks(_ frames: [Frame]) throws -> [[String]] {
    var decoder = HeaderDecoder()
    var blocks: [[String]] = []
    var block: Bytes = []
    for frame in frames where frame.header.kind == .headers || frame.header.kind == .continuation {
        block += frame.payload
        guard frame.header.flags.contains(.endHeaders) else { continue }
        var lines: [String] = []
        try decoder.decode(block.span) {
            lines.append("\(Bytes(copying: $0.bytes).text): \(Bytes(copying: $1.bytes).text)")
        }
        blocks.append(lines)
        block = []
    }
    return blocks
}

import CNghttp2
import HTTP2Filter
import Primitives

/// The client of the target `http2`. It generates valid frames, and checks the frames of the filter.
final class FuzzHTTP2Client {
    private struct Settings {
        var window = 65_535
        var frameByteCount = 16_384
        var tableByteCount = 4096
    }

    private let choices: Choices
    private let limits: FilterSettings
    private let servesHTTP: Bool
    private var deflater: OpaquePointer?
    private var inflater: OpaquePointer?
    /// The acknowledged settings, followed by the pending ones.
    private var settings = [Settings()]
    private var block: (header: FrameHeader, bytes: Bytes)?
    private var pingCount = 0
    private(set) var streams: [FuzzStream] = []
    private(set) var receiveWindow = 65_535
    /// The last stream in the latest GOAWAY frame.
    private(set) var lastAcceptedStream: UInt32?
    private(set) var hasTooManyPings = false
    /// The frames that the filter has not processed.
    var output = HTTP2.preface
    /// Whether the output has been damaged. The state of the streams is then unknown.
    var isDamaged = false

    private static let lengths = [0, 1, 2, 3, 4, 5, 6, 9, 20, 100, 1000, 1024, 5000, 16_379, 16_384, 40_000, 70_000]

    init(_ choices: Choices, limits: FilterSettings, servesHTTP: Bool) {
        (self.choices, self.limits, self.servesHTTP) = (choices, limits, servesHTTP)
        nghttp2_hd_deflate_new(&deflater, 4096)
        nghttp2_hd_inflate_new(&inflater)
        changeSettings()
    }

    deinit {
        nghttp2_hd_deflate_del(deflater)
        nghttp2_hd_inflate_del(inflater)
    }

    var hasPendingSettings: Bool { settings.count > 1 }

    func stream(_ id: UInt32) -> FuzzStream? { id % 2 == 1 && id / 2 < streams.count ? streams[Int(id / 2)] : nil }

    func length() -> Int { choices.pick(Self.lengths) }

    // MARK: Requests

    func open() {
        let stream = FuzzStream(id: UInt32(2 * streams.count + 1))
        streams.append(stream)
        let isCall = !choices.oneIn(3)
        let method = FuzzStream.Field(":method", choices.oneIn(16) ? "PUT" : "POST")
        let type = isCall ? choices.pick(["application/grpc", "application/grpc+proto"]) : "application/json"
        var metadata: [FuzzStream.Field] = [.init(FuzzStream.identifyingName, "\(stream.id)S")]
        for name in ["token", "hasleader", "authorization"] where choices.oneIn(2) {
            let count = choices.pick([0, 4, 127, 700, 1300, 2011, 2012, 17_000])
            metadata.append(
                .init(name: Bytes(text: name), value: Bytes(repeating: 0x61 + choices.byte() % 3, count: count)))
        }
        stream.permitsCompression = choices.oneIn(6)
        if stream.permitsCompression { metadata.append(.init("grpc-encoding", "gzip")) }
        let start = [method, .init(":scheme", "http"), .init(":path", "/service/\(choices.below(4))")]
        var fields = start + [.init(":authority", "host"), .init("content-type", type)] + metadata
        if choices.oneIn(4) {
            let count = choices.oneIn(8) ? 70_000 : 3000
            fields.append(.init(name: Bytes(text: "other"), value: Bytes(repeating: 0x7e, count: count)))
        }
        if isCall {
            stream.expectedFields = start + [.init(":authority", "a")] + metadata
            stream.backend = method == .init(":method", "POST") ? .grpc : nil
        } else {
            stream.expectedFields = fields
            let byteCount = fields.reduce(0) { $0 + $1.name.count + $1.value.count + 32 }
            stream.backend = servesHTTP && byteCount <= limits.maxPlainHeaderByteCount ? .http : nil
        }
        stream.isAborted = stream.id > lastAcceptedStream ?? .max
        stream.isRequestEnded = choices.oneIn(6)
        writeHeaders(fields, stream)
    }

    private func writeHeaders(_ fields: [FuzzStream.Field], _ stream: FuzzStream) {
        if choices.oneIn(16) { nghttp2_hd_deflate_change_table_size(deflater, choices.pick([4096, 0, 200])) }
        let flags = choices.oneIn(8) ? UInt8(NGHTTP2_NV_FLAG_NO_INDEX.rawValue) : 0
        var rest = fields.encoded(by: deflater, flags: flags)[...]
        var header = FrameHeader(.headers, stream.isRequestEnded ? .endStream : [], stream: stream.id)
        repeat {
            var chunk = Bytes(rest.prefix(choices.oneIn(4) ? choices.below(40) : 16_000))
            rest = rest.dropFirst(chunk.count)
            if rest.isEmpty { header.flags.insert(.endHeaders) }
            if header.kind == .headers, choices.oneIn(6) {
                header.flags.insert(.priority)
                chunk = [0, 0, 0, 0, 9] + chunk
            }
            write(header, chunk, mayPad: header.kind == .headers)
            header = FrameHeader(.continuation, stream: stream.id)
        } while !rest.isEmpty
    }

    /// Sends a part of the current message, or of a new one.
    func sendData(_ stream: FuzzStream) {
        guard !stream.isRequestEnded, stream.sentByteCount < 500_000 else { return }
        for _ in 0..<(stream.unsent.isEmpty ? 1 + choices.below(2) : 0) { addMessage(stream) }
        writeData(stream, maxCount: choices.oneIn(2) ? length() : .max, ends: choices.oneIn(8))
    }

    /// Sends so many frames that the filter joins them.
    func sendShortFrames(_ stream: FuzzStream) {
        let count = choices.pick([1, 7, 900])
        for _ in 0..<12 where !stream.isRequestEnded && stream.sentByteCount < 500_000 {
            if stream.unsent.isEmpty { addMessage(stream) }
            writeData(stream, maxCount: count, ends: false)
        }
    }

    /// Sends the rest of the current message.
    func flush(_ stream: FuzzStream) {
        while !stream.unsent.isEmpty, !stream.isRequestEnded { writeData(stream, maxCount: .max, ends: false) }
    }

    func end(_ stream: FuzzStream) {
        flush(stream)
        guard !stream.isRequestEnded else { return }
        guard choices.oneIn(3) else { return writeData(stream, maxCount: 0, ends: true) }
        stream.isRequestEnded = true
        writeHeaders([.init("trailer", "1")], stream)
    }

    private func addMessage(_ stream: FuzzStream) {
        let (count, format) = (length(), choices.oneIn(12) ? 1 + choices.byte() % 2 : 0)
        let prefix = [format] + Self.bigEndian(count)
        let message = prefix + stream.pattern(at: stream.expectedBody.count, count: count)
        stream.unsent += message
        guard !stream.hasInvalidMessage else { return }
        stream.hasInvalidMessage =
            stream.backend == .grpc
            && (count > limits.maxMessageByteCount || format > (stream.permitsCompression ? 1 : 0))
        stream.expectedBody += stream.hasInvalidMessage ? [0, 0, 0, 0, 6, 0] + prefix : message
    }

    private func writeData(_ stream: FuzzStream, maxCount: Int, ends: Bool) {
        let chunk = Bytes(stream.unsent.prefix(min(maxCount, 16_384)))
        stream.unsent = stream.unsent.dropFirst(chunk.count)
        stream.sentByteCount += chunk.count
        stream.isRequestEnded = ends
        if ends, !stream.unsent.isEmpty, stream.backend == .http {
            stream.expectedBody.removeLast(stream.unsent.count)
        } else if ends, !stream.unsent.isEmpty {
            stream.isAborted = true
        }
        let header = FrameHeader(.data, ends ? .endStream : [], stream: stream.id)
        stream.sendCredit -= write(header, chunk, mayPad: chunk.count <= 16_000)
    }

    func reset(_ stream: FuzzStream) {
        (stream.isReset, stream.isAborted) = (true, true)
        write(FrameHeader(.resetStream, stream: stream.id), Self.bigEndian(8))
    }

    // MARK: Connection

    func changeSettings() {
        let new = Settings(
            window: choices.pick([65_535, 0, 1, 100, 20_000, 1 << 20]),
            frameByteCount: choices.pick([16_384, 1 << 20]),
            tableByteCount: choices.pick([4096, 0, 100]))
        settings.append(new)
        let values = [(4, new.window), (5, new.frameByteCount), (1, new.tableByteCount)]
        write(FrameHeader(.settings), values.flatMap { [0, UInt8($0)] + Self.bigEndian($1) })
    }

    /// Opens the window of a stream, or that of the connection.
    func grant(_ stream: FuzzStream?, byteCount: Int) {
        if let stream { stream.receiveCredit += byteCount } else { receiveWindow += byteCount }
        write(FrameHeader(.windowUpdate, stream: stream?.id ?? 0), Self.bigEndian(byteCount))
    }

    func ping() {
        pingCount += 1
        write(FrameHeader(.ping), Bytes(repeating: 7, count: 8))
    }

    func sendIgnoredFrame() {
        write(FrameHeader(choices.pick([.priority, .unknown]), stream: UInt32(1 + choices.below(9))), [0, 0, 0, 0, 1])
    }

    /// Returns the length of the frame's payload.
    @discardableResult
    private func write(_ header: FrameHeader, _ content: Bytes, mayPad: Bool = false) -> Int {
        var (header, payload) = (header, content)
        if mayPad, choices.oneIn(5) {
            let count = choices.byte()
            header.flags.insert(.padded)
            payload = [count] + content + Bytes(repeating: 0, count: Int(count))
        }
        header.length = payload.count
        output.append(header)
        output += payload
        return payload.count
    }

    private static func bigEndian(_ number: Int) -> Bytes { Bytes(Bytes(bigEndian: UInt64(number)).suffix(4)) }

    // MARK: Checks

    /// Checks the filter's output, which must consist of complete frames.
    func receive(_ bytes: Bytes) {
        var offset = 0
        while offset < bytes.count {
            assertAlways(offset + 9 <= bytes.count, "a frame header is incomplete")
            let header = FrameHeader(bytes.span, at: offset)
            offset += 9 + header.length
            assertAlways(offset <= bytes.count && header.length <= 16_384, "a frame has a wrong length")
            let continued = header.kind == .continuation ? header.stream : nil
            assertAlways(block?.header.stream == continued, "a header block is interrupted")
            let payload = Bytes(bytes[offset - header.length..<offset])
            if header.kind == .headers || header.kind == .continuation {
                block = (block?.header ?? header, (block?.bytes ?? []) + payload)
                guard header.flags.contains(.endHeaders), let (first, bytes) = block.take() else { continue }
                receive(first, fields: inflate(bytes))
            } else if !isDamaged {
                if header.stream == 0 { receiveControl(header, payload) } else { receive(header, payload: payload) }
            }
        }
    }

    private func receiveControl(_ header: FrameHeader, _ payload: Bytes) {
        switch (header.kind, header.flags.contains(.acknowledgement)) {
        case (.settings, true):
            assertAlways(hasPendingSettings, "too many acknowledgements")
            settings.removeFirst()
            nghttp2_hd_inflate_change_table_size(inflater, settings[0].tableByteCount)
        case (.settings, false): write(FrameHeader(.settings, .acknowledgement), [])
        case (.ping, true):
            pingCount -= 1
            assertAlways(pingCount >= 0 && payload == Bytes(repeating: 7, count: 8), "a wrong response to a ping")
        case (.ping, false): write(FrameHeader(.ping, .acknowledgement), payload)
        case (.windowUpdate, _): assertAlways(payload.span.uint32(at: 0) > 0, "an empty window update")
        case (.goAway, _):
            let (last, code) = (payload.span.uint32(at: 0), payload.span.uint32(at: 4))
            hasTooManyPings = payload[8...].elementsEqual("too_many_pings".utf8)
            assertAlways(code == 0 || hasTooManyPings, "a valid client receives the error \(code)")
            assertAlways(last <= lastAcceptedStream ?? .max, "the last stream has increased")
            lastAcceptedStream = last
            for stream in streams where stream.id > last { (stream.isAborted, stream.backend) = (true, nil) }
        default: unreachable("a frame of a stream has no stream")
        }
    }

    private func receive(_ header: FrameHeader, fields: [FuzzStream.Field]) {
        guard !isDamaged else { return }
        guard let stream = stream(header.stream), !stream.isResponseReceived else { unreachable("unexpected headers") }
        let hasStatus = fields.first?.name == Bytes(text: ":status")
        assertAlways(hasStatus == stream.receivedFields.isEmpty, "only the first block has a status")
        stream.receivedFields += fields
        stream.isResponseReceived = header.flags.contains(.endStream)
    }

    private func receive(_ header: FrameHeader, payload: Bytes) {
        guard let stream = stream(header.stream) else { unreachable("a frame for an idle stream") }
        switch header.kind {
        case .data:
            assertAlways(!stream.receivedFields.isEmpty && !stream.isResponseReceived, "data outside of a response")
            receiveWindow -= payload.count
            stream.receiveCredit -= payload.count
            // The filter may apply settings before it acknowledges them.
            let window = stream.receiveCredit + (settings.map(\.window).max() ?? 0)
            assertAlways(payload.isEmpty || receiveWindow >= 0 && window >= 0, "data exceeds a window")
            stream.receivedResponse += payload
            stream.isResponseReceived = header.flags.contains(.endStream)
        case .windowUpdate:
            assertAlways(payload.span.uint32(at: 0) > 0, "an empty window update")
            stream.sendCredit += Int(payload.span.uint32(at: 0))
        case .resetStream:
            let code = HTTP2.ErrorCode(rawValue: payload.span.uint32(at: 0))
            if code == .refusedStream, lastAcceptedStream != nil || limits.maxConcurrentStreams < streams.count {
                assertAlways(!stream.hasArrived, "a backend has received a refused stream")
                (stream.isAborted, stream.backend) = (true, nil)
            }
            assertAlways(stream.isAborted || code == .noError && stream.isResponseReceived, "an unexpected reset")
            stream.isReset = true
        default: unreachable("a frame of the connection has a stream")
        }
    }

    private func inflate(_ block: Bytes) -> [FuzzStream.Field] {
        var (fields, rest): ([FuzzStream.Field], _) = ([], block[...])
        while true {
            var (pair, flags) = (nghttp2_nv(), Int32(0))
            let count = rest.withUnsafeBufferPointer {
                nghttp2_hd_inflate_hd2(inflater, &pair, &flags, $0.baseAddress, $0.count, 1)
            }
            assertAlways(count >= 0, "the client cannot decode a header block")
            rest = rest.dropFirst(count)
            guard UInt32(flags) & NGHTTP2_HD_INFLATE_EMIT.rawValue != 0 else { break }
            let name = Bytes(UnsafeBufferPointer(start: pair.name, count: pair.namelen))
            fields.append(.init(name: name, value: Bytes(UnsafeBufferPointer(start: pair.value, count: pair.valuelen))))
        }
        nghttp2_hd_inflate_end_headers(inflater)
        return fields
    }
}

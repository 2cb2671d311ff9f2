import CNghttp2
import HTTP2Filter
import Primitives

/// A backend of the target `http2`: a server session of libnghttp2, which checks that the filter sends valid HTTP/2.
final class FuzzBackend {
    private final class Request {
        var fields: [FuzzStream.Field] = []
        /// The client's stream; nil after damaged input.
        var stream: FuzzStream?
        var isEnded = false
        var hasHeaders = false
        var unsent: ArraySlice<UInt8> = []
        var isResponseEnded = false
    }

    private let kind: Backend
    private let client: FuzzHTTP2Client
    private var session: OpaquePointer?
    private var requests: [Int32: Request] = [:]
    /// The filter's output that the session has not read.
    var input: Bytes = []
    /// Whether the session has ended its connection.
    private(set) var hasFailed = false

    private static let head = [FuzzStream.Field(":status", "200"), .init("content-type", "application/grpc")]
    private static let trailers = [FuzzStream.Field("grpc-status", "0")]

    var openStreams: [Int32] { requests.keys.sorted() }

    init(_ kind: Backend, client: FuzzHTTP2Client) {
        (self.kind, self.client) = (kind, client)
        let callbacks = Self.makeCallbacks()
        defer { nghttp2_session_callbacks_del(callbacks) }
        nghttp2_session_server_new(&session, callbacks, Unmanaged.passUnretained(self).toOpaque())
        let settings = [
            (NGHTTP2_SETTINGS_INITIAL_WINDOW_SIZE, FilterSettings.backendWindowByteCount),
            (NGHTTP2_SETTINGS_MAX_FRAME_SIZE, FilterSettings.backendFrameByteCount),
        ].map { nghttp2_settings_entry(settings_id: Int32($0.rawValue), value: UInt32($1)) }
        nghttp2_submit_settings(session, 0, settings, settings.count)
    }

    deinit { nghttp2_session_del(session) }

    /// Reads the input, and returns complete frames.
    func exchangeFrames() -> Bytes {
        let count = nghttp2_session_mem_recv(session, input, input.count)
        assertAlways(count == input.count, "the backend rejects its input: \(count)")
        defer { input = [] }
        // Like the core, the gRPC backend returns all bytes of a stream once it has read them.
        for id in kind == .grpc ? openStreams : [] {
            let unreturnedCount = nghttp2_session_get_stream_effective_recv_data_length(session, id)
            if unreturnedCount > 0 { grant(id, byteCount: Int(unreturnedCount)) }
        }
        var output: Bytes = []
        var start: UnsafePointer<UInt8>?
        while case let count = nghttp2_session_mem_send(session, &start), count != 0 {
            assertAlways(count > 0, "the backend cannot send: \(count)")
            output += UnsafeBufferPointer(start: start, count: count)
        }
        return output
    }

    /// Whether the input has a header block of more than 64 KiB. Unlike the core, libnghttp2 rejects such a string.
    private var hasLongHeaderBlock: Bool {
        var offset = input.starts(with: HTTP2.preface) ? HTTP2.preface.count : 0
        var blockByteCount = 0
        while offset < input.count, blockByteCount <= 64 << 10 {
            let header = FrameHeader(input.span, at: offset)
            if header.kind == .headers { blockByteCount = header.length }
            if header.kind == .continuation { blockByteCount += header.length }
            offset += FrameHeader.byteCount + header.length
        }
        return blockByteCount > 64 << 10
    }

    // MARK: Actions

    /// Continues a response. Like the server, the gRPC backend sends no headers before it has received a message.
    func respond(to id: Int32, byteCount: Int, ends: Bool, headerByteCount: Int = 0) {
        guard let request = requests[id], !request.isResponseEnded else { return }
        let isWaiting = kind == .grpc && !request.isEnded && !hasMessage(request)
        guard ends || !isWaiting else { return }
        request.isResponseEnded = ends
        request.stream?.isResponseEnded = ends
        if !isWaiting, let stream = request.stream {
            let bytes = stream.pattern(at: stream.response.count, count: byteCount)
            stream.response += bytes
            request.unsent += bytes
        }
        if request.hasHeaders {
            nghttp2_session_resume_data(session, id)
            return
        }
        request.hasHeaders = true
        let custom = FuzzStream.Field(name: [0x78], value: Bytes(repeating: 0x7e, count: headerByteCount))
        // Like the core, the gRPC backend leaves the head to the filter.
        let fields = kind == .grpc ? [custom] : [.init(":status", "200"), custom]
        let hasBody = !ends || !request.unsent.isEmpty
        request.stream?.responseFields =
            (kind == .grpc ? Self.head : []) + fields + (hasBody && kind == .grpc ? Self.trailers : [])
        var provider = nghttp2_data_provider()
        provider.read_callback = { _, id, buffer, count, flags, _, backend in
            FuzzBackend.from(backend).read(id, into: .init(start: buffer, count: count), flags: &flags!.pointee)
        }
        withUnsafePointer(to: provider) { provider in
            _ = fields.withPairs { nghttp2_submit_response(session, id, $0, $0.count, hasBody ? provider : nil) }
        }
    }

    func reset(_ id: Int32) {
        requests[id]?.stream?.isAborted = true
        nghttp2_submit_rst_stream(session, 0, id, NGHTTP2_CANCEL.rawValue)
    }

    func grant(_ id: Int32, byteCount: Int) { nghttp2_submit_window_update(session, 0, id, Int32(byteCount)) }

    func ping() { nghttp2_submit_ping(session, 0, nil) }

    private func hasMessage(_ request: Request) -> Bool {
        guard let body = request.stream?.receivedBody, body.count >= 5 else { return false }
        return body.count >= 5 + Int(body.span.uint32(at: 1))
    }

    private func read(_ id: Int32, into buffer: UnsafeMutableBufferPointer<UInt8>, flags: inout UInt32) -> Int {
        guard let request = requests[id] else { unreachable("a response has a request") }
        let chunk = request.unsent.prefix(buffer.count)
        _ = buffer.initialize(fromContentsOf: chunk)
        request.unsent = request.unsent.dropFirst(chunk.count)
        guard request.unsent.isEmpty, request.isResponseEnded else {
            return chunk.isEmpty ? Int(NGHTTP2_ERR_DEFERRED.rawValue) : chunk.count
        }
        flags |= NGHTTP2_DATA_FLAG_EOF.rawValue
        if kind == .grpc {
            flags |= NGHTTP2_DATA_FLAG_NO_END_STREAM.rawValue
            _ = Self.trailers.withPairs { nghttp2_submit_trailer(session, id, $0, $0.count) }
        }
        return chunk.count
    }

    // MARK: Events

    private static func from(_ pointer: UnsafeMutableRawPointer?) -> FuzzBackend {
        Unmanaged.fromOpaque(pointer!).takeUnretainedValue()
    }

    private static func makeCallbacks() -> OpaquePointer? {
        var callbacks: OpaquePointer?
        nghttp2_session_callbacks_new(&callbacks)
        nghttp2_session_callbacks_set_on_begin_headers_callback(callbacks) { _, frame, backend in
            FuzzBackend.from(backend).requests[frame!.pointee.hd.stream_id] = Request()
            return 0
        }
        nghttp2_session_callbacks_set_on_header_callback(callbacks) {
            _, frame, name, count, value, length, _, backend in
            let field = FuzzStream.Field(
                name: Bytes(UnsafeBufferPointer(start: name, count: count)),
                value: Bytes(UnsafeBufferPointer(start: value, count: length)))
            FuzzBackend.from(backend).requests[frame!.pointee.hd.stream_id]?.fields.append(field)
            return 0
        }
        nghttp2_session_callbacks_set_on_data_chunk_recv_callback(callbacks) { _, _, id, start, count, backend in
            FuzzBackend.from(backend).requests[id]?.stream?.receivedBody += UnsafeBufferPointer(
                start: start, count: count)
            return 0
        }
        nghttp2_session_callbacks_set_on_frame_recv_callback(callbacks) { _, frame, backend in
            FuzzBackend.from(backend).received(frame!.pointee.hd)
            return 0
        }
        nghttp2_session_callbacks_set_on_frame_send_callback(callbacks) { _, frame, backend in
            FuzzBackend.from(backend).sent(frame!.pointee)
            return 0
        }
        nghttp2_session_callbacks_set_on_stream_close_callback(callbacks) { _, id, _, backend in
            FuzzBackend.from(backend).requests[id] = nil
            return 0
        }
        return callbacks
    }

    private func received(_ header: nghttp2_frame_hd) {
        guard let request = requests[header.stream_id], header.type <= NGHTTP2_HEADERS.rawValue else { return }
        if header.type == NGHTTP2_HEADERS.rawValue, !client.isDamaged {
            let value = request.fields.first { $0.name == Bytes(text: FuzzStream.identifyingName) }?.value ?? []
            guard let stream = UInt32(Bytes(value.dropLast()).text).flatMap(client.stream) else {
                unreachable("the backend receives an unknown request")
            }
            assertAlways(stream.backend == kind && !stream.hasArrived, "a request arrives once, at its backend")
            let isEqual =
                kind == .http
                ? request.fields == stream.expectedFields
                : request.fields.count == stream.expectedFields.count
                    && stream.expectedFields.allSatisfy(request.fields.contains)
            assertAlways(isEqual, "the fields of a request have changed")
            stream.hasArrived = true
            request.stream = stream
        }
        if UInt32(header.flags) & NGHTTP2_FLAG_END_STREAM.rawValue != 0 {
            request.isEnded = true
            request.stream?.isEndReceived = true
        }
    }

    private func sent(_ frame: nghttp2_frame) {
        let id = frame.hd.stream_id
        switch nghttp2_frame_type(UInt32(frame.hd.type)) {
        case NGHTTP2_GOAWAY:
            // Damaged input can raise the window of a stream too far, which the filter leaves to the backends. It can
            // also give a long value the name of a field that the core receives.
            let code = frame.goaway.error_code
            let isExpected =
                code == NGHTTP2_FLOW_CONTROL_ERROR.rawValue
                || code == NGHTTP2_COMPRESSION_ERROR.rawValue && kind == .grpc && hasLongHeaderBlock
            assertAlways(client.isDamaged && isExpected, "connection error \(code)")
            hasFailed = true
        case NGHTTP2_RST_STREAM:
            let code = frame.rst_stream.error_code
            let isOwn = code == NGHTTP2_NO_ERROR.rawValue || code == NGHTTP2_CANCEL.rawValue
            assertAlways(isOwn || client.isDamaged, "stream error \(code)")
        case NGHTTP2_WINDOW_UPDATE:
            requests[id]?.stream?.grantedByteCount += Int(frame.window_update.window_size_increment)
        case NGHTTP2_HEADERS where UInt32(frame.hd.flags) & NGHTTP2_FLAG_END_STREAM.rawValue != 0:
            // The core resets a stream whose request is incomplete.
            if kind == .grpc, requests[id]?.isEnded == false { nghttp2_submit_rst_stream(session, 0, id, 0) }
        default: break
        }
    }
}

extension [FuzzStream.Field] {
    /// Returns the fields as the next header block of an encoder of libnghttp2.
    func encoded(by deflater: OpaquePointer?, flags: UInt8 = 0) -> Bytes {
        withPairs(flags: flags) { pairs in
            var block = Bytes(repeating: 0, count: nghttp2_hd_deflate_bound(deflater, pairs, pairs.count))
            let count = nghttp2_hd_deflate_hd(deflater, &block, block.count, pairs, pairs.count)
            return Bytes(block[..<count])
        }
    }

    /// Calls `body` with the fields in the format of libnghttp2.
    func withPairs<Result>(flags: UInt8 = 0, _ body: ([nghttp2_nv]) -> Result) -> Result {
        var text: Bytes = []
        for field in self { text += field.name + field.value }
        return text.withUnsafeMutableBufferPointer { buffer in
            var next = buffer.baseAddress
            return body(
                map { field in
                    let (name, value) = (next, next?.advanced(by: field.name.count))
                    next = value?.advanced(by: field.value.count)
                    return nghttp2_nv(
                        name: name, value: value, namelen: field.name.count, valuelen: field.value.count, flags: flags)
                })
        }
    }
}

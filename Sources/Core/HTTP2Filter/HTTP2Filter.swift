internal import DequeModule
internal import Primitives

/// Stands between an HTTP/2 client and the servers of its requests (docs/internals/grpc.md).
///
/// ```
///                     receive                            ┌──> gRPC core     (content-type: application/grpc)
///   client  <────────────────────────>  HTTP2Filter  <───┤
///                  clientOutput                  forward └──> HTTP server   (other requests)
/// ```
///
/// The filter is the client's peer for everything that concerns the connection: settings, pings, the connection's flow
/// control and the shutdown. A backend receives only header blocks that the filter has encoded, and messages of a
/// permitted length.
///
/// A backend must use no dynamic table for its header blocks, so that the filter can interleave and drop them. It must
/// send no padding or priority, and must keep the settings that `FilterSettings` requires. The core omits the status
/// and the content type.
///
/// Pure: input and time, in nanoseconds on a monotonic clock, are arguments. The output is in the `FilterContext`.
package final class HTTP2Filter {
    enum State: Equatable {
        /// The filter waits for the preface and then for the first SETTINGS frame, until the deadline.
        case awaitingPreface(deadline: UInt64)
        case awaitingSettings(deadline: UInt64)
        case open
        /// The client has been notified of a shutdown. Streams that it has already sent are accepted until the
        /// deadline.
        case announcingShutdown(deadline: UInt64)
        /// No new streams are accepted. The connection closes after the last one.
        case draining
        /// The owner must close the connection after the remaining output, and call `resetStreams`.
        case closed
    }

    struct Stream {
        let backend: Backend
        /// The backend's identifier; nil while the stream is deferred.
        var backendStream: UInt32?
        /// Estimated memory in bytes that the stream needs, without its messages.
        var byteCount: Int
        /// Whether the stream counts in `FilterContext.silentCallCount`.
        var isSilent = false
        /// Whether the first message of a call is complete, or cannot follow any more.
        var hasRequest = false
        /// Whether the client has ended the stream, and whether the backend receives no further data.
        var isEndedByClient: Bool
        var isInputClosed: Bool
        /// Whether the client has received the first header block of a call's response.
        var hasResponseHead = false
        var framing: MessageFraming
        var unreadFrames = UnreadFrames()
        /// Number of bytes of content that the client may send.
        var inputWindow = FilterSettings.streamWindowByteCount
        /// Sum in bytes of the backend's window updates that the client has not received.
        var windowIncrease = 0
    }

    /// A call that the core receives with its first message.
    struct DeferredCall {
        let block: Bytes
        /// Sum of the client's window updates, in bytes.
        var windowIncrease = 0
    }

    /// Memory in bytes that a stream needs in a backend and in the filter, measured with gRPC 1.51.
    static var backendStreamByteCount: Int { 10 << 10 }
    static var deferredStreamByteCount: Int { 200 }
    /// The charge in bytes of a stream in a backend, without its header fields and messages.
    package static var openStreamByteCount: Int { backendStreamByteCount + deferredStreamByteCount }
    /// Memory in bytes that the core needs to refer to the content of a DATA frame.
    static var frameReferenceByteCount: Int { 64 }
    /// Memory in bytes that the tables of the filter and of the core can keep for a stream after its end.
    private static var endedStreamByteCount: Int { 128 }
    /// Memory in bytes that the core's output buffers can keep for each response to one batch of input.
    private static var sentResponseByteCount: Int { 512 }

    let context: FilterContext
    /// Whether requests other than gRPC calls are served.
    let servesHTTP: Bool
    var state: State
    var keepalive: Keepalive
    var decoder = HeaderDecoder()
    var encoder = CallEncoder()
    var repeatedCalls = RepeatedCalls()

    /// The open streams, by the client's identifiers.
    var streams = StreamTable<Stream>()
    var deferredCalls: [UInt32: DeferredCall] = [:]
    /// Invariant: the `unreadFrames` of these streams are full, and the content is shorter than a long frame.
    var joinedContents: [UInt32: JoinedContent] = [:]
    /// The calls whose joined content waits only for the window of the core's connection. Some may have ended.
    var blockedCalls = Deque<UInt32>()
    var streamByteCount = 0
    /// The highest number of streams that were open when one ended.
    private var peakStreamCount = 0
    /// The highest number of frames that a link has held.
    var peakHeldCount = 0
    /// The highest stream that the client has opened, and the highest one before the final GOAWAY frame.
    var lastStream: UInt32 = 0
    var lastAcceptedStream: UInt32 = 0
    /// The streams that `resetStreams` has not reset yet.
    private var streamsToReset: [UInt32]?
    /// The first frame and the received part of a header block with CONTINUATION frames.
    var partialBlock: (header: FrameHeader, bytes: Bytes)?

    var grpcLink: BackendLink?
    var httpLink: BackendLink?
    /// The client's settings that concern the output of the backends.
    var clientStreamWindow = UInt32(HTTP2.defaultWindowByteCount)
    var clientFrameByteCount = UInt32(HTTP2.defaultFrameByteCount)
    /// Number of the client's SETTINGS frames that the filter has not acknowledged.
    var owedAcknowledgementCount = 0
    /// Whether one of these frames lowers a limit.
    var hasLowerSettings = false
    /// Number of bytes that the filter may send to the client.
    var outputWindow = HTTP2.defaultWindowByteCount
    /// Number of received bytes that the filter has not returned to the client's window.
    var unreturnedByteCount = 0
    var hasSentHeaders = false
    /// The rest of the current batch of input: streams that may be opened or reset, calls whose first message may end,
    /// and bytes for the backends.
    var batch = (streamCount: 0, requestCount: 0, byteCount: 0)

    /// Creates the filter of a new connection, and writes the server's first frames.
    package init(_ context: FilterContext, servesHTTP: Bool, now: UInt64) {
        self.context = context
        self.servesHTTP = servesHTTP
        let settings = context.settings
        state = .awaitingPreface(deadline: now + settings.handshakeTimeoutNanoseconds)
        keepalive = Keepalive(now: now)
        var announced: [(HTTP2.Setting, UInt32)] = [
            (.initialWindowSize, UInt32(FilterSettings.streamWindowByteCount)),
            (.maxHeaderListSize, UInt32(clamping: settings.maxMetadataByteCount)),
        ]
        if maxStreamCount < UInt32.max { announced.append((.maxConcurrentStreams, UInt32(maxStreamCount))) }
        context.clientOutput.appendSettings(announced)
        context.clientOutput.appendWindowUpdate(
            stream: 0, byteCount: FilterSettings.connectionWindowByteCount - HTTP2.defaultWindowByteCount)
    }

    /// In grpc-go, 0 is unlimited.
    var maxStreamCount: Int {
        Int(context.settings.maxConcurrentStreams == 0 ? .max : context.settings.maxConcurrentStreams)
    }

    /// Whether the connection must be closed after the remaining output.
    package var isClosed: Bool { state == .closed }

    /// Estimated memory in bytes of the connection's streams, in the filter and in the backends, without their
    /// messages.
    package var usedByteCount: Int { streamByteCount + (partialBlock?.bytes.count ?? 0) + heldByteCount }

    /// Estimated memory in bytes that remains from ended streams until the connection is closed.
    package var keptByteCount: Int {
        peakStreamCount * Self.endedStreamByteCount
            + min(peakStreamCount, context.settings.batchStreamCount) * Self.sentResponseByteCount
            + peakHeldCount * 2 * MemoryLayout<BackendLink.HeldFrame>.stride
    }

    /// Length in bytes of the output that waits for the client's flow-control window.
    package var heldByteCount: Int { (grpcLink?.heldByteCount ?? 0) + (httpLink?.heldByteCount ?? 0) }

    // MARK: Time

    /// The time of the next `tick`. Input can only postpone it, except for the end of the handshake.
    package var deadline: UInt64 {
        switch state {
        case .awaitingPreface(let deadline), .awaitingSettings(let deadline), .announcingShutdown(let deadline):
            min(deadline, keepaliveDeadline)
        case .open, .draining: keepaliveDeadline
        case .closed: .max
        }
    }

    /// etcd serves a port with HTTP with Go's HTTP server, which relies on the keepalive of TCP.
    private var keepaliveDeadline: UInt64 { servesHTTP ? .max : keepalive.deadline(context.settings) }

    package func tick(now: UInt64) {
        switch state {
        case .awaitingPreface(let deadline), .awaitingSettings(let deadline): if now >= deadline { close() }
        case .announcingShutdown(let deadline): if now >= deadline { stopAcceptingStreams() }
        case .open, .draining, .closed: break
        }
        guard !isClosed, now >= keepaliveDeadline else { return }
        switch keepalive.expire(now: now) {
        case .ping: sendPing(Self.keepalivePing)
        case .close: close()
        }
    }

    /// The payloads of the server's pings.
    private static var keepalivePing: UInt32 { 0 }
    static var shutdownPing: UInt32 { 1 }

    private func sendPing(_ number: UInt32) {
        context.clientOutput.append(FrameHeader(.ping, length: 8))
        context.clientOutput.append(bigEndian: number)
        context.clientOutput.append(bigEndian: 0)
    }

    // MARK: Shutdown

    /// Begins a graceful shutdown (RFC 9113, section 6.8). The connection closes after its last stream.
    package func beginDrain(now: UInt64) {
        switch state {
        case .awaitingPreface, .awaitingSettings: close(.noError)
        case .open:
            state = .announcingShutdown(deadline: now + context.settings.drainDelayNanoseconds)
            context.clientOutput.appendGoAway(lastStream: HTTP2.maxNumber, .noError)
            sendPing(Self.shutdownPing)
        case .announcingShutdown, .draining, .closed: break
        }
    }

    /// Number of open streams once no new ones are accepted; nil before that, and after the close.
    package var drainingStreamCount: Int? { state == .draining ? streams.count : nil }

    func stopAcceptingStreams() {
        state = .draining
        for id in deferredCalls.keys.sorted() { reset(id, .refusedStream) }
        context.clientOutput.appendGoAway(lastStream: lastAcceptedStream, .noError)
        closeIfDrained()
    }

    func closeIfDrained() {
        if state == .draining, streams.isEmpty { close() }
    }

    /// Closes the connection, with a GOAWAY frame if there is a reason. Further calls have no effect.
    package func close(_ reason: HTTP2.ErrorCode? = nil, text: String = "") {
        guard !isClosed else { return }
        state = .closed
        _ = takePartialBlock()
        if let reason { context.clientOutput.appendGoAway(lastStream: lastAcceptedStream, reason, text: text) }
    }

    /// Resets a batch of the streams of a closed connection in their backends. Returns true if no stream is left.
    ///
    /// The core would end all streams of a connection at once, which takes seconds for 100,000 streams.
    package func resetStreams() -> Bool {
        assertAlways(isClosed, "only the streams of a closed connection are reset")
        var remaining = streamsToReset.take() ?? streams.all.map(\.id)
        batch.streamCount = context.settings.batchStreamCount
        while batch.streamCount > 0, let id = remaining.popLast() { cancel(id, .cancel) }
        streamsToReset = remaining
        return remaining.isEmpty
    }

    // MARK: Streams

    /// Ends a stream for the client and for the backend.
    func reset(_ id: UInt32, _ code: HTTP2.ErrorCode) {
        context.clientOutput.appendReset(stream: id, code)
        cancel(id, .cancel)
    }

    /// Ends a stream for the backend, if the stream is open.
    func cancel(_ id: UInt32, _ code: HTTP2.ErrorCode) {
        guard let stream = remove(id) else { return }
        // The core frees the stream's unread frames.
        batch.streamCount -= stream.unreadFrames.peakCount / UnreadFrames.shortCount
        if let backendStream = stream.backendStream {
            context[input: stream.backend].appendReset(stream: backendStream, code)
        }
    }

    /// Forgets a stream. Later frames of the stream are dropped in both directions.
    @discardableResult
    func remove(_ id: UInt32) -> Stream? {
        guard let stream = streams.remove(id) else { return nil }
        streamByteCount -= stream.byteCount
        peakStreamCount = max(peakStreamCount, streams.count + 1)
        if stream.isSilent { context.silentCallCount -= 1 }
        if stream.unreadFrames.isFull { takeJoinedContent(id) }
        if let backendStream = stream.backendStream {
            link(stream.backend)?.close(backendStream)
        } else {
            deferredCalls[id] = nil
        }
        // `usedByteCount` does not include the memory of ended streams.
        if deferredCalls.capacity > Self.keptCapacity, deferredCalls.count < deferredCalls.capacity / 8 {
            deferredCalls = Dictionary(uniqueKeysWithValues: deferredCalls.sorted { $0.key < $1.key })
        }
        return stream
    }

    /// Number of deferred calls for which their table always keeps its memory.
    private static var keptCapacity: Int { 512 }

    // MARK: Backends

    func link(_ backend: Backend) -> BackendLink? { backend == .grpc ? grpcLink : httpLink }

    func forEachLink(_ body: (BackendLink) -> Void) {
        if let grpcLink { body(grpcLink) }
        if let httpLink { body(httpLink) }
    }

    /// Returns the link to a backend. For a new link, the backend's input begins with the preface.
    func openLink(_ backend: Backend) -> BackendLink {
        if let link = link(backend) { return link }
        let link = BackendLink(backend)
        if backend == .grpc { grpcLink = link } else { httpLink = link }
        context[input: backend] += HTTP2.preface
        sendSettings(to: link, [(.headerTableSize, 0), (.enablePush, 0)])
        // A backend writes its settings before it reads. The early acknowledgement applies its window to the first
        // stream.
        context[input: backend].append(FrameHeader(.settings, .acknowledgement))
        return link
    }

    /// Sends the client's settings to a backend.
    func sendSettings(to link: BackendLink, _ others: [(HTTP2.Setting, UInt32)] = []) {
        link.unacknowledgedSettingsCount += 1
        context[input: link.backend].appendSettings(
            others + [(.initialWindowSize, clientStreamWindow), (.maxFrameSize, clientFrameByteCount)])
    }

    /// Handles the end of the connection to a backend. The next request for the backend needs a new connection.
    package func backendClosed(_ backend: Backend) {
        guard let link = link(backend) else { return }
        for id in link.clientStreams.all.map(\.value).sorted() {
            remove(id)
            if !isClosed { context.clientOutput.appendReset(stream: id, .internalError) }
        }
        if backend == .grpc {
            (grpcLink, encoder, repeatedCalls) = (nil, CallEncoder(), RepeatedCalls())
        } else {
            httpLink = nil
        }
        context[input: backend].removeAll()
        acknowledgeSettings()
        closeIfDrained()
    }
}

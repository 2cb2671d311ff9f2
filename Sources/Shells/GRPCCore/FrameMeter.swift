internal import Primitives

/// Divides the input of one client connection into turns, by its HTTP/2 frame headers (RFC 9113, section 4.1).
///
/// Pure: input and time are arguments.
struct FrameMeter {
    /// Why no more input is admitted.
    enum Delay {
        /// The connection has used its turn.
        case nextTurn
        /// The connection has sent too many frames without a request.
        case idleFrames
    }

    /// The unfinished requests of a connection, for which the core holds memory.
    struct Backlog: Equatable {
        var unstartedStreamCount = 0
        /// Length in bytes of the unfinished header block.
        var headerByteCount = 0
    }

    private enum Kind: UInt8 {
        case data = 0
        case headers = 1
        case resetStream = 3
        case ping = 6
        case windowUpdate = 8
        case continuation = 9
    }

    private static let prefaceByteCount = 24
    /// Length, type and flags. The stream identifier follows.
    private static let headerPrefixByteCount = 5
    private static let headerByteCount = 9
    private static let endStream: UInt8 = 0x1
    private static let endHeaders: UInt8 = 0x4
    /// Initial flow-control window in bytes (RFC 9113, section 6.9.2).
    private static let windowByteCount = 65_535
    /// Error code CANCEL (RFC 9113, section 7).
    private static let cancel: Bytes = [0, 0, 0, 8]

    private let limits: FrameLimits
    private let idleFrameInterval: UInt64
    /// Bytes up to the next frame header.
    private var skippedByteCount = FrameMeter.prefaceByteCount
    /// The received bytes of the current frame header. Its first part is moved to `headerPrefix`.
    private var header: UInt64 = 0
    private var headerByteCount = 0
    private var headerPrefix: UInt64 = 0
    private var headerBlockByteCount = 0
    private var dataByteCount = 0
    /// Estimated number of streams that wait for their first message: later messages of other streams are subtracted as well.
    private(set) var unstartedStreamCount = 0
    /// Number of streams that the client has ended, as in every unary call, or reset.
    private(set) var requestCount = 0
    /// The streams that the client has neither ended nor reset, except for `lastStream`.
    private var openStreams: Set<UInt32> = []
    /// The last opened stream; 0 if the client has ended it. Most clients send a whole request before they open another stream.
    private var lastStream: UInt32 = 0
    private var isInHeaderBlock = false
    /// Whether the next byte begins the first message of a stream. It is 0 unless the message is compressed.
    private var isAtMessageStart = false
    /// Start of the turn that `remainingNanoseconds` belongs to, in nanoseconds on CLOCK_MONOTONIC.
    private var turn: UInt64 = 0
    /// CPU time left in the current turn, in nanoseconds.
    private var remainingNanoseconds: Int
    /// Time at which the received idle frames no longer count towards the limit, in nanoseconds on CLOCK_MONOTONIC.
    private var idleFramesPaidAt: UInt64 = 0

    init(limits: FrameLimits) {
        self.limits = limits
        idleFrameInterval = 1_000_000_000 / UInt64(max(1, limits.idleFramesPerSecond))
        remainingNanoseconds = limits.turnNanoseconds
    }

    /// Returns how many of the next bytes of the connection may be processed now; nil if the connection must be closed.
    ///
    /// The bytes that are not admitted must be passed again in a later turn.
    ///
    /// - Parameters:
    ///   - turn: start of the loop's current turn, in nanoseconds on CLOCK_MONOTONIC.
    ///   - turnNanoseconds: CPU time that the connection may cause in the turn; nil for the maximum.
    ///   - writeCount: how many times the server has written to the connection since the last call.
    mutating func admit(
        _ bytes: Span<UInt8>, turn: UInt64, turnNanoseconds: Int? = nil, writeCount: Int = 0
    ) -> Int? {
        if turn != self.turn {
            self.turn = turn
            remainingNanoseconds = turnNanoseconds ?? limits.turnNanoseconds
        }
        let credit = UInt64(writeCount * limits.idleFramesPerWrite) * idleFrameInterval
        idleFramesPaidAt -= min(credit, idleFramesPaidAt)
        var position = 0
        while position < bytes.count {
            if skippedByteCount > 0 {
                if isAtMessageStart, bytes[position] != 0 { remainingNanoseconds -= limits.compressedCallNanoseconds }
                isAtMessageStart = false
                let count = min(skippedByteCount, bytes.count - position)
                skippedByteCount -= count
                position += count
                continue
            }
            if headerByteCount == 0, delay != nil { return position }
            header = header << 8 | UInt64(bytes[position])
            headerByteCount += 1
            position += 1
            if headerByteCount == Self.headerPrefixByteCount {
                headerPrefix = header
            } else if headerByteCount == Self.headerByteCount, !beginFrame() {
                return nil
            }
        }
        return position
    }

    var backlog: Backlog {
        Backlog(unstartedStreamCount: unstartedStreamCount, headerByteCount: isInHeaderBlock ? headerBlockByteCount : 0)
    }

    /// Number of streams that the client has neither ended nor reset.
    var openStreamCount: Int { openStreams.count + (lastStream == 0 ? 0 : 1) }

    /// True if flow control may be the reason why streams have no message yet.
    var mayBeBlocked: Bool { dataByteCount >= Self.windowByteCount }

    /// Why the connection is paused; nil if it is not.
    var delay: Delay? {
        if idleFramesPaidAt > turn + UInt64(limits.idleFrameBurst) * idleFrameInterval { return .idleFrames }
        return remainingNanoseconds <= 0 ? .nextTurn : nil
    }

    /// Accounts for the frame whose header has been read. Returns false if the connection must be closed.
    private mutating func beginFrame() -> Bool {
        let byteCount = Int(headerPrefix >> 16 & 0xff_ffff)
        let flags = UInt8(truncatingIfNeeded: headerPrefix)
        let kind = Kind(rawValue: UInt8(truncatingIfNeeded: headerPrefix >> 8))
        let stream = UInt32(truncatingIfNeeded: header)
        skippedByteCount = byteCount
        header = 0
        headerByteCount = 0
        remainingNanoseconds -= limits.frameNanoseconds
        if kind == .headers || kind == .continuation { isInHeaderBlock = flags & Self.endHeaders == 0 }
        if kind == .headers { open(stream) }
        if kind == .resetStream || flags & Self.endStream != 0 && (kind == .data || kind == .headers) { end(stream) }
        switch kind {
        case .headers:
            remainingNanoseconds -= limits.streamNanoseconds + byteCount * limits.headerByteNanoseconds
            headerBlockByteCount = byteCount
            unstartedStreamCount += 1
            if unstartedStreamCount > limits.maxUnstartedStreamCount { addIdleFrame() }
            // The client may never use the stream, and closing it takes longer than opening it.
            if unstartedStreamCount > limits.freeUnstartedStreamCount {
                remainingNanoseconds -= limits.resetNanoseconds
            }
        case .continuation:
            headerBlockByteCount += byteCount
            remainingNanoseconds -=
                byteCount * limits.headerByteNanoseconds + headerBlockByteCount / limits.copiedBytesPerNanosecond
        case .resetStream:
            remainingNanoseconds -= limits.resetNanoseconds
            unstartedStreamCount = max(0, unstartedStreamCount - 1)
        case .data where byteCount > 0 || flags & Self.endStream != 0:
            dataByteCount &+= byteCount
            isAtMessageStart = byteCount > 0 && unstartedStreamCount > 0
            unstartedStreamCount = max(0, unstartedStreamCount - 1)
        case .windowUpdate: break
        case .ping:
            remainingNanoseconds -= limits.pingNanoseconds
            addIdleFrame()
        case .data, nil: addIdleFrame()
        }
        return headerBlockByteCount <= limits.maxHeaderBlockByteCount
    }

    private mutating func open(_ stream: UInt32) {
        if lastStream != 0 { openStreams.insert(lastStream) }
        lastStream = stream
    }

    private mutating func end(_ stream: UInt32) {
        if stream == lastStream {
            lastStream = 0
        } else if openStreams.remove(stream) == nil {
            return
        }
        requestCount += 1
    }

    /// Returns frames that reset all open streams, after the client has closed the connection. Returns nothing if its input ends
    /// within a frame or a header block.
    ///
    /// The core would otherwise end all streams at once, which takes 50 us for each of them.
    mutating func resets() -> Bytes {
        if headerByteCount > 0 || skippedByteCount > 0 || isInHeaderBlock { return [] }
        if lastStream != 0 { openStreams.insert(lastStream) }
        lastStream = 0
        idleFramesPaidAt = 0
        var frames = Bytes()
        for stream in openStreams.sorted() {
            frames += [0, 0, UInt8(Self.cancel.count), Kind.resetStream.rawValue, 0]
            frames += [24, 16, 8, 0].map { UInt8(truncatingIfNeeded: stream >> UInt32($0)) }
            frames += Self.cancel
        }
        return frames
    }

    /// Accounts for a frame without a request.
    private mutating func addIdleFrame() {
        idleFramesPaidAt = max(idleFramesPaidAt, turn) + idleFrameInterval
    }
}

/// The DATA frames of a call that may wait in the core. It limits their number.
///
/// Each frame keeps its whole batch of input in memory, and the core frees all frames of a stream without an
/// interruption. A client can fill a window with a million frames. After a few short frames, the filter therefore joins
/// the content of further ones, until it fills a long frame or the core waits for it.
///
/// The core's window updates show that it waits: a read returns all earlier bytes to the window at once, and the
/// missing bytes of its message in advance (gRPC 1.51 `flow_control.cc`, `StreamFlowControl`).
struct UnreadFrames {
    /// Minimum length in bytes of a long frame.
    static var longByteCount: Int { HTTP2.defaultFrameByteCount / 2 }
    /// Number of frames that the core stores inline in a stream, without an allocation.
    static var shortCount: Int { 8 }

    /// Number of forwarded bytes that the core has not returned to the window. Negative while it waits for input.
    private var byteCount = 0
    /// Number of frames since the core last waited for the end of a message, and of the short ones among them.
    private var count = (all: 0, short: 0)
    /// The highest value of `count.all`. The core's array of frames can keep its size until the end of the stream.
    private(set) var peakCount = UnreadFrames.shortCount

    /// Whether further content is joined.
    var isFull: Bool { count.short >= Self.shortCount }
    /// Whether the core has read all messages, or is reading the last one.
    var isAwaited: Bool { byteCount <= 0 }

    /// Adds a frame, and returns whether `peakCount` has grown.
    ///
    /// - Parameter maxMessageByteCount: The core holds at most one message and one window, even if it never waits.
    mutating func add(byteCount length: Int, endsMessage: Bool, maxMessageByteCount: Int) -> Bool {
        if endsMessage, isAwaited { count = (0, 0) }
        byteCount += length
        count.all += 1
        if length < Self.longByteCount { count.short += 1 }
        guard count.all > peakCount else { return false }
        let maxLongCount = (maxMessageByteCount + FilterSettings.streamWindowByteCount) / Self.longByteCount
        guard peakCount <= Self.shortCount + maxLongCount else { return false }
        peakCount += 1
        return true
    }

    /// Handles a window update of the core.
    mutating func returned(byteCount length: Int) { byteCount -= length }
}

/// Limits on the HTTP/2 frames of one client connection.
///
/// The gRPC core parses everything that has arrived on a connection before it serves the next one. The limits divide this
/// work into turns. Costs are estimates of the core's CPU time, measured with gRPC 1.51.
package struct FrameLimits: Sendable {
    /// Maximum CPU time in nanoseconds that a connection may cause before other connections have a turn.
    package var turnNanoseconds = 2_000_000
    /// CPU time in nanoseconds to parse any frame.
    package var frameNanoseconds = 500
    /// CPU time in nanoseconds to open a stream.
    package var streamNanoseconds = 5_000
    /// CPU time in nanoseconds to reset a stream.
    package var resetNanoseconds = 50_000
    /// CPU time in nanoseconds for a PING. A PING after too many makes the core create and log several errors.
    package var pingNanoseconds = 100_000
    /// CPU time in nanoseconds for a call with a compressed message. Most take less, but a few kilobytes can take ten times as long.
    package var compressedCallNanoseconds = 250_000
    /// CPU time in nanoseconds to decode a byte of a header block.
    package var headerByteNanoseconds = 10
    /// Number of bytes of a header block that the core copies in a nanosecond. For each CONTINUATION frame it copies the unfinished
    /// field.
    package var copiedBytesPerNanosecond = 4
    /// Maximum length in bytes of a header block: a HEADERS frame with its CONTINUATION frames. A longer block closes the
    /// connection; the core rejects a call with more than `GRPCServerSettings.maxMetadataByteCount` before.
    package var maxHeaderBlockByteCount = 5 << 18
    /// Maximum length in bytes of the unfinished header blocks of all connections. Above it, a connection is closed when its own
    /// block exceeds an eighth of this length. The core needs about three times as much memory.
    package var maxTotalHeaderBlockByteCount = 5 << 18
    /// Number of streams that may wait for their first message before the time to reset a stream is added for each further one.
    package var freeUnstartedStreamCount = 100
    /// Maximum number of streams that wait for their first message. Each further one counts as a frame without a request.
    package var maxUnstartedStreamCount = 5_000
    /// Maximum number of such streams of all connections. Above it, connections with more than an eighth of this number are closed
    /// when they open another one. Each stream uses 10 KiB.
    package var maxTotalUnstartedStreamCount = 4_000
    /// The same limit for connections that have sent too little to be blocked by flow control, which delays messages but not headers.
    package var maxTotalUnblockedStreamCount = 2_000
    /// Number of frames without a request that a connection may send at once: SETTINGS, PING, PRIORITY, empty DATA and unknown types.
    package var idleFrameBurst = 2000
    /// Number of frames without a request that a connection may send per second after the burst.
    package var idleFramesPerSecond = 1000
    /// Number of additional frames without a request per write of the server. grpc-go clients measure the connection's bandwidth with a
    /// PING per response.
    package var idleFramesPerWrite = 2

    package init() {}
}

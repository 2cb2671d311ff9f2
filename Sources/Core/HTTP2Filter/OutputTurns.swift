internal import Primitives

/// Selects the size of the chunks in which the streams of a backend take turns.
///
/// The core gives a whole chunk to the next stream, so a renewal or an event waits for one chunk of each large
/// response. Smaller chunks shorten this wait, but the core visits all streams with output for each chunk. Chunks
/// therefore shrink only as far as the client's speed requires. They also have a minimum for the visits, which would
/// otherwise lower the measured speed, and so keep the chunks small.
struct OutputTurns {
    /// Time in nanoseconds within which all waiting streams should have a turn.
    private static let roundNanoseconds: UInt64 = 250_000_000
    /// Size in bytes of the output that a round may always have. The socket's buffer delays a response by as much.
    private static let minRoundByteCount = 1 << 20
    /// Minimum size in bytes of a chunk, as in grpc-go.
    private static let minChunkByteCount = HTTP2.defaultFrameByteCount
    /// Number of visits in the time of a round from which chunks grow. A visit takes 65 to 140 ns.
    private static let maxVisitCount = 250_000
    /// Limit of this growth, in bytes for each visit. Larger chunks would delay the renewals of a fast client.
    private static let maxByteCountPerVisit = 16

    /// The stream of the latest DATA frames, and their total length in bytes.
    private var turn = (stream: UInt32(0), byteCount: 0)
    /// The streams whose latest turn was long and has used up its chunk, so that they probably wait for another one.
    private var waitingStreams: Set<UInt32> = []
    /// The current measurement of the client's speed: its start in nanoseconds, and the output since then in bytes.
    private var measurement: (start: UInt64?, byteCount: Int) = (nil, 0)
    /// Size in bytes of the output that the client takes in the time of a round; unlimited until it is measured.
    private var roundByteCount = Int.max
    /// Number of streams with output, including those that have not had a turn.
    private var sendingCount = 0

    /// Records a DATA frame of an open stream.
    mutating func count(_ header: FrameHeader, endsChunk: Bool) {
        measurement.byteCount += header.length
        turn = (header.stream, header.length + (turn.stream == header.stream ? turn.byteCount : 0))
        if endsChunk, turn.byteCount >= Self.minChunkByteCount / 2 {
            waitingStreams.insert(header.stream)
        } else {
            remove(header.stream)
        }
    }

    mutating func remove(_ stream: UInt32) {
        if !waitingStreams.isEmpty { waitingStreams.remove(stream) }
    }

    /// Updates the client's speed. Called when the client has accepted the earlier output.
    mutating func measure(now: UInt64, sendingCount: Int) {
        self.sendingCount = sendingCount
        if let start = measurement.start {
            guard now >= start + Self.roundNanoseconds else { return }
            roundByteCount = max(
                Self.minRoundByteCount, measurement.byteCount / Int((now - start) / Self.roundNanoseconds))
        }
        measurement = (now, 0)
    }

    var waitingCount: Int { waitingStreams.count }

    /// Maximum size in bytes of the next chunk.
    var maxChunkByteCount: Int {
        guard waitingCount > 0 else { return .max }
        let byteCountPerVisit = min(roundByteCount / Self.maxVisitCount, Self.maxByteCountPerVisit)
        let visitCount = max(waitingCount, sendingCount)
        return max(roundByteCount / waitingCount, Self.minChunkByteCount, visitCount * byteCountPerVisit)
    }
}

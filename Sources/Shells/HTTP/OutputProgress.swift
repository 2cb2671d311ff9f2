internal import NIOCore

/// The progress of a connection's unsent output. It distinguishes a slow client from a stalled client.
struct OutputProgress {
    private let period: TimeAmount
    private var unsentByteCount = 0
    private var lastChange = NIODeadline.now()

    init(_ settings: HTTPServerSettings) { period = .milliseconds(settings.stalledOutputMilliseconds) }

    /// Samples a channel's output. Returns true if output is unsent, and its size has changed within the permitted
    /// period.
    mutating func update(_ channel: any Channel) -> Bool {
        let byteCount = channel.unsentOutputByteCount
        if byteCount != unsentByteCount { (unsentByteCount, lastChange) = (byteCount, .now()) }
        return byteCount > 0 && .now() - lastChange < period
    }
}

internal import Logging

/// Logs a hint if the loop has been busy for a minute, at most once an hour. Times are in nanoseconds on the monotonic
/// clock.
struct SaturationLog {
    private static let periodNanoseconds: UInt64 = 60_000_000_000
    private static let pauseNanoseconds: UInt64 = 3_600_000_000_000
    /// Share of a period in percent from which the loop counts as saturated.
    private static let minBusyPercent: UInt64 = 90

    private let logger: Logger
    private let frontEndCount: Int
    /// The start of the current period, and the loop's idle time before it; nil before the first update.
    private var start: (time: UInt64, idleNanoseconds: UInt64)?
    private var nextHint: UInt64 = 0

    init(logger: Logger, frontEndCount: Int) {
        self.logger = logger
        self.frontEndCount = frontEndCount
    }

    /// - Parameter idleNanoseconds: The total time that the loop has waited.
    mutating func update(now: UInt64, idleNanoseconds: UInt64) {
        guard let start else { return start = (now, idleNanoseconds) }
        let duration = now - start.time
        guard duration >= Self.periodNanoseconds else { return }
        self.start = (now, idleNanoseconds)
        let busyPercent = 100 - min(100, (idleNanoseconds - start.idleNanoseconds) / (duration / 100))
        guard busyPercent >= Self.minBusyPercent, now >= nextHint, frontEndCount == 1 else { return }
        nextHint = now + Self.pauseNanoseconds
        logger.warning(
            "the main loop has been saturated for a minute; with idle cores, --grpc-front-ends can increase the throughput",
            metadata: ["busy-percent": .stringConvertible(busyPercent)])
    }
}

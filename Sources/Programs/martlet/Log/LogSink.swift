internal import Logging
internal import Platform
internal import Primitives
internal import Synchronization

/// Writes log lines on its own thread, so that a stalled reader or disk stops no other thread.
///
/// The lines wait in memory meanwhile. Each message has its own limit, so the lines that a stranger causes displace no
/// others.
final class LogSink: Sendable {
    private struct State {
        /// Nil until `start`. The callers write their own lines before that.
        var thread: (worker: Worker<@Sendable () -> Void>, log: Logger)?
        /// Size in bytes of the waiting lines of each message that has any, and its total.
        var byteCounts: [String: Int] = [:]
        var totalByteCount = 0
        var lastMessage = ""
        /// Number of lines lost since the last report.
        var lostCount = 0

        mutating func count(_ byteCount: Int, for message: String) {
            let sum = byteCounts[message, default: 0] + byteCount
            byteCounts[message] = sum > 0 ? sum : nil
            totalByteCount += byteCount
        }
    }

    /// Size in bytes of the waiting lines from which on further ones are lost: those of one message, and all.
    static let maxMessageByteCount = 1 << 20
    static let maxByteCount = 16 << 20

    private let output: @Sendable (String, Logger.Level) -> Void
    private let patienceNanoseconds: UInt64
    private let state = Mutex(State())

    /// - Parameters:
    ///   - patienceNanoseconds: Maximum time for which a caller waits for its line.
    ///   - output: Writes a line. It can block.
    init(patienceNanoseconds: UInt64 = 2_000_000, output: @escaping @Sendable (String, Logger.Level) -> Void) {
        self.patienceNanoseconds = patienceNanoseconds
        self.output = output
    }

    convenience init(_ outputs: LogOutputs = LogOutputs()) {
        self.init { outputs.write($0, level: $1) }
    }

    /// Starts the thread.
    ///
    /// - Parameter log: Receives the number of lost lines, after the earlier lines have been written.
    func start(reportingTo log: Logger) {
        let worker = Worker<@Sendable () -> Void>(name: "log-output") { { job, _ in job() } }
        state.withLock { $0.thread = (worker, log) }
    }

    /// Writes the waiting lines and ends the thread. Call this once. Later lines are lost.
    func stop() {
        guard let worker = state.withLock({ $0.thread?.worker }) else { return }
        // A waiting report of a loss must still be able to add its line.
        let reported = Wakeup()
        worker.submit { reported.signal() }
        reported.wait()
        worker.stop()
    }

    /// Writes a line, or drops it if too many wait.
    ///
    /// The caller waits briefly, so that the line usually precedes its next action, or a crash. It does not wait behind
    /// other lines, or for a repeated message.
    func write(_ line: String, message: String, level: Logger.Level) {
        guard let (worker, log) = state.withLock({ $0.thread }) else { return output(line, level) }
        let written = Wakeup()
        let waits = state.withLock { state in
            guard state.byteCounts[message, default: 0] < Self.maxMessageByteCount,
                state.totalByteCount < Self.maxByteCount
            else {
                state.lostCount += 1
                if state.lostCount == 1 { worker.submit { [self] in reportLoss(to: log) } }
                return false
            }
            let waits = state.totalByteCount == 0 && state.lastMessage != message
            state.lastMessage = message
            state.count(line.utf8.count, for: message)
            worker.submit { [self] in
                output(line, level)
                self.state.withLock { $0.count(-line.utf8.count, for: message) }
                written.signal()
            }
            return waits
        }
        if waits { written.wait(until: RealClock().monotonicNanoseconds() + patienceNanoseconds) }
    }

    private func reportLoss(to log: Logger) {
        let count = state.withLock { exchange(&$0.lostCount, with: 0) }
        log.error(
            "lines of the log were lost because its output is too slow", metadata: ["count": .stringConvertible(count)])
    }
}

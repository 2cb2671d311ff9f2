internal import Node
internal import Platform
internal import Primitives
internal import Synchronization

/// Converts the expensive JSON texts of the gateway on a separate thread, and lets their clients take turns.
///
/// A text with many values takes up to half a second, and no user is known before the conversion. On the HTTP
/// server's thread, a stranger could delay all other requests and probes. The thread exists only while there are jobs.
package final class ConversionQueue: Sendable {
    /// The conversion of one text.
    package struct Job: Sendable {
        /// Number of the request, which has one job at a time.
        let number: UInt64
        let convert: @Sendable () -> Void
        /// Called instead of `convert` if the queue has no room, or the job has waited too long.
        let reject: @Sendable () -> Void

        package init(number: UInt64, convert: @escaping @Sendable () -> Void, reject: @escaping @Sendable () -> Void) {
            self.number = number
            self.convert = convert
            self.reject = reject
        }
    }

    private enum Phase {
        case idle
        case starting
        /// `then` is called after the conversion.
        case converting(number: UInt64, then: (@Sendable () -> Void)?)
    }

    private struct State {
        /// The deadlines are in nanoseconds of `clock`.
        var waiting: FairQueue<(job: Job, deadline: UInt64)>
        var phase = Phase.idle
    }

    /// Maximum `JSONGateway.conversionCost` of a text that is converted without this queue.
    static let maxImmediateCost = 20 << 10
    /// Maximum waiting time of a job, equal to the default request timeout.
    private static let maxWaitNanoseconds: UInt64 = 7_000_000_000

    private let state: Mutex<State>
    private let clock: @Sendable () -> UInt64

    /// - Parameters:
    ///   - maxByteCount: Memory of the waiting texts, at which a full queue displaces jobs (`FairQueue`).
    ///   - clock: Returns monotonic nanoseconds.
    package init(maxByteCount: Int, clock: @escaping @Sendable () -> UInt64) {
        state = Mutex(State(waiting: FairQueue(maxByteCount: maxByteCount / 2)))
        self.clock = clock
    }

    /// Adds the job for a text with a length in bytes and a `JSONGateway.conversionCost`.
    package func add(_ job: Job, byteCount: Int, cost: Int, host: String) {
        // The clients of a proxy share an address, so cheap and expensive texts need separate turns. The costs in one
        // class differ by less than a factor of eight.
        let client = "\(host) \(cost.leadingZeroBitCount / 3)"
        let (rejected, needsThread) = state.withLock { state in
            let rejected = state.waiting.add(
                (job, clock() + Self.maxWaitNanoseconds), RequestToken(rawValue: job.number), client: client,
                cost: cost, messageByteCount: byteCount)
            guard case .idle = state.phase else { return (rejected, false) }
            state.phase = .starting
            return (rejected, true)
        }
        for other in rejected { other.job.reject() }
        // If the system rejects a thread, the caller does the work.
        if needsThread, createThread(name: "json", { [self] in run() }) != 0 { run() }
    }

    /// Drops the waiting job of a request. Calls `completion` after its conversion, if that is in progress.
    package func cancel(number: UInt64, completion: @escaping @Sendable () -> Void) {
        let isConverting = state.withLock { state in
            state.waiting.remove(RequestToken(rawValue: number))
            guard case .converting(number, _) = state.phase else { return false }
            state.phase = .converting(number: number, then: completion)
            return true
        }
        if !isConverting { completion() }
    }

    private func takeExpired() -> Job? {
        state.withLock { state in
            guard let oldest = state.waiting.oldest, oldest.deadline <= clock() else { return nil }
            return state.waiting.remove(RequestToken(rawValue: oldest.job.number))?.job
        }
    }

    private func run() {
        while true {
            while let job = takeExpired() { job.reject() }
            let (previous, job) = state.withLock { state in
                let job = state.waiting.next()?.job
                return (
                    exchange(&state.phase, with: job.map { .converting(number: $0.number, then: nil) } ?? .idle), job
                )
            }
            if case .converting(_, let completion) = previous { completion?() }
            guard let job else { return }
            job.convert()
        }
    }
}

internal import Node
internal import Platform
internal import Primitives
internal import Synchronization

/// Converts the long JSON texts of the gateway on a separate thread, and lets their clients take turns.
///
/// A megabyte of tiny values takes a second, and no user is known before the conversion. On the HTTP server's thread,
/// a stranger could delay all other requests and probes. The thread exists only while there are jobs.
package final class ConversionQueue: Sendable {
    /// The conversion of one text.
    package struct Job: Sendable {
        /// Number of the request, which has one job at a time.
        let number: UInt64
        let convert: @Sendable () -> Void
        /// Called instead of `convert` if the queue has no room.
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
        var waiting: FairQueue<Job>
        var phase = Phase.idle
    }

    /// Maximum length in bytes of a text that is converted without this queue.
    static let maxShortByteCount = 16 << 10

    private let state: Mutex<State>

    /// - Parameter maxByteCount: Memory of the waiting texts, at which a full queue displaces jobs (`FairQueue`).
    package init(maxByteCount: Int) {
        state = Mutex(State(waiting: FairQueue(maxByteCount: maxByteCount / 2)))
    }

    /// Adds the job for a text with a length in bytes.
    package func add(_ job: Job, byteCount: Int, client: String) {
        let (rejected, needsThread) = state.withLock { state in
            let rejected = state.waiting.add(
                job, RequestToken(rawValue: job.number), client: client, cost: byteCount, messageByteCount: byteCount)
            guard case .idle = state.phase else { return (rejected, false) }
            state.phase = .starting
            return (rejected, true)
        }
        for other in rejected { other.reject() }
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

    private func run() {
        while true {
            let (previous, job) = state.withLock { state in
                let job = state.waiting.next()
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

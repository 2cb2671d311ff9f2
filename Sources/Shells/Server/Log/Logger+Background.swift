internal import Logging
internal import Platform
internal import Synchronization

extension Logger {
    /// Maximum number of warnings that wait for the log's reader.
    private static let maxWaitingCount = 1024
    private static let waitingCount = Atomic(0)
    /// Starts with the first warning.
    private static let writer = Mutex<Worker<@Sendable () -> Void>?>(nil)

    /// Logs a warning on another thread, or drops it if too many wait or the thread cannot start.
    ///
    /// A stranger can cause any number of such warnings. They would block a thread with connections if the log's reader
    /// stalls.
    func warnInBackground(_ message: Message, metadata: Metadata) {
        let writer = Self.writer.withLock { writer in
            if writer == nil { writer = Worker(ifPossible: "log") { { job, _ in job() } } }
            return writer
        }
        guard let writer else { return }
        guard Self.waitingCount.add(1, ordering: .relaxed).newValue <= Self.maxWaitingCount else {
            Self.waitingCount.subtract(1, ordering: .relaxed)
            return
        }
        writer.submit {
            warning(message, metadata: metadata)
            Self.waitingCount.subtract(1, ordering: .relaxed)
        }
    }
}

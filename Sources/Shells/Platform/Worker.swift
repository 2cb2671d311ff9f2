/// A thread that executes jobs in the order of their submission.
///
/// Only this thread may access the values that `run` captures.
package final class Worker<Job: Sendable>: @unchecked Sendable {
    // `Sendable` is unchecked because of the queue and the flags, which are accessed only while holding the lock of
    // `monitor`.
    private let monitor = Monitor()
    private var queue: [Job] = []
    private var isStopping = false
    private var hasEnded = false

    /// Starts the thread.
    ///
    /// - Parameters:
    ///   - name: the name shown by debuggers and `ps`, at most 15 bytes.
    ///   - makeRunner: called on the new thread. Returns the function that executes a job. The second argument of that
    ///     function is true if no other job is waiting, so that deferrable work can be done.
    package init(name: String, makeRunner: @escaping @Sendable () -> (Job, _ isIdle: Bool) -> Void) {
        startThread(name: name) { [self] in serve(makeRunner()) }
    }

    /// Submits a job. After `stop`, jobs are discarded.
    package func submit(_ job: Job) {
        monitor.withLock {
            if !isStopping { queue.append(job) }
        }
        // The lock has been released; otherwise the woken thread would have to wait for it.
        monitor.signal()
    }

    /// Stops the thread after it has executed all submitted jobs, and waits until it has finished.
    package func stop() {
        monitor.withLock { isStopping = true }
        monitor.signal()
        monitor.withLock {
            while !hasEnded { monitor.wait() }
        }
    }

    private func serve(_ run: (Job, Bool) -> Void) {
        while let jobs = take() {
            for index in 0..<jobs.count {
                run(jobs[index], index == jobs.count - 1 && isIdle)
            }
        }
        monitor.withLock { hasEnded = true }
        monitor.signal()
    }

    /// Waits for jobs and returns all of them; nil if the thread must stop.
    private func take() -> [Job]? {
        monitor.withLock {
            // This class is not specialized, and `isEmpty` would look up conformances at run time.
            while queue.count == 0 && !isStopping { monitor.wait() }
            if queue.count == 0 { return nil }
            defer { queue = [] }
            return queue
        }
    }

    private var isIdle: Bool {
        monitor.withLock { queue.isEmpty }
    }
}

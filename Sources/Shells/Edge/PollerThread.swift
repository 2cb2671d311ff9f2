internal import Platform
internal import Synchronization

/// A thread that does nothing but poll.
package final class PollerThread: Sendable {
    package let poller: Poller
    private let isStopping = Atomic(false)
    private let progress = Wakeup()

    /// - Parameter name: The name shown by debuggers and `ps`, at most 15 bytes.
    package init(name: String) throws(NetworkError) {
        poller = try Poller()
        startThread(name: name) { [self] in
            poller.adopt()
            progress.signal()
            while !isStopping.load(ordering: .acquiring) { poller.poll(timeoutNanoseconds: .max) }
            poller.close()
            progress.signal()
        }
        progress.wait()
    }

    /// Runs the remaining tasks, and waits until the thread has ended. Repeated calls have no effect.
    package func stop() {
        guard !isStopping.exchange(true, ordering: .releasing) else { return }
        poller.wake()
        progress.wait()
    }
}

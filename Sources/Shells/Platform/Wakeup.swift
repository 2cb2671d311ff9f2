/// Wakes one thread. Several signals before a wait have the effect of one.
///
/// `@unchecked Sendable`: the flag is used only under the lock.
package final class Wakeup: @unchecked Sendable {
    private let monitor = Monitor()
    private var isSignalled = false

    package init() {}

    package func signal() {
        monitor.withLock { isSignalled = true }
        monitor.signal()
    }

    /// Waits for a signal, at most until a time in nanoseconds of the monotonic clock.
    package func wait(until deadline: UInt64 = .max) {
        monitor.withLock {
            while !isSignalled, RealClock().monotonicNanoseconds() < deadline { monitor.wait(until: deadline) }
            isSignalled = false
        }
    }
}

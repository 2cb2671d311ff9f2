/// A lock that its last owner cannot acquire again before a thread that waits for it.
package final class FairLock: Sendable {
    private let owner = Monitor()
    /// Held by the next owner while it waits.
    private let turnstile = Monitor()

    package init() {}

    package func lock() { turnstile.withLock { owner.lock() } }
    package func unlock() { owner.unlock() }
}

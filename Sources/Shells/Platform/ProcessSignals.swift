internal import Glibc
internal import Primitives

/// Handles termination signals. A separate thread waits for them, so no signal handler interrupts other code.
package enum ProcessSignals {
    /// Handles SIGTERM and SIGINT from now on. The first signal calls `handler` with its number on a separate thread.
    /// Further termination signals are ignored, as in etcd (v3.6 `pkg/osutil/interrupt_unix.go`).
    ///
    /// Each SIGHUP calls `hangUp`. Without this function, SIGHUP terminates the process.
    ///
    /// Call this before other threads start, because threads inherit the signal mask. SIGPIPE is ignored; a write to a
    /// closed connection returns an error instead.
    package static func handle(
        hangUp: (@Sendable () -> Void)? = nil, _ handler: @escaping @Sendable (_ signal: Int32) -> Void
    ) {
        signal(SIGPIPE, SIG_IGN)
        var set = sigset_t()
        unsafe sigemptyset(&set)
        unsafe sigaddset(&set, SIGTERM)
        unsafe sigaddset(&set, SIGINT)
        if hangUp != nil { unsafe sigaddset(&set, SIGHUP) }
        let result = unsafe pthread_sigmask(SIG_BLOCK, &set, nil)
        assertAlways(result == 0, "failed to block signals: \(SystemError.text(result))")
        let taken = set
        startThread(name: "signals") {
            var set = taken
            func next() -> Int32 {
                var number: Int32 = 0
                while true {
                    unsafe sigwait(&set, &number)
                    guard number == SIGHUP else { return number }
                    hangUp?()
                }
            }
            handler(next())
            while true { _ = next() }
        }
    }
}

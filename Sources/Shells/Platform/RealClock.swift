internal import Environment
internal import Glibc

/// The system clocks.
package struct RealClock: Clock {
    package init() {}

    package func monotonicNanoseconds() -> UInt64 {
        let time = RealClock.read(CLOCK_MONOTONIC)
        return UInt64(time.tv_sec) * 1_000_000_000 + UInt64(time.tv_nsec)
    }

    package func unixNanoseconds() -> Int64 {
        let time = RealClock.read(CLOCK_REALTIME)
        return Int64(time.tv_sec) * 1_000_000_000 + Int64(time.tv_nsec)
    }

    /// Returns the CPU time of the calling thread in nanoseconds.
    package func threadNanoseconds() -> UInt64 {
        let time = RealClock.read(CLOCK_THREAD_CPUTIME_ID)
        return UInt64(time.tv_sec) * 1_000_000_000 + UInt64(time.tv_nsec)
    }

    private static func read(_ clock: clockid_t) -> timespec {
        var time = timespec()
        // This call fails only for unknown clocks, and every Linux system has these.
        unsafe clock_gettime(clock, &time)
        return time
    }
}

/// Blocks the calling thread for a time.
package enum Pause {
    /// Suspends the calling thread. Signals do not shorten the wait.
    package static func sleep(nanoseconds: UInt64) {
        var rest = timespec(
            tv_sec: Int(clamping: nanoseconds / 1_000_000_000), tv_nsec: Int(nanoseconds % 1_000_000_000))
        var left = timespec()
        while unsafe nanosleep(&rest, &left) != 0 && errno == EINTR { rest = left }
    }
}

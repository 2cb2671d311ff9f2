internal import Glibc

/// Keeps the memory of this process from being swapped out.
package enum MemoryLock {
    /// The system does not permit that the memory is locked.
    package struct LockError: Error, CustomStringConvertible {
        package let description: String
    }

    /// Number of the capability that permits any amount of locked memory (`man 7 capabilities`).
    private static let capability = 14

    /// Locks all pages that the process uses, now and later.
    ///
    /// The system must permit any amount. Otherwise, the process could not allocate memory once it has reached its
    /// limit.
    package static func lock() throws(LockError) {
        var limit = rlimit()
        _ = unsafe getrlimit(__rlimit_resource_t(__RLIMIT_MEMLOCK.rawValue), &limit)
        let status = (try? TextFile.read("/proc/self/status")) ?? ""
        guard limit.rlim_cur == UInt.max || isCapable(status) else {
            throw LockError(
                description:
                    "cannot lock the memory: this requires the capability IPC_LOCK or an unlimited RLIMIT_MEMLOCK")
        }
        guard mlockall(MCL_CURRENT | MCL_FUTURE | Int32(MCL_ONFAULT)) == 0 else {
            throw LockError(description: "cannot lock the memory: \(SystemError.text(errno))")
        }
    }

    /// Returns whether a process may lock any amount of memory.
    ///
    /// - Parameter status: Its `/proc/self/status`.
    static func isCapable(_ status: String) -> Bool {
        let line = status.split(separator: "\n").first { $0.hasPrefix("CapEff:") }
        let capabilities = line.flatMap { UInt64($0.dropFirst(7).trimmingPrefix { $0 == "\t" }, radix: 16) } ?? 0
        return capabilities & 1 << capability != 0
    }
}

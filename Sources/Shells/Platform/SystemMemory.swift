internal import CPlatform
internal import Glibc
internal import Primitives

/// The memory that this process can use.
package enum SystemMemory {
    /// Returns the size of the machine's memory or the limit of the container or service in bytes, whichever is less.
    package static func byteCount() -> Int {
        let physical = sysconf(Int32(_SC_PHYS_PAGES)) * sysconf(Int32(_SC_PAGESIZE))
        let files = limitFiles(ofGroups: (try? TextFile.read("/proc/self/cgroup")) ?? "")
        return files.compactMap { limit(in: (try? TextFile.read($0)) ?? "") }.reduce(physical, min)
    }

    /// Returns the files that can limit the memory of a process: those of its control group and of all groups above it,
    /// for versions 2 and 1.
    ///
    /// - Parameter groups: Its `/proc/self/cgroup`, with lines such as `0::/system.slice/etcd.service` (cgroups(7)).
    static func limitFiles(ofGroups groups: String) -> [String] {
        let lines = groups.split(separator: "\n").map {
            $0.split(separator: ":", maxSplits: 2, omittingEmptySubsequences: false)
        }
        return [("", "/sys/fs/cgroup", "memory.max"), ("memory", "/sys/fs/cgroup/memory", "memory.limit_in_bytes")]
            .flatMap { controller, root, file in
                let names = lines.first { $0.count == 3 && $0[1] == controller }?[2].split(separator: "/") ?? []
                return (0...names.count).map { ([root[...]] + names[..<$0] + [file[...]]).joined(separator: "/") }
            }
    }

    /// Reads a limit; nil if there is none (`max`).
    static func limit(in text: String) -> Int? { Int(text.prefix { $0 != "\n" }) }
}

/// The memory that the process has freed.
package enum FreedMemory {
    /// Starts a thread that returns free pages to the system, also while the process is idle. It receives no signals.
    /// Does nothing in a program without jemalloc.
    package static func startReturning() { martlet_start_returning_memory() }
}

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

/// The stacks of the process. Unlike those of Go, they cannot grow, and depend on the stack limit (`ulimit -s`).
package enum Stacks {
    /// The lowest sufficient limit, in bytes. Nested transactions have overflowed a quarter of it.
    private static let minByteCount: UInt = 1 << 20
    /// The usual limit, in bytes.
    private static let usualByteCount = 8 << 20

    /// Runs a program with stacks that no request can overflow, and exits with its result. Call this on the main
    /// thread, before other threads start.
    package static func run(_ program: @escaping @Sendable () -> Int32) -> Never {
        // The default is the limit, which can also be too large to be mapped.
        let error = martlet_set_default_stack_size(usualByteCount)
        assertAlways(error == 0, "failed to set the size of stacks: \(SystemError.text(error))")
        var limit = rlimit()
        _ = unsafe getrlimit(__rlimit_resource_t(RLIMIT_STACK.rawValue), &limit)
        if limit.rlim_cur >= minByteCount { exit(program()) }

        // Another thread replaces the main thread, and receives its signals.
        var (all, previous) = (sigset_t(), sigset_t())
        unsafe sigfillset(&all)
        unsafe pthread_sigmask(SIG_SETMASK, &all, &previous)
        startThread(name: "main") { [previous] in
            var mask = previous
            unsafe pthread_sigmask(SIG_SETMASK, &mask, nil)
            exit(program())
        }
        while true { pause() }
    }
}

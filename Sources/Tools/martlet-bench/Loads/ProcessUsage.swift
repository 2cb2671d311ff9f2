internal import Environment
internal import Glibc
internal import Platform
internal import Primitives

/// Resource usage of a process.
package struct ProcessUsage: Sendable {
    /// CPU time of all threads, in nanoseconds.
    package let cpuNanoseconds: UInt64
    /// Anonymous memory of the process, in bytes.
    package let anonymousByteCount: UInt64
    /// File-backed and shared memory, in bytes. The kernel can reclaim file pages at any time.
    package let fileByteCount: UInt64
    /// Peak memory usage of both kinds, in bytes.
    package let peakByteCount: UInt64

    /// Reads the resource usage of a process. Returns nil if the process does not exist.
    package init?(process: Int32) {
        // `/proc` has the CPU time only in steps of 10 ms.
        var clock = clockid_t()
        var time = timespec()
        guard let status = Self.read("/proc/\(process)/status"), unsafe clock_getcpuclockid(process, &clock) == 0,
            unsafe clock_gettime(clock, &time) == 0
        else { return nil }
        cpuNanoseconds = UInt64(time.tv_sec) * 1_000_000_000 + UInt64(time.tv_nsec)
        anonymousByteCount = Self.kibibytes("RssAnon:", in: status)
        fileByteCount = Self.kibibytes("RssFile:", in: status) + Self.kibibytes("RssShmem:", in: status)
        peakByteCount = Self.kibibytes("VmHWM:", in: status)
    }

    /// Reads the total resource usage of several processes. Returns nil if the list is empty or one of the processes
    /// does not exist. `peakByteCount` is the sum of the individual peaks, which may have occurred at different times.
    package init?(processes: [Int32]) {
        let usages = processes.compactMap { ProcessUsage(process: $0) }
        guard !usages.isEmpty, usages.count == processes.count else { return nil }
        cpuNanoseconds = usages.reduce(0) { $0 + $1.cpuNanoseconds }
        anonymousByteCount = usages.reduce(0) { $0 + $1.anonymousByteCount }
        fileByteCount = usages.reduce(0) { $0 + $1.fileByteCount }
        peakByteCount = usages.reduce(0) { $0 + $1.peakByteCount }
    }

    /// CPU time of this process, in nanoseconds.
    package static var ownCPUNanoseconds: UInt64 {
        var time = timespec()
        // This call fails only for an unknown clock.
        unsafe clock_gettime(CLOCK_PROCESS_CPUTIME_ID, &time)
        return UInt64(time.tv_sec) * 1_000_000_000 + UInt64(time.tv_nsec)
    }

    private static func kibibytes(_ name: String, in status: String) -> UInt64 {
        for line in status.split(separator: "\n") where line.hasPrefix(name) {
            return (line.dropFirst(name.count).split(whereSeparator: \.isWhitespace).first.flatMap { UInt64($0) } ?? 0)
                * 1024
        }
        return 0
    }

    private static func read(_ path: String) -> String? {
        let descriptor = unsafe open(path, O_RDONLY | O_CLOEXEC)
        guard descriptor >= 0 else { return nil }
        defer { close(descriptor) }
        var bytes = Bytes(repeating: 0, count: 16384)
        let count = unsafe bytes.withUnsafeMutableBytes { unsafe Glibc.read(descriptor, $0.baseAddress, $0.count) }
        return count > 0 ? Bytes(bytes[..<count]).text : nil
    }
}

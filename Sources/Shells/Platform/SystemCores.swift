internal import CPlatform

/// The processor cores that this process can use.
package enum SystemCores {
    /// Files with the CPU quota and period of a container, for versions 2 and 1 of control groups.
    private static let limitFiles = [
        ["/sys/fs/cgroup/cpu.max"], ["/sys/fs/cgroup/cpu/cpu.cfs_quota_us", "/sys/fs/cgroup/cpu/cpu.cfs_period_us"],
    ]

    /// Returns the number of permitted cores or the container's limit, whichever is less.
    package static func count() -> Int {
        let limits = limitFiles.compactMap { limit(in: $0.compactMap { try? TextFile.read($0) }.joined()) }
        return limits.reduce(Int(martlet_core_count()), min)
    }

    /// Reads a quota and a period; nil if there is no quota (`max` or -1).
    static func limit(in text: String) -> Int? {
        let numbers = text.split(whereSeparator: \.isWhitespace).compactMap { Int($0) }.filter { $0 > 0 }
        return numbers.count == 2 ? max(1, numbers[0] / numbers[1]) : nil
    }
}

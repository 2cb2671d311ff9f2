internal import Glibc

/// Resource usage of this process: the same values as in Go's Prometheus client (client_golang's
/// `process_collector.go`).
///
/// A value is nil if it cannot be read, because some systems restrict access to `/proc`.
package struct ProcessStatistics: Sendable {
    /// CPU time in user and system mode, in seconds.
    package var cpuSeconds: Double?
    package var openFileCount: Int?
    /// Maximum number of open files.
    package var maxFileCount: UInt64?
    package var virtualByteCount: UInt64?
    /// Maximum size of the address space in bytes; all bits are set if it is unlimited.
    package var maxVirtualByteCount: UInt64?
    package var residentByteCount: UInt64?
    /// Start time of the process, in seconds since 1970.
    package var startUnixSeconds: Double?
    /// Bytes received and sent over IP by the machine or the container.
    package var receivedByteCount: UInt64?
    package var sentByteCount: UInt64?

    /// Reads the current values. The duration increases with the number of open files.
    package init() {
        readStatus()
        openFileCount = Self.count(ofEntriesIn: "/proc/self/fd")
        maxFileCount = Self.limit(RLIMIT_NOFILE)
        maxVirtualByteCount = Self.limit(RLIMIT_AS)
        (receivedByteCount, sentByteCount) = Self.networkByteCounts()
    }

    /// Reads `/proc/self/stat`: `pid (name) state ppid ...`. The name may contain any characters, so the fields are
    /// counted from its end.
    private mutating func readStatus() {
        guard let text = Self.read("/proc/self/stat"), let name = text.lastIndex(of: ")") else { return }
        let fields = text[text.index(after: name)...].split(separator: " ")
        // `man 5 proc` numbers the fields from 1, and the name is field 2. `fields` begins with field 3.
        func field(_ number: Int) -> UInt64? { fields.count > number - 3 ? UInt64(fields[number - 3]) : nil }
        let ticksPerSecond = Double(max(1, sysconf(Int32(_SC_CLK_TCK))))
        if let user = field(14), let system = field(15) { cpuSeconds = Double(user &+ system) / ticksPerSecond }
        if let start = field(22), let boot = Self.bootUnixSeconds() {
            startUnixSeconds = Double(boot) + Double(start) / ticksPerSecond
        }
        virtualByteCount = field(23)
        residentByteCount = field(24).map { $0 &* UInt64(max(0, sysconf(Int32(_SC_PAGESIZE)))) }
    }

    private static func bootUnixSeconds() -> UInt64? {
        let line = read("/proc/stat")?.split(separator: "\n").first { $0.hasPrefix("btime ") }
        return line.flatMap { UInt64($0.dropFirst(6)) }
    }

    /// Reads `/proc/self/net/netstat`. It contains pairs of lines: the first line has the names, the second the values.
    private static func networkByteCounts() -> (received: UInt64?, sent: UInt64?) {
        let lines = read("/proc/self/net/netstat")?.split(separator: "\n").filter { $0.hasPrefix("IpExt:") } ?? []
        guard lines.count == 2 else { return (nil, nil) }
        let names = lines[0].split(separator: " ")
        let values = lines[1].split(separator: " ")
        func value(_ name: String) -> UInt64? {
            guard let index = names.firstIndex(where: { $0 == name }), index < values.count else { return nil }
            return UInt64(values[index])
        }
        return (value("InOctets"), value("OutOctets"))
    }

    /// Size in bytes of the resident memory without files, and of the private writable memory; 0 if they are unknown.
    ///
    /// They approximate the heap with any allocator, and need none of its locks.
    package static var heapByteCounts: (used: Int, reserved: Int) {
        // The fields are size, resident, shared, text, lib and data, in pages (proc_pid_statm(5)).
        let pages = (read("/proc/self/statm") ?? "").split(separator: " ").map { Int($0) ?? 0 }
        guard pages.count > 5 else { return (0, 0) }
        let (used, pageByteCount) = (max(0, pages[1] - pages[2]), sysconf(Int32(_SC_PAGESIZE)))
        return (used * pageByteCount, max(used, pages[5]) * pageByteCount)
    }

    /// The command line including the program's name; empty if it cannot be read.
    package static var commandLine: [String] {
        let text = read("/proc/self/cmdline") ?? ""
        return text.split(separator: "\0", omittingEmptySubsequences: false).dropLast().map(String.init)
    }

    private static func limit(_ resource: __rlimit_resource) -> UInt64? {
        var limit = rlimit()
        guard unsafe getrlimit(__rlimit_resource_t(resource.rawValue), &limit) == 0 else { return nil }
        return UInt64(limit.rlim_cur)
    }

    /// Returns the number of entries in `/proc/self/fd`, without the descriptor that is used to read the directory.
    private static func count(ofEntriesIn path: String) -> Int? {
        guard let directory = unsafe opendir(path) else { return nil }
        defer { unsafe closedir(directory) }
        var count = 0
        while unsafe readdir(directory) != nil { count += 1 }
        // Excludes `.`, `..` and the descriptor of the directory itself.
        return max(0, count - 3)
    }

    /// Returns the contents of a file in `/proc`; nil if it cannot be read or is not UTF-8. The size of such a file is
    /// unknown until its end has been read.
    private static func read(_ path: String) -> String? {
        let descriptor = unsafe open(path, O_RDONLY | O_CLOEXEC)
        guard descriptor >= 0 else { return nil }
        defer { close(descriptor) }
        var contents: [UInt8] = []
        var buffer = [UInt8](repeating: 0, count: 16 * 1024)
        while contents.count < maxByteCount {
            let count = unsafe buffer.withUnsafeMutableBytes { unsafe Glibc.read(descriptor, $0.baseAddress, $0.count) }
            guard count > 0 else { break }
            contents += buffer[..<count]
        }
        return String(validating: contents, as: UTF8.self)
    }

    /// Maximum number of bytes read from a file. On large machines `/proc/stat` has long lines about interrupts, which
    /// are not needed.
    private static let maxByteCount = 1 << 20
}

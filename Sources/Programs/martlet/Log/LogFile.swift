internal import Environment
internal import Glibc
internal import HTTP
internal import Platform
internal import Primitives
internal import Server

/// A log file with optional rotation. Like etcd (with lumberjack), it renames a file that has reached its maximum size
/// to a name with a timestamp, such as `etcd-2026-11-25T22-49-05.844.log`, and starts a new file.
///
/// Used only under the lock of `LogOutputs`, or on the thread of `AuditLog`.
final class LogFile: @unchecked Sendable {
    // Unchecked because of the variables, which are only accessed under that lock or on one thread.
    private let path: String
    private let rotation: LogRotation?
    private let permissions: mode_t
    private var descriptor: Int32
    private var byteCount: Int
    /// Thread that compresses rotated files, which takes too long for a thread that logs. Started at its first use.
    private var compressor: Worker<RotatedLogs>?

    init(path: String, rotation: LogRotation?, permissions: mode_t = 0o644) throws(ConfigurationError) {
        self.path = path
        self.rotation = rotation
        self.permissions = permissions
        // lumberjack creates the directory. `open` reports a failure.
        if rotation != nil, let slash = path.lastIndex(of: "/") {
            try? RealDisk().makeDirectory(String(path[..<slash]))
        }
        descriptor = Self.open(path, permissions)
        guard descriptor >= 0 else {
            let reason = SystemError.text(errno)
            throw ConfigurationError("open \(path): \(reason)")
        }
        byteCount = Self.byteCount(of: descriptor)
    }

    deinit {
        compressor?.stop()
        Glibc.close(descriptor)
    }

    private static func open(_ path: String, _ permissions: mode_t) -> Int32 {
        retryingInterrupts { unsafe Glibc.open(path, O_WRONLY | O_APPEND | O_CREAT | O_CLOEXEC, permissions) }
    }

    private static func byteCount(of descriptor: Int32) -> Int {
        var status = stat()
        return retryingInterrupts { unsafe fstat(descriptor, &status) } == 0 ? Int(status.st_size) : 0
    }

    /// Appends a line. If it cannot be written completely, removes its first part, and returns the error number.
    ///
    /// - Returns: 0, or the error number.
    @discardableResult
    func write(_ line: Bytes) -> Int32 {
        var rest = line[...]
        if let rotation, byteCount > 0, byteCount + rest.count > rotation.maxByteCount { rotate(rotation) }
        while !rest.isEmpty {
            let count = unsafe rest.withUnsafeBytes { unsafe Glibc.write(descriptor, $0.baseAddress, $0.count) }
            if count < 0 && errno == EINTR { continue }
            guard count > 0 else {
                let error = errno
                // Another program, such as logrotate, may have changed the length since the last line.
                let start = Self.byteCount(of: descriptor) - (line.count - rest.count)
                if rest.count < line.count, start >= 0 { ftruncate(descriptor, start) }
                return error
            }
            rest.removeFirst(count)
        }
        byteCount += line.count
        return 0
    }

    /// Opens the path again, because the file may have been renamed. If this fails, continues with the current file.
    func reopen() {
        let next = Self.open(path, permissions)
        guard next >= 0 else { return }
        Glibc.close(descriptor)
        descriptor = next
        byteCount = Self.byteCount(of: next)
    }

    private func rotate(_ rotation: LogRotation) {
        let rotated = RotatedLogs(of: path, rotation)
        let aside = rotated.nextPath()
        // If renaming or opening fails, continue with the current file: an oversized file is better than lost lines.
        guard retryingInterrupts({ unsafe rename(path, aside) }) == 0 else { return }
        let next = Self.open(path, permissions)
        guard next >= 0 else {
            // Otherwise the next rotation would fail because there is no file at the path.
            _ = retryingInterrupts { unsafe rename(aside, path) }
            return
        }
        Glibc.close(descriptor)
        descriptor = next
        byteCount = Self.byteCount(of: next)
        guard rotation.compresses else { return rotated.cleanUp() }
        // At the limit of threads, the files wait for the next rotation.
        if compressor == nil { compressor = Worker(ifPossible: "log-compressor") { { logs, _ in logs.cleanUp() } } }
        compressor?.submit(rotated)
    }
}

/// The earlier files of a rotated log, such as `etcd-2026-11-25T22-49-05.844.log` for `etcd.log`.
struct RotatedLogs: Sendable {
    /// The directory, with a trailing slash.
    private let directory: String
    /// The part of a name before the timestamp.
    private let prefix: String
    /// The part of a name after the timestamp.
    private let suffix: String
    private let rotation: LogRotation

    private static let compressedSuffix = ".gz"
    private static let chunkByteCount = 1 << 20

    init(of path: String, _ rotation: LogRotation) {
        let start = path.lastIndex(of: "/").map { path.index(after: $0) } ?? path.startIndex
        let dot = path[start...].lastIndex(of: ".") ?? path.endIndex
        directory = start == path.startIndex ? "./" : String(path[..<start])
        prefix = String(path[start..<dot]) + "-"
        suffix = String(path[dot...])
        self.rotation = rotation
    }

    /// Returns the path for a file that is rotated now.
    func nextPath() -> String {
        var now = timespec()
        unsafe clock_gettime(CLOCK_REALTIME, &now)
        return directory + prefix + Self.stamp(now, isLocal: rotation.usesLocalTime) + suffix
    }

    /// Removes the files that exceed the limits, and compresses the others if requested. After an error, the next
    /// rotation repeats the work.
    func cleanUp() {
        let names = (try? RealDisk().list(directory)) ?? []
        // Timestamps sort chronologically, so the newest file is first.
        for (index, stamp) in Set(names.compactMap { timestamp(in: $0) }).sorted(by: >).enumerated() {
            let path = directory + prefix + stamp + suffix
            let isTooMany = rotation.maxBackupCount > 0 && index >= rotation.maxBackupCount
            for file in [path, path + Self.compressedSuffix] where isTooMany || isExpired(file) { unsafe unlink(file) }
            if rotation.compresses { try? compress(path) }
        }
    }

    private func isExpired(_ path: String) -> Bool {
        var status = stat()
        guard rotation.maxAgeDays > 0, unsafe stat(path, &status) == 0 else { return false }
        let nowSeconds = Int(RealClock().unixNanoseconds() / 1_000_000_000)
        return nowSeconds - status.st_mtim.tv_sec > rotation.maxAgeDays * 86_400
    }

    /// Returns the timestamp in the name of a rotated file; nil for other names.
    private func timestamp(in name: String) -> String? {
        let form = "0000-00-00T00-00-00.000"
        let stamp = String(name.dropFirst(prefix.count).prefix(form.count))
        let expected = prefix + stamp + suffix
        guard name == expected || name == expected + Self.compressedSuffix, stamp.count == form.count,
            zip(stamp, form).allSatisfy({ $1 == "0" ? $0.isASCII && $0.isNumber : $0 == $1 })
        else { return nil }
        return stamp
    }

    /// Replaces a file, if it exists, by a compressed file. The original is removed only when its copy is durable.
    private func compress(_ path: String) throws(DiskError) {
        let disk = RealDisk()
        guard let status = try disk.status(path) else { return }
        let source = try disk.open(path, .readOnly)
        let target = try disk.open(path + Self.compressedSuffix, .create, permissions: status.permissions)
        try target.truncate(byteCount: 0)
        // A gzip file can consist of several compressed parts (RFC 1952, section 2.2).
        for offset in stride(from: 0, to: status.byteCount, by: Self.chunkByteCount) {
            guard let chunk = Gzip.compress(try source.read(at: offset, count: Self.chunkByteCount)) else { return }
            try target.write(chunk, at: try target.byteCount())
        }
        try target.sync()
        try disk.syncDirectory(directory)
        try disk.remove(path)
    }

    private static func stamp(_ time: timespec, isLocal: Bool) -> String {
        var seconds = time.tv_sec
        var parts = unsafe tm()
        if isLocal { unsafe localtime_r(&seconds, &parts) } else { unsafe gmtime_r(&seconds, &parts) }
        func padded(_ number: Int, _ width: Int) -> String {
            let text = String(number)
            return String(repeating: "0", count: max(0, width - text.count)) + text
        }
        let date = unsafe [Int(parts.tm_year) + 1900, Int(parts.tm_mon) + 1, Int(parts.tm_mday)]
        let clock = unsafe [Int(parts.tm_hour), Int(parts.tm_min), Int(parts.tm_sec)]
        return padded(date[0], 4) + "-" + date[1...].map { padded($0, 2) }.joined(separator: "-") + "T"
            + clock.map { padded($0, 2) }.joined(separator: "-") + "." + padded(time.tv_nsec / 1_000_000, 3)
    }
}

internal import Environment
internal import Glibc
internal import HTTP
internal import Platform
internal import Primitives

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

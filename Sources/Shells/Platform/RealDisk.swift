internal import CPlatform
package import Environment
internal import Glibc

/// The file system of this machine.
package final class RealDisk: Disk {
    package init() {}

    package func open(_ path: String, _ mode: DiskOpenMode, permissions: UInt16) throws(DiskError) -> any DiskFile {
        let flags =
            switch mode {
            case .readOnly: O_RDONLY
            case .readWrite: O_RDWR
            case .create: O_RDWR | O_CREAT
            case .createNew: O_RDWR | O_CREAT | O_EXCL
            }
        let descriptor = unsafe martlet_open(path, flags, UInt32(permissions))
        if descriptor == -1 { throw DiskError.last("open", path) }
        return RealFile(path: path, descriptor: descriptor)
    }

    package func makeDirectory(_ path: String) throws(DiskError) {
        // Directories are created from the lowest existing parent downwards, because the process may not have access to
        // the directories above it.
        var missing = [path]
        // Some file systems, such as /proc, report a missing parent although it exists.
        var hasParent = false
        while let next = missing.last {
            if retryingInterrupts({ unsafe mkdir(next, 0o700) }) == 0 {
                missing.removeLast()
                hasParent = true
            } else if errno == EEXIST {
                guard try status(next)?.isDirectory == true else {
                    throw DiskError(.exists, operation: "mkdir", path: next)
                }
                missing.removeLast()
                hasParent = true
            } else if errno == ENOENT, !hasParent, let parent = RealDisk.parent(of: next) {
                missing.append(parent)
            } else {
                throw DiskError.last("mkdir", next)
            }
        }
    }

    package func list(_ directory: String) throws(DiskError) -> [String] {
        var opened: OpaquePointer?
        repeat { unsafe opened = opendir(directory) } while unsafe opened == nil && errno == EINTR
        guard let stream = unsafe opened else { throw DiskError.last("opendir", directory) }
        defer { unsafe closedir(stream) }
        var names: [String] = []
        while true {
            // `readdir` returns nil at the end and after an error. Only `errno` distinguishes them.
            errno = 0
            guard let entry = unsafe readdir(stream) else {
                if errno == EINTR { continue } else { break }
            }
            let name = unsafe withUnsafePointer(to: &entry.pointee.d_name) { field in
                unsafe field.withMemoryRebound(to: CChar.self, capacity: MemoryLayout.size(ofValue: field.pointee)) {
                    unsafe String(cString: $0)
                }
            }
            if name != "." && name != ".." { names.append(name) }
        }
        if errno != 0 { throw DiskError.last("readdir", directory) }
        return names.sorted { $0.utf8.lexicographicallyPrecedes($1.utf8) }
    }

    package func status(_ path: String) throws(DiskError) -> DiskEntryStatus? {
        var status = stat()
        if retryingInterrupts({ unsafe stat(path, &status) }) == -1 {
            // ENOTDIR: a parent of the path is a file, so the path does not exist.
            if errno == ENOENT || errno == ENOTDIR { return nil }
            throw DiskError.last("stat", path)
        }
        return DiskEntryStatus(
            isDirectory: status.st_mode & S_IFMT == S_IFDIR, byteCount: Int(status.st_size),
            permissions: UInt16(truncatingIfNeeded: status.st_mode & 0o7777))
    }

    package func space(of directory: String) throws(DiskError) -> DiskSpace {
        var status = statvfs()
        if retryingInterrupts({ unsafe statvfs(directory, &status) }) == -1 {
            throw DiskError.last("statvfs", directory)
        }
        func byteCount(_ blockCount: fsblkcnt_t) -> Int {
            let (product, isTooLarge) = blockCount.multipliedReportingOverflow(by: status.f_frsize)
            return isTooLarge ? .max : Int(clamping: product)
        }
        return DiskSpace(byteCount: byteCount(status.f_blocks), freeByteCount: byteCount(status.f_bavail))
    }

    package func rename(_ source: String, to target: String) throws(DiskError) {
        if retryingInterrupts({ unsafe Glibc.rename(source, target) }) == -1 { throw DiskError.last("rename", source) }
    }

    package func remove(_ path: String) throws(DiskError) {
        if retryingInterrupts({ unsafe unlink(path) }) == -1 { throw DiskError.last("unlink", path) }
    }

    package func removeDirectory(_ path: String) throws(DiskError) {
        if retryingInterrupts({ unsafe rmdir(path) }) == -1 { throw DiskError.last("rmdir", path) }
    }

    package func syncDirectory(_ path: String) throws(DiskError) {
        let descriptor = unsafe martlet_open(path, O_RDONLY | O_DIRECTORY, 0)
        if descriptor == -1 { throw DiskError.last("open", path) }
        defer { Glibc.close(descriptor) }
        // An interrupted sync has not failed and has not reported any lost data, so it can be repeated.
        if retryingInterrupts({ fsync(descriptor) }) == -1 { throw DiskError.last("fsync", path) }
    }

    /// Returns the parent directory of `path`; nil for the root directory and for a name without a directory.
    private static func parent(of path: String) -> String? {
        guard let slash = path.utf8.dropLast().lastIndex(of: UInt8(ascii: "/")), slash != path.startIndex else {
            return nil
        }
        return String(path[..<slash])
    }
}

extension DiskError {
    /// Returns the error of the system call that has just failed on this thread, from `errno`.
    static func last(_ operation: String, _ path: String) -> DiskError {
        DiskError(errno: errno, operation: operation, path: path)
    }

    package init(errno code: Int32, operation: String, path: String) {
        let kind = Kind(errno: code)
        self.init(
            kind, operation: operation, path: path, systemText: kind == .other(code) ? SystemError.text(code) : nil)
    }
}

extension DiskError.Kind {
    /// Maps an `errno` value to the error kinds that callers distinguish.
    package init(errno code: Int32) {
        self =
            switch code {
            case ENOENT: .notFound
            case EACCES: .permissionDenied
            case EEXIST: .exists
            case EWOULDBLOCK: .locked
            case ENOSPC: .noSpace
            case EIO: .inputOutput
            case EISDIR: .isDirectory
            case ENOTEMPTY: .notEmpty
            default: .other(code)
            }
    }
}

/// Repeats a system call while it fails with `EINTR`.
@inline(__always)
package func retryingInterrupts<Result: BinaryInteger>(_ call: () -> Result) -> Result {
    while true {
        let result = call()
        if result != -1 || errno != EINTR { return result }
    }
}

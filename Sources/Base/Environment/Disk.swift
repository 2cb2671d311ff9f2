package import Primitives

/// The interface between the core and the file system.
///
/// All calls are synchronous and made by the thread that owns the file. `Platform` implements them with a real disk.
/// `SimulatedPlatform` implements them with a simulated disk, which can fail, lose or corrupt data as real hardware
/// can, and crash at any call. Paths are absolute, with `/` as separator.
package protocol Disk: AnyObject, Sendable {
    /// Opens a file. A new file gets `permissions`, restricted by the process's umask.
    func open(_ path: String, _ mode: DiskOpenMode, permissions: UInt16) throws(DiskError) -> any DiskFile
    /// Creates a directory (mode 0700) and its missing parents. An existing directory is not changed. Durable only
    /// after `syncDirectory` of each directory that gained an entry.
    func makeDirectory(_ path: String) throws(DiskError)
    /// Returns the names in a directory without `.` and `..`, sorted bytewise.
    func list(_ directory: String) throws(DiskError) -> [String]
    /// Returns the status of a file or directory; nil if the path does not exist. Follows symbolic links.
    func status(_ path: String) throws(DiskError) -> DiskEntryStatus?
    /// Returns the size and the free space of the file system that contains a directory.
    func space(of directory: String) throws(DiskError) -> DiskSpace
    /// Renames a file or directory. Replaces an existing file with the new name. Durable only after `syncDirectory`.
    func rename(_ source: String, to target: String) throws(DiskError)
    /// Removes a file. Throws `DiskError.Kind.isDirectory` for a directory. Durable only after `syncDirectory`.
    func remove(_ path: String) throws(DiskError)
    /// Removes an empty directory. Throws `DiskError.Kind.notEmpty` if it is not empty. Durable only after
    /// `syncDirectory` of its parent.
    func removeDirectory(_ path: String) throws(DiskError)
    /// Makes created, renamed and removed entries of a directory durable.
    func syncDirectory(_ path: String) throws(DiskError)
}

/// The access mode for opening a file.
package enum DiskOpenMode: Sendable {
    case readOnly
    case readWrite
    /// Read and write access; creates the file if it does not exist.
    case create
    /// Read and write access; fails if the file exists.
    case createNew
}

/// The space of a file system.
package struct DiskSpace: Sendable {
    /// The size in bytes; 0 if the file system has none or does not report it.
    package var byteCount: Int
    /// The bytes that an unprivileged process can still use.
    package var freeByteCount: Int

    package init(byteCount: Int, freeByteCount: Int) {
        self.byteCount = byteCount
        self.freeByteCount = freeByteCount
    }
}

/// The status of a file or directory.
package struct DiskEntryStatus: Equatable, Sendable {
    package var isDirectory: Bool
    /// Length of a file in bytes; undefined for a directory.
    package var byteCount: Int
    /// The permission bits: the lower 12 bits of the mode.
    package var permissions: UInt16

    package init(isDirectory: Bool, byteCount: Int, permissions: UInt16) {
        self.isDirectory = isDirectory
        self.byteCount = byteCount
        self.permissions = permissions
    }
}

extension Disk {
    /// Opens a file. Only the owner can access a new file (mode 0600), like etcd's backend and log.
    package func open(_ path: String, _ mode: DiskOpenMode) throws(DiskError) -> any DiskFile {
        try open(path, mode, permissions: 0o600)
    }

    package func exists(_ path: String) throws(DiskError) -> Bool {
        try status(path) != nil
    }

    /// Returns the length of a file in bytes.
    package func byteCount(of path: String) throws(DiskError) -> Int {
        guard let status = try status(path) else { throw DiskError(.notFound, operation: "status", path: path) }
        return status.byteCount
    }

    /// Creates and locks an empty file. Replaces one that an interrupted process has left.
    ///
    /// - Throws: `DiskError.Kind.locked` or `exists` if another process is doing the same.
    package func createLocked(_ path: String, _ kind: DiskLock) throws(DiskError) -> any DiskFile {
        if try exists(path) {
            let old = try open(path, .readWrite)
            defer { old.close() }
            try old.lock(kind)
            try remove(path)
        }
        let file = try open(path, .createNew)
        try file.lock(kind)
        return file
    }

    /// Removes a file, or a directory with its contents. Symbolic links are removed, not followed. Succeeds if the path
    /// does not exist. Durable only after `syncDirectory` of the parent.
    package func removeTree(_ path: String) throws(DiskError) {
        // Uses an explicit stack instead of recursion, so deep directories cannot overflow the call stack. A directory
        // stays on it until its contents are removed.
        var remaining = [path]
        while let next = remaining.last {
            do throws(DiskError) {
                try remove(next)
                remaining.removeLast()
                continue
            } catch  where error.kind == .notFound {
                remaining.removeLast()
                continue
            } catch  where error.kind != .isDirectory {
                throw error
            } catch {}
            let names = try list(next)
            if names.isEmpty {
                try removeDirectory(next)
                remaining.removeLast()
            } else {
                remaining += names.map { "\(next)/\($0)" }
            }
        }
    }
}

/// An open file. Closing or releasing it also releases its locks and mappings.
///
/// Offsets and lengths are in bytes and not negative.
package protocol DiskFile: AnyObject, Sendable {
    /// The path of the file, for error messages.
    var path: String { get }
    /// Updates `path` after the file or a directory above it was renamed.
    func wasRenamed(to path: String)
    /// Returns the length in bytes.
    func byteCount() throws(DiskError) -> Int
    /// Reads bytes from `offset` on into `destination`.
    ///
    /// - Returns: The number of bytes read. It is less than the size of `destination` only at the end of the file.
    func read(into destination: inout MutableRawSpan, at offset: Int) throws(DiskError) -> Int
    /// Writes all of `bytes`, extending the file if necessary. Durable only after `sync`. After an error, any part of
    /// the bytes may have been written.
    func write(_ bytes: RawSpan, at offset: Int) throws(DiskError)
    /// Extends the file to at least `byteCount` bytes and reserves its blocks. New bytes are zero.
    func allocate(byteCount: Int) throws(DiskError)
    /// Sets the length: truncates the file or appends zeros.
    func truncate(byteCount: Int) throws(DiskError)
    /// Makes the contents and length durable (`fdatasync`). After an error, the state of the file is unknown, and the
    /// call must not be repeated.
    func sync() throws(DiskError)
    /// Acquires a lock without waiting. Throws `DiskError.Kind.locked` if another open file has a conflicting one, or
    /// if `path` no longer leads to this file: the previous holder may have replaced it since it was opened.
    func lock(_ kind: DiskLock) throws(DiskError)
    /// Maps the file for reading. The address never changes, and the file can grow up to the `reservedByteCount` of the
    /// mapping. That is less than requested if the address space of the process is limited (`ulimit -v`).
    ///
    /// Bytes after the end of the file must not be accessed. Data written later with `write` is visible in the mapping.
    func map(reservedByteCount: Int) throws(DiskError) -> FileMapping
    /// Removes the mapped pages from the process's resident memory. They are loaded again at the next access. The
    /// system's page cache is not affected.
    func releaseMappedPages()
    func close()
}

/// The type of a file lock. etcd uses a different one for each kind of file, and Martlet's locks must exclude a real
/// etcd.
package enum DiskLock: Sendable {
    /// `flock(2)`, which bbolt uses for its file.
    case flock
    /// The same for readers, which do not exclude each other.
    case sharedFlock
    /// An open file description write lock, which etcd uses for its WAL segments.
    case openFileDescription
}

/// A memory-mapped file. Valid until the file is closed.
@safe
package struct FileMapping: @unchecked Sendable {
    // Unchecked because pointers are not `Sendable`. This is safe: the memory is only read through the pointer, and
    // pages that a reader has pinned are not rewritten.
    package let base: UnsafeRawPointer
    /// Reserved address space in bytes, which is also the maximum length of the file.
    package let reservedByteCount: Int

    package init(base: UnsafeRawPointer, reservedByteCount: Int) {
        unsafe self.base = base
        self.reservedByteCount = reservedByteCount
    }
}

extension DiskFile {
    /// Reads up to `count` bytes. Returns fewer only at the end of the file. Never allocates more memory than the
    /// file's length.
    package func read(at offset: Int, count: Int) throws(DiskError) -> Bytes {
        let available = min(count, max(0, try byteCount() - offset))
        if available == 0 { return [] }
        var bytes = Bytes(repeating: 0, count: available)
        var span = bytes.mutableSpan
        var destination = unsafe span.mutableBytes
        let filled = try read(into: &destination, at: offset)
        if filled < available { bytes.removeLast(available - filled) }
        return bytes
    }

    /// Writes all of `bytes`, extending the file if necessary. Durable only after `sync`.
    package func write(_ bytes: Bytes, at offset: Int) throws(DiskError) {
        unsafe try write(bytes.span.bytes, at: offset)
    }
}

/// An error of a file operation.
package struct DiskError: Error, Equatable, Sendable, CustomStringConvertible {
    /// The cause of an error, as far as callers distinguish it.
    package enum Kind: Equatable, Hashable, Sendable, CustomStringConvertible {
        case notFound
        case exists
        /// Another open file has the lock.
        case locked
        case permissionDenied
        /// The disk is full.
        case noSpace
        case inputOutput
        /// The path is a directory, not a file.
        case isDirectory
        /// The directory to remove is not empty.
        case notEmpty
        /// The simulated machine lost power during this call. Nothing is executed afterwards.
        case crashed
        /// Any other error, with its `errno`.
        case other(Int32)

        /// The text for operators.
        package var description: String {
            switch self {
            case .notFound: "no such file or directory"
            case .exists: "file exists"
            case .locked: "locked by another process"
            case .permissionDenied: "permission denied"
            case .noSpace: "no space left on device"
            case .inputOutput: "input/output error"
            case .isDirectory: "is a directory"
            case .notEmpty: "directory not empty"
            case .crashed: "the power is off"
            case .other(let code): "error \(code)"
            }
        }
    }

    package var kind: Kind
    /// The failed operation, such as `open`.
    package var operation: String
    package var path: String
    /// The system's text for a cause of the kind `other`; nil on a simulated disk.
    private let systemText: String?

    package init(_ kind: Kind, operation: String, path: String, systemText: String? = nil) {
        self.kind = kind
        self.operation = operation
        self.path = path
        self.systemText = systemText
    }

    package var description: String { "\(operation) \(path): \(systemText ?? kind.description)" }

    /// Returns the error with another path: that of the file which a temporary file is to become.
    package func naming(_ path: String) -> DiskError {
        DiskError(kind, operation: operation, path: path, systemText: systemText)
    }
}

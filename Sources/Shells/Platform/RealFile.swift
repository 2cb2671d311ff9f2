internal import CPlatform
package import Environment
internal import Glibc
internal import Synchronization

/// An open file on this machine.
///
/// Reads and writes specify their offset, so threads can share a file. Only `close` requires exclusive access.
package final class RealFile: DiskFile {
    private let name: Mutex<String>
    /// The descriptor; -1 after the file has been closed. A later call then fails with `EBADF` and cannot access
    /// another file that has the same descriptor.
    private let descriptor: Atomic<Int32>
    private let mappings = Mutex<[FileMapping]>([])

    /// Takes ownership of an open descriptor.
    init(path: String, descriptor: Int32) {
        name = Mutex(path)
        self.descriptor = Atomic(descriptor)
    }

    deinit {
        close()
    }

    package var path: String { name.withLock { $0 } }

    package func wasRenamed(to path: String) { name.withLock { $0 = path } }

    private var number: Int32 { descriptor.load(ordering: .relaxed) }

    package func byteCount() throws(DiskError) -> Int {
        var status = stat()
        if retryingInterrupts({ unsafe fstat(number, &status) }) == -1 { throw DiskError.last("fstat", path) }
        return Int(status.st_size)
    }

    package func read(into destination: inout MutableRawSpan, at offset: Int) throws(DiskError) -> Int {
        let descriptor = number
        var filled = 0
        while filled < destination.byteCount {
            let count = unsafe destination.withUnsafeMutableBytes { buffer in
                let rest = unsafe UnsafeMutableRawBufferPointer(rebasing: buffer[filled...])
                return retryingInterrupts {
                    unsafe pread(descriptor, rest.baseAddress, rest.count, offset + filled)
                }
            }
            if count == -1 { throw DiskError.last("pread", path) }
            if count == 0 { break }
            filled += count
        }
        return filled
    }

    package func write(_ bytes: RawSpan, at offset: Int) throws(DiskError) {
        let descriptor = number
        var written = 0
        while written < bytes.byteCount {
            let count = unsafe bytes.withUnsafeBytes { buffer in
                let rest = unsafe UnsafeRawBufferPointer(rebasing: buffer[written...])
                return retryingInterrupts {
                    unsafe pwrite(descriptor, rest.baseAddress, rest.count, offset + written)
                }
            }
            if count == -1 { throw DiskError.last("pwrite", path) }
            // A write to a regular file writes at least one byte or fails. This check prevents an endless loop.
            if count == 0 { throw DiskError(.inputOutput, operation: "pwrite", path: path) }
            written += count
        }
    }

    package func allocate(byteCount: Int) throws(DiskError) {
        let descriptor = number
        if byteCount == 0 { return }
        if martlet_allocate(descriptor, byteCount) == 0 { return }
        guard errno == EOPNOTSUPP || errno == ENOSYS else { throw DiskError.last("fallocate", path) }
        // Some file systems cannot preallocate blocks. Readers depend only on the length, so the file is extended, as
        // in etcd (v3.6 `client/pkg/fileutil/preallocate_unix.go`).
        if try self.byteCount() < byteCount { try truncate(byteCount: byteCount) }
    }

    package func truncate(byteCount: Int) throws(DiskError) {
        let descriptor = number
        if retryingInterrupts({ ftruncate(descriptor, byteCount) }) == -1 { throw DiskError.last("ftruncate", path) }
    }

    package func sync() throws(DiskError) {
        let descriptor = number
        // An interrupted sync has not failed and has not reported any lost data, so it can be repeated.
        if retryingInterrupts({ fdatasync(descriptor) }) == -1 { throw DiskError.last("fdatasync", path) }
    }

    package func lock(_ kind: DiskLock) throws(DiskError) {
        let descriptor = number
        switch kind {
        case .flock, .sharedFlock:
            if retryingInterrupts({ flock(descriptor, (kind == .flock ? LOCK_EX : LOCK_SH) | LOCK_NB) }) == -1 {
                throw DiskError.last("flock", path)
            }
        case .openFileDescription:
            if martlet_lock_open_file_description(descriptor) == -1 {
                // According to fcntl(2), some systems return EACCES instead of EAGAIN.
                if errno == EACCES { errno = EAGAIN }
                throw DiskError.last("fcntl", path)
            }
        }
        guard try isAtPath() else { throw DiskError(.locked, operation: "lock", path: path) }
    }

    private func isAtPath() throws(DiskError) -> Bool {
        let path = path
        var own = stat()
        var named = stat()
        if retryingInterrupts({ unsafe fstat(number, &own) }) == -1 { throw DiskError.last("fstat", path) }
        if retryingInterrupts({ unsafe stat(path, &named) }) == -1 {
            if errno == ENOENT { return false }
            throw DiskError.last("stat", path)
        }
        return own.st_dev == named.st_dev && own.st_ino == named.st_ino
    }

    package func map(reservedByteCount: Int) throws(DiskError) -> FileMapping {
        // The address space of the process may be limited. The reservation must cover the whole file; additional space
        // lets the file grow.
        let leastByteCount = max(try byteCount(), Self.leastReservedByteCount)
        var reserved = reservedByteCount
        while true {
            // A shared mapping may be longer than its file. The pages after the end become accessible as the file
            // grows.
            let memory = unsafe mmap(nil, reserved, PROT_READ, MAP_SHARED | MAP_NORESERVE, number, 0)
            let error = DiskError.last("mmap", path)
            let canShrink = reserved / 2 >= leastByteCount
            if let memory = unsafe memory, unsafe memory != MAP_FAILED {
                if reserved == reservedByteCount || !canShrink || Self.canReserve(reserved / 2) {
                    let mapping = unsafe FileMapping(base: UnsafeRawPointer(memory), reservedByteCount: reserved)
                    mappings.withLock { $0.append(mapping) }
                    return mapping
                }
                unsafe munmap(memory, reserved)
            } else if error.kind != .other(ENOMEM) || !canShrink {
                throw error
            }
            reserved /= 2
        }
    }

    /// Minimum address space for a growing file, in bytes.
    private static let leastReservedByteCount = 1 << 26

    /// Returns true if the process can reserve another `byteCount` bytes of address space, which it needs for other
    /// purposes.
    private static func canReserve(_ byteCount: Int) -> Bool {
        let flags = MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE
        guard let memory = unsafe mmap(nil, byteCount, PROT_NONE, flags, -1, 0), unsafe memory != MAP_FAILED else {
            return false
        }
        unsafe munmap(memory, byteCount)
        return true
    }

    package func releaseMappedPages() {
        mappings.withLock { mappings in
            for mapping in mappings {
                // This is only a hint to the kernel. If it fails, the pages stay in memory.
                unsafe madvise(
                    UnsafeMutableRawPointer(mutating: mapping.base), mapping.reservedByteCount, MADV_DONTNEED)
            }
        }
    }

    package func close() {
        let released = mappings.withLock { mappings in
            defer { mappings = [] }
            return mappings
        }
        for mapping in released {
            unsafe munmap(UnsafeMutableRawPointer(mutating: mapping.base), mapping.reservedByteCount)
        }
        // `close` is not repeated after EINTR. Linux has already released the descriptor, and another file may have the
        // same number.
        let last = descriptor.exchange(-1, ordering: .relaxed)
        if last != -1 { Glibc.close(last) }
    }
}

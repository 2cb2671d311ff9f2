internal import Environment
internal import Glibc
internal import Primitives

/// An open file of a simulated disk.
final class SimulatedFile: DiskFile, @unchecked Sendable {
    // Unchecked for the same reason as `SimulatedDisk`.

    private(set) var path: String
    private let disk: SimulatedDisk
    private let node: FileNode
    private let isWritable: Bool
    /// Identifies this open file as the holder of locks.
    private let handle: Int
    private var isClosed = false
    private var mappings: [SimulatedMapping] = []

    /// Maximum length of a file, in bytes. It also limits the address space reserved for a mapping.
    private static let byteCountLimit = 16 << 30

    init(disk: SimulatedDisk, node: FileNode, path: String, isWritable: Bool) {
        self.disk = disk
        self.node = node
        self.path = path
        self.isWritable = isWritable
        handle = disk.nextHandle()
        node.openCount += 1
    }

    deinit {
        close()
    }

    func wasRenamed(to path: String) { self.path = path }

    func byteCount() throws(DiskError) -> Int {
        try beginWhole(.byteCount)
        return node.live.byteCount
    }

    func read(into destination: inout MutableRawSpan, at offset: Int) throws(DiskError) -> Int {
        try beginWhole(.read, offset, destination.byteCount)
        try require(offset >= 0, .read)
        return node.live.read(into: &destination, at: offset)
    }

    func write(_ bytes: RawSpan, at offset: Int) throws(DiskError) {
        disk.trace(bytes)
        let fault = try begin(.write, offset)
        try requireWritable(.write)
        try require(offset >= 0, .write)
        let (end, overflows) = offset.addingReportingOverflow(bytes.byteCount)
        if overflows || end > SimulatedFile.byteCountLimit { throw failure(.other(EFBIG), .write) }
        let limit = disk.byteCountLimit(of: node)
        if end > limit {
            write(sectorsOf: bytes, at: offset, before: max(offset, limit))
            throw failure(.noSpace, .write)
        }
        switch fault {
        case nil, .crash:
            change { node.write(bytes, at: offset) }
        case .fail(let kind):
            write(someSectorsOf: bytes, at: offset)
            throw failure(kind, .write)
        case .dropWrite:
            change { node.setByteCount(max(node.live.byteCount, end)) }
        case .misdirectWrite(let toOffset):
            change {
                node.setByteCount(max(node.live.byteCount, end))
                node.write(bytes, at: toOffset)
            }
        }
    }

    /// Simulates a failed write: writes a random number of whole sectors from the start, possibly none or all.
    private func write(someSectorsOf bytes: RawSpan, at offset: Int) {
        let size = SparseImage.sectorByteCount
        let first = offset / size
        let kept = Int.random(in: 0...(offset + bytes.byteCount + size - 1) / size - first, using: &disk.faultEntropy)
        write(sectorsOf: bytes, at: offset, before: min((first + kept) * size, offset + bytes.byteCount))
    }

    /// Writes the bytes before the file offset `end`, without the last sector if it would be incomplete.
    private func write(sectorsOf bytes: RawSpan, at offset: Int, before end: Int) {
        let lastEnd = end / SparseImage.sectorByteCount * SparseImage.sectorByteCount
        let count = end == offset + bytes.byteCount ? bytes.byteCount : max(0, lastEnd - offset)
        change { node.write(bytes.extracting(first: count), at: offset) }
    }

    func allocate(byteCount: Int) throws(DiskError) {
        try beginWhole(.allocate, byteCount)
        if byteCount > node.live.byteCount { try resize(byteCount, .allocate) }
    }

    func truncate(byteCount: Int) throws(DiskError) {
        try beginWhole(.truncate, byteCount)
        try resize(byteCount, .truncate)
    }

    private func resize(_ byteCount: Int, _ operation: DiskOperation) throws(DiskError) {
        try requireWritable(operation)
        try require(byteCount >= 0, operation)
        if byteCount > SimulatedFile.byteCountLimit { throw failure(.other(EFBIG), operation) }
        if byteCount > node.live.byteCount, byteCount > disk.byteCountLimit(of: node) {
            throw failure(.noSpace, operation)
        }
        change { node.setByteCount(byteCount) }
    }

    func sync() throws(DiskError) {
        guard case .fail(let kind) = try begin(.sync) else { return node.sync() }
        var chooser = CrashChooser(.random(survivalPercent: 50), entropy: disk.faultEntropy.split())
        node.failSync(&chooser)
        throw failure(kind, .sync)
    }

    func lock(_ kind: DiskLock) throws(DiskError) {
        try beginWhole(.lock, kind == .flock ? 0 : 1)
        switch kind {
        case .flock:
            if let holder = node.flockHolder, holder != handle { throw failure(.locked, .lock) }
            guard node.sharedFlockHolders.isSubset(of: [handle]) else { throw failure(.locked, .lock) }
            node.flockHolder = handle
        case .sharedFlock:
            if let holder = node.flockHolder, holder != handle { throw failure(.locked, .lock) }
            node.flockHolder = nil
            node.sharedFlockHolders.insert(handle)
        case .openFileDescription:
            // As on Linux, a write lock requires a file that is open for writing.
            try requireWritable(.lock)
            if let holder = node.openFileDescriptionLockHolder, holder != handle { throw failure(.locked, .lock) }
            node.openFileDescriptionLockHolder = handle
        }
        guard case .file(let named) = disk.node(at: path), named === node else { throw failure(.locked, .lock) }
    }

    func map(reservedByteCount: Int) throws(DiskError) -> FileMapping {
        try beginWhole(.map, reservedByteCount)
        try require(reservedByteCount > 0, .map)
        let reservedByteCount = min(reservedByteCount, disk.addressSpaceByteCount)
        let reserved = min(reservedByteCount, SimulatedFile.byteCountLimit)
        guard let mapping = SimulatedMapping(reservedByteCount: reserved) else { throw failure(.other(ENOMEM), .map) }
        node.attach(mapping)
        mappings.append(mapping)
        return unsafe FileMapping(base: UnsafeRawPointer(mapping.base), reservedByteCount: reservedByteCount)
    }

    /// Does nothing: the memory of a simulated mapping is the only copy and could not be read again from the file.
    func releaseMappedPages() {}

    func close() {
        if isClosed { return }
        isClosed = true
        for mapping in mappings { node.detach(mapping) }
        mappings = []
        if node.flockHolder == handle { node.flockHolder = nil }
        if node.openFileDescriptionLockHolder == handle { node.openFileDescriptionLockHolder = nil }
        node.sharedFlockHolders.remove(handle)
        node.openCount -= 1
        disk.releaseIfUnused(node)
    }

    // MARK: Helpers

    private func begin(_ operation: DiskOperation, _ argument: Int = 0) throws(DiskError) -> DiskFault? {
        let fault = try disk.begin(operation, path: path, node.number, argument)
        try requireOpen(operation)
        return fault
    }

    private func beginWhole(
        _ operation: DiskOperation, _ first: Int = 0, _ second: Int = 0
    ) throws(DiskError) {
        disk.trace(second)
        if case .fail(let kind) = try begin(operation, first) { throw failure(kind, operation) }
    }

    private func requireOpen(_ operation: DiskOperation) throws(DiskError) {
        if isClosed { throw failure(.other(EBADF), operation) }
    }

    private func requireWritable(_ operation: DiskOperation) throws(DiskError) {
        if !isWritable { throw failure(.other(EBADF), operation) }
    }

    private func require(_ isValid: Bool, _ operation: DiskOperation) throws(DiskError) {
        if !isValid { throw failure(.other(EINVAL), operation) }
    }

    private func failure(_ kind: DiskError.Kind, _ operation: DiskOperation) -> DiskError {
        disk.failure(kind, operation, path)
    }

    private func change(_ change: () -> Void) {
        disk.changing(node, change)
    }
}

/// Memory that shows the contents of a simulated file, for one open file.
///
/// The address space is reserved once, so the address never changes. As with a real mapping, only the pages within the
/// file's length are accessible. An access beyond them raises SIGSEGV, where a real mapping raises SIGBUS.
@safe
final class SimulatedMapping {
    let base: UnsafeMutableRawPointer
    private let reservedByteCount: Int
    /// Number of accessible bytes; a multiple of the page size.
    private var openByteCount = 0

    /// Returns nil if the process has no address space left.
    init?(reservedByteCount: Int) {
        let flags = MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE
        let memory = unsafe mmap(nil, reservedByteCount, PROT_NONE, flags, -1, 0)
        guard let memory = unsafe memory, unsafe memory != MAP_FAILED else { return nil }
        unsafe base = memory
        self.reservedByteCount = reservedByteCount
    }

    deinit {
        unsafe munmap(base, reservedByteCount)
    }

    /// Makes exactly the pages of a file of this length accessible. New bytes are zero.
    func resize(toByteCount byteCount: Int) {
        let page = SparseImage.pageByteCount
        let needed = min(reservedByteCount, (byteCount + page - 1) / page * page)
        if needed > openByteCount {
            let result = unsafe mprotect(base + openByteCount, needed - openByteCount, PROT_READ | PROT_WRITE)
            assertAlways(result == 0, "no memory for a simulated mapping")
        } else if needed < openByteCount {
            // Also discards the pages, so that they are zero if the file grows again.
            unsafe madvise(base + needed, openByteCount - needed, MADV_DONTNEED)
            unsafe mprotect(base + needed, openByteCount - needed, PROT_NONE)
        }
        openByteCount = needed
        let tail = byteCount % page
        if tail != 0, byteCount < needed {
            unsafe memset(base + byteCount, 0, page - tail)
        }
    }

    /// Copies file contents to the memory. The length must have been set before.
    func show(_ bytes: RawSpan, at offset: Int) {
        let count = min(bytes.byteCount, openByteCount - offset)
        if count <= 0 { return }
        unsafe bytes.withUnsafeBytes { buffer in
            let visible = unsafe UnsafeRawBufferPointer(rebasing: buffer[..<count])
            unsafe UnsafeMutableRawBufferPointer(start: base + offset, count: count).copyMemory(from: visible)
        }
    }
}

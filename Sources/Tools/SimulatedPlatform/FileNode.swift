internal import Primitives

/// A file of a simulated disk: its current content, its durable content and the unsynced changes between them.
final class FileNode {
    /// The file's number on its disk, used in traces.
    let number: Int
    let permissions: UInt16
    private(set) var live = SparseImage()
    private(set) var durable = SparseImage()
    private(set) var unsynced = UnsyncedChanges()
    /// True if a directory entry refers to the file. An unlinked file exists only while it is open.
    var isLinked = true
    var openCount = 0
    /// Handle of the open file that holds each lock; nil if the lock is free.
    var flockHolder: Int?
    var openFileDescriptionLockHolder: Int?
    var sharedFlockHolders = Set<Int>()
    private var mappings: [SimulatedMapping] = []

    init(number: Int, permissions: UInt16) {
        self.number = number
        self.permissions = permissions
    }

    /// Creates a file whose content is durable.
    init(number: Int, permissions: UInt16, durable: SparseImage) {
        self.number = number
        self.permissions = permissions
        self.live = durable
        self.durable = durable
    }

    /// Copies a file after its process was killed. All written data is kept, synced or not; locks and mappings are
    /// released.
    init(afterProcessCrashOf other: FileNode) {
        number = other.number
        permissions = other.permissions
        live = other.live
        durable = other.durable
        unsynced = other.unsynced
        isLinked = other.isLinked
    }

    /// Disk space the file occupies, in bytes: its length rounded up to whole pages. Holes occupy space too.
    var occupiedByteCount: Int { FileNode.occupied(live.byteCount) }

    static func occupied(_ byteCount: Int) -> Int {
        (byteCount + SparseImage.pageByteCount - 1) / SparseImage.pageByteCount * SparseImage.pageByteCount
    }

    func write(_ bytes: RawSpan, at offset: Int) {
        if bytes.byteCount == 0 { return }
        let oldByteCount = live.byteCount
        live.write(bytes, at: offset)
        unsynced.append(bytes, at: offset)
        for mapping in mappings {
            if live.byteCount != oldByteCount { mapping.resize(toByteCount: live.byteCount) }
            mapping.show(bytes, at: offset)
        }
    }

    func setByteCount(_ byteCount: Int) {
        if byteCount == live.byteCount { return }
        live.setByteCount(byteCount)
        unsynced.append(byteCount: byteCount)
        for mapping in mappings { mapping.resize(toByteCount: byteCount) }
    }

    /// Makes all changes durable.
    func sync() {
        if unsynced.isEmpty { return }
        for change in unsynced.changes {
            switch change {
            case .write(let offset, let range):
                durable.sharePages(of: live, offset: offset, count: range.count)
            case .byteCount(let byteCount):
                durable.setByteCount(byteCount)
            }
        }
        // If the lengths are equal, the shared pages already end at the right byte.
        if durable.byteCount != live.byteCount { durable.setByteCount(live.byteCount) }
        unsynced.removeAll()
    }

    /// Fails a sync: `chooser` decides which unsynced changes become durable, and the others are lost. Reads are
    /// unaffected.
    func failSync(_ chooser: inout CrashChooser) {
        durable = survivors(&chooser)
        unsynced.removeAll()
    }

    /// Returns the file's content after a power failure at this moment.
    ///
    /// Some sectors of each unsynced write reach the disk. A surviving sector contains all bytes that the page cache
    /// held for it at the time of the write, including those of earlier lost writes, because the disk receives whole
    /// sectors. As in real file systems, the length is stored separately from the contents, so either can survive
    /// without the other. Length changes become durable in order, through the journal: if a later one survives, the
    /// bytes removed by earlier truncations are gone.
    func survivors(_ chooser: inout CrashChooser) -> SparseImage {
        var found = CrashedFile(durable)
        var cached = durable
        let latest = unsynced.changes.count - 1
        for (position, change) in unsynced.changes.enumerated() {
            chooser.isLatest = position == latest
            let oldByteCount = cached.byteCount
            switch change {
            case .write(let offset, let range):
                unsynced.withBytes(range) { cached.write($0, at: offset) }
                let first = offset / SparseImage.sectorByteCount
                let last = (offset + range.count - 1) / SparseImage.sectorByteCount
                for (index, isKept) in chooser.keepSectors(count: last - first + 1).enumerated() where isKept {
                    found.copySector(first + index, of: cached)
                }
                if cached.byteCount > oldByteCount,
                    let kept = chooser.keepByteCount(cached.byteCount, from: oldByteCount)
                {
                    found.setByteCount(kept)
                }
            case .byteCount(let newByteCount):
                cached.setByteCount(newByteCount)
                if newByteCount < oldByteCount { found.prepareCut(at: newByteCount) }
                if chooser.keepLength() { found.setByteCount(newByteCount) }
            }
        }
        return found.result
    }

    /// Flips a bit on disk and in the cache. `offset` is the byte's position and must be within the file.
    func flipBit(_ bit: Int, at offset: Int) {
        live.flipBit(bit, at: offset)
        if offset < durable.byteCount { durable.flipBit(bit, at: offset) }
        var byte: Bytes = [0]
        var span = byte.mutableSpan
        var destination = unsafe span.mutableBytes
        _ = live.read(into: &destination, at: offset)
        for mapping in mappings { unsafe mapping.show(byte.span.bytes, at: offset) }
    }

    /// Replaces bytes on disk and in the cache.
    ///
    /// - Precondition: The file has no unsynced changes.
    func replace(with bytes: Bytes, at offset: Int) {
        assertAlways(unsynced.isEmpty, "unsynced writes can still be lost")
        unsafe live.write(bytes.span.bytes, at: offset)
        unsafe durable.write(bytes.span.bytes, at: offset)
        for mapping in mappings { unsafe mapping.show(bytes.span.bytes, at: offset) }
    }

    /// Copies the file's content to `mapping` and keeps it up to date from now on.
    func attach(_ mapping: SimulatedMapping) {
        mapping.resize(toByteCount: live.byteCount)
        live.forEachPage { offset, page in unsafe mapping.show(page.span.bytes, at: offset) }
        mappings.append(mapping)
    }

    func detach(_ mapping: SimulatedMapping) {
        mappings.removeAll { $0 === mapping }
    }
}

/// The changes of a file since its last sync, in order.
struct UnsyncedChanges: Sendable {
    enum Change: Sendable {
        /// A write at a file offset. Its bytes are at `range` of `log`.
        case write(offset: Int, range: Range<Int>)
        /// A length change by `truncate` or `allocate`.
        case byteCount(Int)
    }

    private(set) var changes: [Change] = []
    /// The bytes of all writes, concatenated: one growing array instead of one array per write.
    private var log: Bytes = []

    /// Maximum log size, in bytes, for which the allocated memory is reused after a sync.
    private static let keptCapacityByteCount = 1 << 20

    var isEmpty: Bool { changes.isEmpty }

    mutating func append(_ bytes: RawSpan, at offset: Int) {
        let start = log.count
        unsafe bytes.withUnsafeBytes { unsafe log.append(contentsOf: $0) }
        changes.append(.write(offset: offset, range: start..<log.count))
    }

    mutating func append(byteCount: Int) {
        changes.append(.byteCount(byteCount))
    }

    func withBytes(_ range: Range<Int>, _ body: (RawSpan) -> Void) {
        body(unsafe log.span.bytes.extracting(range))
    }

    mutating func removeAll() {
        changes.removeAll(keepingCapacity: changes.count < 1024)
        log.removeAll(keepingCapacity: log.count <= UnsyncedChanges.keptCapacityByteCount)
    }
}

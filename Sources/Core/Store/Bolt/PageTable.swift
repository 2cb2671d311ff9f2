internal import Environment
internal import Primitives
internal import Synchronization

/// In-memory state of each page: its checksum, whether it has been verified since it was last written, and the
/// transaction that wrote it, counted from the opening of the file.
///
/// A page takes eight bytes. The table consists of chunks that are allocated as the file grows and never move, so
/// readers on other threads need no lock. Only the committer and the code that opens the file record checksums. Any
/// reader may mark a page as verified.
@safe
final class PageTable: @unchecked Sendable {
    // `Sendable` is unchecked because of the pointers. They refer to atomics, which are freed when the last reference
    // to the table is released.
    private typealias Slot = Atomic<UInt64>
    private typealias Chunk = UnsafeMutablePointer<Slot>
    private let chunks: UnsafeMutablePointer<Atomic<Chunk?>>
    private let chunkCount: Int
    /// Number of slots in a chunk, as a power of two.
    private let chunkShift: Int

    private static let hasChecksum: UInt64 = 1 << 32
    private static let isVerified: UInt64 = 1 << 33
    private static let birthShift: UInt64 = 34
    private static let maxBirth: UInt64 = (1 << 30) - 1

    /// - Parameter pageCount: the maximum number of pages of the file.
    init(pageCount: Int) {
        // The number of chunks is about the number of slots in a chunk, so both allocations are small while the file is
        // small.
        chunkShift = max(6, (Int.bitWidth - pageCount.leadingZeroBitCount) / 2)
        chunkCount = (pageCount >> chunkShift) + 1
        unsafe chunks = .allocate(capacity: chunkCount)
        for index in 0..<chunkCount { unsafe (chunks + index).initialize(to: Atomic(nil)) }
    }

    @inline(__always)
    private var slotsInChunk: Int { 1 &<< chunkShift }

    deinit {
        for index in 0..<chunkCount {
            if let chunk = unsafe chunks[index].load(ordering: .relaxed) {
                unsafe chunk.deinitialize(count: slotsInChunk)
                unsafe chunk.deallocate()
            }
        }
        unsafe chunks.deinitialize(count: chunkCount)
        unsafe chunks.deallocate()
    }

    /// Allocates slots for the pages below `highWaterMark`.
    ///
    /// - Precondition: only the thread that records checksums may call this function.
    func grow(to highWaterMark: UInt64) {
        guard highWaterMark > 0 else { return }
        let last = min(chunkCount - 1, Int((highWaterMark - 1) >> UInt64(chunkShift)))
        var index = last
        while index >= 0, unsafe chunks[index].load(ordering: .relaxed) == nil {
            let chunk = Chunk.allocate(capacity: slotsInChunk)
            for slot in 0..<slotsInChunk { unsafe (chunk + slot).initialize(to: Atomic(0)) }
            unsafe chunks[index].store(chunk, ordering: .releasing)
            index -= 1
        }
    }

    @inline(__always)
    private func withSlot<Result>(_ page: UInt64, _ body: (borrowing Slot) -> Result) -> Result? {
        let index = Int(truncatingIfNeeded: page &>> UInt64(chunkShift))
        guard index < chunkCount, let chunk = unsafe chunks[index].load(ordering: .acquiring) else { return nil }
        return unsafe body(chunk[Int(truncatingIfNeeded: page) & (slotsInChunk &- 1)])
    }

    /// Returns true if the page has been verified since it was last written.
    @inline(__always)
    func isVerified(_ page: UInt64) -> Bool {
        withSlot(page) { $0.load(ordering: .relaxed) & Self.isVerified != 0 } ?? false
    }

    func markVerified(_ page: UInt64) {
        _ = withSlot(page) { $0.bitwiseOr(Self.isVerified, ordering: .relaxed) }
    }

    func markUnverified(_ page: UInt64) {
        _ = withSlot(page) { $0.bitwiseAnd(~Self.isVerified, ordering: .relaxed) }
    }

    /// Records a page that is about to be written and marks it as not verified.
    ///
    /// - Parameters:
    ///   - checksum: nil if checksums are disabled.
    ///   - birth: the transaction that writes the page, counted from the opening of the file, which is 0.
    func record(_ page: UInt64, checksum: UInt32?, birth: UInt64) {
        // A birth that does not fit the slot is recorded as 0. The page is then retained for readers longer than
        // necessary.
        let birth = birth <= Self.maxBirth ? birth : 0
        let known = checksum.map { Self.hasChecksum | UInt64($0) } ?? 0
        _ = withSlot(page) { $0.store(birth << Self.birthShift | known, ordering: .relaxed) }
    }

    /// Records continuation pages. This removes the checksums of nodes that previously began at these pages.
    func recordContinuation(_ pages: Range<UInt64>) {
        for page in pages { record(page, checksum: nil, birth: 0) }
    }

    /// Records the checksum of a page that existed when the file was opened.
    func setChecksum(_ checksum: UInt32, of page: UInt64) {
        record(page, checksum: checksum, birth: 0)
    }

    /// Returns the transaction that wrote the page, counted from the opening of the file; 0 if the page already existed
    /// then.
    func birth(of page: UInt64) -> UInt64 {
        (withSlot(page) { $0.load(ordering: .relaxed) } ?? 0) >> Self.birthShift
    }

    /// Returns the checksum of the node that begins at `page`; nil if it is unknown or `page` is a continuation page.
    func checksum(of page: UInt64) -> UInt32? {
        let slot = withSlot(page) { $0.load(ordering: .relaxed) } ?? 0
        return slot & Self.hasChecksum != 0 ? UInt32(truncatingIfNeeded: slot) : nil
    }
}

/// Provides the pages of the mapped file and verifies each page before its first use.
///
/// The file's owner, its committer and readers on other threads share this object. Every returned page contains its own
/// number, is below the high-water mark, has valid flags, valid bounds and sorted keys, and matches its checksum.
final class PageSource: Sendable {
    let mapping: FileMapping
    let pageSizeByteCount: Int
    let table: PageTable

    /// Maximum depth of the tree, including nested buckets. With two children per branch, a tree of this depth has 2^64
    /// leaves.
    static let maxDepth = 64

    init(mapping: FileMapping, pageSizeByteCount: Int) {
        self.mapping = mapping
        self.pageSizeByteCount = pageSizeByteCount
        table = PageTable(pageCount: mapping.reservedByteCount / pageSizeByteCount)
    }

    /// Returns the node that begins at page `id`, including its continuation pages.
    ///
    /// - Parameter highWaterMark: the high-water mark of the root from which the page was reached. The file is at least
    ///   that long.
    @inline(__always)
    func page(_ id: UInt64, highWaterMark: UInt64) throws(BoltError) -> Page {
        guard id >= PageID.firstData.rawValue, id < highWaterMark else {
            throw .corrupt("page \(id) is not between 2 and the high-water mark \(highWaterMark)")
        }
        let base = unsafe mapping.base + Int(truncatingIfNeeded: id) &* pageSizeByteCount
        if table.isVerified(id) {
            let overflow = unsafe Page(base: base, byteCount: 0).overflow
            if UInt64(overflow) < highWaterMark &- id {
                return unsafe Page(base: base, byteCount: (overflow &+ 1) &* pageSizeByteCount)
            }
        }
        return unsafe try verified(id, base, highWaterMark: highWaterMark)
    }

    /// Returns a page and verifies it again even if it has already been verified.
    func reverifiedPage(_ id: UInt64, highWaterMark: UInt64) throws(BoltError) -> Page {
        if !Canary.damageCopied.isChosen { table.markUnverified(id) }
        return try page(id, highWaterMark: highWaterMark)
    }

    /// Verifies all pages of a small tree again, without the buckets in it.
    func reverifyTree(_ root: UInt64, highWaterMark: UInt64) throws(BoltError) {
        var (remaining, visitedCount) = ([root], UInt64(0))
        while let id = remaining.popLast() {
            visitedCount += 1
            guard visitedCount <= highWaterMark else { throw .corrupt("page \(id) is in use twice") }
            let page = try reverifiedPage(id, highWaterMark: highWaterMark)
            if !page.isLeaf { remaining += (0..<page.count).map(page.child) }
        }
    }

    @inline(never)
    private func verified(
        _ id: UInt64, _ base: UnsafeRawPointer, highWaterMark: UInt64
    ) throws(BoltError) -> Page {
        let header = unsafe Page(base: base, byteCount: Page.headerByteCount)
        guard header.id == id else { throw .corrupt("page \(id) has the id \(header.id) in its header") }
        let overflow = header.overflow
        guard UInt64(overflow) < highWaterMark - id else {
            throw .corrupt("page \(id) extends beyond the high-water mark \(highWaterMark)")
        }
        let page = unsafe Page(base: base, byteCount: (overflow + 1) * pageSizeByteCount)
        if let checksum = table.checksum(of: id), unsafe checksum != PageSource.checksum(page.base, page.byteCount) {
            throw .wrongChecksum(ofPage: id)
        }
        if let problem = page.problem() { throw .corrupt("page \(id): \(problem)") }
        table.markVerified(id)
        return page
    }

    /// Returns the checksum of a node: CRC-32C of all its bytes, including continuation pages. A CRC of 0 is stored as
    /// 1, because 0 means "unknown" in the checksum file.
    static func checksum(_ start: UnsafeRawPointer, _ byteCount: Int) -> UInt32 {
        unsafe checksum(UnsafeRawBufferPointer(start: start, count: byteCount))
    }

    static func checksum(_ bytes: UnsafeRawBufferPointer) -> UInt32 {
        var crc = CRC32C()
        unsafe crc.update(bytes)
        return max(1, crc.value)
    }
}

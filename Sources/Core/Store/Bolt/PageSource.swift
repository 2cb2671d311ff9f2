internal import Environment
internal import Primitives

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

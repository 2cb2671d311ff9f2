internal import Environment
package import Primitives

/// A consistent copy of the file in the state of a pinned view. It is itself a valid bbolt file and can be read in
/// chunks on any thread (bbolt v1.4 `tx.go`, `WriteTo`).
///
/// ```
/// page 0: meta of the view's transaction | page 1: previous transaction's meta | pages 2..<high-water mark
/// ```
/// The pages after the meta pages are copied from the file. Meta page 0 always defines the state of the copy, because
/// meta page 1 has a lower transaction number. Free pages may be overwritten while the copy is read. Their contents
/// have no meaning.
///
/// The receiver of the copy has no checksums and computes them from the received data, so it cannot detect corruption.
/// Every node of the view is therefore verified against its checksum while it is read.
package struct BoltCopy: Sendable {
    private let file: any DiskFile
    private let state: State
    /// Size of the copy in bytes: a multiple of the page size.
    package let byteCount: Int

    /// The state of the view. It is an object so that copying a `BoltCopy` is cheap.
    private final class State: Sendable {
        let metas: Bytes
        let pageSizeByteCount: Int
        /// Checksums of the nodes; nil if checksums are disabled.
        let nodes: CopiedNodes?

        init(metas: Bytes, pageSizeByteCount: Int, nodes: CopiedNodes?) {
            self.metas = metas
            self.pageSizeByteCount = pageSizeByteCount
            self.nodes = nodes
        }
    }

    /// - Parameters:
    ///   - view: must stay pinned while the copy is read.
    ///   - unused: the pages that the view does not use, in any number of sets; nil if checksums are disabled.
    init(_ view: BoltView, file: any DiskFile, unused: [PageRuns]?) {
        self.file = file
        var before = view.root
        before.transaction = max(1, before.transaction) - 1
        state = State(
            metas: view.root.page(id: PageID(0)) + before.page(id: PageID(1)),
            pageSizeByteCount: view.root.pageSizeByteCount,
            nodes: unused.map {
                CopiedNodes(table: view.pages.table, unused: $0, highWaterMark: view.root.highWaterMark)
            })
        byteCount = Int(view.root.highWaterMark) * view.root.pageSizeByteCount
    }

    /// Returns `count` bytes from `offset`, or fewer at the end of the copy. It uses a system call instead of the
    /// mapping, so that an unreadable page causes an error and does not terminate the process.
    ///
    /// A node that is only partly in the range is still read completely. Chunks should therefore be large in comparison
    /// with the largest nodes.
    ///
    /// - Throws: `.corrupt` if a page does not match its checksum.
    package func read(offset: Int, count: Int) throws(BoltError) -> Bytes {
        assertAlways(offset >= 0 && count >= 0, "the range is within the copy")
        let end = min(byteCount, offset.addingReportingOverflow(count).overflow ? .max : offset + count)
        guard offset < end else { return [] }
        let metas = state.metas
        if offset >= metas.count { return try readPages(offset..<end) }
        var bytes = Bytes(metas[offset..<min(end, metas.count)])
        if end > metas.count { bytes += try readPages(metas.count..<end) }
        return bytes
    }

    /// Reads a range after the meta pages.
    private func readPages(_ range: Range<Int>) throws(BoltError) -> Bytes {
        guard let nodes = state.nodes else { return try readFile(range) }
        let pageSizeByteCount = state.pageSizeByteCount
        let first = nodes.start(at: UInt64(range.lowerBound / pageSizeByteCount))
        let end = nodes.end(at: UInt64((range.upperBound - 1) / pageSizeByteCount))
        let start = Int(first) * pageSizeByteCount
        let bytes = try readFile(start..<Int(end) * pageSizeByteCount)
        try nodes.verify(bytes, first..<end, pageSizeByteCount: pageSizeByteCount)
        if bytes.count == range.count { return bytes }
        return Bytes(bytes[range.lowerBound - start..<range.upperBound - start])
    }

    private func readFile(_ range: Range<Int>) throws(BoltError) -> Bytes {
        let bytes = try onDisk { () throws(DiskError) in try file.read(at: range.lowerBound, count: range.count) }
        guard bytes.count == range.count else {
            throw .corrupt("the file is shorter than its high-water mark")
        }
        return bytes
    }
}

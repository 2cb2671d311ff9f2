internal import Primitives

/// Finds the boundaries of nodes in a copied view and verifies their checksums.
///
/// It reads the file's table of checksums while commits update it. The entries of a pinned view's pages do not change,
/// because a commit records only pages that it allocated from the free pages, and these exclude the pages of the view.
/// The first page of each node has a checksum, recorded when the node was written or when the file was opened.
/// Continuation pages have none; recording them removed older checksums. The table therefore determines the first page
/// and the length of each node without access to the pages.
///
/// Pages that the view does not use may be overwritten at any time, together with their checksums. They are determined
/// when the copy is created, and neither their contents nor their table entries are read.
struct CopiedNodes: Sendable {
    let table: PageTable
    /// The pages that the view does not use.
    let unused: [PageRuns]
    let highWaterMark: UInt64

    /// Returns the first page of the node that contains a page; the page itself if the view does not use it.
    func start(at page: UInt64) -> UInt64 {
        if endOfUnused(page) != nil { return page }
        var start = page
        while start > PageID.firstData.rawValue, table.checksum(of: start) == nil, endOfUnused(start - 1) == nil {
            start -= 1
        }
        return start
    }

    /// Returns the page after the node that contains a page; the next page if the view does not use it.
    func end(at page: UInt64) -> UInt64 {
        if endOfUnused(page) != nil { return page + 1 }
        var end = page + 1
        while end < highWaterMark, table.checksum(of: end) == nil, endOfUnused(end) == nil { end += 1 }
        return end
    }

    /// Verifies the checksums of all nodes in a range of pages. The range must contain complete nodes.
    func verify(_ bytes: Bytes, _ pages: Range<UInt64>, pageSizeByteCount: Int) throws(BoltError) {
        var page = pages.lowerBound
        while page < pages.upperBound {
            if let end = endOfUnused(page) {
                page = end
                continue
            }
            let end = end(at: page)
            let offset = Int(page - pages.lowerBound) * pageSizeByteCount
            let count = Int(end - page) * pageSizeByteCount
            let checksum = unsafe bytes.withUnsafeBytes { all in
                let node = unsafe UnsafeRawBufferPointer(rebasing: all[offset..<offset + count])
                return unsafe PageSource.checksum(node)
            }
            guard table.checksum(of: page) == checksum else { throw .wrongChecksum(ofPage: page) }
            page = end
        }
    }

    /// Returns the page after the run of unused pages that contains a page; nil if the view uses the page.
    private func endOfUnused(_ page: UInt64) -> UInt64? {
        for set in unused {
            if let run = set.run(with: page) { return run.end }
        }
        return nil
    }
}

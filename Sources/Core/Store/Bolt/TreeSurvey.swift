internal import Environment
internal import Primitives

/// Visits all pages of a damaged file. A page that cannot be read is reported and skipped, together with the pages
/// below it.
struct TreeSurvey {
    private let pages: PageSource
    private let highWaterMark: UInt64
    private let file: any DiskFile
    private var reached: TreeWalk
    /// Number of visited pages that may still be in the process's memory.
    private var loadedPageCount = 0
    private(set) var problems: [BoltProblem] = []

    /// Maximum number of reported problems.
    static let maxProblemCount = 1000
    /// Number of pages after which the mapped pages are released from the process's memory.
    private static let maxLoadedPageCount = 1 << 14

    typealias Visitor = (_ bucket: Bytes, _ key: RawSpan, _ value: RawSpan) -> Void

    /// The keys that a page may contain. The pointers refer to the mapped file.
    @safe
    private struct Bounds {
        var least: UnsafeRawBufferPointer?
        var end: UnsafeRawBufferPointer?
    }

    init(pages: PageSource, highWaterMark: UInt64, file: any DiskFile) {
        self.pages = pages
        self.highWaterMark = highWaterMark
        self.file = file
        reached = TreeWalk(pages: pages, highWaterMark: highWaterMark, recordsChecksums: false)
    }

    /// Visits the list of buckets and all buckets in it.
    mutating func visitRoot(_ root: UInt64, _ visit: Visitor) {
        visitPage(root, bucket: nil, Bounds(), depth: 0, visit)
    }

    private mutating func visitPage(
        _ id: UInt64, bucket: Bytes?, _ bounds: Bounds, depth: Int, _ visit: Visitor
    ) {
        guard let page = readablePage(id, bucket, bounds, depth: depth) else { return }
        loadedPageCount += page.overflow + 1
        if loadedPageCount > Self.maxLoadedPageCount {
            file.releaseMappedPages()
            loadedPageCount = 0
        }
        if page.isLeaf { return visitLeaf(page, bucket: bucket, depth: depth, visit) }
        for index in 0..<page.count {
            let end = unsafe index + 1 < page.count ? page.branchKey(index + 1) : bounds.end
            unsafe visitPage(
                page.child(index), bucket: bucket, Bounds(least: page.branchKey(index), end: end), depth: depth + 1,
                visit)
        }
    }

    private mutating func visitLeaf(_ leaf: Page, bucket: Bytes?, depth: Int, _ visit: Visitor) {
        for index in 0..<leaf.count {
            let key = unsafe leaf.leafKey(index)
            let value = unsafe leaf.value(index)
            guard leaf.isBucket(index) else {
                if let bucket { unsafe visit(bucket, key.bytes, value.bytes) }
                continue
            }
            // etcd has no nested buckets.
            guard bucket == nil, let start = value.baseAddress else { continue }
            let header = unsafe BucketHeader(start, byteCount: value.count)
            let name = unsafe Bytes(key)
            if let inline = header.inlineLeaf {
                visitLeaf(inline, bucket: name, depth: depth + 1, visit)
            } else {
                visitPage(header.rootPage, bucket: name, Bounds(), depth: depth + 1, visit)
            }
        }
    }

    /// Returns a page after verifying it. Reports its problem otherwise.
    private mutating func readablePage(_ id: UInt64, _ bucket: Bytes?, _ bounds: Bounds, depth: Int) -> Page? {
        var problem = BoltProblem("")
        problem.page = id
        problem.bucket = bucket
        unsafe problem.firstKey = bounds.least.map { unsafe Bytes($0) }
        unsafe problem.endKey = bounds.end.map { unsafe Bytes($0) }
        do throws(BoltError) {
            guard depth < PageSource.maxDepth else { throw .corrupt("the tree is deeper than \(depth) pages") }
            let page = try verifiedPage(id, problem)
            if let text = unsafe page.problem(within: bounds.least, bounds.end) {
                throw .corrupt("page \(id): \(text)")
            }
            try reached.mark(PageRun(first: id, count: page.overflow + 1))
            return page
        } catch {
            problem.text = error.problem
            report(problem)
            return nil
        }
    }

    /// Returns a page. If only its checksum is wrong, the problem is reported, and the checksum is ignored from now on.
    private mutating func verifiedPage(_ id: UInt64, _ problem: BoltProblem) throws(BoltError) -> Page {
        do throws(BoltError) {
            return try pages.reverifiedPage(id, highWaterMark: highWaterMark)
        } catch {
            guard error == .wrongChecksum(ofPage: id) else { throw error }
            pages.table.record(id, checksum: nil, birth: 0)
            guard let page = try? pages.reverifiedPage(id, highWaterMark: highWaterMark) else { throw error }
            var problem = problem
            problem.text = error.problem
            problem.isReadable = true
            report(problem)
            return page
        }
    }

    private mutating func report(_ problem: BoltProblem) {
        if problems.count < Self.maxProblemCount { problems.append(problem) }
    }
}

/// Visits all pages reachable from a root of the file. Verifies that each page is referenced once and that its keys are
/// within the bounds in its parent. The unvisited pages are the free pages.
struct TreeWalk {
    private let pages: PageSource
    private let highWaterMark: UInt64
    /// True to compute missing checksums and to remove the checksums of continuation pages.
    private let recordsChecksums: Bool
    /// True if a checksum was missing and has been computed.
    private(set) var hasRecordedChecksums = false
    /// One bit for each page below the high-water mark, set if the page has been reached.
    private var reached: [UInt64]

    init(pages: PageSource, highWaterMark: UInt64, recordsChecksums: Bool) {
        self.pages = pages
        self.highWaterMark = highWaterMark
        self.recordsChecksums = recordsChecksums
        reached = [UInt64](repeating: 0, count: Int(highWaterMark / 64) + 1)
    }

    /// Visits the pages below the root of the file, including its buckets.
    mutating func walk(_ root: PageID) throws(BoltError) {
        unsafe try walk(root.rawValue, from: nil, to: nil, depth: 0)
    }

    /// Marks pages as used that are not part of a tree.
    ///
    /// - Throws: `.corrupt` if a page is already marked.
    mutating func mark(_ run: PageRun) throws(BoltError) {
        for page in run.first..<run.end {
            let (word, bit) = (Int(page / 64), UInt64(1) << (page % 64))
            guard reached[word] & bit == 0 else { throw .corrupt("page \(page) is in use twice") }
            reached[word] |= bit
        }
    }

    func isReached(_ page: UInt64) -> Bool { reached[Int(page / 64)] & (1 << (page % 64)) != 0 }

    /// The pages that have not been reached.
    var unreached: PageRuns {
        var runs: [PageRun] = []
        var page = PageID.firstData.rawValue
        while page < highWaterMark {
            if page % 64 == 0 && reached[Int(page / 64)] == .max {
                page += 64
                continue
            }
            if !isReached(page) {
                if let last = runs.indices.last, runs[last].end == page {
                    runs[last].count += 1
                } else {
                    runs.append(PageRun(first: page, count: 1))
                }
            }
            page += 1
        }
        return PageRuns(sorted: runs)
    }

    private mutating func walk(
        _ id: UInt64, from least: UnsafeRawBufferPointer?, to bound: UnsafeRawBufferPointer?, depth: Int
    ) throws(BoltError) {
        guard depth < PageSource.maxDepth else { throw .corrupt("the tree is deeper than \(depth) pages") }
        let page = try pages.reverifiedPage(id, highWaterMark: highWaterMark)
        try mark(PageRun(first: id, count: page.overflow + 1))
        if let problem = unsafe page.problem(within: least, bound) { throw .corrupt("page \(id): \(problem)") }
        if recordsChecksums {
            if pages.table.checksum(of: id) == nil {
                pages.table.setChecksum(unsafe PageSource.checksum(page.base, page.byteCount), of: id)
                pages.table.markVerified(id)
                hasRecordedChecksums = true
            }
            pages.table.recordContinuation(id + 1..<id + 1 + UInt64(page.overflow))
        }
        let count = page.count
        if page.isLeaf {
            for index in 0..<count where page.isBucket(index) {
                let value = unsafe page.value(index)
                guard let start = value.baseAddress else { continue }
                let header = unsafe BucketHeader(start, byteCount: value.count)
                if header.inlineLeaf == nil { unsafe try walk(header.rootPage, from: nil, to: nil, depth: depth + 1) }
            }
            return
        }
        for index in 0..<count {
            let next = unsafe index + 1 < count ? page.branchKey(index + 1) : bound
            unsafe try walk(page.child(index), from: page.branchKey(index), to: next, depth: depth + 1)
        }
    }
}

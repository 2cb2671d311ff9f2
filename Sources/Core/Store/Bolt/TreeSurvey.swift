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

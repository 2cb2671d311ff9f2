internal import Primitives

/// Allocates pages for one transaction: first the free pages in ascending order, then new pages at the high-water mark.
struct PageAllocator: Sendable {
    private var free: [PageRun]
    /// Index of the first run that may contain free pages. All earlier runs are empty.
    private var start = 0
    private(set) var highWaterMark: UInt64
    /// No run has this many pages. Runs never grow, so an unsuccessful search need not be repeated.
    private var tooLong = Int.max

    init(free: PageRuns, highWaterMark: UInt64) {
        self.free = free.runs
        self.highWaterMark = highWaterMark
    }

    /// Allocates `count` consecutive pages.
    ///
    /// - Returns: the first page.
    mutating func allocate(_ count: Int) -> UInt64 {
        while start < free.count && free[start].count == 0 { start += 1 }
        var index = start
        if count >= tooLong { index = free.count }
        while index < free.count && free[index].count < count { index += 1 }
        guard index < free.count else {
            tooLong = min(tooLong, count)
            defer { highWaterMark += UInt64(count) }
            return highWaterMark
        }
        defer {
            free[index].first += UInt64(count)
            free[index].count -= count
        }
        return free[index].first
    }

    /// Allocates `count` consecutive pages below `limit`.
    ///
    /// - Returns: the first page, or nil if there is not enough consecutive space below `limit`.
    mutating func allocate(_ count: Int, below limit: UInt64) -> UInt64? {
        while start < free.count && free[start].count == 0 { start += 1 }
        var index = start
        while index < free.count && free[index].count < count && free[index].first < limit { index += 1 }
        if index < free.count, free[index].count >= count {
            guard free[index].first + UInt64(count) <= limit else { return nil }
        } else if highWaterMark + UInt64(count) > limit {
            return nil
        }
        return allocate(count)
    }

    /// Lowers the high-water mark to the end of the last page that is not free.
    mutating func dropFreeEnd() {
        while free.count > start, let last = free.last, last.count == 0 || last.end == highWaterMark {
            if last.count > 0 { highWaterMark = last.first }
            free.removeLast()
        }
    }

    /// The pages that are still free.
    var remaining: PageRuns { PageRuns(sorted: free[start...].filter { $0.count > 0 }) }
}

/// A set of pages, stored as sorted runs.
struct PageRuns: Equatable, Sendable {
    /// Invariant: ascending, not empty, and separated from each other by at least one page.
    private(set) var runs: [PageRun] = []
    private(set) var pageCount = 0

    init() {}

    /// - Parameter runs: ascending, not empty, and separated from each other by at least one page.
    init(sorted runs: [PageRun]) {
        self.runs = runs
        pageCount = runs.reduce(0) { $0 + $1.count }
    }

    /// Returns the run that contains a page; nil if the page is not in the set.
    func run(with page: UInt64) -> PageRun? {
        var low = 0
        var high = runs.count
        while low < high {
            let middle = (low + high) / 2
            if runs[middle].end <= page { low = middle + 1 } else { high = middle }
        }
        return low < runs.count && runs[low].first <= page ? runs[low] : nil
    }

    /// Splits the set into the pages inside and outside a range.
    func split(by range: Range<UInt64>) -> (inside: PageRuns, outside: PageRuns) {
        var inside: [PageRun] = []
        var outside: [PageRun] = []
        func add(_ first: UInt64, _ end: UInt64, to list: inout [PageRun]) {
            if first < end { list.append(PageRun(first: first, count: Int(end - first))) }
        }
        for run in runs {
            add(run.first, min(run.end, range.lowerBound), to: &outside)
            add(max(run.first, range.lowerBound), min(run.end, range.upperBound), to: &inside)
            add(max(run.first, range.upperBound), run.end, to: &outside)
        }
        return (PageRuns(sorted: inside), PageRuns(sorted: outside))
    }

    /// Returns the range of `pageCount` pages that contains the most pages of the set; nil if there is none. Only
    /// ranges that begin at the start of a run and end at or below `limit` are considered.
    func richestStretch(pageCount: Int, below limit: UInt64) -> Range<UInt64>? {
        var best: (range: Range<UInt64>, count: Int)?
        var end = 0
        var whole = 0
        for start in runs.indices {
            let range = runs[start].first..<runs[start].first + UInt64(pageCount)
            guard range.upperBound <= limit else { break }
            while end < runs.count && runs[end].end <= range.upperBound {
                whole += runs[end].count
                end += 1
            }
            var count = whole
            if end < runs.count, runs[end].first < range.upperBound {
                count += Int(range.upperBound - runs[end].first)
            }
            if count > best?.count ?? 0 { best = (range, count) }
            if end > start { whole -= runs[start].count } else { end = start + 1 }
        }
        return best?.range
    }

    /// Inserts pages in any order.
    ///
    /// - Precondition: none of the pages is in the set.
    mutating func insert(_ added: [PageRun]) {
        if added.isEmpty { return }
        let sorted = added.sorted { $0.first < $1.first }
        var merged: [PageRun] = []
        merged.reserveCapacity(runs.count + sorted.count)
        var (mine, theirs) = (0, 0)
        while mine < runs.count || theirs < sorted.count {
            let isOwnNext = theirs == sorted.count || (mine < runs.count && runs[mine].first < sorted[theirs].first)
            let run = isOwnNext ? runs[mine] : sorted[theirs]
            if isOwnNext { mine += 1 } else { theirs += 1 }
            if let last = merged.indices.last, merged[last].end >= run.first {
                assertAlways(merged[last].end == run.first, "a page is freed only once")
                merged[last].count += run.count
            } else {
                merged.append(run)
            }
        }
        runs = merged
        pageCount += sorted.reduce(0) { $0 + $1.count }
    }
}

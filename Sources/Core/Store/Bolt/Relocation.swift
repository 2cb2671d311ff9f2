internal import Primitives

/// The part of a defragmentation that one transaction executes: a section of one pass over the trees.
struct RelocationSlice: Sendable {
    /// The purpose of a pass over the trees. Each pass visits the trees in key order, so that a slice changes few
    /// branches.
    enum Work: Equatable, Sendable {
        /// Moves no pages. Free pages at the end of the file are removed.
        case settle
        /// Merges adjacent leaves with a low fill into fewer full leaves.
        case pack
        /// Moves nodes of several pages below the cut. This pass runs before `move`, because single pages would
        /// fragment the free space for large nodes.
        case moveLarge
        /// Moves all nodes above the cut below it.
        case move
        /// Moves all nodes out of a range of pages, to create consecutive free space for a large node. If the range is
        /// nil, the first slice selects a range of `pageCount` pages.
        case evacuate(Range<UInt64>?, pageCount: Int)
    }

    var work: Work
    /// The position at which the pass continues: a bucket and a key in it.
    var bucket: Bytes = []
    var key: Bytes = []
    /// True if the file may be truncated after the last page in use.
    var truncates = false
    /// The high-water mark at the start of the defragmentation. The pages below it occupy disk space already, whereas
    /// the rest of the file is sparse.
    var initialPageCount: UInt64 = 0

    /// Maximum number of pages that a slice moves, except for one larger node: about 2 MiB, or a few milliseconds of
    /// disk time.
    static let pageBudget = 512
    /// Number of pages that a slice may pack even if too few are free. The next slice then has their space.
    static let minPageBudget = 16
    /// Number of free pages that a slice leaves for the branches above its last leaf.
    static let branchPageCount = 8
    /// Maximum number of pages that a slice visits: less than 10 ms of CPU time.
    static let visitBudget = 8192
}

/// The result of a slice.
struct RelocationResult: Equatable, Sendable {
    /// The position at which the pass continues; nil if the pass is complete.
    var next: Position?
    var visitedPageCount = 0
    var movedPageCount = 0
    /// Number of pages above the cut that could not move because there was not enough consecutive free space below it,
    /// and the page count of the largest such node.
    var blockedPageCount = 0
    var largestBlockedPageCount = 0
    /// The range of pages that is being evacuated.
    var window: Range<UInt64>?
    /// True if the slice had too few free pages, and may have enlarged the file.
    var lackedFreePages = false

    struct Position: Equatable, Sendable {
        var bucket: Bytes
        var key: Bytes
    }
}

/// The state of a slice during its transaction.
struct Relocation {
    let work: RelocationSlice.Work
    /// The first page of the area that the defragmentation clears at the end of the file.
    let cut: UInt64
    /// Number of pages at the start of the file that occupy disk space.
    let writtenPageCount: UInt64
    private(set) var result = RelocationResult()
    private var pagesLeft: Int
    private var visitsLeft: Int
    /// The bucket that is being processed.
    var bucket: Bytes = []

    init(_ slice: RelocationSlice, cut: UInt64, highWaterMark: UInt64, freePageCount: Int, window: Range<UInt64>?) {
        work = slice.work
        self.cut = cut
        writtenPageCount = max(highWaterMark, slice.initialPageCount)
        // The disk may be full, and the file close to its quota.
        let room = freePageCount + Int(writtenPageCount - highWaterMark) - RelocationSlice.branchPageCount
        pagesLeft = min(max(room, RelocationSlice.minPageBudget), RelocationSlice.pageBudget)
        visitsLeft = RelocationSlice.visitBudget
        result.window = window
        result.lackedFreePages = room < pagesLeft
    }

    var packs: Bool { work == .pack }

    /// True if no work remains in this transaction.
    var isSpent: Bool {
        if result.next != nil || pagesLeft <= 0 || visitsLeft <= 0 { return true }
        if case .settle = work { return true }
        return false
    }

    /// Returns true if `pageCount` reaches the number of pages that this slice may still move.
    func isEnough(_ pageCount: Int) -> Bool { pageCount >= pagesLeft }

    /// Returns true if a node must move.
    func wants(_ page: UInt64, pageCount: Int) -> Bool {
        switch work {
        case .settle, .pack: false
        case .moveLarge: page >= cut && pageCount > 1
        case .move: page >= cut
        case .evacuate: result.window?.contains(page) ?? false
        }
    }

    /// Returns true if a leaf can be skipped without reading it.
    func maySkip(_ page: UInt64) -> Bool {
        switch work {
        case .settle, .pack: false
        case .moveLarge, .move: page < cut
        case .evacuate: !(result.window?.contains(page) ?? false)
        }
    }

    mutating func visited() {
        result.visitedPageCount += 1
        visitsLeft -= 1
    }

    mutating func moved(_ pageCount: Int) {
        result.movedPageCount += pageCount
        pagesLeft -= pageCount
    }

    mutating func blocked(_ pageCount: Int) {
        result.blockedPageCount += pageCount
        result.largestBlockedPageCount = max(result.largestBlockedPageCount, pageCount)
    }

    /// Ends the slice. The next slice continues at this key.
    mutating func stop(at key: Bytes) {
        if result.next == nil { result.next = RelocationResult.Position(bucket: bucket, key: key) }
    }
}

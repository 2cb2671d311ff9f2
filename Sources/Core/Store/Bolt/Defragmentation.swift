internal import Primitives

/// A defragmentation in progress. It selects the slice for the next transaction.
///
/// The file is modified in place, not replaced by a copy. Passes over the trees pack leaves with a low fill and move
/// the pages after the cut to free pages before it. The cut is the size that the file would have without free pages.
/// The file is truncated when no state that can still be read uses the pages after the cut.
/// ```
/// pack -> move large nodes -> move the rest -> settle -+-> truncate, done
///            ^                                         |
///            +--- evacuate a range for large nodes <---+   while large nodes are blocked and progress is made
/// ```
struct Defragmentation {
    private enum Stage {
        case packing, awaitingReaders, movingLarge, moving, settling, evacuating, emptying, ending
    }

    private(set) var next: RelocationSlice
    private(set) var isDone = false
    private var stage = Stage.packing
    private var transactionsLeft = 0
    /// Totals of the move passes since the last evaluation, in pages.
    private var moved = 0
    private var blocked = 0
    private var largestBlocked = 0
    /// Number of consecutive evaluations without a lower high-water mark.
    private var vainCount = 0
    private var lowestHighWaterMark: UInt64
    private let start: (highWaterMark: UInt64, inUsePageCount: Int)
    private var packedPageCount = 0
    /// Number of consecutive slices that lacked free pages while readers held some.
    private var starvedCount = 0
    /// Number of transactions for which packing may still wait for readers: a few seconds in total.
    private var waitsLeft = 500
    private var percent = 0
    /// Total number of moved pages.
    private(set) var movedPageCount = 0

    /// Number of evaluations without progress after which the defragmentation ends.
    private static let maxVainCount = 6
    /// Number of starved slices after which packing waits. Readers keep the old leaves, so it would enlarge the file.
    private static let maxStarvedCount = 4
    /// Number of transactions until the pages freed by the last slice of a pass are reusable and removed from the end
    /// of the file.
    private static let settleCount = 2
    /// Number of transactions until both meta pages contain the new end of the file and the file has been truncated.
    private static let endCount = 3
    /// Minimum length of an evacuated range in pages, unless the file is small.
    private static let leastWindow = 1024

    init(root: BoltMeta, inUsePageCount: Int) {
        next = RelocationSlice(work: .pack, initialPageCount: root.highWaterMark)
        start = (root.highWaterMark, inUsePageCount)
        lowestHighWaterMark = root.highWaterMark
    }

    /// Completed percentage. It may stay unchanged for a while, but never decreases.
    var progressPercent: Int { isDone ? 100 : percent }

    /// Processes the result of a transaction that executed the next slice.
    ///
    /// - Parameters:
    ///   - root: the new state.
    ///   - inUsePageCount: number of pages that the new state uses.
    ///   - heldPageCount: number of pages that only readers of older states need.
    mutating func record(_ result: RelocationResult, root: BoltMeta, inUsePageCount: Int, heldPageCount: Int) {
        movedPageCount += result.movedPageCount
        moved += result.movedPageCount
        blocked += result.blockedPageCount
        largestBlocked = max(largestBlocked, result.largestBlockedPageCount)
        if stage == .packing { packedPageCount += result.visitedPageCount }
        advanceProgress(root, inUsePageCount)
        starvedCount = result.lackedFreePages && heldPageCount > 0 ? starvedCount + 1 : 0
        if let position = result.next {
            next.bucket = position.bucket
            next.key = position.key
            if case .evacuate(_, let pageCount) = next.work {
                next.work = .evacuate(result.window, pageCount: pageCount)
            } else if stage == .packing, starvedCount >= Self.maxStarvedCount {
                stage = .awaitingReaders
                next.work = .settle
            }
            return
        }
        transactionsLeft -= 1
        switch stage {
        case .packing, .emptying: enter(.movingLarge, .moveLarge)
        case .awaitingReaders: awaitReaders()
        case .movingLarge: enter(.moving, .move)
        case .moving: enter(.settling, .settle, transactions: Self.settleCount)
        case .settling:
            if transactionsLeft <= 0 { evaluate(root, inUsePageCount, heldPageCount) }
        case .evacuating:
            if result.window == nil { end() } else { enter(.emptying, .settle) }
        case .ending: isDone = transactionsLeft <= 0
        }
    }

    /// Continues the packing at its position once there are free pages, or skips the rest of it.
    private mutating func awaitReaders() {
        waitsLeft -= 1
        if starvedCount == 0 {
            stage = .packing
            next.work = .pack
        } else if waitsLeft <= 0 {
            enter(.movingLarge, .moveLarge)
        }
    }

    private mutating func enter(_ stage: Stage, _ work: RelocationSlice.Work, transactions: Int = 1) {
        self.stage = stage
        transactionsLeft = transactions
        next = RelocationSlice(work: work, initialPageCount: start.highWaterMark)
    }

    private mutating func end() {
        enter(.ending, .settle, transactions: Self.endCount)
        next.truncates = true
    }

    /// Decides whether another round of moves, or evacuating a range for large nodes, can make the file smaller.
    private mutating func evaluate(_ root: BoltMeta, _ inUsePageCount: Int, _ heldPageCount: Int) {
        let (moved, blocked, largest) = (self.moved, self.blocked, largestBlocked)
        (self.moved, self.blocked, largestBlocked) = (0, 0, 0)
        if root.highWaterMark < lowestHighWaterMark { vainCount = 0 } else { vainCount += 1 }
        lowestHighWaterMark = min(lowestHighWaterMark, root.highWaterMark)
        // Pages retained for readers cannot be removed now. Their number is bounded by the pinned states.
        let excess = Int(root.highWaterMark) - inUsePageCount - heldPageCount
        if excess <= inUsePageCount / 20 || vainCount >= Self.maxVainCount {
            end()
        } else if blocked > 0 && heldPageCount == 0 {
            reached(.boltPageRangeCleared)
            enter(.evacuating, .evacuate(nil, pageCount: max(largest, min(Self.leastWindow, inUsePageCount / 8))))
        } else if moved > 0 {
            enter(.movingLarge, .moveLarge)
        } else {
            end()
        }
    }

    /// Packing visits every page and counts as half of the work. The other half is the reduction of the high-water
    /// mark.
    private mutating func advanceProgress(_ root: BoltMeta, _ inUsePageCount: Int) {
        var now = min(50, 50 * packedPageCount / max(1, start.inUsePageCount))
        if stage != .packing, stage != .awaitingReaders {
            let whole = Int(start.highWaterMark) - min(Int(start.highWaterMark), inUsePageCount)
            let left = max(0, Int(root.highWaterMark) - inUsePageCount)
            now = 50 + 45 * max(0, whole - left) / max(1, whole)
        }
        if stage == .ending { now = 97 }
        percent = max(percent, min(now, 99))
    }
}

/// The progress of a defragmentation.
package struct DefragmentationProgress: Equatable, Sendable {
    /// Completed percentage. It never decreases.
    package var percent: Int
    /// Total size of the moved pages in bytes.
    package var movedByteCount: Int
}

internal import Primitives

/// Visits the leaves of one tree in key order, within a key range.
///
/// The keys of every page are checked against the bounds in its parent. This detects misplaced pages and ensures that
/// no leaf is visited twice, even in a corrupt file.
struct Scanner {
    private let pages: PageSource
    private let highWaterMark: UInt64
    /// True to visit only buckets, false to visit only records.
    private let findsBuckets: Bool
    private let lower: Bytes
    private let upper: Bytes?

    init(
        pages: PageSource, highWaterMark: UInt64, findsBuckets: Bool, lower: Bytes = [], upper: Bytes? = nil
    ) {
        self.pages = pages
        self.highWaterMark = highWaterMark
        self.findsBuckets = findsBuckets
        self.lower = lower
        self.upper = upper
    }

    /// Scans the tree below `root`.
    ///
    /// - Returns: false if the visitor returned false or the upper bound was reached.
    mutating func scan(_ root: TreeRoot, _ visit: (RawSpan, RawSpan) -> Bool) throws(BoltError) -> Bool {
        switch root {
        case .inline(let leaf):
            return scan(leaf: leaf, visit)
        case .page(let id):
            let page = try pages.page(id, highWaterMark: highWaterMark)
            return unsafe try scan(page, id: id, from: nil, to: nil, depth: 0, visit)
        }
    }

    /// - Parameters:
    ///   - least: lower bound of the page's keys (inclusive).
    ///   - bound: upper bound of the page's keys (exclusive); nil if there is none.
    private func scan(
        _ page: Page, id: UInt64, from least: UnsafeRawBufferPointer?, to bound: UnsafeRawBufferPointer?, depth: Int,
        _ visit: (RawSpan, RawSpan) -> Bool
    ) throws(BoltError) -> Bool {
        if let problem = unsafe page.problem(within: least, bound) { throw .corrupt("page \(id): \(problem)") }
        if page.isLeaf { return scan(leaf: page, visit) }
        guard depth < PageSource.maxDepth else { throw .corrupt("the tree is deeper than \(depth) pages") }
        let count = page.count
        var index = unsafe lower.withUnsafeBytes { unsafe page.branchIndex(of: $0) }
        while index < count {
            let key = unsafe page.branchKey(index)
            if index > 0, let upper, unsafe upper.withUnsafeBytes({ unsafe compareBytes(key, $0) >= 0 }) {
                return false
            }
            let next = unsafe index + 1 < count ? page.branchKey(index + 1) : bound
            let child = page.child(index)
            let goesOn = unsafe try scan(
                pages.page(child, highWaterMark: highWaterMark), id: child, from: key, to: next, depth: depth + 1, visit
            )
            if !goesOn { return false }
            index += 1
        }
        return true
    }

    private func scan(leaf: Page, _ visit: (RawSpan, RawSpan) -> Bool) -> Bool {
        var index = lower.isEmpty ? 0 : unsafe lower.withUnsafeBytes { unsafe leaf.leafIndex(atOrAfter: $0) }
        let count = leaf.count
        let end = unsafe upper?.withUnsafeBytes { unsafe leaf.leafIndex(atOrAfter: $0, from: index) } ?? count
        while index < end {
            if leaf.isBucket(index) == findsBuckets {
                let key = unsafe leaf.leafKey(index)
                let value = unsafe leaf.value(index)
                if unsafe !visit(key.bytes, value.bytes) { return false }
            }
            index += 1
        }
        // If the leaf contains a key at or above the upper bound, the scan is complete.
        return end == count
    }
}

extension Page {
    /// Checks the keys of the page against the bounds from its parent. Returns a description of the problem, or nil if
    /// the keys are valid.
    func problem(within least: UnsafeRawBufferPointer?, _ bound: UnsafeRawBufferPointer?) -> String? {
        guard count > 0 else { return nil }
        if let least = unsafe least, unsafe compareBytes(key(0), least) < 0 {
            return "its first key sorts before the branch's key for it"
        }
        if let bound = unsafe bound, unsafe compareBytes(key(count - 1), bound) >= 0 {
            return "its last key does not sort before the branch's next key"
        }
        return nil
    }
}

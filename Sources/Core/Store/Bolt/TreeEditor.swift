internal import Primitives

/// Merges a sorted list of changes into one tree with copy-on-write. Pages without changed keys are neither read nor
/// copied.
///
/// `apply` descends to the changed leaves and converts the visited pages to nodes. On the way back it removes empty
/// nodes and merges nodes smaller than a quarter of a page with a neighbor, as bbolt does (`node.go`, `rebalance`).
/// `spill` then splits the nodes into pages and writes them, starting with the leaves.
///
/// Every page is verified again when it is read here. A page can be damaged after its first use, and the copy of its
/// contents would receive a valid checksum.
struct TreeEditor {
    let pages: PageSource
    /// The high-water mark of the state that is changed.
    let highWaterMark: UInt64
    let changes: [BoltChange]
    /// True if the changed records are buckets, that is, if the tree is the root of the file.
    let changesBuckets: Bool
    let fillPercent: Int
    var nodes: [Node] = []

    /// The result of editing a tree.
    enum Result {
        /// The index of the new root node.
        case node(Int)
        /// The tree has shrunk to this unchanged page.
        case page(UInt64)
        /// The contents of the root are unchanged, but it has moved to this page.
        case moved(UInt64)
    }

    /// Applies all changes to a tree; nil is an empty tree.
    mutating func edit(_ root: TreeRoot?, _ writer: inout PageWriter) throws(BoltError) -> Result {
        switch root {
        case nil:
            nodes.append(Node(isLeaf: true, items: try merged(nil, 0..<changes.count, &writer).items))
        case .inline(let leaf):
            nodes.append(try merged(leaf, 0..<changes.count, &writer))
        case .page(let id):
            _ = try apply(0..<changes.count, to: id, depth: 0, &writer)
        }
        return narrowed(nodes.count - 1)
    }

    /// Returns the root without superfluous branches: branches with only one child are removed.
    private mutating func narrowed(_ root: Int) -> Result {
        var root = root
        while !nodes[root].isLeaf {
            guard let only = nodes[root].items.first else {
                nodes[root].isLeaf = true
                break
            }
            guard nodes[root].items.count == 1 else { break }
            if only.node < 0 { return .page(only.child) }
            root = only.node
        }
        return .node(root)
    }

    // MARK: Down

    /// Applies a range of the changes to the subtree below a page.
    ///
    /// - Returns: the index of the node that replaces the page.
    private mutating func apply(
        _ range: Range<Int>, to id: UInt64, depth: Int, _ writer: inout PageWriter
    ) throws(BoltError) -> Int {
        guard depth < PageSource.maxDepth else { throw .corrupt("the tree is deeper than \(depth) pages") }
        let page = try pages.reverifiedPage(id, highWaterMark: highWaterMark)
        writer.freed.append(PageRun(first: id, count: page.overflow + 1))
        var node: Node
        if page.isLeaf {
            node = try merged(page, range, &writer)
        } else {
            node = try descended(page, range, depth: depth, &writer)
            try mergeThinChildren(of: &node, &writer)
        }
        nodes.append(node)
        return nodes.count - 1
    }

    /// Applies a range of the changes to the children of a branch page. Returns the branch with the changed children as
    /// nodes.
    private mutating func descended(
        _ page: Page, _ range: Range<Int>, depth: Int, _ writer: inout PageWriter
    ) throws(BoltError) -> Node {
        let count = page.count
        var items: [NodeItem] = []
        items.reserveCapacity(count)
        var change = range.lowerBound
        while change < range.upperBound {
            let child = unsafe changes[change].key.withUnsafeBytes {
                unsafe page.branchIndex(of: $0, from: items.count)
            }
            while items.count < child { items.append(NodeItem(page, items.count)) }
            let end =
                child + 1 < count
                ? unsafe firstChange(in: change..<range.upperBound, atOrAfter: page.branchKey(child + 1))
                : range.upperBound
            var item = NodeItem(page, child)
            item.node = try apply(change..<end, to: item.child, depth: depth + 1, &writer)
            items.append(item)
            change = end
        }
        while items.count < count { items.append(NodeItem(page, items.count)) }
        return Node(isLeaf: false, items: items)
    }

    private func firstChange(in range: Range<Int>, atOrAfter key: UnsafeRawBufferPointer) -> Int {
        var low = range.lowerBound
        var high = range.upperBound
        while low < high {
            let middle = (low + high) / 2
            let order = unsafe changes[middle].key.withUnsafeBytes { unsafe compareBytes($0, key) }
            if order < 0 { low = middle + 1 } else { high = middle }
        }
        return low
    }

    /// Returns a leaf's records merged with a range of the changes.
    private func merged(
        _ leaf: Page?, _ range: Range<Int>, _ writer: inout PageWriter
    ) throws(BoltError) -> Node {
        let count = leaf?.count ?? 0
        var node = Node(isLeaf: true, items: [])
        node.items.reserveCapacity(count + range.count)
        var index = 0
        for change in range {
            if let leaf, index < count {
                let (position, isPresent) = unsafe changes[change].key.withUnsafeBytes { key in
                    let position = unsafe leaf.leafIndex(atOrAfter: key, from: index)
                    return (position, unsafe position < count && compareBytes(leaf.leafKey(position), key) == 0)
                }
                while index < position {
                    node.items.append(NodeItem(leaf, index))
                    index += 1
                }
                if isPresent {
                    guard leaf.isBucket(position) == changesBuckets else {
                        throw .corrupt(
                            "'\(changes[change].key.text)' is a bucket instead of a record, or the reverse"
                        )
                    }
                    index += 1
                    node.hasShrunk = node.hasShrunk || changes[change].value == nil
                }
            }
            if let value = changes[change].value {
                node.items.append(NodeItem(change, key: changes[change].key, value: value, isBucket: changesBuckets))
            }
        }
        if let leaf {
            while index < count {
                node.items.append(NodeItem(leaf, index))
                index += 1
            }
        }
        return node
    }

    // MARK: Merging

    /// Removes empty children and merges small children with a neighbor.
    mutating func mergeThinChildren(of node: inout Node, _ writer: inout PageWriter) throws(BoltError) {
        let before = node.items.count
        node.items.removeAll { $0.node >= 0 && nodes[$0.node].items.isEmpty }
        var index = 0
        while index < node.items.count {
            let child = node.items[index].node
            if child >= 0, isThin(nodes[child]) {
                if index > 0, try merge(index - 1, of: &node, &writer) {
                    index -= 1
                    continue
                }
                if index + 1 < node.items.count, try merge(index, of: &node, &writer) { continue }
            }
            index += 1
        }
        node.hasShrunk = node.hasShrunk || node.items.count < before
    }

    private func isThin(_ node: Node) -> Bool {
        node.hasOnlyChild || node.hasShrunk && node.byteCount < pages.pageSizeByteCount / 4
    }

    /// Merges the child at `left` with the next child if both fit into one page, or if one has an only child. A result
    /// that exceeds a page is split when it is written.
    ///
    /// - Returns: true if the children were merged.
    private mutating func merge(_ left: Int, of node: inout Node, _ writer: inout PageWriter) throws(BoltError) -> Bool
    {
        let right = left + 1
        let first = try size(of: node.items[left])
        let second = try size(of: node.items[right])
        let fits = first.byteCount + second.byteCount - Page.headerByteCount <= pages.pageSizeByteCount
        let hasOnlyChild = node.items[left...right].contains { $0.node >= 0 && nodes[$0.node].hasOnlyChild }
        guard first.isLeaf == second.isLeaf, fits || hasOnlyChild else { return false }
        let into = try open(&node.items[left], &writer)
        let from = try open(&node.items[right], &writer)
        reached(.boltPagesMerged)
        nodes[into].items += nodes[from].items
        nodes[into].hasShrunk = true
        nodes[from].items = []
        node.items.remove(at: right)
        if hasOnlyChild {
            // The only child had no neighbor to merge with until now.
            var merged = nodes[into]
            try mergeThinChildren(of: &merged, &writer)
            nodes[into] = merged
        }
        return true
    }

    private func size(of item: NodeItem) throws(BoltError) -> (isLeaf: Bool, byteCount: Int) {
        if item.node >= 0 { return (nodes[item.node].isLeaf, nodes[item.node].byteCount) }
        let page = try pages.reverifiedPage(item.child, highWaterMark: highWaterMark)
        return (page.isLeaf, page.usedByteCount)
    }

    /// Converts an unchanged child to a node.
    private mutating func open(_ item: inout NodeItem, _ writer: inout PageWriter) throws(BoltError) -> Int {
        if item.node >= 0 { return item.node }
        let page = try pages.reverifiedPage(item.child, highWaterMark: highWaterMark)
        writer.freed.append(PageRun(first: item.child, count: page.overflow + 1))
        nodes.append(Node(isLeaf: page.isLeaf, items: (0..<page.count).map { NodeItem(page, $0) }))
        item.node = nodes.count - 1
        return item.node
    }
}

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

internal import Primitives

/// Moves the pages of a tree. In a defragmentation, a transaction does this after it has applied its changes and before
/// it writes pages.
///
/// A leaf that only moves is copied unchanged except for its page number. Packed leaves, and the branches above moved
/// pages, become nodes like changed pages.
extension TreeEditor {
    /// Adjacent leaves with a lower fill are packed, in percent of a page.
    private static let thinPercent = 75
    /// Fill of packed leaves, in percent of a page (etcd v3.6 `server/storage/backend/backend.go`, `defragdb`).
    private static let packedPercent = 90

    /// Executes the remaining work of the slice in a tree.
    ///
    /// - Parameter key: the key at which the relocation continues.
    mutating func relocate(
        _ tree: Result, from key: Bytes, _ relocation: inout Relocation, _ writer: inout PageWriter
    ) throws(BoltError) -> Result {
        guard !relocation.isSpent else { return tree }
        switch tree {
        case .moved: return tree
        case .node(let index):
            guard !nodes[index].isLeaf else { return tree }
            var node = nodes[index]
            nodes[index].items = []
            _ = try relocateChildren(of: &node, from: key, depth: 0, &relocation, &writer)
            nodes[index] = node
            return .node(lowest(index))
        case .page(let id):
            let page = try pages.reverifiedPage(id, highWaterMark: highWaterMark)
            if page.isLeaf {
                relocation.visited()
                return try move(page, id, &relocation, &writer).map { .moved($0) } ?? tree
            }
            guard let index = try relocated(page, id, from: key, depth: 0, &relocation, &writer) else { return tree }
            return .node(lowest(index))
        }
    }

    /// Moves the root page of a tree if necessary. The pages below it must be unchanged, so its contents are copied.
    ///
    /// - Returns: the page of the root.
    mutating func moveRoot(
        _ id: UInt64, _ relocation: inout Relocation, _ writer: inout PageWriter
    ) throws(BoltError) -> UInt64 {
        let page = try pages.reverifiedPage(id, highWaterMark: highWaterMark)
        return try move(page, id, &relocation, &writer) ?? id
    }

    /// Returns the root without superfluous branches above it.
    private func lowest(_ root: Int) -> Int {
        var root = root
        while !nodes[root].isLeaf, nodes[root].items.count == 1, let only = nodes[root].items.first, only.node >= 0 {
            root = only.node
        }
        return root
    }

    /// Relocates a branch page and its descendants.
    ///
    /// - Returns: the index of the new node; nil if nothing moved.
    private mutating func relocated(
        _ page: Page, _ id: UInt64, from key: Bytes?, depth: Int, _ relocation: inout Relocation,
        _ writer: inout PageWriter
    ) throws(BoltError) -> Int? {
        var node = Node(isLeaf: false, items: (0..<page.count).map { NodeItem(page, $0) })
        let hasChanged = try relocateChildren(of: &node, from: key, depth: depth, &relocation, &writer)
        guard hasChanged || relocation.wants(id, pageCount: page.overflow + 1) else { return nil }
        writer.freed.append(PageRun(first: id, count: page.overflow + 1))
        relocation.moved(page.overflow + 1)
        nodes.append(node)
        return nodes.count - 1
    }

    /// Relocates the children of a branch.
    ///
    /// - Returns: true if a child has changed or moved.
    private mutating func relocateChildren(
        of node: inout Node, from key: Bytes?, depth: Int, _ relocation: inout Relocation, _ writer: inout PageWriter
    ) throws(BoltError) -> Bool {
        guard depth < PageSource.maxDepth else { throw .corrupt("the tree is deeper than \(depth) pages") }
        var hasChanged = false
        var areLeaves: Bool?
        let first = key.map { childIndex(of: $0, in: node) } ?? 0
        var index = first
        var thin = ThinLeaves(first: first)
        while index < node.items.count {
            if relocation.isEnough(thin.count), !thin.savesPages { thin = ThinLeaves(first: index) }
            if relocation.isSpent || relocation.isEnough(thin.count) && thin.count > 0 {
                relocation.stop(at: self.key(of: node.items[index]))
                break
            }
            let item = node.items[index]
            if item.node < 0, areLeaves == true, relocation.maySkip(item.child) {
                index += 1
                continue
            }
            let page = item.node < 0 ? try pages.reverifiedPage(item.child, highWaterMark: highWaterMark) : nil
            if let page, page.isLeaf {
                areLeaves = true
                relocation.visited()
                if isThin(page, relocation) {
                    thin.add(page)
                    index += 1
                    continue
                }
                if let target = try move(page, item.child, &relocation, &writer) {
                    node.items[index].child = target
                    hasChanged = true
                }
            } else if let child = try relocatedBranch(
                item, page, from: index == first ? key : nil, depth: depth + 1, &relocation, &writer)
            {
                areLeaves = false
                node.items[index].node = child
                hasChanged = true
            }
            if try pack(thin, in: &node, &relocation, &writer) {
                hasChanged = true
                index -= thin.count - 1
            }
            index += 1
            thin = ThinLeaves(first: index)
        }
        if try pack(thin, in: &node, &relocation, &writer) { hasChanged = true }
        if hasChanged, areLeaves == false { try mergeThinChildren(of: &node, &writer) }
        return hasChanged
    }

    /// Relocates a child that is a branch.
    ///
    /// - Returns: the index of the child's node; nil if nothing below the child changed, or if the child is a leaf
    ///   node.
    private mutating func relocatedBranch(
        _ item: NodeItem, _ page: Page?, from key: Bytes?, depth: Int, _ relocation: inout Relocation,
        _ writer: inout PageWriter
    ) throws(BoltError) -> Int? {
        if let page { return try relocated(page, item.child, from: key, depth: depth, &relocation, &writer) }
        if nodes[item.node].isLeaf { return nil }
        var child = nodes[item.node]
        nodes[item.node].items = []
        let hasChanged = try relocateChildren(of: &child, from: key, depth: depth, &relocation, &writer)
        nodes[item.node] = child
        return hasChanged ? item.node : nil
    }

    // MARK: Moving

    /// Copies a node to a new position.
    ///
    /// - Returns: the new first page; nil if the node does not move.
    private func move(
        _ page: Page, _ id: UInt64, _ relocation: inout Relocation, _ writer: inout PageWriter
    ) throws(BoltError) -> UInt64? {
        let count = page.overflow + 1
        guard relocation.wants(id, pageCount: count) else { return nil }
        // An evacuation may move nodes to any free pages. All other work moves nodes only towards the start of the
        // file.
        let limit = if case .evacuate = relocation.work { relocation.writtenPageCount } else { id }
        guard let target = writer.allocate(count, below: limit) else {
            relocation.blocked(count)
            return nil
        }
        writer.copy(page, to: target)
        writer.freed.append(PageRun(first: id, count: count))
        relocation.moved(count)
        return target
    }

    // MARK: Packing

    /// Adjacent children of a branch that are leaves with a low fill.
    private struct ThinLeaves {
        let first: Int
        private(set) var count = 0
        /// Number of pages into which `Node.parts` would split their records, and the room in the last one in bytes.
        private var packedCount = 0
        private var room = 0

        init(first: Int) { self.first = first }

        var savesPages: Bool { packedCount < count }

        mutating func add(_ page: Page) {
            count += 1
            for index in 0..<page.count {
                let byteCount = NodeItem(page, index).byteCount
                if byteCount > room {
                    packedCount += 1
                    room = page.byteCount * TreeEditor.packedPercent / 100 - Page.headerByteCount
                }
                room -= byteCount
            }
        }
    }

    /// Returns whether a leaf may be packed. Empty leaves could result in a node without a first key for its parent.
    private func isThin(_ page: Page, _ relocation: Relocation) -> Bool {
        relocation.packs && page.overflow == 0 && page.count > 0
            && page.usedByteCount < pages.pageSizeByteCount * Self.thinPercent / 100
    }

    /// Merges thin leaves into one node, which is later split into full pages, if this reduces the number of pages.
    ///
    /// - Returns: true if the leaves were merged.
    private mutating func pack(
        _ thin: ThinLeaves, in node: inout Node, _ relocation: inout Relocation, _ writer: inout PageWriter
    ) throws(BoltError) -> Bool {
        guard thin.savesPages else { return false }
        var packed = Node(isLeaf: true, items: [], fillPercent: Self.packedPercent)
        let range = thin.first..<thin.first + thin.count
        for index in range {
            let id = node.items[index].child
            let page = try pages.reverifiedPage(id, highWaterMark: highWaterMark)
            writer.freed.append(PageRun(first: id, count: 1))
            packed.items += (0..<page.count).map { NodeItem(page, $0) }
        }
        nodes.append(packed)
        var item = node.items[thin.first]
        item.node = nodes.count - 1
        node.items.replaceSubrange(range, with: [item])
        node.hasShrunk = true
        relocation.moved(thin.count)
        return true
    }

    // MARK: Keys

    private func key(of item: NodeItem) -> Bytes {
        guard let start = unsafe item.keyStart else { return changes[item.change].key }
        return unsafe Bytes(UnsafeRawBufferPointer(start: start, count: item.keyByteCount))
    }

    /// Returns the index of the branch's child that covers `key`.
    private func childIndex(of key: Bytes, in node: Node) -> Int {
        var low = min(1, node.items.count)
        var high = node.items.count
        while low < high {
            let middle = (low + high) / 2
            if key.precedes(self.key(of: node.items[middle])) { high = middle } else { low = middle + 1 }
        }
        return max(0, low - 1)
    }
}

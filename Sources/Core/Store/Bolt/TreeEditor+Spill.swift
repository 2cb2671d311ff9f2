internal import Primitives

extension TreeEditor {
    /// Applies all changes to a bucket and writes it. The bucket is stored inline if its root is a leaf that contains
    /// no buckets and is not larger than a quarter of a page (bbolt `bucket.go`, `inlineable`).
    ///
    /// - Parameter key: the key at which a relocation continues.
    /// - Returns: the bucket's new value in the leaf above it; nil if nothing changed or moved.
    mutating func editBucket(
        _ root: TreeRoot?, sequence: UInt64, from key: Bytes, _ relocation: inout Relocation,
        _ writer: inout PageWriter
    ) throws(BoltError) -> Bytes? {
        var value = Bytes()
        var tree: Result
        switch root {
        case .inline where changes.isEmpty: return nil
        case .page(let id) where changes.isEmpty: tree = .page(id)
        default: tree = try edit(root, &writer)
        }
        tree = try relocate(tree, from: key, &relocation, &writer)
        switch tree {
        case .moved(let id):
            value.append(number64: id)
            value.append(number64: sequence)
            return value
        case .page where changes.isEmpty: return nil
        case .page(let id):
            let page = try pages.reverifiedPage(id, highWaterMark: highWaterMark)
            guard page.isLeaf, page.usedByteCount <= pages.pageSizeByteCount / 4 else {
                value.append(number64: id)
                value.append(number64: sequence)
                return value
            }
            let items = (0..<page.count).map { NodeItem(page, $0) }
            if items.contains(where: \.isBucket) {
                value.append(number64: id)
                value.append(number64: sequence)
                return value
            }
            writer.freed.append(PageRun(first: id, count: page.overflow + 1))
            return inlineValue(items, sequence: sequence)
        case .node(let index):
            let node = nodes[index]
            let isSmall = node.isLeaf && node.byteCount <= pages.pageSizeByteCount / 4
            if isSmall && !node.items.contains(where: \.isBucket) {
                if case .page = root { reached(.boltBucketStoredInline) }
                return inlineValue(node.items, sequence: sequence)
            }
            value.append(number64: spillRoot(index, &writer))
            value.append(number64: sequence)
            return value
        }
    }

    /// Applies all changes to the root of the file, which contains the buckets, and writes it.
    ///
    /// - Returns: the new root page.
    mutating func editFileRoot(_ root: UInt64, _ writer: inout PageWriter) throws(BoltError) -> UInt64 {
        switch try edit(.page(root), &writer) {
        case .page(let id), .moved(let id): id
        case .node(let index): spillRoot(index, &writer)
        }
    }

    private func inlineValue(_ items: [NodeItem], sequence: UInt64) -> Bytes {
        let byteCount = items.reduce(Page.headerByteCount) { $0 + $1.byteCount }
        var value = Bytes()
        value.append(number64: 0)
        value.append(number64: sequence)
        value += Bytes(repeating: 0, count: byteCount)
        unsafe value.withUnsafeMutableBytes { bytes in
            let image = unsafe UnsafeMutableRawBufferPointer(rebasing: bytes[Page.bucketHeaderByteCount...])
            unsafe encodeNode(into: image, page: 0, overflow: 0, isLeaf: true, items: items[...], changes: changes)
        }
        return value
    }

    /// Writes a root and its changed descendants. Adds branch levels until there is a single root page.
    ///
    /// - Returns: the root page.
    private mutating func spillRoot(_ root: Int, _ writer: inout PageWriter) -> UInt64 {
        var items = spill(root, &writer)
        while items.count > 1 {
            items = written(Node(isLeaf: false, items: items), &writer)
        }
        guard let top = items.first else { unreachable("a node has at least one part") }
        return top.child
    }

    /// Writes a node and its changed descendants.
    ///
    /// - Returns: the parent's new items that replace the node.
    private mutating func spill(_ index: Int, _ writer: inout PageWriter) -> [NodeItem] {
        var node = nodes[index]
        nodes[index].items = []
        if !node.isLeaf {
            var items: [NodeItem] = []
            items.reserveCapacity(node.items.count)
            for item in node.items {
                if item.node >= 0 { items += spill(item.node, &writer) } else { items.append(item) }
            }
            node.items = items
        }
        return written(node, &writer)
    }

    private func written(_ node: Node, _ writer: inout PageWriter) -> [NodeItem] {
        // An empty child is removed, an empty bucket is stored inline, and the root of the file never loses a bucket.
        assertAlways(!node.items.isEmpty, "a written node has a first key for its parent")
        return node.parts(pageSizeByteCount: pages.pageSizeByteCount, fillPercent: node.fillPercent ?? fillPercent)
            .map { part in
                let page = writer.write(isLeaf: node.isLeaf, items: node.items[part], changes: changes)
                return NodeItem(first: node.items[part.lowerBound], page: page)
            }
    }
}

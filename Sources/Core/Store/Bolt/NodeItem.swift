internal import Primitives

/// An element of a node that is being modified: a record of a leaf, or a child of a branch.
///
/// Keys and values are not copied until the node is written. They stay in the mapped file or in the change that
/// contains them. The type contains no references, so nodes with thousands of records are built and split without
/// reference counting.
@safe
struct NodeItem {
    /// Address of the key in the mapped file; nil if the key is in `change`.
    var keyStart: UnsafeRawPointer?
    /// Address of the record's value in the mapped file; nil if the value is in `change` or the item has no value.
    var valueStart: UnsafeRawPointer?
    var keyByteCount: Int
    var valueByteCount: Int
    /// Index of the change that contains the item's key and value.
    var change: Int
    /// Index of the modified child node; -1 if the item is a record or an unmodified child.
    var node: Int
    /// Page of an unmodified child.
    var child: UInt64
    var isBucket: Bool

    /// Creates an item for the record or child at `index` of a page.
    @inline(__always)
    init(_ page: Page, _ index: Int) {
        let key = unsafe page.key(index)
        unsafe keyStart = key.baseAddress
        keyByteCount = key.count
        change = -1
        node = -1
        if page.isLeaf {
            let value = unsafe page.value(index)
            unsafe valueStart = value.baseAddress
            valueByteCount = value.count
            child = 0
            isBucket = page.isBucket(index)
        } else {
            unsafe valueStart = nil
            valueByteCount = 0
            child = page.child(index)
            isBucket = false
        }
    }

    /// Creates an item for a record that a change inserts or updates.
    init(_ change: Int, key: Bytes, value: Bytes, isBucket: Bool) {
        unsafe keyStart = nil
        unsafe valueStart = nil
        keyByteCount = key.count
        valueByteCount = value.count
        self.change = change
        node = -1
        child = 0
        self.isBucket = isBucket
    }

    /// Creates an item for a child that has been written: its first key and its page.
    init(first: NodeItem, page: UInt64) {
        self = first
        unsafe valueStart = nil
        valueByteCount = 0
        node = -1
        child = page
        isBucket = false
    }

    /// Size of the item in a page, in bytes.
    @inline(__always)
    var byteCount: Int { Page.elementByteCount + keyByteCount + valueByteCount }
}

/// A leaf or branch that is being modified.
struct Node {
    var isLeaf: Bool
    var items: [NodeItem]
    /// True if the node has become smaller. It may have to be merged with a neighbor.
    var hasShrunk = false
    /// Target fill of the node's pages in percent if the node is split; nil: the tree's default.
    var fillPercent: Int?

    /// True for a branch with one child. It must not be written: bbolt panics when it deletes a record below it
    /// (`node.go`, `rebalance`).
    var hasOnlyChild: Bool { !isLeaf && items.count == 1 }

    /// Encoded size of the node in bytes.
    var byteCount: Int { Page.headerByteCount + items.reduce(0) { $0 + $1.byteCount } }

    /// Splits the node into parts. Each part fills `fillPercent` of a page, or contains a single larger record.
    ///
    /// bbolt (`node.go`, `splitTwo`) puts at least two records into each part. Here a part may contain one record, so
    /// that a large value does not force its neighbor to be rewritten with it. A branch part has at least two children;
    /// otherwise the levels above would not become smaller.
    func parts(pageSizeByteCount: Int, fillPercent: Int) -> [Range<Int>] {
        let maxCount = Int(UInt16.max)
        if byteCount <= pageSizeByteCount && items.count <= maxCount { return [0..<items.count] }
        let threshold = pageSizeByteCount * fillPercent / 100
        let leastCount = isLeaf ? 1 : 2
        var parts: [Range<Int>] = []
        var start = 0
        var size = Page.headerByteCount
        for index in items.indices {
            let added = items[index].byteCount
            if index - start >= leastCount && (size + added > threshold || index - start == maxCount) {
                parts.append(start..<index)
                start = index
                size = Page.headerByteCount
            }
            size += added
        }
        if items.count - start < leastCount, let previous = parts.popLast() { start = previous.lowerBound }
        parts.append(start..<items.count)
        return parts
    }
}

package import Primitives

/// A read-only view of the file after one transaction. It is immutable and can be used on any thread while it is
/// pinned.
///
/// `BoltFile.pin()` creates a view and `BoltFile.release(_:)` releases it. Its pages are not reused in between. A view
/// must not be used after the file is closed.
package struct BoltView: Sendable {
    let pages: PageSource
    /// The meta of the transaction that wrote this state.
    package let root: BoltMeta

    /// Returns a copy of the value stored under `key` in a bucket; nil if the record or the bucket does not exist.
    package func get(bucket: Bytes, key: Bytes) throws(BoltError) -> Bytes? {
        unsafe try withValue(bucket: bucket, key: key.span.bytes) { Bytes(copying: $0) }
    }

    /// Calls `visit` with the value stored under `key` in a bucket, without copying the value. Nested buckets, which
    /// etcd does not use, are not values.
    ///
    /// - Parameter visit: receives the value. The span is valid only during the call.
    /// - Returns: the result of `visit`, or nil if the record or the bucket does not exist.
    @inline(__always)
    package func withValue<Result>(
        bucket: Bytes, key: RawSpan, _ visit: (RawSpan) -> Result
    ) throws(BoltError) -> Result? {
        guard let bucketRoot = unsafe try self.bucketRoot(bucket.span.bytes) else { return nil }
        guard let (leaf, index) = try leafElement(of: key, in: bucketRoot), !leaf.isBucket(index) else { return nil }
        let value = unsafe leaf.value(index)
        return unsafe visit(value.bytes)
    }

    /// Verifies the pages that lead to a record again, before its value is copied into another record.
    package func reverify(bucket: Bytes, key: Bytes) throws(BoltError) {
        try pages.reverifyTree(root.rootPage.rawValue, highWaterMark: root.highWaterMark)
        guard case .page(var id)? = unsafe try bucketRoot(bucket.span.bytes) else { return }
        for _ in 0..<PageSource.maxDepth {
            let page = try pages.reverifiedPage(id, highWaterMark: root.highWaterMark)
            if page.isLeaf { return }
            id = unsafe key.withUnsafeBytes { unsafe page.child(page.branchIndex(of: $0)) }
        }
        throw .corrupt("the tree is deeper than \(PageSource.maxDepth) pages")
    }

    /// Returns the names of the top-level buckets in ascending order.
    package func bucketNames() throws(BoltError) -> [Bytes] {
        var names: [Bytes] = []
        var scanner = Scanner(pages: pages, highWaterMark: root.highWaterMark, findsBuckets: true)
        _ = try scanner.scan(.page(root.rootPage.rawValue)) { name, _ in
            names.append(Bytes(copying: name))
            return true
        }
        return names
    }

    /// Visits the records of a bucket in key order until `visit` returns false. A missing bucket is treated as empty.
    ///
    /// - Parameters:
    ///   - lower: the first key to visit.
    ///   - upper: the upper bound (exclusive); nil is the end of the bucket.
    ///   - visit: receives the key and the value. The spans are valid only during the call.
    package func scan(
        bucket: Bytes, from lower: Bytes, to upper: Bytes?, _ visit: (RawSpan, RawSpan) -> Bool
    ) throws(BoltError) {
        guard let bucketRoot = unsafe try self.bucketRoot(bucket.span.bytes) else { return }
        var scanner = Scanner(
            pages: pages, highWaterMark: root.highWaterMark, findsBuckets: false, lower: lower, upper: upper)
        _ = try scanner.scan(bucketRoot, visit)
    }

    // MARK: Descending

    /// Returns the root of a top-level bucket's tree; nil if the bucket does not exist.
    @inline(__always)
    func bucketRoot(_ name: RawSpan) throws(BoltError) -> TreeRoot? {
        guard let (leaf, index) = try leafElement(of: name, in: .page(root.rootPage.rawValue)), leaf.isBucket(index)
        else { return nil }
        let value = unsafe leaf.value(index)
        guard let start = value.baseAddress, value.count >= Page.bucketHeaderByteCount else {
            throw .corrupt("a bucket has no header")
        }
        let header = unsafe BucketHeader(start, byteCount: value.count)
        return header.inlineLeaf.map { .inline($0) } ?? .page(header.rootPage)
    }

    /// Returns the leaf that contains a key, and the index of its element; nil if the key does not exist.
    @inline(__always)
    func leafElement(of key: RawSpan, in tree: TreeRoot) throws(BoltError) -> (leaf: Page, index: Int)? {
        var page: Page
        switch tree {
        case .inline(let leaf): page = leaf
        case .page(let id): page = try pages.page(id, highWaterMark: root.highWaterMark)
        }
        var depth = 0
        while !page.isLeaf {
            let index = unsafe key.withUnsafeBytes { unsafe page.branchIndex(of: $0) }
            page = try pages.page(page.child(index), highWaterMark: root.highWaterMark)
            depth += 1
            guard depth < PageSource.maxDepth else { throw .corrupt("the tree is deeper than \(depth) pages") }
        }
        return unsafe key.withUnsafeBytes { wanted in
            let index = unsafe page.leafIndex(atOrAfter: wanted)
            guard index < page.count, unsafe compareBytes(page.leafKey(index), wanted) == 0 else { return nil }
            return (page, index)
        }
    }
}

/// The root of a tree.
enum TreeRoot {
    /// The number of the root page.
    case page(UInt64)
    /// The only leaf of an inline bucket, stored in the bucket's value.
    case inline(Page)
}

/// Reads records of one bucket. Consecutive reads of nearby keys are fast, because the reader caches the root of the
/// bucket's tree and the last leaf. Keys that were written one after another are usually in a few leaves.
///
/// The reader uses one view and is valid only while that view is pinned. It must not be shared between threads.
package final class BucketReader {
    private let view: BoltView
    private let bucket: Bytes
    /// The root of the bucket's tree; nil until it has been found.
    private var tree: TreeRoot?
    private var leaf: Page?
    /// Index of the element after the last one found.
    private var next = 0

    package init(_ view: BoltView, bucket: Bytes) {
        self.view = view
        self.bucket = bucket
    }

    /// Calls `visit` with the value stored under `key`, without copying the value.
    ///
    /// - Parameter visit: receives the value. The span is valid only during the call.
    /// - Returns: the result of `visit`, or nil if the record or the bucket does not exist.
    @inline(__always)
    package func withValue<Result>(
        key: RawSpan, _ visit: (RawSpan) -> Result
    ) throws(BoltError) -> Result? {
        guard let (leaf, index) = try find(key), !leaf.isBucket(index) else { return nil }
        let value = unsafe leaf.value(index)
        return unsafe visit(value.bytes)
    }

    /// Returns the size in bytes of the leaves that a commit copies to delete records. Emptied leaves need no copy.
    ///
    /// - Parameter keys: strictly ascending. Missing keys are ignored.
    func copyByteCount(deleting keys: [Bytes]) throws(BoltError) -> Int {
        var byteCount = 0
        var leafID: UInt64?
        var keptCount = 0
        for key in keys {
            guard let (leaf, _) = unsafe try find(key.span.bytes) else { continue }
            if exchange(&leafID, with: leaf.id) != leaf.id {
                byteCount += leaf.byteCount
                keptCount = leaf.count
            }
            keptCount -= 1
            if keptCount == 0 { byteCount -= leaf.byteCount }
        }
        return byteCount
    }

    /// Returns the last key in the leaf of a record; nil if the record does not exist.
    func lastKey(inLeafOf key: RawSpan) throws(BoltError) -> Bytes? {
        guard let (leaf, index) = try find(key) else { return nil }
        return unsafe Bytes(leaf.leafKey(max(index, leaf.count - 1)))
    }

    private func find(_ key: RawSpan) throws(BoltError) -> (leaf: Page, index: Int)? {
        if let leaf, let index = unsafe key.withUnsafeBytes({ unsafe position(of: $0, in: leaf) }) {
            next = index + 1
            return (leaf, index)
        }
        if tree == nil {
            let name = bucket
            tree = unsafe try view.bucketRoot(name.span.bytes)
        }
        guard let tree, let (leaf, index) = try view.leafElement(of: key, in: tree) else { return nil }
        self.leaf = leaf
        next = index + 1
        return (leaf, index)
    }

    /// Returns the index of a key in the leaf; nil if the leaf does not contain it.
    private func position(of key: UnsafeRawBufferPointer, in leaf: Page) -> Int? {
        if next < leaf.count, unsafe compareBytes(leaf.leafKey(next), key) == 0 { return next }
        guard leaf.count > 0, unsafe compareBytes(leaf.leafKey(0), key) <= 0,
            unsafe compareBytes(key, leaf.leafKey(leaf.count - 1)) <= 0
        else { return nil }
        let index = unsafe leaf.leafIndex(atOrAfter: key)
        return unsafe compareBytes(leaf.leafKey(index), key) == 0 ? index : nil
    }
}

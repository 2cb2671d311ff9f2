package import Primitives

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

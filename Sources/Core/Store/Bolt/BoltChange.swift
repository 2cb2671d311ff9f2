package import Primitives

/// The change of one record.
package struct BoltChange: Sendable {
    /// The key. It must not be empty.
    package var key: Bytes
    /// The new value; nil deletes the record.
    package var value: Bytes?

    package init(key: Bytes, value: Bytes?) {
        self.key = key
        self.value = value
    }
}

/// The changes of one transaction to one bucket. The bucket is created if it does not exist.
package struct BoltBucketChanges: Sendable {
    package var bucket: Bytes
    /// Invariant: strictly ascending in key order.
    package var changes: [BoltChange]
    /// Target fill of the pages of a split node, in percent (bbolt `DefaultFillPercent`). Use a low value for a bucket
    /// with inserts at random positions, and a high value for an append-only bucket.
    package var fillPercent: Int

    package init(bucket: Bytes, changes: [BoltChange], fillPercent: Int = 50) {
        self.bucket = bucket
        self.changes = changes
        self.fillPercent = fillPercent
    }
}

/// Provides the changes of a commit. The commit calls it on its own thread, because sorting the changes may block the
/// owner of the file for too long.
package protocol BoltChangeSource: Sendable {
    /// Returns the changes, sorted by bucket. Every call returns the same result.
    func sortedChanges() -> [BoltBucketChanges]
}

/// Changes that are already sorted.
struct SortedChanges: BoltChangeSource {
    let changes: [BoltBucketChanges]

    func sortedChanges() -> [BoltBucketChanges] { changes }
}

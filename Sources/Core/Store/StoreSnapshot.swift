package import Primitives

/// The store's file in the state of one commit. It can be read as a separate file while writes continue. Clients save
/// it as a backup, and the leader sends it to members that need a snapshot.
///
/// Repeated reads return the same bytes, except for free pages. Other pages are not reused until the snapshot is
/// released with `Store.release(_:)`. The snapshot can be read on any thread.
package struct StoreSnapshot: Sendable {
    /// The records in the snapshot. They also define the index, the term and the configuration of the snapshot
    /// (ordering rule 11).
    package let view: StoreView
    private let copy: BoltCopy
    /// The etcd version of the schema, such as `3.6.0`; empty if the file contains none (etcd 3.5 and earlier).
    package let storageVersion: Bytes

    init(view: StoreView, copy: BoltCopy, storageVersion: Bytes?) {
        self.view = view
        self.copy = copy
        self.storageVersion = storageVersion ?? []
    }

    /// Size of the file in bytes, a multiple of the page size.
    package var byteCount: Int { copy.byteCount }

    /// Returns `count` bytes from `offset`, or fewer at the end of the file.
    ///
    /// - Throws: `.disk` if the file cannot be read, for example because the store has been closed.
    package func read(offset: Int, count: Int) throws(StoreError) -> Bytes {
        do throws(BoltError) {
            return try copy.read(offset: offset, count: count)
        } catch {
            throw StoreError(error)
        }
    }
}

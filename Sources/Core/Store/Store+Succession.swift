internal import Primitives

/// Replacement of a store by the store from a snapshot that the leader sent.
///
/// ```
///   old file  <── existing views, until they are released ──┐
///   new file  <── all new views                             Store
/// ```
/// The old file keeps its pages, its mapping and its lock until its last view is released, even if it has been renamed.
/// Readers therefore do not notice the replacement.
extension Store {
    /// Replaces `old` with this store. Existing views of `old`, and requests that wait until a freeze of `old` is
    /// committed, then use this store.
    ///
    /// The file of this store contains all effects that were applied to the old store (ordering rule 7).
    ///
    /// - Precondition: no commit of `old` is running.
    package func replace(_ old: Store) {
        assertAlways(!old.isCommitting, "a store is replaced only while no commit is running")
        assertAlways(appliedIndex >= old.appliedIndex, "the applied index never decreases")
        freezeCount += old.freezeCount
        committedFreezeCount += old.freezeCount
        predecessors = old.predecessors + [old]
        old.predecessors = []
    }

    /// Updates the file's path after it was renamed, for error messages.
    package func wasRenamed(to path: String) { file.wasRenamed(to: path) }

    /// Removes and returns the replaced stores that have no views left. The caller must close them.
    package func takeUnreadPredecessors() -> [Store] {
        if predecessors.isEmpty { return [] }
        let unread = predecessors.filter { $0.openViewCount == 1 }
        if !unread.isEmpty { predecessors.removeAll { $0.openViewCount == 1 } }
        return unread
    }

    /// Returns the path of a store's checksum file; see `BoltFile.checksumsPath(of:)`.
    package static func checksumsPath(of path: String) -> String { BoltFile.checksumsPath(of: path) }

    func owner(of view: StoreView) -> Store {
        if file.owns(view.base) { return self }
        guard let owner = predecessors.first(where: { $0.file.owns(view.base) }) else {
            unreachable("a view is released to the store that created it")
        }
        return owner
    }
}

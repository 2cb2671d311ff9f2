internal import Apply
internal import Primitives
internal import Raft
internal import Store

/// Commits changes to the backend file. The log provides durability, so that this can happen later and in large
/// transactions.
package final class Backend: Component {
    private let state: NodeState
    /// Time at which the memory table was last frozen, in nanoseconds of the monotonic clock.
    private var lastFreeze: UInt64
    /// Time of the next slice of a defragmentation; nil if there is none.
    var nextDefragmentationSlice: UInt64?

    init(_ state: NodeState) {
        self.state = state
        lastFreeze = state.now
    }

    /// Freezes the memory table, so that the next commit contains everything that is applied now. Returns the freeze
    /// count to pass to `isCommitted`.
    @discardableResult
    package func freeze() -> Int {
        state.store.freeze()
        lastFreeze = state.now
        return state.store.freezeCount
    }

    /// Returns whether this number of freezes is committed to the file.
    package func isCommitted(freezeCount: Int) -> Bool { state.store.committedFreezeCount >= freezeCount }

    /// True if no further entry may be applied before a commit.
    var isFull: Bool {
        state.store.pendingByteCount + state.store.frozenByteCount > state.settings.maxUncommittedByteCount
            || hasTooManyChanges
    }

    /// True if compactions must leave the remaining tables to the entries.
    var isHalfFull: Bool { state.store.frozenTableCount > state.settings.maxFrozenTableCount / 2 }

    /// A commit may copy a page for each change, however small. Small tables that were frozen for hashes or snapshots
    /// do not count: many of these requests must not block writes.
    private var hasTooManyChanges: Bool {
        let limit = state.settings.maxFrozenTableCount
        let store = state.store
        // A multiple of `--backend-batch-limit` could overflow.
        return store.frozenTableCount > limit
            && (store.frozenChangeCount - 1) / limit >= state.settings.commitChangeCount
    }

    var nextDeadline: UInt64 {
        // A snapshot that is being installed replaces the file. Nothing is committed to the old one.
        guard !state.raft.isInstalling else { return .max }
        let store = state.store
        var deadline = UInt64.max
        if store.pendingChangeCount > 0 && store.frozenTableCount == 0 {
            deadline = lastFreeze + state.settings.commitIntervalNanoseconds
        }
        if let slice = nextDefragmentationSlice, !store.isCommitting { deadline = min(deadline, slice) }
        return deadline
    }

    /// Starts a commit if one is scheduled and none is in progress.
    ///
    /// While a commit runs or waits for the log, only the number and size of changes can trigger another freeze. On a
    /// slow disk, a few large tables then wait instead of many small ones. Every read searches all of them.
    func step() {
        disposeUnreadStores()
        guard !state.raft.isInstalling else { return }
        let store = state.store
        let isTableFull =
            store.pendingChangeCount >= state.settings.commitChangeCount
            || store.pendingByteCount >= min(state.settings.commitByteCount, state.settings.maxUncommittedByteCount / 2)
        let isScheduled =
            state.now - lastFreeze >= state.settings.commitIntervalNanoseconds && store.frozenTableCount == 0
        if isTableFull || (isScheduled && store.pendingChangeCount > 0) { freeze() }
        guard store.frozenTableCount > 0 || nextDefragmentationSlice != nil else { return }
        // Ordering rule 3: the file may only contain entries that are committed and synced in the local log.
        let durableIndex = min(state.raft.log.syncedIndex, state.raft.log.committedIndex)
        let hasSlice = nextDefragmentationSlice.map { state.now >= $0 } ?? false
        if let committer = store.beginCommit(syncedIndex: durableIndex, continuesDefragmentation: hasSlice) {
            state.emit(.commit(CommitJob(committer)))
        }
    }

    /// Closes the files of replaced stores that have no more readers.
    private func disposeUnreadStores() {
        let stores = state.store.takeUnreadPredecessors()
        if !stores.isEmpty { state.emit(.install(.dispose(StoreDisposal(stores: stores)))) }
    }

    func storeReplaced() { lastFreeze = state.now }
}

/// A commit to the backend, for the store thread.
package struct CommitJob: Sendable {
    private var committer: BoltCommitter

    init(_ committer: BoltCommitter) {
        self.committer = committer
    }

    /// Runs the whole commit.
    ///
    /// - Parameter stopwatch: Returns nanoseconds since an arbitrary start.
    package mutating func run(stopwatch: () -> UInt64 = { 0 }) -> JobResult {
        do throws(BoltError) {
            let start = stopwatch()
            // The first step builds the pages, the others write them.
            if let outcome = try committer.step() { return .committed(outcome, CommitTiming()) }
            let planned = stopwatch()
            let outcome = try committer.run()
            let timing = CommitTiming(planNanoseconds: planned &- start, writeNanoseconds: stopwatch() &- planned)
            return .committed(outcome, timing)
        } catch {
            return .failed(NodeError(error))
        }
    }

    /// Runs the commit up to its next disk operation, so that a simulation can interrupt it there. Returns nil if the
    /// commit is not complete.
    package mutating func step() -> JobResult? {
        do throws(BoltError) {
            return try committer.step().map { .committed($0, CommitTiming()) }
        } catch {
            return .failed(NodeError(error))
        }
    }
}

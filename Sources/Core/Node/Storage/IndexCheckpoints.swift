internal import Environment
internal import MVCC
internal import Primitives
internal import Store

/// Saves the key index of a large store regularly and before a shutdown (`IndexFile`).
package final class IndexCheckpoints: Component {
    private struct Revisions: Equatable {
        let current: Int64
        let compacted: Int64
    }

    private let state: NodeState
    private let backend: Backend
    /// An index that is saved once this number of freezes is committed. An index that is ahead of the database is
    /// useless.
    private var waiting: (file: IndexFile, freezeCount: Int)?
    private var jobCount = 0
    /// The revisions of the last checkpoint; nil if there was none since the start.
    private var saved: Revisions?
    /// Time of the last checkpoint or of the start, in nanoseconds of the monotonic clock.
    private var lastTime: UInt64

    init(_ state: NodeState, backend: Backend) {
        self.state = state
        self.backend = backend
        lastTime = state.now
    }

    private var revisions: Revisions {
        Revisions(current: state.mvcc.currentRevision, compacted: state.mvcc.compactedRevision)
    }

    /// True if the store is large, or was: the names of deleted keys should not stay in an old file.
    private var isWorthwhile: Bool {
        let mvcc = state.mvcc
        return saved != nil || mvcc.indexOrigin != .rebuilt || mvcc.recordCount >= state.settings.indexFileRecordCount
    }

    /// True until the job of the last `begin` has been emitted.
    package var isWaiting: Bool { waiting != nil }

    /// Starts a checkpoint, unless the store is small or is being compacted.
    package func begin() {
        guard isWorthwhile, let file = state.mvcc.indexFile else { return }
        waiting = (file, backend.freeze())
        saved = revisions
        lastTime = state.now
    }

    var nextDeadline: UInt64 {
        guard isWorthwhile, !isWaiting, jobCount == 0, saved != revisions, !state.mvcc.hasPendingCompaction else {
            return .max
        }
        return lastTime + state.settings.indexFileIntervalNanoseconds
    }

    func tick() {
        if state.now >= nextDeadline { begin() }
    }

    func step() {
        guard let freezeCount = waiting?.freezeCount, backend.isCommitted(freezeCount: freezeCount),
            var file = waiting.take()?.file
        else { return }
        if saved == revisions { file.storeState = state.store.committedState ?? [] }
        jobCount += 1
        state.emit(.install(.saveIndex(file, storePath: state.settings.storePath)))
    }

    /// Handles the end of a job. A failure only makes the next start slower.
    func written(_ error: DiskError?) {
        jobCount -= 1
        if let error { state.emit(.event(.indexNotSaved("\(error)"))) }
    }

    func storeReplaced() { waiting = nil }
}

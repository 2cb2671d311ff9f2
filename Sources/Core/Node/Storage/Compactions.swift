internal import Apply
internal import EtcdMessages
internal import MVCC
internal import Primitives
internal import Raft
internal import Store

/// Removes compacted revisions in slices, and proposes automatic compactions (`--auto-compaction-retention`).
final class Compactions: Component {
    /// A request that is complete once the removal of the records is committed to the backend (`physical`).
    private struct Waiter {
        var token: RequestToken
        var response: EncodedResponse
        /// Revision up to which to compact.
        var revision: Int64
        /// Number of freezes of the store that must be committed; nil if the compaction is still in progress.
        var freezeCount: Int?
    }

    private let state: NodeState
    private let backend: Backend
    private let proposals: Proposals
    /// nil if automatic compaction is off.
    private var autoCompactor: AutoCompactor?
    private var waiters: [Waiter] = []
    /// Time of the next slice, in nanoseconds of the monotonic clock.
    private var nextSlice: UInt64 = 0
    /// Number of records that the compaction may still visit before it pauses.
    private var remainingBatchCount: Int
    /// Identifies the store whose records a job reads; nil if there is no job.
    private var scannedStore: ObjectIdentifier?

    /// Maximum numbers of records and bytes that a job reads. The loop thread removes these records in about 0.3 ms.
    private static let jobRecordCount = 1000
    private static let jobByteCount = 4 << 20

    init(_ state: NodeState, backend: Backend, proposals: Proposals) {
        self.state = state
        self.backend = backend
        self.proposals = proposals
        remainingBatchCount = state.settings.compactionBatchCount
        autoCompactor = AutoCompactor(
            mode: state.settings.autoCompactionMode, retention: state.settings.autoCompactionRetention, now: state.now,
            revision: state.mvcc.currentRevision)
    }

    /// Responds to a client after a compaction is committed to the backend.
    func respond(_ token: RequestToken, _ response: EncodedResponse, afterCompactionOf revision: Int64) {
        reached(.nodeCompactionWaited)
        waiters.append(Waiter(token: token, response: response, revision: revision))
    }

    private var canCompact: Bool { state.mvcc.hasPendingCompaction && scannedStore == nil }

    var nextDeadline: UInt64 {
        min(autoCompactor?.nextDeadline ?? .max, canCompact ? nextSlice : .max)
    }

    func step() {
        proposeAutomaticCompaction()
        if canCompact, state.now >= nextSlice { compact() }
        if !waiters.isEmpty { completeRequests() }
    }

    /// Proposes a compaction if one is scheduled. Its request goes through the log like a client's.
    private func proposeAutomaticCompaction() {
        let revision = autoCompactor?.check(
            now: state.now, revision: state.mvcc.currentRevision, isLeading: state.isLeader)
        guard let revision else { return }
        var request = CompactionRequest()
        request.revision = revision
        proposals.propose(Proposal(.compaction, request), asLeaderIn: state.raft.term) { [unowned self] result in
            let isDone =
                switch result {
                case .success: true
                case .failure(let error): error == .compacted
                }
            autoCompactor?.finished(isDone: isDone, now: state.now)
        }
    }

    /// Advances the current compaction by one slice. Other work continues between the slices of a batch. Each batch is
    /// followed by a pause.
    private func compact() {
        let (mvcc, sliceCount) = (state.mvcc, state.settings.compactionSliceCount)
        guard mvcc.hasCompactedRecords, remainingBatchCount > sliceCount else {
            return advance { () throws(MVCCError) in
                try mvcc.compactionStep(budget: min(remainingBatchCount, sliceCount))
            }
        }
        scannedStore = ObjectIdentifier(state.store)
        let scan = mvcc.beginCompactionScan(
            recordCount: min(remainingBatchCount, Self.jobRecordCount), byteCount: Self.jobByteCount)
        state.emit(.read(.compaction(scan)))
    }

    /// Removes the records that a job has found, unless a snapshot has replaced their store.
    func read(_ scan: CompactionScan, _ result: Result<CompactionBatch, MVCCError>) {
        state.store.release(scan.view)
        guard scannedStore.take() == ObjectIdentifier(state.store) else { return }
        advance { () throws(MVCCError) in state.mvcc.remove(try result.get()) }
    }

    /// - Parameter slice: Returns the number of visited records.
    private func advance(_ slice: () throws(MVCCError) -> Int) {
        let mvcc = state.mvcc
        do throws(MVCCError) {
            let start = state.measurements.stopwatch()
            let (isOfIndex, compactionCount) = (mvcc.compactsIndexNext, mvcc.counts.compactionCount)
            let visitedCount = try slice()
            remainingBatchCount -= max(1, visitedCount)
            state.measurements.compactionStepped(
                ofIndex: isOfIndex, isLast: mvcc.counts.compactionCount != compactionCount, since: start)
        } catch {
            return state.stop(.mvcc(error))
        }
        if remainingBatchCount <= 0 || !mvcc.hasPendingCompaction {
            remainingBatchCount = state.settings.compactionBatchCount
            nextSlice = state.now + state.settings.compactionPauseNanoseconds
        }
    }

    /// Completes compaction requests once the compaction is committed to the backend.
    private func completeRequests() {
        var freezeCount: Int?
        for index in waiters.indices where waiters[index].freezeCount == nil {
            guard state.mvcc.isCompacted(through: waiters[index].revision) else { continue }
            freezeCount = freezeCount ?? backend.freeze()
            waiters[index].freezeCount = freezeCount
        }
        let isComplete = { (waiter: Waiter) in
            waiter.freezeCount.map { self.backend.isCommitted(freezeCount: $0) } ?? false
        }
        for waiter in waiters where isComplete(waiter) { state.respond(waiter.token, .success(waiter.response)) }
        waiters.removeAll(where: isComplete)
    }

    func storeReplaced() {
        nextSlice = state.now
        remainingBatchCount = state.settings.compactionBatchCount
    }
}

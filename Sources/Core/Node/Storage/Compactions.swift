internal import Apply
internal import DequeModule
internal import EtcdMessages
internal import MVCC
internal import Primitives
internal import Raft
internal import Store

/// Removes compacted revisions in slices, and proposes automatic compactions (`--auto-compaction-retention`).
final class Compactions: Component {
    /// The job that reads the next records.
    private enum Scan {
        case idle
        case running
        /// The result will be ignored: the compaction has advanced, or a snapshot has replaced its store.
        case outdated
    }

    private let state: NodeState
    private let backend: Backend
    private let proposals: Proposals
    /// nil if automatic compaction is off.
    private var autoCompactor: AutoCompactor?
    /// The results of the requests that are complete once the removal of the records is committed to the backend
    /// (`physical`). The two queues keep the token of a cancelled request.
    private var results: [RequestToken: Result<EncodedResponse, EtcdError>] = [:]
    /// Requests that wait for the compaction up to a revision, in ascending order.
    private var compacting: Deque<(token: RequestToken, revision: Int64)> = []
    /// Requests that wait until a number of freezes is committed, in ascending order.
    private var committing: Deque<(token: RequestToken, freezeCount: Int)> = []
    /// Time of the next slice, in nanoseconds of the monotonic clock.
    private var nextSlice: UInt64 = 0
    /// Number of records that the compaction may still visit before it pauses.
    private var remainingBatchCount: Int
    private var scan = Scan.idle
    private var pace: CompactionPace
    /// The bytes that commits may have to copy for the removals since `awaitedFreezeCount`.
    private var copyByteCount = 0
    /// Number of freezes that must be committed before the next slice.
    private var awaitedFreezeCount = 0

    /// Maximum numbers of records and bytes that a job reads. The loop thread removes these records in about 0.3 ms.
    private static let jobRecordCount = 1000
    private static let jobByteCount = 4 << 20

    init(_ state: NodeState, backend: Backend, proposals: Proposals) {
        self.state = state
        self.backend = backend
        self.proposals = proposals
        remainingBatchCount = state.settings.compactionBatchCount
        pace = CompactionPace(sliceRecordCount: state.settings.compactionSliceCount)
        autoCompactor = AutoCompactor(
            mode: state.settings.autoCompactionMode, retention: state.settings.autoCompactionRetention, now: state.now,
            revision: state.mvcc.currentRevision)
    }

    /// Responds to a client after a compaction is committed to the backend.
    func respond(_ token: RequestToken, _ result: Result<EncodedResponse, EtcdError>, afterCompactionOf revision: Int64)
    {
        reached(.nodeCompactionWaited)
        results[token] = result
        compacting.append((token, revision))
    }

    func cancel(_ token: RequestToken) { results[token] = nil }

    private var canCompact: Bool {
        state.mvcc.hasPendingCompaction && scan == .idle && backend.isCommitted(freezeCount: awaitedFreezeCount)
            && !backend.isHalfFull
    }

    var nextDeadline: UInt64 {
        min(autoCompactor?.nextDeadline ?? .max, canCompact ? nextSlice : .max)
    }

    func step() {
        proposeAutomaticCompaction()
        if canCompact, state.now >= nextSlice {
            if copyByteCount < state.settings.maxCompactionCopyByteCount { compact() } else { awaitCommit() }
        }
        completeRequests()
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

    /// Advances the current compaction by one slice. Other work continues between the slices of a batch. A pause
    /// separates two batches.
    private func compact() {
        let (mvcc, sliceCount) = (state.mvcc, state.settings.compactionSliceCount)
        guard mvcc.hasCompactedRecords, remainingBatchCount > sliceCount else {
            return advance { () throws(MVCCError) in
                try mvcc.compactionStep(budget: min(remainingBatchCount, sliceCount))
            }
        }
        scan = .running
        let job = mvcc.beginCompactionScan(
            recordCount: min(remainingBatchCount, Self.jobRecordCount), byteCount: Self.jobByteCount)
        state.emit(.read(.compaction(job)))
    }

    /// A commit copies each page from which it removes a record, and only later commits can reuse the old pages. A
    /// compaction that is faster than the disk could therefore almost double the file.
    private func awaitCommit() {
        reached(.nodeCompactionAwaitedCommit)
        awaitedFreezeCount = backend.freeze()
        copyByteCount = 0
    }

    /// Advances a backlog of compactions after an entry was applied.
    func keepPace(with entry: RaftEntry) {
        let mvcc = state.mvcc
        pace.applied(entry, to: mvcc)
        while pace.isBehind(mvcc), !state.isStopped {
            reached(.nodeCompactionKeptPace)
            if scan == .running { scan = .outdated }
            advance { () throws(MVCCError) in try pace.step(mvcc) }
        }
    }

    /// Removes the records that a job has found.
    func read(_ job: CompactionScan, _ result: Result<CompactionBatch, MVCCError>) {
        state.store.release(job.view)
        guard exchange(&scan, with: .idle) == .running else { return }
        advance { () throws(MVCCError) in state.mvcc.remove(try result.get()) }
    }

    /// - Parameter slice: Returns the number of visited records.
    private func advance(_ slice: () throws(MVCCError) -> Int) {
        let mvcc = state.mvcc
        do throws(MVCCError) {
            let start = state.measurements.stopwatch()
            let (isOfIndex, before) = (mvcc.compactsIndexNext, mvcc.counts)
            let visitedCount = try slice()
            remainingBatchCount -= max(1, visitedCount)
            copyByteCount += Int(mvcc.counts.compactionCopyByteCount &- before.compactionCopyByteCount)
            state.measurements.compactionStepped(
                ofIndex: isOfIndex, isLast: mvcc.counts.compactionCount != before.compactionCount, since: start)
        } catch {
            return state.stop(.mvcc(error))
        }
        if remainingBatchCount <= 0 || !mvcc.hasPendingCompaction {
            remainingBatchCount = state.settings.compactionBatchCount
            if mvcc.hasPendingCompaction { nextSlice = state.now + state.settings.compactionPauseNanoseconds }
        }
    }

    /// Completes compaction requests once the compaction is committed to the backend.
    private func completeRequests() {
        while let first = compacting.first, state.mvcc.isCompacted(through: first.revision) {
            committing.append((compacting.removeFirst().token, backend.freeze()))
        }
        while let first = committing.first, backend.isCommitted(freezeCount: first.freezeCount) {
            committing.removeFirst()
            if let result = results.removeValue(forKey: first.token) { state.respond(first.token, result) }
        }
    }

    func storeReplaced() {
        if scan == .running { scan = .outdated }
        nextSlice = state.now
        awaitedFreezeCount = 0
        remainingBatchCount = state.settings.compactionBatchCount
    }
}

/// Lets a backlog of compactions advance in proportion to the applied entries. A member that catches up, or replays a
/// long log, would otherwise store all revisions of these entries, and could exceed its quota.
struct CompactionPace {
    /// Compactions read this many times as much as is applied.
    private static let factor = 4

    /// Maximum number of records that a slice reads.
    let sliceRecordCount: Int
    /// The required work in bytes; negative after a slice has done more.
    private(set) var owedByteCount = 0

    /// Adds the work that an entry requires.
    mutating func applied(_ entry: RaftEntry, to mvcc: MVCCStore) {
        guard mvcc.hasCompactionBacklog else { return owedByteCount = 0 }
        owedByteCount += Self.factor * max(entry.data?.count ?? 0, RangeBudget.slice.byteCount / sliceRecordCount)
    }

    /// Returns whether a slice must precede the next entry.
    func isBehind(_ mvcc: MVCCStore) -> Bool {
        owedByteCount >= RangeBudget.slice.byteCount && mvcc.hasPendingCompaction
    }

    /// Executes a slice, and returns the number of records read.
    ///
    /// It counts for more if it changes large leaves, which only etcd writes. One entry could otherwise let a commit
    /// copy many times its size.
    mutating func step(_ mvcc: MVCCStore) throws(MVCCError) -> Int {
        let before = mvcc.counts.compactionCopyByteCount
        let recordCount = try mvcc.compactionStep(budget: sliceRecordCount)
        owedByteCount -= max(RangeBudget.slice.byteCount, Int(mvcc.counts.compactionCopyByteCount &- before))
        return recordCount
    }
}

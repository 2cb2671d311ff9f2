internal import Auth
internal import EtcdMessages
internal import MVCC
internal import Primitives
internal import Store

/// Continues ranges after their first slice in jobs.
///
/// ```
/// waiting ──> first job ──> waiting ──> further jobs ──> response
///                 └─────────────────────────────────────────┘
/// ```
/// Ranges wait while earlier ones use their part of `ResponseBudget`, and their clients take turns. Only a few waiting
/// ranges keep their view and their partial response; the others start again. Long records are lent to a response, so
/// its view stays pinned until it is sent.
///
/// No budget counts the snapshots of the index. Each job therefore has a new one, unless a compaction has passed the
/// range's revision, and a waiting range has none.
package final class LongRanges: Component {
    /// The arguments of a range, which are kept for a restart.
    struct Read {
        let request: RangeRequest
        let sender: Sender
        let token: RequestToken
        /// Start time of the range, by the stopwatch of `NodeMeasurements`.
        let start: UInt64
    }

    /// A range that waits after its first job.
    private struct LargeRead {
        let read: Read
        /// Expected memory of its response in bytes.
        let byteCount: Int
        /// Nil if the range starts again.
        let job: RangeJob?
    }

    /// Maximum number of ranges that keep their views while they wait after their first job.
    private static let maxPinnedCount = 16
    /// Ratio of the budget to the memory tables that each of these views may keep. Together, they keep a quarter of it.
    private static let tableDivisor = 4 * maxPinnedCount
    /// Limit in bytes of the requests in each queue. `Admission` underestimates ranges with filters or of deleted keys,
    /// which could otherwise take the capacity of the small ranges.
    private static let maxWaitingByteCount = 16 << 20
    /// Maximum number of ranges that are read beyond their first job. More would not finish sooner, but each needs
    /// memory for its response. With only one, all others would wait for the largest.
    private static let maxLargeCount = 4

    private let state: NodeState
    /// Ranges that wait for their first job, and for their second.
    private var waitingNew = FairQueue<Read>(maxByteCount: maxWaitingByteCount)
    private var waitingLarge = FairQueue<LargeRead>(maxByteCount: maxWaitingByteCount)
    /// The waiting ranges that still have their index, because they may continue in the next step.
    private var newlyWaiting: [RangeJob] = []
    /// The ranges that are read beyond their first job, with the expected memory of their responses.
    private var large: [(token: RequestToken, byteCount: Int)] = []
    /// The ranges with a view whose requesters wait for the response.
    private var pending: [RequestToken: Read] = [:]

    init(_ state: NodeState) {
        self.state = state
    }

    package var waitingCount: Int { waitingNew.count + waitingLarge.count }
    private var hasBudget: Bool { state.responses.hasRoom(.ranges) }

    /// Continues a range after its first slice.
    func add(_ cursor: consuming RangeCursor, _ read: Read) {
        if hasBudget, waitingNew.isEmpty, !canStartLarge { return start(cursor, read) }
        for rejected in enqueue(read, for: read, in: &waitingNew) { reject(rejected) }
    }

    /// Returns the ranges for which the queue has no room.
    private func enqueue<Entry>(_ entry: Entry, for read: Read, in queue: inout FairQueue<Entry>) -> [Entry] {
        state.emit(.rangeWaits(read.token))
        let client = Canary.rangesIgnoreTurns.isChosen ? "" : state.clientName(read.token)
        return queue.add(entry, read.token, client: client, messageByteCount: read.request.encodedByteCount)
    }

    private func reject(_ read: Read) { state.rejectRange(read.token, .etcd(.overloaded), start: read.start) }

    /// Abandons the range of a client that has gone, at the latest after its current job. Other tokens are ignored.
    func cancel(_ token: RequestToken) {
        waitingNew.remove(token)
        pending[token] = nil
        if let job = waitingLarge.remove(token)?.job { abandon(job) }
    }

    // MARK: Jobs

    private var canStartNew: Bool { !waitingNew.isEmpty && hasBudget }

    /// If the waiting ranges themselves use the budget, one of them must continue. Ranges do not run together if they
    /// would outgrow the budget.
    private var canStartLarge: Bool {
        guard !waitingLarge.isEmpty else { return false }
        if large.isEmpty { return hasBudget || !state.responses.isSending(.ranges) }
        return hasBudget && large.count < Self.maxLargeCount
            && large.reduce(0) { $0 + $1.byteCount } <= state.settings.responses.pacedByteCount
    }

    var nextDeadline: UInt64 { canStartNew || canStartLarge ? 0 : .max }

    func step() {
        while canStartLarge, let next = waitingLarge.next() {
            large.append((next.read.token, next.byteCount))
            resume(next)
        }
        while let job = newlyWaiting.popLast() {
            if !isLarge(job.token) { job.range.dropIndex() }
        }
        while canStartNew, let read = waitingNew.next() { restart(read) }
    }

    private func isLarge(_ token: RequestToken) -> Bool { large.contains { $0.token == token } }

    private func resume(_ waiting: LargeRead) {
        if let job = waiting.job {
            state.mvcc.renewIndex(of: job.range)
            if job.range.hasIndex { return run(job) }
            release(job)
        }
        restart(waiting.read)
    }

    private func restart(_ read: Read) {
        reached(.nodeLongRangeRestarted)
        do throws(MVCCError) {
            try state.checkRead(.range(read.request), read.sender)
            start(try state.mvcc.openRange(read.request), read)
        } catch {
            state.rejectRange(read.token, error, start: read.start)
            end(read.token)
        }
    }

    private func start(_ cursor: consuming RangeCursor, _ read: Read) {
        let pinned = state.mvcc.pin(cursor)
        pinned.lender.minByteCount = state.responses.lendingByteCount(for: read.token)
        pending[read.token] = read
        run(
            RangeJob(
                token: read.token, range: pinned, slice: state.settings.rangeSlice,
                sliceCount: state.settings.jobSliceCount, start: read.start))
    }

    private func run(_ job: RangeJob) {
        if reserve(job, growth: job.maxByteCount) { state.emit(.read(.range(job))) }
    }

    /// Reserves a range's memory so far and some further bytes. Returns false if the range has ended instead.
    private func reserve(_ job: RangeJob, growth: Int) -> Bool {
        guard pending[job.token] != nil else {
            abandon(job)
            return false
        }
        do throws(EtcdError) {
            try state.responses.reserve(job.range.cursor.size, growth: growth, for: job.token, pace: .ranges)
            return true
        } catch {
            state.rejectRange(job.token, .etcd(error), start: job.start)
            abandon(job)
            return false
        }
    }

    /// Responds to a range that has ended, or continues it.
    func read(_ job: RangeJob, _ error: MVCCError?) {
        if let error {
            state.rejectRange(job.token, error, start: job.start)
            abandon(job)
        } else if job.range.cursor.isDone {
            let cursor = job.range.cursor.take()
            state.measureRange(cursor, job.token, start: job.start)
            state.responses.respond(
                job.token, cursor.body, outline: cursor.outline, view: job.range.records, pace: .ranges,
                recordCount: cursor.size.recordCount)
            end(job.token)
        } else if isLarge(job.token) {
            state.mvcc.renewIndex(of: job.range)
            run(job)
        } else if reserve(job, growth: 0), let read = pending[job.token] {
            wait(read, job)
        }
    }

    private func wait(_ read: Read, _ job: RangeJob) {
        let isCheap = job.range.records.tableByteCount <= state.settings.responses.maxByteCount / Self.tableDivisor
        let keepsView = isCheap && waitingLarge.count < Self.maxPinnedCount || Canary.waitingRangesKeepViews.isChosen
        let next = LargeRead(
            read: read, byteCount: job.range.cursor.expectedMemoryByteCount, job: keepsView ? job : nil)
        if keepsView {
            newlyWaiting.append(job)
        } else {
            reached(.nodeLongRangeUnpinned)
            abandon(job)
        }
        for rejected in enqueue(next, for: read, in: &waitingLarge) {
            reject(rejected.read)
            if let job = rejected.job { abandon(job) }
        }
    }

    private func abandon(_ job: RangeJob) {
        release(job)
        end(job.token)
    }

    private func release(_ job: RangeJob) {
        state.responses.free(job.token)
        state.mvcc.release(job.range)
    }

    private func end(_ token: RequestToken) {
        large.removeAll { $0.token == token }
        pending[token] = nil
    }
}

extension RangeCursor {
    var size: ResponseBudget.Size {
        .init(byteCount: bodyByteCount, memoryByteCount: memoryByteCount, recordCount: Int(recordCount))
    }
}

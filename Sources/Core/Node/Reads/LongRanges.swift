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
/// Ranges wait while earlier ones use their part of `ResponseBudget`, and their clients take turns. A range waits for
/// its first job without a view, and then starts again. Long records are lent to a response, so its view stays pinned
/// until it is sent.
package final class LongRanges: Component {
    /// A range before its first job.
    struct NewRange {
        let request: RangeRequest
        let sender: Sender
        let token: RequestToken
        /// Start time of the range, by the stopwatch of `NodeMeasurements`.
        let start: UInt64
    }

    /// Limit in bytes of the ranges that wait for their first job. `Admission` underestimates ranges of deleted keys,
    /// which could otherwise take the capacity of the small ranges.
    private static let maxWaitingByteCount = 16 << 20
    /// Maximum number of ranges that are read beyond their first job. More would not finish sooner, but each needs
    /// memory for its response. With only one, all others would wait for the largest.
    private static let maxLargeCount = 4

    private let state: NodeState
    /// Ranges that wait for their first job, and for their second.
    private var waitingNew = FairQueue<NewRange>(maxByteCount: maxWaitingByteCount)
    private var waitingLarge = FairQueue<RangeJob>()
    /// The ranges that are read beyond their first job, with the expected memory of their responses.
    private var large: [(token: RequestToken, byteCount: Int)] = []
    /// The ranges after the start of their first job whose requesters wait for the response.
    private var pending: Set<RequestToken> = []

    init(_ state: NodeState) {
        self.state = state
    }

    package var waitingCount: Int { waitingNew.count + waitingLarge.count }
    private var hasBudget: Bool { state.responses.hasRoom(.ranges) }

    /// Continues a range after its first slice.
    func add(_ cursor: consuming RangeCursor, _ range: NewRange) {
        if hasBudget, waitingNew.isEmpty, !canStartLarge { return start(cursor, range) }
        let rejected = waitingNew.add(
            range, range.token, client: state.readWaits(range.token), messageByteCount: range.request.encodedByteCount)
        for other in rejected { state.rejectRange(other.token, .etcd(.overloaded), start: other.start) }
    }

    /// Abandons the range of a client that has gone, at the latest after its current job. Other tokens are ignored.
    func cancel(_ token: RequestToken) {
        waitingNew.remove(token)
        pending.remove(token)
        if let job = waitingLarge.remove(token) { abandon(job) }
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
        while canStartLarge, let job = waitingLarge.next() {
            large.append((job.token, job.range.cursor.expectedMemoryByteCount))
            run(job)
        }
        while canStartNew, let range = waitingNew.next() {
            reached(.nodeLongRangeRestarted)
            do throws(MVCCError) {
                try state.checkRead(.range(range.request), range.sender)
                start(try state.mvcc.openRange(range.request), range)
            } catch {
                state.rejectRange(range.token, error, start: range.start)
            }
        }
    }

    private func start(_ cursor: consuming RangeCursor, _ range: NewRange) {
        let pinned = state.mvcc.pin(cursor)
        pinned.lender.minByteCount = state.responses.lendingByteCount(for: range.token)
        pending.insert(range.token)
        run(RangeJob(token: range.token, range: pinned, slice: state.settings.rangeSlice, start: range.start))
    }

    private func run(_ job: RangeJob) {
        if reserve(job, growth: job.maxByteCount) { state.emit(.read(.range(job))) }
    }

    /// Reserves a range's memory so far and some further bytes. Returns false if the range has ended instead.
    private func reserve(_ job: RangeJob, growth: Int) -> Bool {
        guard pending.contains(job.token) else {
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
            end(job)
        } else if large.contains(where: { $0.token == job.token }) {
            run(job)
        } else if reserve(job, growth: 0) {
            waitingLarge.add(job, job.token, client: state.readWaits(job.token))
        }
    }

    private func abandon(_ job: RangeJob) {
        state.responses.free(job.token)
        state.mvcc.release(job.range)
        end(job)
    }

    private func end(_ job: RangeJob) {
        large.removeAll { $0.token == job.token }
        pending.remove(job.token)
    }
}

extension RangeCursor {
    var size: ResponseBudget.Size {
        .init(byteCount: bodyByteCount, memoryByteCount: memoryByteCount, recordCount: Int(recordCount))
    }
}

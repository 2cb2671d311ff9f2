internal import DequeModule
internal import MVCC
internal import Primitives
internal import Store

/// Continues ranges after their first slice in jobs.
///
/// ```
/// waiting ──> first job ──> waiting ──> further jobs ──> response
///                 └─────────────────────────────────────────┘
/// ```
/// Ranges wait while earlier ones use their part of `ResponseBudget`. Long records are lent to a response, so its view
/// stays pinned until it is sent.
package final class LongRanges: Component {
    /// Maximum number of ranges that are read beyond their first job. More would not finish sooner, but each needs
    /// memory for its response. With only one, all others would wait for the largest.
    private static let maxLargeCount = 4

    private let state: NodeState
    /// Ranges that wait for their first job, and for their second.
    private var waitingNew: Deque<RangeJob> = []
    private var waitingLarge: Deque<RangeJob> = []
    private var largeCount = 0
    /// The ranges whose requesters wait for the response.
    private var pending: Set<RequestToken> = []

    init(_ state: NodeState) {
        self.state = state
    }

    package var waitingCount: Int { waitingNew.count + waitingLarge.count }
    private var hasBudget: Bool { state.responses.hasRoom(.ranges) }

    /// Continues a range.
    ///
    /// - Parameter start: Start time of the range, by the stopwatch of `NodeMeasurements`.
    func add(_ cursor: consuming RangeCursor, _ token: RequestToken, start: UInt64) {
        let job = RangeJob(token: token, range: state.mvcc.pin(cursor), slice: state.settings.rangeSlice, start: start)
        pending.insert(token)
        // The first slice is read again later, so that waiting needs no memory.
        if !hasBudget { job.range.cursor.take() }
        waitingNew.append(job)
        step()
    }

    /// Abandons the range of a client that has gone, before its next job. Other tokens are ignored.
    func cancel(_ token: RequestToken) { pending.remove(token) }

    // MARK: Jobs

    private var canStartNew: Bool { !waitingNew.isEmpty && hasBudget }

    /// If the waiting ranges themselves use the budget, one of them must continue.
    private var canStartLarge: Bool {
        !waitingLarge.isEmpty && largeCount < Self.maxLargeCount
            && (hasBudget || largeCount == 0 && !state.responses.isSending(.ranges))
    }

    var nextDeadline: UInt64 { canStartNew || canStartLarge ? 0 : .max }

    func step() {
        while canStartLarge, var job = waitingLarge.popFirst() {
            job.isLarge = true
            largeCount += 1
            run(job)
        }
        while canStartNew, let job = waitingNew.popFirst() {
            job.range.lender.minByteCount = state.responses.lendingByteCount(for: job.token)
            run(job)
        }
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
        } else if job.isLarge {
            run(job)
        } else if reserve(job, growth: 0) {
            waitingLarge.append(job)
        }
    }

    private func abandon(_ job: RangeJob) {
        state.responses.free(job.token)
        state.mvcc.release(job.range)
        end(job)
    }

    private func end(_ job: RangeJob) {
        if job.isLarge { largeCount -= 1 }
        pending.remove(job.token)
    }
}

extension RangeCursor {
    var size: ResponseBudget.Size {
        .init(byteCount: bodyByteCount, memoryByteCount: memoryByteCount, recordCount: Int(recordCount))
    }
}

internal import DequeModule
internal import MVCC
internal import Primitives
internal import Store

/// Continues ranges after their first slice in jobs, and limits the memory of their responses.
///
/// ```
/// waiting ──> first job ──> waiting ──> further jobs ──> being sent ──> released
///                 └──────────────────────────────────────────┘
/// ```
/// Ranges wait while the budget (`NodeSettings.responseByteCount`) is used up. Long records are lent to a response, so
/// its view stays pinned until it is released.
package final class LongRanges: Component {
    /// A response that the transport has not released.
    private struct Unsent {
        /// The view that contains its lent records; nil if it has none.
        let records: RecordReader?
        /// Its part of the budget in bytes; nil if it is overdue.
        var byteCount: Int?
    }

    /// Maximum number of ranges that are read beyond their first job. More would not finish sooner, but each needs
    /// memory for its response. With only one, all others would wait for the largest.
    private static let maxLargeCount = 4
    /// Time in nanoseconds after which an unsent response no longer delays other ranges. The transport has its own
    /// limit for these.
    private static let overdueNanoseconds: UInt64 = 5_000_000_000

    private let state: NodeState
    /// Ranges that wait for their first job, and for their second.
    private var waitingNew: Deque<RangeJob> = []
    private var waitingLarge: Deque<RangeJob> = []
    private var largeCount = 0
    /// The ranges whose requesters wait for the response.
    private var pending: Set<RequestToken> = []
    private var unsent: [RequestToken: Unsent] = [:]
    /// The times at which responses become overdue, in order. Some have been released since.
    private var deadlines: Deque<(time: UInt64, token: RequestToken)> = []
    private var overdueViewCount = 0
    private var readingByteCount = 0
    private var sendingByteCount = 0

    init(_ state: NodeState) {
        self.state = state
    }

    /// The used part of the budget in bytes.
    package var usedByteCount: Int { readingByteCount + sendingByteCount }
    package var waitingCount: Int { waitingNew.count + waitingLarge.count }
    private var hasBudget: Bool { usedByteCount <= state.settings.responseByteCount }

    /// Continues a range.
    ///
    /// - Parameter start: Start time of the range, by the stopwatch of `NodeMeasurements`.
    func add(_ cursor: consuming RangeCursor, _ token: RequestToken, start: UInt64) {
        let job = RangeJob(token: token, range: state.mvcc.pin(cursor), slice: state.settings.rangeSlice, start: start)
        pending.insert(token)
        // The first slice is read again later, so that waiting needs no memory.
        if !hasBudget { job.range.cursor.take() }
        waitingNew.append(job)
        startJobs()
    }

    /// Abandons the range of a client that has gone, before its next job. Other tokens are ignored.
    func cancel(_ token: RequestToken) { pending.remove(token) }

    // MARK: Jobs

    private func startJobs() {
        // If the waiting ranges themselves use the budget, one of them must continue.
        while largeCount < Self.maxLargeCount, hasBudget || (largeCount == 0 && sendingByteCount == 0),
            var job = waitingLarge.popFirst()
        {
            job.isLarge = true
            largeCount += 1
            run(job)
        }
        while hasBudget, let job = waitingNew.popFirst() {
            // Clients that do not read could otherwise pin one state of the file after another, and make it grow.
            if overdueViewCount == 0 { job.range.lendingByteCount = state.settings.lendingByteCount }
            run(job)
        }
    }

    private func run(_ job: RangeJob) {
        guard pending.contains(job.token) else { return end(job) }
        state.emit(.read(.range(reserving(job.maxByteCount, for: job))))
    }

    /// Sets a range's part of the budget to its memory so far and some further bytes.
    private func reserving(_ byteCount: Int, for job: RangeJob) -> RangeJob {
        var updated = job
        updated.reservedByteCount = job.range.cursor.memoryByteCount + byteCount
        readingByteCount += updated.reservedByteCount - job.reservedByteCount
        return updated
    }

    /// Responds to a range that has ended, or continues it.
    func read(_ job: RangeJob, _ error: MVCCError?) {
        if let error {
            state.rejectRange(job.token, error, start: job.start)
            end(job)
        } else if job.range.cursor.isDone {
            respond(job)
        } else if job.isLarge {
            run(job)
        } else {
            waitingLarge.append(reserving(0, for: job))
        }
        startJobs()
    }

    private func end(_ job: RangeJob, keepsView: Bool = false) {
        if job.isLarge { largeCount -= 1 }
        readingByteCount -= job.reservedByteCount
        pending.remove(job.token)
        if !keepsView { state.mvcc.release(job.range) }
    }

    // MARK: Responses

    private func respond(_ job: RangeJob) {
        let cursor = job.range.cursor.take()
        state.measureRange(cursor, job.token, start: job.start)
        guard job.token.requester == .call else {
            state.respond(job.token, .success(cursor.response))
            return end(job)
        }
        let body = cursor.body
        let hasLoans = body.lentByteCount > 0
        unsent[job.token] = Unsent(records: hasLoans ? job.range.records : nil, byteCount: body.memoryByteCount)
        sendingByteCount += body.memoryByteCount
        deadlines.append((state.now + Self.overdueNanoseconds, job.token))
        state.emit(
            .respondLarge(
                job.token, LargeResponse(revision: cursor.headerRevision, body: body, keyCount: cursor.keyCount)))
        end(job, keepsView: hasLoans)
    }

    /// Frees the budget and the view of a response that the transport no longer uses.
    func released(_ token: RequestToken) {
        guard let response = unsent.removeValue(forKey: token) else { unreachable("a response is released once") }
        sendingByteCount -= response.byteCount ?? 0
        if let records = response.records {
            state.store.release(records)
            if response.byteCount == nil { overdueViewCount -= 1 }
        }
        tick()
    }

    var nextDeadline: UInt64 { deadlines.first?.time ?? .max }

    func tick() {
        while let (time, token) = deadlines.first, time <= state.now || unsent[token] == nil {
            deadlines.removeFirst()
            sendingByteCount -= unsent[token]?.byteCount.take() ?? 0
            if unsent[token]?.records != nil { overdueViewCount += 1 }
        }
        startJobs()
    }
}

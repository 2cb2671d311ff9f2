package import Apply
package import Primitives

/// Counters and timings of a member, for metrics.
///
/// The core has no clock. It only reads a stopwatch that the shell provides, and records the elapsed time. One decision
/// depends on it: the number of entries that a step applies. Used only by the loop thread.
package final class NodeMeasurements {
    /// Returns nanoseconds since an arbitrary start. Always 0 until the shell provides a real stopwatch.
    package var stopwatch: () -> UInt64 = { 0 }
    /// Time above which an entry or a range counts as slow, in nanoseconds (`--warning-apply-duration`).
    package var slowApplyNanoseconds: UInt64 = 100_000_000

    /// Apply times of entries, by operation and then by success. An element is nil if there were no such entries.
    private var applyTimes: [Histogram?]
    /// Times of ranges, from the start of the read. nil if there were none.
    package private(set) var succeededRangeTimes: Histogram?
    package private(set) var failedRangeTimes: Histogram?
    /// Number of slow entries and ranges.
    package private(set) var slowApplyCount: UInt64 = 0

    /// Times for which slices of compactions blocked the loop.
    package private(set) var indexCompactionPauses = Histogram(.exponential(start: 0.5, factor: 2, count: 14))
    package private(set) var recordCompactionPauses = Histogram(.exponential(start: 1, factor: 2, count: 13))
    /// Times of compactions, from the first slice to the last.
    package private(set) var compactionTimes = Histogram(.exponential(start: 100, factor: 2, count: 14))
    /// Stopwatch time at the end of the last compaction; nil if there was none.
    package private(set) var lastCompaction: UInt64?
    private var compactionStart: UInt64?

    /// Times of defragmentations.
    package private(set) var defragmentationTimes = Histogram(.exponential(start: 0.1, factor: 2, count: 13))
    private var defragmentationStart: UInt64?

    /// Times for which client snapshots were open.
    package private(set) var snapshotTimes = Histogram(.exponential(start: 0.01, factor: 2, count: 17))
    private var snapshotStarts: [RequestToken: UInt64] = [:]

    package internal(set) var jobs = JobTimings()

    /// Number of proposals that failed or timed out.
    package internal(set) var failedProposalCount: UInt64 = 0
    /// Number of timeouts of a requested read index, and number of failures because there was no leader or the leader
    /// changed.
    package internal(set) var slowReadIndexCount: UInt64 = 0
    package internal(set) var failedReadIndexCount: UInt64 = 0
    /// Number of learners that this member promoted as the leader, and of promotions that it rejected, by etcd's text
    /// for the reason.
    package private(set) var promotionCount: UInt64 = 0
    package private(set) var failedPromotions: [(reason: String, count: UInt64)] = []
    /// Number of heartbeats that this member, as the leader, sent more than two intervals after the previous one to the
    /// same member.
    package internal(set) var lateHeartbeatCount: UInt64 = 0
    /// Number of leaders that this member has seen since it started.
    package private(set) var leaderChangeCount: UInt64 = 0
    private var lastLeader = MemberID.none

    private static let applyBuckets = HistogramBuckets.exponential(start: 0.0001, factor: 2, count: 20)

    init() {
        applyTimes = Array(repeating: nil, count: AppliedOperation.allCases.count * 2)
    }

    /// Returns the apply times of an operation's entries; nil if there were none.
    package func applyTimes(of operation: AppliedOperation, succeeded: Bool) -> Histogram? {
        applyTimes[operation.rawValue * 2 + (succeeded ? 1 : 0)]
    }

    // MARK: Recording

    /// Records the time to apply an entry. Returns it in nanoseconds if it is more than `slowApplyNanoseconds`,
    /// otherwise nil.
    func applied(_ operation: AppliedOperation?, succeeded: Bool, since start: UInt64) -> UInt64? {
        guard let operation else { return nil }
        let time = stopwatch() &- start
        let index = operation.rawValue * 2 + (succeeded ? 1 : 0)
        if applyTimes[index] == nil { applyTimes[index] = Histogram(Self.applyBuckets) }
        applyTimes[index]?.observe(nanoseconds: time)
        guard time > slowApplyNanoseconds else { return nil }
        slowApplyCount &+= 1
        return time
    }

    /// Records the time of a range. Returns it in nanoseconds if it is more than `slowApplyNanoseconds`, otherwise nil.
    func rangeEnded(succeeded: Bool, since start: UInt64) -> UInt64? {
        let time = stopwatch() &- start
        if succeeded {
            if succeededRangeTimes == nil { succeededRangeTimes = Histogram(Self.applyBuckets) }
            succeededRangeTimes?.observe(nanoseconds: time)
        } else {
            if failedRangeTimes == nil { failedRangeTimes = Histogram(Self.applyBuckets) }
            failedRangeTimes?.observe(nanoseconds: time)
        }
        guard time > slowApplyNanoseconds else { return nil }
        slowApplyCount &+= 1
        return time
    }

    /// Records a slice of a compaction.
    ///
    /// - Parameter isLast: Whether the slice completes the compaction.
    func compactionStepped(ofIndex: Bool, isLast: Bool, since start: UInt64) {
        let end = stopwatch()
        if ofIndex {
            indexCompactionPauses.observe(wholeMillisecondsOf: end &- start)
        } else {
            recordCompactionPauses.observe(wholeMillisecondsOf: end &- start)
        }
        let begin = compactionStart ?? start
        compactionStart = isLast ? nil : begin
        guard isLast else { return }
        compactionTimes.observe(wholeMillisecondsOf: end &- begin)
        lastCompaction = end
    }

    /// Starts timing a defragmentation. Only one runs at a time.
    func defragmentationBegan() {
        defragmentationStart = stopwatch()
    }

    func defragmentationEnded() {
        guard let start = defragmentationStart else { return }
        defragmentationStart = nil
        defragmentationTimes.observe(nanoseconds: stopwatch() &- start)
    }

    /// Starts timing a client's snapshot.
    func snapshotOpened(_ token: RequestToken) {
        snapshotStarts[token] = stopwatch()
    }

    /// Records the time for which a client's snapshot was open, whether or not it was read.
    func snapshotClosed(_ token: RequestToken) {
        guard let start = snapshotStarts.removeValue(forKey: token) else { return }
        snapshotTimes.observe(nanoseconds: stopwatch() &- start)
    }

    func promoted() {
        promotionCount &+= 1
    }

    /// - Parameter reason: etcd's text. There are only a few.
    func promotionFailed(_ reason: String) {
        if let index = failedPromotions.firstIndex(where: { $0.reason == reason }) {
            failedPromotions[index].count &+= 1
        } else {
            failedPromotions.append((reason, 1))
        }
    }

    /// Counts a change of the leader.
    @inline(__always)
    func saw(leader: MemberID) {
        if leader == lastLeader { return }
        lastLeader = leader
        if leader != .none { leaderChangeCount &+= 1 }
    }
}

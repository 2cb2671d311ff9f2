package import EtcdMessages
package import Primitives

/// The expiry times of all leases. Only the leader has them (etcd v3.6 `server/lease/lessor.go`).
///
/// A lease never expires before its time to live has passed since it was granted or last renewed. The clock is read at
/// intervals (`advance`), and an event between two readings may have happened just before the second one. The time to
/// live is therefore counted from the second reading. A new leader does not know when a lease was last renewed, so it
/// gives each lease its full time to live again, or the remaining time of the last checkpoint.
package struct LeaseClock {
    /// Settings of the clock. All times are in nanoseconds.
    package struct Settings: Sendable {
        /// Time that a new leader adds to each lease, because no lease could be renewed before its election.
        package var extensionNanoseconds: UInt64
        /// Interval between checkpoints of a lease that is not renewed. A checkpoint records the remaining time to live
        /// in the log. Nil disables checkpoints.
        package var checkpointIntervalNanoseconds: UInt64?

        package init(extensionNanoseconds: UInt64, checkpointIntervalNanoseconds: UInt64? = nil) {
            self.extensionNanoseconds = extensionNanoseconds
            self.checkpointIntervalNanoseconds = checkpointIntervalNanoseconds
        }
    }

    private let settings: Settings
    /// The term in which this member is the leader and the clock runs; nil while the clock is stopped.
    package private(set) var term: Term?
    /// Expiry time of each lease in nanoseconds of the monotonic clock, by the lease's index. `never` if there is no
    /// lease at an index.
    private var expiries: [UInt64] = []
    /// Indexes of leases that were granted or renewed since the last `advance`. They have no timer in `alarms` yet.
    private var fresh: [Int] = []
    /// The last reading of the clock, in nanoseconds.
    private var now: UInt64
    /// True if `now` no longer changes.
    private var isFrozen = false
    /// Timers for the expiry of leases, and for retries of failed revocations.
    private var alarms = TimerWheel(now: 0)
    /// Timers for the next checkpoint of each lease.
    private var checkpoints = TimerWheel(now: 0)
    /// Number of the latest checkpoint of each lease that was created in this term and not reset by a renewal, by the
    /// lease's index. The checkpoint may be applied already, or still be in the log.
    private var lastCheckpoints: [Int: UInt64] = [:]
    private var checkpointCount: UInt64 = 0

    private static let never = UInt64.max
    /// Duration of a tick of both timer wheels. Expiry times are rounded up to full ticks.
    private static let tickNanoseconds: UInt64 = 1_000_000
    private static let nanosecondsPerSecond: UInt64 = 1_000_000_000
    /// Delay between a failed revocation and the next attempt (etcd: `expiredLeaseRetryInterval`).
    private static let retryNanoseconds: UInt64 = 3_000_000_000
    /// Number of leases from which on a new leader spreads their expiry times.
    private static let spreadThreshold = 1000
    /// Maximum number of leases that then expire within one second: three quarters of etcd's revocation rate.
    private static let spreadCountPerSecond = 750
    /// Maximum number of leases in one checkpoint request.
    private static let checkpointBatchCount = 1000

    /// - Parameter now: Nanoseconds of the monotonic clock.
    package init(settings: Settings, now: UInt64) {
        self.settings = settings
        self.now = now
    }

    // MARK: Leadership

    /// Starts the clock when this member becomes the leader. All leases get their remaining time to live again.
    package mutating func promote(in term: Term, _ lessor: Lessor) {
        demote()
        self.term = term
        var ends: [(expiry: UInt64, index: Int)] = lessor.indices.map { index in
            if lessor.lease(at: index).checkpointedTTLSeconds > 0 { reached(.leaseCheckpointUsed) }
            let remaining = Self.nanoseconds(lessor.lease(at: index).remainingTTLSeconds)
            return (now + remaining + settings.extensionNanoseconds, index)
        }
        if ends.count >= Self.spreadThreshold {
            ends.sort { ($0.expiry, $0.index) < ($1.expiry, $1.index) }
            for index in Self.spreadCountPerSecond..<ends.count {
                let earliest = ends[index - Self.spreadCountPerSecond].expiry + Self.nanosecondsPerSecond
                ends[index].expiry = max(ends[index].expiry, earliest)
            }
        }
        for (expiry, index) in ends {
            setExpiry(of: index, at: expiry)
            alarms.set(index, deadline: Self.tick(after: expiry))
            scheduleCheckpoint(of: index, remainingSeconds: lessor.lease(at: index).remainingTTLSeconds)
        }
    }

    /// Stops the clock when this member is no longer the leader. No lease expires then.
    package mutating func demote() {
        term = nil
        expiries = []
        fresh = []
        alarms.removeAll()
        checkpoints.removeAll()
        lastCheckpoints = [:]
    }

    // MARK: Leases

    /// Starts the full time to live of a lease that was granted or renewed.
    package mutating func start(_ lease: Lease, at index: Int) {
        guard term != nil else { return }
        assertAlways(index >= expiries.count || !isExpired(index), "expired leases are not renewed")
        let isFresh = index < expiries.count && expiries[index] != Self.never && !alarms.isSet(index)
        if !isFresh { fresh.append(index) }
        alarms.cancel(index)
        setExpiry(of: index, at: now + Self.nanoseconds(lease.grantedTTLSeconds))
        scheduleCheckpoint(of: index, remainingSeconds: lease.grantedTTLSeconds)
    }

    /// Removes the times of a lease that no longer exists.
    package mutating func remove(_ index: Int) {
        guard index < expiries.count else { return }
        expiries[index] = Self.never
        alarms.cancel(index)
        checkpoints.cancel(index)
        lastCheckpoints[index] = nil
    }

    /// Returns the number of the checkpoint that must be reset before a renewal of the lease can succeed. Otherwise,
    /// the next leader would give the lease only the remaining time of the checkpoint.
    ///
    /// - Returns: 0 for a checkpoint of an earlier term; nil if there is no checkpoint.
    @inline(__always)
    package func checkpointToReset(_ lease: Lease, at index: Int) -> UInt64? {
        lastCheckpoints[index] ?? (lease.checkpointedTTLSeconds > 0 ? 0 : nil)
    }

    /// Records that a checkpoint and all earlier ones of the lease are reset in the log.
    package mutating func checkpointReset(_ checkpoint: UInt64, at index: Int) {
        if let last = lastCheckpoints[index], last <= checkpoint { lastCheckpoints[index] = nil }
    }

    /// Schedules the next checkpoint of a lease after one was applied.
    package mutating func recordedCheckpoint(of lease: Lease, at index: Int) {
        guard term != nil else { return }
        scheduleCheckpoint(of: index, remainingSeconds: lease.remainingTTLSeconds)
    }

    /// Returns the expiry time of a lease in nanoseconds of the monotonic clock.
    ///
    /// - Precondition: The clock runs.
    package func expiry(of index: Int) -> UInt64 { expiries[index] }

    /// Returns whether a lease has expired.
    ///
    /// - Precondition: The clock runs.
    package func isExpired(_ index: Int) -> Bool { expiries[index] <= now }

    /// Returns the remaining time to live of a lease in whole seconds, at least 0. It is rounded down, so it is less
    /// than the granted time even directly after a renewal.
    ///
    /// - Precondition: The clock runs.
    package func remainingSeconds(of index: Int) -> Int64 {
        expiries[index] > now ? Int64((expiries[index] - now - 1) / Self.nanosecondsPerSecond) : 0
    }

    // MARK: Timers

    /// Sets the current time, unless the clock is frozen.
    ///
    /// - Parameter now: Nanoseconds of the monotonic clock. Must not decrease.
    package mutating func advance(to now: UInt64) {
        guard !isFrozen else { return }
        for index in fresh where expiries[index] != Self.never && !alarms.isSet(index) {
            setExpiry(of: index, at: expiries[index] + (now - self.now))
            alarms.set(index, deadline: Self.tick(after: expiries[index]))
        }
        if !fresh.isEmpty { fresh.removeAll(keepingCapacity: true) }
        self.now = now
    }

    /// Stops the time permanently. No further lease expires, so each of the others can still be renewed.
    package mutating func freeze() { isFrozen = true }

    /// Earliest time at which a lease may expire or need a checkpoint, in nanoseconds; nil if no timer is set.
    ///
    /// The getter is `mutating` only to prevent an implicit copy of the clock.
    package var nextDeadline: UInt64? {
        mutating get {
            let tick = min(alarms.nextDeadline ?? .max, checkpoints.nextDeadline ?? .max)
            if isFrozen, tick > now / Self.tickNanoseconds { return nil }
            return tick == .max ? nil : tick * Self.tickNanoseconds
        }
    }

    /// Returns the indexes of expired leases, in the order of their expiry. Each lease is returned once, unless `retry`
    /// is called.
    package mutating func takeExpired(limit: Int) -> [Int] {
        let indices = alarms.takeExpired(now: now / Self.tickNanoseconds, limit: limit)
        for index in indices {
            assertAlways(isExpired(index), "a lease is revoked only after it has expired")
        }
        return indices
    }

    /// Schedules another revocation of an expired lease after an attempt failed.
    package mutating func retry(_ index: Int) {
        alarms.set(index, deadline: Self.tick(after: now + Self.retryNanoseconds))
    }

    /// Returns the checkpoints to propose, split into requests of limited size.
    package mutating func takeCheckpoints(_ lessor: Lessor) -> [LeaseCheckpointRequest] {
        let limit = Self.checkpointBatchCount / 2 * Self.checkpointBatchCount
        let indices = checkpoints.takeExpired(now: now / Self.tickNanoseconds, limit: limit)
        guard !indices.isEmpty else { return [] }
        var ready: [LeaseCheckpoint] = []
        for index in indices where !isExpired(index) {
            let lease = lessor.lease(at: index)
            let second = Self.nanosecondsPerSecond
            let remaining = Int64((expiries[index] - now + second - 1) / second)
            scheduleCheckpoint(of: index, remainingSeconds: remaining)
            guard remaining < lease.grantedTTLSeconds else { continue }
            checkpointCount += 1
            lastCheckpoints[index] = checkpointCount
            var checkpoint = LeaseCheckpoint()
            checkpoint.id = lease.id.rawValue
            checkpoint.remainingTTL = remaining
            ready.append(checkpoint)
        }
        return stride(from: 0, to: ready.count, by: Self.checkpointBatchCount).map { start in
            var request = LeaseCheckpointRequest()
            request.checkpoints = Array(ready[start..<min(start + Self.checkpointBatchCount, ready.count)])
            return request
        }
    }

    // MARK: Helpers

    private mutating func setExpiry(of index: Int, at expiry: UInt64) {
        while expiries.count <= index { expiries.append(Self.never) }
        expiries[index] = expiry
    }

    private mutating func scheduleCheckpoint(of index: Int, remainingSeconds: Int64) {
        guard let interval = settings.checkpointIntervalNanoseconds else { return }
        if Self.nanoseconds(remainingSeconds) > interval {
            checkpoints.set(index, deadline: Self.tick(after: now + interval))
        } else {
            checkpoints.cancel(index)
        }
    }

    /// Returns the first tick that is not before `time`.
    private static func tick(after time: UInt64) -> UInt64 {
        time / tickNanoseconds + (time % tickNanoseconds == 0 ? 0 : 1)
    }

    /// Converts seconds to nanoseconds. The value comes from the log or a file, so it may be out of range and is
    /// clamped.
    private static func nanoseconds(_ seconds: Int64) -> UInt64 {
        UInt64(min(max(seconds, 0), Limits.maxLeaseTTLSeconds)) * nanosecondsPerSecond
    }
}

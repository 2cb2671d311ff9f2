internal import DequeModule
internal import Primitives

/// The attempts of forwarded requests that are in flight to one leader.
///
/// Their number is limited, so attempts that a proxy or the network has dropped would block all others until their
/// timeout. Time alone does not show a loss: new connections would only add to the work of a slow leader. As in TCP's
/// RACK-TLP (RFC 8985), an attempt therefore counts as lost once a much later one has succeeded, and a full window
/// sends *loss probes* to obtain such a success.
struct ForwardingWindow {
    struct Attempt {
        /// The number of the `PeerRequest`.
        let number: UInt64
        /// The number of the client's request.
        let request: UInt64
        let isRepeatable: Bool
        /// Time in nanoseconds of the monotonic clock.
        let startTime: UInt64
    }

    /// Age in nanoseconds from which an attempt is overdue. A client that leaves earlier cannot close a connection.
    private static let overdueNanoseconds: UInt64 = 1_000_000_000
    /// Minimum time in nanoseconds between two reviews, and so between two loss probes.
    private static let reviewNanoseconds: UInt64 = 100_000_000

    /// The oldest attempt is the first.
    private var attempts: Deque<Attempt> = []
    /// The latest start time of a successful attempt.
    private var succeededStartTime: UInt64 = 0
    private var lastReviewTime: UInt64 = 0

    var count: Int { attempts.count }

    /// The time of the next call of `review`, in nanoseconds of the monotonic clock.
    var nextReviewTime: UInt64 {
        guard let first = attempts.first else { return .max }
        return max(first.startTime + Self.overdueNanoseconds, lastReviewTime + Self.reviewNanoseconds)
    }

    mutating func add(_ attempt: Attempt) { attempts.append(attempt) }

    /// Removes and returns an attempt that has a result.
    mutating func remove(_ number: UInt64, succeeded: Bool) -> Attempt {
        guard let index = attempts.firstIndex(where: { $0.number == number }) else {
            unreachable("a result belongs to an attempt")
        }
        if succeeded { succeededStartTime = max(succeededStartTime, attempts[index].startTime) }
        return attempts.remove(at: index)
    }

    /// Removes and returns the overdue attempts that must be cancelled. As in etcd, an attempt ends with its client.
    ///
    /// - Parameters:
    ///   - needsRoom: Whether requests wait for the window. Only then do lost attempts of waiting clients end.
    ///   - isAbandoned: Returns whether an attempt's client has gone.
    mutating func review(now: UInt64, needsRoom: Bool, isAbandoned: (Attempt) -> Bool) -> [Attempt] {
        lastReviewTime = now
        let successTime = Canary.slowAttemptsRepeated.isChosen ? now : succeededStartTime
        var kept = Deque<Attempt>(minimumCapacity: attempts.count)
        var cancelled: [Attempt] = []
        for attempt in attempts {
            let overdueTime = attempt.startTime + Self.overdueNanoseconds
            if needsRoom, attempt.isRepeatable, overdueTime <= successTime, !Canary.lostAttemptsStay.isChosen {
                reached(.nodeLeaderRequestLost)
                cancelled.append(attempt)
            } else if overdueTime <= now, isAbandoned(attempt),
                !Canary.abandonedAttemptsStay.isChosen
            {
                reached(.nodeLeaderRequestAbandoned)
                cancelled.append(attempt)
            } else {
                kept.append(attempt)
            }
        }
        attempts = kept
        return cancelled
    }
}

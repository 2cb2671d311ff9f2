internal import CGRPC
internal import HeapModule
internal import Primitives

/// The time at which a call ends if it has no response.
struct CallDeadline: Comparable {
    /// In nanoseconds on CLOCK_MONOTONIC.
    let time: UInt64
    let call: CallID

    static func < (left: CallDeadline, right: CallDeadline) -> Bool { left.time < right.time }
}

/// Deadlines of clients' calls.
///
/// The core's own check is disabled: it also aborts calls whose response is being sent. grpc-go, and therefore etcd,
/// completes such a response, which a slow client may still be reading.
extension GRPCServer {
    /// Clients cancel their calls at the deadline. The grace period lets the cancellation arrive first, so that the
    /// call counts as `Canceled`, as it usually does in etcd.
    private static let deadlineGraceNanoseconds: UInt64 = 10_000_000
    /// Maximum number of deadlines of completed calls in the heap, in addition to one per call.
    private static let maxStaleDeadlineCount = 1024

    /// The earliest deadline, in nanoseconds on CLOCK_MONOTONIC; nil if no call has a deadline.
    var nextDeadline: UInt64? { deadlines.min?.time }

    /// Ends the call of a slot at its deadline unless it receives a response before.
    func watchDeadline(slot: Int) {
        let deadline = unsafe martlet_monotonic_nanoseconds(slots[slot].storage.pointee.deadline)
        let (time, overflows) = deadline.addingReportingOverflow(Self.deadlineGraceNanoseconds)
        if overflows { return }
        if deadlines.count >= 2 * activeCalls + Self.maxStaleDeadlineCount {
            deadlines = Heap(deadlines.unordered.filter { openSlot($0.call) != nil })
        }
        deadlines.insert(CallDeadline(time: time, call: callID(ofSlot: slot)))
    }

    /// Ends the calls whose deadline has passed until the turn is over, and returns their number.
    func endExpiredCalls<Handler: CallHandler>(_ handler: Handler) -> Int {
        var count = 0
        while let first = deadlines.min, first.time <= now {
            deadlines.removeMin()
            guard let slot = openSlot(first.call) else { continue }
            if isHandlers(slot: slot) { handler.callEnded(first.call) }
            fail(first.call, EtcdError(.deadlineExceeded, "context deadline exceeded"))
            count += 1
            if isTurnOver { break }
        }
        return count
    }
}

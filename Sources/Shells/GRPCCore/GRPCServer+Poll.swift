internal import CGRPC
internal import DequeModule
internal import Edge
internal import HTTP2Filter
internal import HeapModule
package import Primitives
internal import Synchronization

extension GRPCServer {
    /// Number of recent unary calls without a response from which on events are coalesced.
    static let busyCallCount = 32
    /// Minimum interval in nanoseconds between two polls in this state. It is less than the CPU time of these calls.
    private static let busyPollNanoseconds: UInt64 = 250_000

    /// Waits for an event, `Poller.wake` or the timeout, and then handles events for about `turnNanoseconds`. Returns
    /// the number of completions; it may return early with 0.
    ///
    /// - Parameter waitEnded: Called after a wait, before the events that ended it are handled.
    @discardableResult
    package func poll<Handler: CallHandler>(
        _ handler: Handler, timeoutNanoseconds: UInt64, waitEnded: () -> Void = {}
    ) -> Int {
        assertAlways(!isClosed && !isPolling, "a server is polled while it is open, and not from its callbacks")
        isPolling = true
        defer { isPolling = false }
        poller.adopt()
        now = martlet_monotonic_now()
        turnStart = now
        watchWaitingCalls()
        var completions = endExpiredCalls(handler)
        completions += continueStreams(handler)
        let hasWork = completions > 0 || !turns.isEmpty || !events.isEmpty || !connectionPort.isEmpty
        let waitNanoseconds = hasWork ? 0 : nanosecondsToNextWork(max: timeoutNanoseconds)
        if waitNanoseconds > 0, coalescesEvents { poller.coalesceEvents(intervalNanoseconds: Self.busyPollNanoseconds) }
        poller.poll(timeoutNanoseconds: waitNanoseconds)
        now = poller.wakeTime
        if waitNanoseconds > 0 { waitEnded() }
        turnStart = martlet_monotonic_now()
        admitConnections()
        completions += serveConnections(handler)
        completions += completeBatches(handler)
        sendResponses()
        return completions
    }

    /// Whether the server delays a poll to collect more events.
    ///
    /// With many concurrent writes, the loop would otherwise spend its spare time on ever smaller reads and syncs. A
    /// saturated loop never sleeps. Calls that wait for long, such as locks, leave `waitingCalls` and do not count.
    var coalescesEvents: Bool {
        waitingCalls.count >= Self.busyCallCount
            && waitingCalls.suffix(2 * Self.busyCallCount).count { openSlot($0.call) != nil } >= Self.busyCallCount
    }

    var isTurnOver: Bool { martlet_monotonic_now() - turnStart >= settings.turnNanoseconds }

    /// Passes new calls to the handler until the turn is over. Returns their number.
    func deliverRequests<Handler: CallHandler>(_ handler: Handler) -> Int {
        var count = 0
        while let request = events.nextRequest() {
            complete(request.tag, succeeded: request.succeeded, handler)
            count += 1
            if isTurnOver { break }
        }
        return count
    }

    /// Sends responses and handles completions until the poll's time limit. Returns the number of completions.
    ///
    /// A stream has one message in flight. Without the repetition, a busy server would send one message per poll.
    private func continueStreams<Handler: CallHandler>(_ handler: Handler) -> Int {
        var total = 0
        while true {
            sendResponses()
            let count = completeBatches(handler)
            total += count
            if count == 0 || isTurnOver { return total }
        }
    }

    /// Handles completed batches for at most `turnNanoseconds`. Returns the number of batches that cause further work.
    private func completeBatches<Handler: CallHandler>(_ handler: Handler) -> Int {
        var completions = 0
        for _ in 0..<events.batchCount {
            guard let done = events.nextBatch() else { break }
            // Freeing the slot of a completed call is cheap, and must keep up with the arrival of calls.
            let isCheap = done.tag.event == .finish && !precedesWaitingMessage(slot: done.tag.slot)
            complete(done.tag, succeeded: done.succeeded, handler)
            if isCheap { continue }
            completions += 1
            if isTurnOver {
                owedCompletionCount = max(0, owedCompletionCount - completions)
                return completions
            }
        }
        owedCompletionCount = 0
        return completions
    }

    func nanosecondsToNextWork(max limit: UInt64) -> UInt64 {
        let measurement = ceiling.deadline(
            budgetByteCount: settings.maxRequestByteCount, usedByteCount: ceilingByteCount)
        let time = min(waitingCalls.first?.watchAt ?? .max, nextDeadline ?? .max, measurement ?? .max)
        return min(limit, time - min(time, now))
    }

    /// Starts to watch for the cancellation and the deadline of unary calls that have been waiting for long.
    private func watchWaitingCalls() {
        // Calls that have ended must not shorten the next wait.
        while let first = waitingCalls.first, first.watchAt <= now || openSlot(first.call) == nil {
            waitingCalls.removeFirst()
            guard let slot = openSlot(first.call) else { continue }
            watchClose(slot: slot)
            watchDeadline(slot: slot)
        }
    }

    func complete<Handler: CallHandler>(_ tag: CompletionTag, succeeded: Bool, _ handler: Handler) {
        guard let event = tag.event else { unreachable("a completion has an unknown tag") }
        let slot = tag.slot
        assertAlways(slots[slot].generation == tag.generation && slots[slot].pendingCompletions > 0)
        slots[slot].pendingCompletions -= 1
        switch event {
        case .request: requestCompleted(slot: slot, succeeded: succeeded, handler)
        case .finish: messageCompleted(slot: slot)
        case .close: closeCompleted(slot: slot, handler)
        case .read: readCompleted(slot: slot, succeeded: succeeded, handler)
        case .send: sendCompleted(slot: slot, succeeded: succeeded, handler)
        case .wake, .shutdown: unreachable("the event belongs to a client, or to a closed server")
        }
        releaseIfDone(slot: slot)
    }

    private func closeCompleted<Handler: CallHandler>(slot: Int, _ handler: Handler) {
        dropWaitingMessage(slot: slot)
        guard slots[slot].phase == .open else { return }
        let call = callID(ofSlot: slot)
        slots[slot].phase = .ended
        countEnd(slot: slot, status: StatusCode.canceled.rawValue)
        health.forget(call)
        if isHandlers(slot: slot) { handler.callEnded(call) }
    }

    func readCompleted<Handler: CallHandler>(slot: Int, succeeded: Bool, _ handler: Handler) {
        slots[slot].flags.remove(.readInFlight)
        guard slots[slot].phase == .open else { return }
        let call = callID(ofSlot: slot)
        guard succeeded, let received = takeReceived(slot: slot) else {
            // Either the client sends no more messages, or the call has ended; its close event then follows at once.
            slots[slot].flags.insert(.halfClosed)
            if succeeded, unsafe slots[slot].storage.pointee.cancelled == 0 { handler.streamHalfClosed(call) }
            return
        }
        let outcome = received.withMessage(limit: settings.http2.maxMessageByteCount) {
            handler.permitsLargeMessage(on: call)
        } body: { message in
            lockedCounts.withLock { $0.received(slots[slot].registration, byteCount: message.byteCount) }
            handler.streamMessage(call, message: message)
        }
        if case .delivered = outcome {
            startRead(slot: slot)
        } else {
            // The handler must be notified of the end of a stream that it has opened.
            handler.callEnded(call)
            reject(outcome, call)
        }
    }

    private func sendCompleted<Handler: CallHandler>(slot: Int, succeeded: Bool, _ handler: Handler) {
        messageCompleted(slot: slot)
        slots[slot].flags.remove(.sendInFlight)
        if slots[slot].flags.contains(.statusWaits) {
            slots[slot].flags.remove(.statusWaits)
            startStatus(slot: slot)
            return
        }
        guard slots[slot].phase == .open, succeeded else { return }
        let call = callID(ofSlot: slot)
        if isHandlers(slot: slot) {
            handler.sendCompleted(call)
        } else {
            healthSendCompleted(call)
        }
    }

    /// True if the call of a slot belongs to the handler, and not to the server itself.
    func isHandlers(slot: Int) -> Bool {
        let registration = slots[slot].registration
        guard registration != CallSlot.unregistered, case .handler = registered[registration].target else {
            return false
        }
        return true
    }
}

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
            // A deadline is an ordinary end of a watch, and etcd's alert rules treat `DeadlineExceeded` as a failure.
            if registered[slots[slot].registration].kind == .bidirectional {
                countEnd(slot: slot, status: StatusCode.canceled.rawValue)
            }
            fail(first.call, EtcdError(.deadlineExceeded, "context deadline exceeded"))
            count += 1
            if isTurnOver { break }
        }
        return count
    }
}

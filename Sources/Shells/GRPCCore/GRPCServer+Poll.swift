internal import CGRPC
package import Primitives
internal import Synchronization

extension GRPCServer {
    /// Waits for an event, a waker or the timeout, and then handles events for about `turnNanoseconds`. Returns the number of
    /// completions; it may return early with 0.
    ///
    /// - Parameter waitEnded: Called after a wait, before the events that ended it are handled.
    @discardableResult
    package func poll<Handler: CallHandler>(
        _ handler: Handler, timeoutNanoseconds: UInt64, waitEnded: () -> Void = {}
    ) -> Int {
        assertAlways(!isClosed && !isPolling, "a server is polled while it is open, and not from its callbacks")
        isPolling = true
        defer { isPolling = false }
        let previousStart = exchange(&now, with: martlet_monotonic_now())
        let wasBusy = now - previousStart >= settings.turnNanoseconds
        hasCompressedMessages = false
        beginTurn()
        armPostponedRequests()
        watchWaitingCalls()
        var completions = endExpiredCalls(handler)
        startGatheredBatches()
        endOverdueLoans()
        inputLimiter.output.resumeNext()
        completions += completeBatches(handler)
        connectionPort.admitConnections(maxCount: Self.maxConnectionsPerPoll)
        let mustReturn = completions > 0 || !doneBatches.isEmpty || hasConnectionWork
        let deadline = mustReturn ? 0 : wakeTime(timeoutNanoseconds: timeoutNanoseconds)
        completions += takeEvents(deadline: deadline, wasBusy: wasBusy, handler, waitEnded)
        completions += completeBatches(handler)
        startGatheredBatches()
        return completions
    }

    private var hasConnectionWork: Bool { connectionPort.hasWaitingConnections || !inputLimiter.output.isEmpty }

    /// Takes events from the completion queue until it is empty, waiting for the first until `deadline`.
    ///
    /// The core reads from connections only while the queue is empty, and then from one connection per call. At the end of the
    /// turn no further requests are taken, so that the queue empties, and every connection has a chance.
    ///
    /// - Parameter wasBusy: Whether the last round took longer than a turn. A wake-up has then probably arrived, after which
    ///   the core's next call returns without reading.
    private func takeEvents<Handler: CallHandler>(
        deadline: UInt64, wasBusy: Bool, _ handler: Handler, _ waitEnded: () -> Void
    ) -> Int {
        var deadline = deadline != 0 && batches.beginSleep() ? deadline : 0
        var completions = 0
        var emptyPolls = 0
        while true {
            let event = unsafe grpc_completion_queue_next(queue, martlet_monotonic_time(deadline), nil)
            if deadline != 0 {
                // Further events are taken without waiting.
                batches.endSleep()
                deadline = 0
                now = martlet_monotonic_now()
                waitEnded()
            }
            guard unsafe event.type == GRPC_OP_COMPLETE else {
                emptyPolls += 1
                let hasBacklog =
                    wasBusy || postponesRequests || inputLimiter.hasPausedConnections || hasConnectionWork
                if !hasBacklog || emptyPolls == Self.emptyPollsPerTurn { break }
                continue
            }
            completions += 1
            if isTurnOver(after: completions) { postponesRequests = true }
            let tag = unsafe CompletionTag(rawValue: UInt(bitPattern: event.tag))
            complete(tag, succeeded: unsafe event.success != 0, handler)
        }
        return completions
    }

    /// Number of empty polls in a turn if connections or requests may be waiting.
    private static let emptyPollsPerTurn = 8
    /// Maximum number of new connections that the core receives per poll. Each of them causes up to three events until it is
    /// closed, and the core handles one event per empty poll.
    private static let maxConnectionsPerPoll = 2
    /// Maximum duration in nanoseconds of a turn of the connections.
    private static let maxTurnNanoseconds: UInt64 = 500_000_000
    /// Number of completions between two readings of the clock.
    private static let completionsPerClockReading = 16

    private func isTurnOver(after completions: Int) -> Bool {
        if completions >= settings.maxCompletionsPerPoll { return true }
        return (hasCompressedMessages || completions % Self.completionsPerClockReading == 0)
            && martlet_monotonic_now() - now >= settings.turnNanoseconds
    }

    /// Requests the next calls of the methods that the last turn postponed.
    private func armPostponedRequests() {
        postponesRequests = false
        for registration in postponedRequests { arm(registration) }
        postponedRequests.removeAll(keepingCapacity: true)
    }

    /// Gives paused connections another turn, in the order in which they were paused, once the requests of the previous turn have
    /// arrived.
    ///
    /// Otherwise, connections could fill the core with more requests than the loop can handle. Requests arrive in the order in
    /// which they were received.
    private func beginTurn() {
        let admittedCount = inputLimiter.requestCount
        // The number of requests that have arrived is too low if clients have cancelled some of them.
        if postponesRequests { busyNanoseconds = now - inputLimiter.turn } else { requestCount = admittedCount }
        guard requestCount >= requestCountAtTurnEnd || now - inputLimiter.turn >= Self.maxTurnNanoseconds else {
            return
        }
        requestCountAtTurnEnd = admittedCount
        inputLimiter.beginTurn(now: now, busyNanoseconds: busyNanoseconds)
        busyNanoseconds = 0
        while inputLimiter.resumeNext(now: now), martlet_monotonic_now() - now < settings.turnNanoseconds {}
    }

    /// Handles completed batches until the turn is over. Returns the number of those that concern the handler.
    private func completeBatches<Handler: CallHandler>(_ handler: Handler) -> Int {
        batches.take(into: &doneBatches)
        var count = 0
        var completions = 0
        while count < doneBatches.count {
            let done = doneBatches[count]
            if done.tag.event != .finish { completions += 1 }
            complete(done.tag, succeeded: done.succeeded, handler)
            count += 1
            if isTurnOver(after: count) { break }
        }
        if count == doneBatches.count {
            doneBatches.removeAll(keepingCapacity: true)
        } else {
            doneBatches.removeFirst(count)
        }
        return completions
    }

    /// End of a poll's wait, in nanoseconds on CLOCK_MONOTONIC; 0 if it must not wait.
    private func wakeTime(timeoutNanoseconds: UInt64) -> UInt64 {
        if timeoutNanoseconds == 0 { return 0 }
        let (sum, overflows) = now.addingReportingOverflow(timeoutNanoseconds)
        let times = [waitingCalls.first?.watchAt, nextDeadline, inputLimiter.nextResumeTime]
        return times.reduce(overflows ? UInt64.max : sum) { min($0, $1 ?? .max) }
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

    private func complete<Handler: CallHandler>(_ tag: CompletionTag, succeeded: Bool, _ handler: Handler) {
        guard let event = tag.event else { unreachable("a completion has an unknown tag") }
        switch event {
        case .wake:
            waker.didWake()
            return
        case .shutdown:
            hasShutDown = true
            return
        case .request, .finish, .close, .read, .send: break
        }
        let slot = tag.slot
        assertAlways(slots[slot].generation == tag.generation && slots[slot].pendingCompletions > 0)
        slots[slot].pendingCompletions -= 1
        switch event {
        case .request: requestCompleted(slot: slot, succeeded: succeeded, handler)
        case .finish: break
        case .close: closeCompleted(slot: slot, handler)
        case .read: readCompleted(slot: slot, succeeded: succeeded, handler)
        case .send: sendCompleted(slot: slot, succeeded: succeeded, handler)
        case .wake, .shutdown: break
        }
        releaseIfDone(slot: slot)
    }

    private func closeCompleted<Handler: CallHandler>(slot: Int, _ handler: Handler) {
        guard slots[slot].phase == .open else { return }
        let call = callID(ofSlot: slot)
        slots[slot].phase = .ended
        countEnd(slot: slot, status: StatusCode.canceled.rawValue)
        health.forget(call)
        if isHandlers(slot: slot) { handler.callEnded(call) }
    }

    private func readCompleted<Handler: CallHandler>(slot: Int, succeeded: Bool, _ handler: Handler) {
        slots[slot].flags.remove(.readInFlight)
        guard slots[slot].phase == .open else { return }
        let call = callID(ofSlot: slot)
        guard succeeded, let received = takeReceived(slot: slot) else {
            // Either the client sends no more messages, or the call has ended; its close event then follows at once.
            slots[slot].flags.insert(.halfClosed)
            watchClose(slot: slot)
            if succeeded { handler.streamHalfClosed(call) }
            return
        }
        let outcome = received.withMessage(limit: settings.maxReceiveMessageByteCount) { message in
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

internal import CGRPC
internal import CGRPCShim
internal import DequeModule
internal import Edge
package import Primitives

extension GRPCServer {
    /// True if no call and no connection is left after `beginDrain`.
    package var isDrained: Bool { isDraining && connections.isEmpty && activeCalls == 0 }

    /// Undelivered output in bytes above which a connection may still be sending the response of an ended call. A few
    /// small messages are usually in flight on some connection.
    private static let maxDrainedByteCount = 256

    /// Returns true if only the calls of one method, and their connections, are left after `beginDrain`.
    package func isDrained(exceptFor method: MethodIndex) -> Bool {
        var streamCount = 0
        for connection in connections.values {
            guard let count = connection.drainingStreamCount else { return false }
            streamCount += count
        }
        return isDraining && streamCount == activeCalls
            && openCalls.count { self.method(of: $0) == method } == activeCalls
            && connections.values.allSatisfy { $0.socket.undeliveredByteCount <= Self.maxDrainedByteCount }
    }

    /// Rejects new connections and calls, and sends GOAWAY to clients. Calls in progress continue: the owner polls
    /// until `isDrained`, and calls `cancelAllCalls` after its own timeout.
    package func beginDrain() {
        if isDraining || isClosed { return }
        isDraining = true
        connectionPort.close()
        for call in health.watchingCalls { fail(call, EtcdError(.unavailable, "grpc: the server is stopping")) }
        poller.adopt()
        now = martlet_monotonic_now()
        for connection in connections.values { connection.beginDrain() }
    }

    /// Cancels all calls in progress and closes all connections. Only after `beginDrain`. The following polls notify
    /// the handler.
    package func cancelAllCalls() {
        assertAlways(isDraining, "calls are cancelled only while draining")
        if isClosed { return }
        sendResponses()
        for connection in connections.values { connection.cancelCalls() }
    }

    /// Drains until all calls have completed, or cancels the rest after the timeout; then closes.
    ///
    /// `round` is called after each poll for the owner's work, which calls in progress may depend on.
    package func drain<Handler: CallHandler>(
        _ handler: Handler, timeoutNanoseconds: UInt64, round: () -> Void = {}
    ) {
        beginDrain()
        let start = martlet_monotonic_now()
        var isCancelled = false
        while !isDrained {
            if !isCancelled, martlet_monotonic_now() - start >= timeoutNanoseconds {
                isCancelled = true
                cancelAllCalls()
            }
            poll(handler, timeoutNanoseconds: 10_000_000)
            round()
        }
        close()
    }

    /// Cancels all calls in progress without notifying the handler, and frees everything except the poller, which the
    /// owner may still use and must close. Repeated calls have no effect.
    package func close() {
        if isClosed { return }
        assertAlways(!isPolling, "a server is not closed from its callbacks")
        beginDrain()
        cancelAllCalls()
        finishClosing()
    }

    private static let closingPollNanoseconds: UInt64 = 1_000_000

    /// Takes the remaining completions, which arrive soon because all calls are cancelled, and frees the core's
    /// objects.
    private func finishClosing() {
        isClosed = true
        let shutdown = CompletionStorage()
        defer { shutdown.destroy() }
        unsafe grpc_server_shutdown_and_notify(
            server, queue, martlet_queue_tag(shutdown.prepare(CompletionTag(.shutdown), events)))
        for slot in slots.indices where slots[slot].phase == .open {
            slots[slot].phase = .ended
            if slots[slot].pendingCompletions == 0 { free(slot: slot) }
        }
        while true {
            sendResponses()
            while let done = events.nextRequest() ?? events.nextRead() ?? events.nextBatch() {
                discard(done.tag, succeeded: done.succeeded)
            }
            if hasShutDown, connections.isEmpty, slots.allSatisfy({ $0.phase == .free }) { break }
            if events.isEmpty { poller.poll(timeoutNanoseconds: Self.closingPollNanoseconds) }
        }
        turns.removeAll()
        earlyConnections.removeAll()
        entry.destroy()
        unsafe grpc_server_destroy(server)
        unsafe grpc_completion_queue_destroy(queue)
        for slot in slots { slot.destroy() }
        slots.removeAll()
    }

    /// Accounts for a completion without notifying the handler.
    private func discard(_ tag: CompletionTag, succeeded: Bool) {
        switch tag.event {
        case .shutdown?: hasShutDown = true
        case .wake?, nil: break
        case let event?:
            let slot = tag.slot
            slots[slot].pendingCompletions -= 1
            if event == .request { slots[slot].phase = .ended }
            if slots[slot].phase == .finishing, slots[slot].flags.contains(.statusWaits) {
                slots[slot].phase = .ended
            }
            if slots[slot].pendingCompletions == 0 { free(slot: slot) }
        }
    }
}

internal import CGRPC
internal import Edge
internal import Primitives

/// Limits the number of a connection's messages in the core (`GRPCServerSettings.maxSendingCount`).
///
/// The core visits every stream with an unsent message whenever the client opens a window, and cannot be interrupted
/// meanwhile. With 250,000 streams, one frame would stop the loop for a second.
///
/// ```
///            few messages on the server
///   none ──┬───────────────────────────────────> unassigned ──> none
///          ├───────────────────────────────────> assigned ────> none
///          │ connection is full                     ^
///          └───────────────────> waiting ───────────┘
///                                   └─ end of the call ───────> none
/// ```
extension GRPCServer {
    /// Number of messages in the core that count for no connection. Finding the connection is expensive for a small
    /// call.
    private var maxUnassignedCount: Int { settings.maxSendingCount / 8 }

    /// Starts a batch with a message, or lets it wait for an earlier message of its connection.
    @inline(__always)
    func startMessage(_ operations: Int, slot: Int, event: CompletionTag.Event) {
        assertAlways(slots[slot].message == .none, "a call sends one message at a time")
        guard unassignedCount >= maxUnassignedCount, let connection = connection(ofSlot: slot) else {
            unassignedCount += 1
            slots[slot].message = .unassigned
            return start(operations, slot: slot, event: event)
        }
        assign(GatheredBatch(slot: slot, operations: operations, event: event), to: connection)
    }

    private func assign(_ batch: GatheredBatch, to connection: ClientConnection) {
        guard connection.sendingCount >= settings.maxSendingCount else {
            connection.sendingCount += 1
            slots[batch.slot].message = .assigned
            return start(batch.operations, slot: batch.slot, event: batch.event)
        }
        // The pending close keeps the slot, and reports a cancellation.
        watchClose(slot: batch.slot)
        slots[batch.slot].message = .waiting
        connection.waitingMessages.append(
            GatheredBatch(slot: batch.slot, operations: batch.operations & ~MARTLET_RECEIVE_CLOSE, event: batch.event),
            number: UInt64(batch.slot))
    }

    /// Handles the completion of a batch that sends, and starts the connection's next message.
    @inline(__always)
    func messageCompleted(slot: Int) {
        switch exchange(&slots[slot].message, with: .none) {
        case .none: break
        case .unassigned: unassignedCount -= 1
        case .assigned:
            guard let connection = slots[slot].connection else { unreachable("an assigned message has a connection") }
            connection.sendingCount -= 1
            guard let next = connection.waitingMessages.oldest else { return }
            connection.waitingMessages.remove(number: UInt64(next.slot))
            assign(next, to: connection)
        case .waiting: unreachable("the core has no waiting message")
        }
    }

    /// Returns whether the completion of a slot's message starts another one.
    @inline(__always)
    func precedesWaitingMessage(slot: Int) -> Bool {
        slots[slot].message == .assigned && slots[slot].connection?.waitingMessages.count != 0
    }

    /// Drops the waiting message of a call that has ended, if it has one.
    func dropWaitingMessage(slot: Int) {
        guard slots[slot].message == .waiting else { return }
        slots[slot].message = .none
        slots[slot].connection?.waitingMessages.remove(number: UInt64(slot))
    }
}

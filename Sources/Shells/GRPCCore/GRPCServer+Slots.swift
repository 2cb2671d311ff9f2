internal import CGRPC
internal import CGRPCShim
internal import Primitives

extension GRPCServer {
    /// Requests the next call of a registered method, or of any other method, from the core.
    func arm(_ registration: Int) {
        if isClosed { return }
        let slot = takeSlot()
        slots[slot].phase = .armed
        slots[slot].registration = registration
        slots[slot].flags = []
        slots[slot].pendingCompletions = 1
        let storage = unsafe slots[slot].storage
        let event = CompletionTag(.request, slot: slot, generation: slots[slot].generation)
        let tag = unsafe martlet_queue_tag(slots[slot].completions.prepare(event, events))
        let error: grpc_call_error
        if registration == CallSlot.unregistered {
            error = unsafe martlet_call_request_unregistered(storage, server, queue, tag)
        } else {
            let readsFirstMessage = registered[registration].kind != .bidirectional
            let handle = unsafe registered[registration].handle
            error = unsafe martlet_call_request_registered(
                storage, server, handle, readsFirstMessage ? 1 : 0, queue, tag)
        }
        assertAlways(error == GRPC_CALL_OK, "the core rejected a request: \(error.rawValue)")
    }

    private func takeSlot() -> Int {
        if let slot = freeSlots.popLast() { return slot }
        assertAlways(slots.count < CompletionTag.maxSlotCount)
        slots.append(CallSlot())
        return slots.count - 1
    }

    /// Returns the slot of a call without a response; nil if the call has ended.
    @inline(__always)
    func openSlot(_ call: CallID) -> Int? {
        let slot = Int(call.index)
        guard slot < slots.count, slots[slot].generation == call.generation, slots[slot].phase == .open else {
            return nil
        }
        return slot
    }

    func callID(ofSlot slot: Int) -> CallID {
        CallID(index: UInt32(slot), generation: slots[slot].generation)
    }

    /// Adds a batch of operations, which starts after the turn of a connection, at the end of the poll, or together
    /// with 63 others.
    @inline(__always)
    func start(_ operations: Int, slot: Int, event: CompletionTag.Event) {
        slots[slot].pendingCompletions += 1
        gatheredBatches.append(GatheredBatch(slot: slot, operations: operations, event: event))
        if gatheredBatches.count == Self.maxGatheredBatches { startGatheredBatches() }
    }

    /// Maximum number of batches that start together. The first must not wait for long.
    private static let maxGatheredBatches = 64

    /// Starts the batches added since the last time.
    ///
    /// The core processes them together, and writes all messages of a connection at once.
    func startGatheredBatches() {
        if gatheredBatches.isEmpty { return }
        entry.run(announcesCalls: false, executeGatheredBatches)
    }

    private func executeGatheredBatches() {
        for batch in gatheredBatches {
            let tag = CompletionTag(batch.event, slot: batch.slot, generation: slots[batch.slot].generation)
            let completion = unsafe slots[batch.slot].completions.prepare(tag, events)
            let error = unsafe martlet_call_execute(slots[batch.slot].storage, UInt32(batch.operations), completion)
            assertAlways(error == GRPC_CALL_OK, "the core rejected a batch: \(error.rawValue)")
        }
        gatheredBatches.removeAll(keepingCapacity: true)
    }

    /// Requests a notification of the end of the call, once per call.
    func watchClose(slot: Int) {
        if slots[slot].flags.contains(.closeWatched) { return }
        slots[slot].flags.insert(.closeWatched)
        start(MARTLET_RECEIVE_CLOSE, slot: slot, event: .close)
    }

    /// Requests the next message of a bidirectional stream, or a notification of its end if no message is wanted or
    /// expected.
    ///
    /// A pending request for a message also completes when the stream ends.
    func startRead(slot: Int) {
        let flags = slots[slot].flags
        guard slots[slot].phase == .open, !flags.contains(.readInFlight) else { return }
        guard flags.isDisjoint(with: [.readsPaused, .halfClosed]) else {
            watchClose(slot: slot)
            return
        }
        slots[slot].flags.insert(.readInFlight)
        start(MARTLET_RECEIVE_MESSAGE, slot: slot, event: .read)
    }

    /// Frees the slot of a call that has ended, once it has no pending batches.
    func releaseIfDone(slot: Int) {
        guard slots[slot].pendingCompletions == 0 else { return }
        switch slots[slot].phase {
        case .finishing, .ended: break
        case .free, .armed, .open: return
        }
        activeCalls -= 1
        free(slot: slot)
    }

    /// Resets a slot for the next call.
    func free(slot: Int) {
        unsafe martlet_call_reset(slots[slot].storage)
        slots[slot].phase = .free
        slots[slot].connection = nil
        slots[slot].generation &+= 1
        freeSlots.append(slot)
    }
}

internal import CGRPC
package import Primitives
internal import Synchronization

extension GRPCServer {
    // MARK: Unary calls

    /// Responds to a unary call. Short messages are copied; long ones are kept alive until the core has sent them.
    package func respond(to call: CallID, message: Bytes) {
        respond(to: call, prefix: RawSpan(), body: message)
    }

    /// Responds to a unary call with a message in two parts: a short prefix, and a body that exists in memory.
    package func respond(to call: CallID, prefix: RawSpan, body: Bytes) {
        guard let slot = openSlot(call) else { return }
        append(prefix: prefix, body: body, slot: slot)
        startResponse(slot: slot, byteCount: prefix.byteCount + body.count)
    }

    package func respond(to call: CallID, prefix: RawSpan, body: LargeBody) {
        guard let slot = openSlot(call) else { return }
        append(prefix: prefix, body: body, slot: slot)
        startResponse(slot: slot, byteCount: prefix.byteCount + body.bytes.count)
    }

    package func discard(_ call: CallID) {
        let slot = Int(call.index)
        guard slot < slots.count, slots[slot].generation == call.generation, slots[slot].phase == .finishing else {
            return
        }
        unsafe _ = grpc_call_cancel(slots[slot].storage.pointee.call, nil)
    }

    /// Ends any call with an error. The client receives the text unchanged.
    package func fail(_ call: CallID, _ error: EtcdError) {
        if error == .overloaded, let slot = openSlot(call) {
            unsafe martlet_call_set_retry_delay(slots[slot].storage, String(EtcdError.retryDelaySeconds * 1000))
        }
        unsafe fail(call, status: error.code.rawValue, text: error.message.utf8.span.bytes)
    }

    /// Ends any call with a gRPC status code and a text in UTF-8.
    package func fail(_ call: CallID, status: Int32, text: RawSpan) {
        guard let slot = openSlot(call) else { return }
        unsafe slots[slot].storage.pointee.status = grpc_status_code(status)
        let encoded = Bytes(text: PercentEncoding.printable(Bytes(copying: text)))
        unsafe slots[slot].storage.pointee.status_details = Slices.copy(encoded.span.bytes)
        slots[slot].phase = .finishing
        countEnd(slot: slot, status: status)
        health.forget(call)
        if slots[slot].flags.contains(.sendInFlight) {
            slots[slot].flags.insert(.statusWaits)
        } else {
            startStatus(slot: slot)
        }
    }

    // MARK: Streams

    /// Returns whether `send` may be called: the call is in progress, and none of its messages is in flight.
    package func canSend(_ call: CallID) -> Bool {
        guard let slot = openSlot(call) else { return false }
        return !slots[slot].flags.contains(.sendInFlight)
    }

    /// Sends a message on a stream. The next one may follow after `sendCompleted`.
    package func send(_ call: CallID, message: Bytes) {
        send(call, prefix: RawSpan(), body: message)
    }

    /// Sends a message in two parts on a stream: a short prefix, and a body that exists in memory.
    package func send(_ call: CallID, prefix: RawSpan, body: Bytes) {
        guard let slot = sendableSlot(call) else { return }
        append(prefix: prefix, body: body, slot: slot)
        startSend(slot: slot, byteCount: prefix.byteCount + body.count)
    }

    package func send(_ call: CallID, prefix: RawSpan, body: LargeBody) {
        guard let slot = sendableSlot(call) else { return }
        append(prefix: prefix, body: body, slot: slot)
        startSend(slot: slot, byteCount: prefix.byteCount + body.bytes.count)
    }

    /// Ends a stream successfully, after the message in flight.
    package func finish(_ call: CallID) {
        fail(call, status: StatusCode.ok.rawValue, text: RawSpan())
    }

    /// Pauses the messages of a bidirectional stream to slow down its client. One more message may be delivered.
    package func pauseReads(_ call: CallID) {
        guard let slot = openSlot(call) else { return }
        slots[slot].flags.insert(.readsPaused)
    }

    /// Resumes the messages of a bidirectional stream.
    package func resumeReads(_ call: CallID) {
        guard let slot = openSlot(call), slots[slot].flags.remove(.readsPaused) != nil else { return }
        startRead(slot: slot)
    }

    // MARK: Batches

    @inline(__always)
    private func append(_ slice: grpc_slice, slot: Int) {
        unsafe martlet_call_append(slots[slot].storage, slice)
    }

    /// Appends a message: a short one as one copy, and a long one with a reference to its body.
    private func append(prefix: RawSpan, body: Bytes, slot: Int) {
        guard body.count >= Slices.lendingByteCount else {
            return unsafe append(Slices.join(prefix, body.span.bytes), slot: slot)
        }
        unsafe append(Slices.copy(prefix), slot: slot)
        unsafe append(Slices.lend(body), slot: slot)
    }

    private func append(prefix: RawSpan, body: LargeBody, slot: Int) {
        unsafe append(Slices.copy(prefix), slot: slot)
        unsafe Slices.lend(body) { unsafe append($0, slot: slot) }
    }

    /// Returns the slot of a stream, which must have no message in flight; nil if the stream has ended.
    private func sendableSlot(_ call: CallID) -> Int? {
        guard let slot = openSlot(call) else { return nil }
        assertAlways(!slots[slot].flags.contains(.sendInFlight), "one message at a time may be sent on a stream")
        return slot
    }

    private func startResponse(slot: Int, byteCount: Int) {
        assertAlways(
            slots[slot].flags.isDisjoint(with: [.initialMetadataSent, .sendInFlight]), "a stream gets no unary response"
        )
        unsafe slots[slot].storage.pointee.status = GRPC_STATUS_OK
        slots[slot].phase = .finishing
        lockedCounts.withLock { $0.sent(slots[slot].registration, byteCount: byteCount) }
        countEnd(slot: slot, status: StatusCode.ok.rawValue)
        var operations = MARTLET_SEND_INITIAL_METADATA | MARTLET_SEND_MESSAGE | MARTLET_SEND_STATUS
        if !slots[slot].flags.contains(.closeWatched) { operations |= MARTLET_RECEIVE_CLOSE }
        start(operations, slot: slot, event: .finish)
    }

    /// Ends the call with the status stored in the slot.
    func startStatus(slot: Int) {
        var operations = MARTLET_SEND_STATUS
        if !slots[slot].flags.contains(.initialMetadataSent) { operations |= MARTLET_SEND_INITIAL_METADATA }
        if !slots[slot].flags.contains(.closeWatched) { operations |= MARTLET_RECEIVE_CLOSE }
        start(operations, slot: slot, event: .finish)
    }

    private func startSend(slot: Int, byteCount: Int) {
        lockedCounts.withLock { $0.sent(slots[slot].registration, byteCount: byteCount) }
        var operations = MARTLET_SEND_MESSAGE
        if !slots[slot].flags.contains(.initialMetadataSent) { operations |= MARTLET_SEND_INITIAL_METADATA }
        slots[slot].flags.insert([.initialMetadataSent, .sendInFlight])
        start(operations, slot: slot, event: .send)
    }
}

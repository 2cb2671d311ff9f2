internal import CGRPC
internal import HTTP2Filter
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
        countEnd(slot: slot, status: StatusCode.ok.rawValue, responseByteCount: byteCount)
        var operations = MARTLET_SEND_INITIAL_METADATA | MARTLET_SEND_MESSAGE | MARTLET_SEND_STATUS
        if !slots[slot].flags.contains(.closeWatched) { operations |= MARTLET_RECEIVE_CLOSE }
        startMessage(operations, slot: slot, event: .finish)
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
        startMessage(operations, slot: slot, event: .send)
    }
}

extension UnsafeRawBufferPointer {
    /// Creates a buffer with the bytes of a slice, valid as long as the slice stays at its address.
    init(slice: UnsafeMutablePointer<grpc_slice>) {
        unsafe self.init(start: martlet_slice_start(slice), count: martlet_slice_length(slice))
    }
}

extension Array where Element == UInt8 {
    /// Creates a copy of the bytes of a slice.
    init(copying slice: UnsafePointer<grpc_slice>) {
        // The slice is only read, although the core's macros require a mutable one.
        self = unsafe Bytes(UnsafeRawBufferPointer(slice: UnsafeMutablePointer(mutating: slice)))
    }
}

/// Creates slices for the core to send.
enum Slices {
    /// Minimum length in bytes of a message that is lent to the core. Copying is cheaper for shorter messages.
    static let lendingByteCount = 16 * 1024

    /// Creates a slice with a copy of the bytes.
    static func copy(_ bytes: RawSpan) -> grpc_slice {
        unsafe bytes.withUnsafeBytes { buffer in
            guard let start = buffer.baseAddress else { return unsafe grpc_empty_slice() }
            return unsafe grpc_slice_from_copied_buffer(start, buffer.count)
        }
    }

    /// Creates a slice with a copy of two parts.
    static func join(_ first: RawSpan, _ second: RawSpan) -> grpc_slice {
        var slice = unsafe grpc_slice_malloc(first.byteCount + second.byteCount)
        unsafe withUnsafeMutablePointer(to: &slice) { slice in
            let target = unsafe UnsafeMutableRawBufferPointer(mutating: UnsafeRawBufferPointer(slice: slice))
            unsafe first.withUnsafeBytes { unsafe target.copyMemory(from: $0) }
            let rest = unsafe UnsafeMutableRawBufferPointer(rebasing: target[first.byteCount...])
            unsafe second.withUnsafeBytes { unsafe rest.copyMemory(from: $0) }
        }
        return unsafe slice
    }

    /// Creates a slice with a copy of a short message, or with a reference to a long one.
    static func copyOrLend(_ bytes: Bytes) -> grpc_slice {
        unsafe bytes.count < lendingByteCount ? copy(bytes.span.bytes) : lend(bytes)
    }

    /// Creates a slice for each part of a body. The body is retained until the core has released all of them.
    static func lend(_ body: LargeBody, _ take: (grpc_slice) -> Void) {
        let owner = unsafe grpc_slice_new_with_user_data(
            nil, 0, { unsafe Unmanaged<LargeBody>.fromOpaque($0!).release() }, Unmanaged.passRetained(body).toOpaque())
        unsafe body.bytes.forEachPart { part in
            if part.count > 0 { unsafe take(martlet_slice_sharing(owner, part.baseAddress, part.count)) }
        }
        unsafe grpc_slice_unref(owner)
    }

    /// Calls `body` with the bytes of slices in order. Short slices, of which the core writes about ten per response,
    /// are joined in temporary memory. Only runs of at least `HTTP2Filter.minLentByteCount` bytes are the slices' own
    /// memory.
    static func forEachRun(of slices: UnsafeMutableBufferPointer<grpc_slice>, _ body: (UnsafeRawBufferPointer) -> Void)
    {
        guard let first = slices.baseAddress else { return }
        unsafe withUnsafeTemporaryAllocation(byteCount: HTTP2Filter.minLentByteCount - 1, alignment: 1) { joined in
            var count = 0
            for index in 0..<slices.count {
                let bytes = unsafe UnsafeRawBufferPointer(slice: first + index)
                if count > 0, count + bytes.count > joined.count {
                    unsafe body(UnsafeRawBufferPointer(rebasing: joined[..<exchange(&count, with: 0)]))
                }
                guard bytes.count <= joined.count else {
                    unsafe body(bytes)
                    continue
                }
                unsafe UnsafeMutableRawBufferPointer(rebasing: joined[count...]).copyMemory(from: bytes)
                count += bytes.count
            }
            if count > 0 { unsafe body(UnsafeRawBufferPointer(rebasing: joined[..<count])) }
        }
    }

    /// Keeps an array alive until the core has sent it.
    private final class LentBytes {
        let bytes: Bytes

        init(_ bytes: Bytes) { self.bytes = bytes }
    }

    /// Creates a slice with a reference to the bytes.
    static func lend(_ bytes: Bytes) -> grpc_slice {
        let lent = LentBytes(bytes)
        // The pointer stays valid outside the closure: the object owns the array, and nothing changes it until the core
        // calls back from any thread.
        return unsafe lent.bytes.withUnsafeBytes { buffer in
            unsafe grpc_slice_new_with_user_data(
                UnsafeMutableRawPointer(mutating: buffer.baseAddress), buffer.count,
                { unsafe Unmanaged<LentBytes>.fromOpaque($0!).release() },
                Unmanaged.passRetained(lent).toOpaque())
        }
    }
}

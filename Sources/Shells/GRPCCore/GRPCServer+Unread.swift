internal import CGRPC
internal import HeapModule
internal import Primitives

/// A large response to a unary call that the client has not read completely.
struct UnreadResponse {
    let byteCount: Int
    /// Time until which the client must have read it if the memory is needed, in nanoseconds on CLOCK_MONOTONIC.
    let deadline: UInt64
}

/// A limit for the memory of large responses that clients do not read.
///
/// It has no effect until all unread responses together exceed `maxUnreadByteCount`. A new one then replaces those that
/// should have been read by now, or is rejected.
extension GRPCServer {
    /// Notes the size of a response, and returns the slot of its call. Returns nil if the call has ended, or was
    /// rejected because there is no memory.
    ///
    /// A response that exceeds the limit on its own is permitted while there are no others.
    func admitResponse(to call: CallID, byteCount: Int, memoryByteCount: Int) -> Int? {
        guard let slot = openSlot(call) else { return nil }
        if byteCount < Slices.lendingByteCount { return slot }
        func fits() -> Bool { unreadByteCount == 0 || unreadByteCount + memoryByteCount <= settings.maxUnreadByteCount }
        if !fits(), now >= nextUnreadDeadline { endOverdueResponses() }
        guard fits() else {
            fail(call, EtcdError(.resourceExhausted, "grpc: too many unread responses"))
            return nil
        }
        let deadline = endOfTransfer(byteCount: byteCount) + settings.readTimeoutNanoseconds
        slots[slot].unread = UnreadResponse(byteCount: memoryByteCount, deadline: deadline)
        unreadByteCount += memoryByteCount
        nextUnreadDeadline = min(nextUnreadDeadline, deadline)
        return slot
    }

    private func endOfTransfer(byteCount: Int) -> UInt64 {
        now + UInt64(Double(byteCount) / settings.minReadBytesPerSecond * 1e9)
    }

    /// Limits the time for which a response uses lent memory, which its owner cannot reuse.
    func watchLoan(of call: CallID, byteCount: Int) {
        loanDeadlines.insert(
            CallDeadline(time: endOfTransfer(byteCount: byteCount) + settings.loanTimeoutNanoseconds, call: call))
    }

    /// Ends the calls that have used lent memory for too long. The loop does not wake up for this, because most have
    /// ended.
    func endOverdueLoans() {
        while let first = loanDeadlines.min, first.time <= now {
            loanDeadlines.removeMin()
            guard case let slot = Int(first.call.index), slots[slot].generation == first.call.generation else {
                continue
            }
            unsafe _ = grpc_call_cancel(slots[slot].storage.pointee.call, nil)
        }
    }

    /// Removes the response of a slot from the total.
    func forgetResponse(slot: Int) {
        guard let unread = slots[slot].unread else { return }
        slots[slot].unread = nil
        unreadByteCount -= unread.byteCount
    }

    /// Ends the calls whose clients should have read the response by now.
    private func endOverdueResponses() {
        nextUnreadDeadline = .max
        for slot in slots.indices {
            guard let unread = slots[slot].unread else { continue }
            if unread.deadline > now {
                nextUnreadDeadline = min(nextUnreadDeadline, unread.deadline)
            } else {
                forgetResponse(slot: slot)
                unsafe _ = grpc_call_cancel(slots[slot].storage.pointee.call, nil)
            }
        }
    }
}

internal import CGRPC
internal import HTTP2Filter
internal import Primitives
internal import Synchronization

extension GRPCServer {
    /// Handles the arrival of a call in a slot. During shutdown no call arrives, and the slot becomes free.
    func requestCompleted<Handler: CallHandler>(slot: Int, succeeded: Bool, _ handler: Handler) {
        let registration = slots[slot].registration
        guard succeeded else {
            free(slot: slot)
            return
        }
        open(slot: slot)
        let call = callID(ofSlot: slot)
        if registration == CallSlot.unregistered {
            rejectUnknownMethod(slot: slot)
        } else if registered[registration].kind == .bidirectional {
            opened(slot: slot, call, registered[registration], handler)
        } else {
            requested(slot: slot, call, registered[registration], handler)
        }
    }

    /// Marks the call of a slot as arrived, and requests the next call of its method.
    func open(slot: Int) {
        slots[slot].phase = .open
        activeCalls += 1
        arm(slots[slot].registration)
    }

    private func opened<Handler: CallHandler>(
        slot: Int, _ call: CallID, _ method: RegisteredMethod, _ handler: Handler
    ) {
        guard case .handler(let index) = method.target else { return }
        countStart(slot: slot)
        watchDeadline(slot: slot)
        handler.streamOpened(call, method: index)
        startRead(slot: slot)
    }

    /// Passes a request with its message to the handler.
    private func requested<Handler: CallHandler>(
        slot: Int, _ call: CallID, _ method: RegisteredMethod, _ handler: Handler
    ) {
        if method.kind == .serverStream {
            watchClose(slot: slot)
            watchDeadline(slot: slot)
        }
        guard let received = takeReceived(slot: slot) else {
            // grpc-go reads to the end of the stream and returns that error.
            fail(call, EtcdError(.unknown, "EOF"))
            return
        }
        let outcome = received.withMessage(limit: settings.http2.maxMessageByteCount) { message in
            countStart(slot: slot)
            lockedCounts.withLock { $0.received(slots[slot].registration, byteCount: message.byteCount) }
            switch (method.target, method.kind) {
            case (.handler(let index), .unary): handler.unaryCall(call, method: index, message: message)
            case (.handler(let index), _): handler.serverStreamCall(call, method: index, message: message)
            case (.healthCheck, _): checkHealth(call, message)
            case (.healthWatch, _): watchHealth(call, message)
            }
        }
        reject(outcome, call)
        if method.kind == .unary, openSlot(call) != nil {
            waitingCalls.append(WaitingCall(call: call, watchAt: now &+ settings.cancellationWatchDelayNanoseconds))
        }
    }

    /// Rejects a call whose message could not be delivered.
    func reject(_ outcome: ReceivedMessage.Outcome, _ call: CallID) {
        switch outcome {
        case .delivered: break
        case .tooLongDecompressed:
            fail(
                call,
                EtcdError(
                    .resourceExhausted,
                    "grpc: received message after decompression larger than max \(settings.http2.maxMessageByteCount)")
            )
        case .unreadable: fail(call, EtcdError(.internal, "grpc: failed to decompress the received message"))
        case .rejected(let error): fail(call, error)
        }
    }

    func rejectUnknownMethod(slot: Int) {
        let path = unsafe withUnsafePointer(to: slots[slot].storage.pointee.details.method) { slice in
            unsafe Bytes(copying: slice)
        }
        fail(callID(ofSlot: slot), services.error(forPath: path))
    }

    /// Takes the message received for a slot; nil if the client has sent none.
    func takeReceived(slot: Int) -> ReceivedMessage? {
        guard let buffer = unsafe slots[slot].storage.pointee.received else { return nil }
        unsafe slots[slot].storage.pointee.received = nil
        let message = unsafe ReceivedMessage(buffer)
        return message
    }
}

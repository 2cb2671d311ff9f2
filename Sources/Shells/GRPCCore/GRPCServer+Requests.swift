internal import CGRPC
internal import CGRPCShim
internal import Edge
internal import HTTP2Filter
package import Primitives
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
        guard registration != CallSlot.unregistered else { return rejectUnknownMethod(slot: slot) }
        let method = registered[registration]
        switch method.kind {
        case .unary:
            requested(slot: slot, call, method, handler)
            guard openSlot(call) != nil else { return }
            waitingCalls.append(WaitingCall(call: call, watchAt: now &+ settings.cancellationWatchDelayNanoseconds))
        case .serverStream:
            beginStream(slot: slot)
            requested(slot: slot, call, method, handler)
        case .bidirectional:
            beginStream(slot: slot)
            opened(slot: slot, call, method, handler)
        }
    }

    private func beginStream(slot: Int) {
        owedCompletionCount += Self.completionsPerStream
        // Otherwise the core keeps a stream that was reset until all its messages are read, outside every budget.
        watchClose(slot: slot)
        watchDeadline(slot: slot)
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
        // The stream's messages wait for the turns of this connection.
        _ = connection(ofSlot: slot)
        countStart(slot: slot)
        handler.streamOpened(call, method: index)
        startRead(slot: slot)
    }

    /// Passes a request with its message to the handler.
    private func requested<Handler: CallHandler>(
        slot: Int, _ call: CallID, _ method: RegisteredMethod, _ handler: Handler
    ) {
        guard let received = takeReceived(slot: slot) else {
            // grpc-go reads to the end of the stream and returns that error.
            fail(call, EtcdError(.unknown, "EOF"))
            return
        }
        let outcome = received.withMessage(limit: settings.http2.maxMessageByteCount) {
            isHandlers(slot: slot) && handler.permitsLargeMessage(on: call)
        } body: { message in
            countStart(slot: slot, requestByteCount: message.byteCount)
            switch (method.target, method.kind) {
            case (.handler(let index), .unary): handler.unaryCall(call, method: index, message: message)
            case (.handler(let index), _): handler.serverStreamCall(call, method: index, message: message)
            case (.healthCheck, _): checkHealth(call, message)
            case (.healthWatch, _): watchHealth(call, message)
            }
        }
        reject(outcome, call)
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

/// A received message, which owns the core's memory.
@safe
struct ReceivedMessage: ~Copyable {
    enum Outcome {
        case delivered
        /// The filter has replaced an invalid message.
        case rejected(EtcdError)
        /// The decompressed message exceeds the limit.
        case tooLongDecompressed
        /// The compressed data is invalid.
        case unreadable
    }

    private let buffer: UnsafeMutablePointer<grpc_byte_buffer>

    init(_ buffer: UnsafeMutablePointer<grpc_byte_buffer>) {
        unsafe self.buffer = buffer
    }

    deinit {
        unsafe grpc_byte_buffer_destroy(buffer)
    }

    var isCompressed: Bool { unsafe martlet_received_compression(buffer) != GRPC_COMPRESS_NONE }

    /// Calls `body` with the message if it has at most `limit` bytes. Copies the bytes only if they arrived in several
    /// chunks.
    ///
    /// - Parameter mayBeLarge: Called before a large message is decompressed. False selects the substitute.
    consuming func withMessage(limit: Int, mayBeLarge: () -> Bool, body: (RawSpan) -> Void) -> Outcome {
        func deliver(_ message: RawSpan) -> Outcome {
            if let error = MessageFraming.rejection(of: message, limit: limit) { return .rejected(error) }
            body(message)
            return .delivered
        }
        var start: UnsafePointer<UInt8>?
        var length = 0
        if unsafe martlet_received_contiguous(buffer, &start, &length) != 0 {
            return deliver(unsafe UnsafeRawBufferPointer(start: start, count: length).bytes)
        }
        var copy = unsafe grpc_slice()
        guard unsafe martlet_received_copy(buffer, &copy) != 0 else { return .unreadable }
        let compression = unsafe martlet_received_compression(buffer)
        let outcome = unsafe withUnsafeMutablePointer(to: &copy) { slice in
            let bytes = unsafe UnsafeRawBufferPointer(slice: slice)
            if compression != GRPC_COMPRESS_NONE {
                return unsafe Self.unpack(
                    bytes, isGzip: compression == GRPC_COMPRESS_GZIP, limit: limit, mayBeLarge, body)
            }
            return deliver(unsafe bytes.bytes)
        }
        unsafe grpc_slice_unref(copy)
        return outcome
    }

    /// Decompresses a message and calls `body` with it if it has at most `limit` bytes.
    ///
    /// A few kilobytes can contain gigabytes, and a megabyte of content can take 0.1 s. The first attempt therefore
    /// ends at the length that every client may send.
    private static func unpack(
        _ packed: UnsafeRawBufferPointer, isGzip: Bool, limit: Int, _ mayBeLarge: () -> Bool,
        _ body: (RawSpan) -> Void
    ) -> Outcome {
        let firstLimit = min(limit, CallLimits.maxUncheckedByteCount)
        let outcome = unsafe inflate(packed, isGzip: isGzip, limit: firstLimit, body)
        guard case .tooLongDecompressed = outcome, firstLimit < limit else { return outcome }
        if isGzip, unsafe gzipLength(packed) > limit { return .tooLongDecompressed }
        if mayBeLarge() { return unsafe inflate(packed, isGzip: isGzip, limit: limit, body) }
        let substitute = CallLimits.substitute
        body(unsafe substitute.span.bytes)
        return .delivered
    }

    private static func inflate(
        _ packed: UnsafeRawBufferPointer, isGzip: Bool, limit: Int, _ body: (RawSpan) -> Void
    ) -> Outcome {
        var length = 0
        let unpacked = unsafe Bytes(unsafeUninitializedCapacity: limit) { output, count in
            let input = unsafe packed.bindMemory(to: UInt8.self)
            length = unsafe martlet_inflate(
                input.baseAddress, input.count, isGzip ? 1 : 0, output.baseAddress, output.count)
            count = max(0, length)
        }
        guard length >= 0 else { return length == tooLongToDecompress ? .tooLongDecompressed : .unreadable }
        body(unsafe unpacked.span.bytes)
        return .delivered
    }

    /// Length of the last member's decompressed data modulo 2^32, as the last four bytes state it (RFC 1952, 2.3.1); 0
    /// if it is not gzip data.
    private static func gzipLength(_ packed: UnsafeRawBufferPointer) -> Int {
        guard packed.count >= gzipOverheadByteCount, unsafe packed.starts(with: gzipMagic) else { return 0 }
        let offset = packed.count - MemoryLayout<UInt32>.size
        let length = unsafe packed.loadUnaligned(fromByteOffset: offset, as: UInt32.self)
        return Int(UInt32(littleEndian: length))
    }

    private static let gzipMagic: [UInt8] = [0x1f, 0x8b]
    /// Length in bytes of the shortest header and the trailer.
    private static let gzipOverheadByteCount = 18

    /// Result of `martlet_inflate` if the output exceeds the capacity.
    private static let tooLongToDecompress = -2
}

extension GRPCServer {
    package func withMetadata(_ call: CallID, _ key: StaticString, _ body: (RawSpan?) -> Void) {
        guard let slot = openSlot(call) else {
            body(nil)
            return
        }
        let array = unsafe slots[slot].storage.pointee.metadata
        let key = unsafe UnsafeRawBufferPointer(start: key.utf8Start, count: key.utf8CodeUnitCount)
        for index in unsafe 0..<array.count {
            let element = unsafe array.metadata + index
            let name = unsafe withUnsafeMutablePointer(to: &element.pointee.key) {
                unsafe UnsafeRawBufferPointer(slice: $0)
            }
            guard name.count == key.count, unsafe name.elementsEqual(key) else { continue }
            unsafe withUnsafeMutablePointer(to: &element.pointee.value) { slice in
                body(unsafe UnsafeRawBufferPointer(slice: slice).bytes)
            }
            return
        }
        body(nil)
    }

    /// Returns the method of a call; nil if the call has ended or belongs to the server itself.
    ///
    /// The method is still available while the handler is notified of the call's end.
    package func method(of call: CallID) -> MethodIndex? {
        let slot = Int(call.index)
        guard slot < slots.count, slots[slot].generation == call.generation,
            slots[slot].phase == .open || slots[slot].phase == .ended,
            slots[slot].registration != CallSlot.unregistered,
            case .handler(let method) = registered[slots[slot].registration].target
        else { return nil }
        return method
    }

    /// Calls without a response, in the order of their slots.
    package var openCalls: [CallID] {
        slots.indices.filter { slots[$0].phase == .open }.map { callID(ofSlot: $0) }
    }

    /// Returns the client's address, such as `ipv4:127.0.0.1:49152`; nil if the call has ended.
    package func peer(_ call: CallID) -> String? { openSlot(call).flatMap(connection(ofSlot:))?.peer }

    /// Returns the common name in the verified certificate of the call's client, which can be empty; nil if there is no
    /// certificate or the call has ended.
    package func commonName(_ call: CallID) -> Bytes? {
        openSlot(call).flatMap(connection(ofSlot:))?.socket.origin.commonName
    }

    /// Returns the connection of a call. The core knows its number as the name of the peer.
    func connection(ofSlot slot: Int) -> ClientConnection? {
        if slots[slot].connection == nil, let text = unsafe grpc_call_get_peer(slots[slot].storage.pointee.call) {
            defer { unsafe gpr_free(text) }
            slots[slot].connection = UInt64(unsafe String(cString: text)).flatMap { connections[$0] }
        }
        return slots[slot].connection
    }

    /// Returns the client's deadline in nanoseconds on CLOCK_MONOTONIC; nil if there is none or the call has ended.
    ///
    /// The server ends the call at the deadline.
    package func deadlineNanoseconds(_ call: CallID) -> UInt64? {
        guard let slot = openSlot(call) else { return nil }
        let deadline = unsafe martlet_monotonic_nanoseconds(slots[slot].storage.pointee.deadline)
        return deadline == .max ? nil : deadline
    }
}

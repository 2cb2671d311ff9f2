internal import DequeModule
internal import HTTPMessages
package import Primitives

/// Passes the calls of the JSON gateway to the client API, in addition to those of another transport.
///
/// ```
/// HTTP server ── GatewayEvent ──> GatewayTransport ──┐
///                                        │           ├──> EtcdServices
/// gRPC clients ───────────────────> GRPCServer ──────┘
/// ```
/// The client API cannot distinguish the calls, so permissions, the audit log and the request statistics apply to both. Used only
/// on the loop's thread.
package final class GatewayTransport: CallTransport {
    private struct Call {
        let request: GatewayRequest
        let start: UInt64
        /// Messages that the client API has not received yet.
        var messages: Deque<Bytes>
        var input: Input
        var isPaused = false
        /// Whether the connection has not accepted the last message yet.
        var isSending = false
        /// Whether a part of the response was sent.
        var hasSent = false
        /// True while the client API is notified of the call's end.
        var isEnding = false
    }

    /// The state of the client's side of a stream.
    private enum Input {
        case open
        /// No more messages follow, but the client API does not know it yet.
        case ended
        case closed
    }

    private struct Slot {
        var generation: UInt32 = 0
        var call: Call?
    }

    /// Maximum number of messages of a stream that the client API has not received yet.
    private static let maxWaitingMessageCount = 1000

    private let gateway: JSONGateway
    private let base: any CallTransport
    private let counter: any CallCounter
    private let post: @Sendable (GatewayEvent) -> Void
    private var slots: [Slot] = []
    private var freeSlots: [Int] = []
    private var ids: [GatewayRequest.Number: CallID] = [:]

    /// - Parameters:
    ///   - base: The other transport.
    ///   - counter: Counts the gateway's calls.
    ///   - post: Schedules an event, which `deliver` receives later.
    package init(
        gateway: JSONGateway, base: any CallTransport, counter: any CallCounter,
        post: @escaping @Sendable (GatewayEvent) -> Void
    ) {
        self.gateway = gateway
        self.base = base
        self.counter = counter
        self.post = post
    }

    // MARK: Events

    /// Passes an event to the client API.
    package func deliver(_ event: GatewayEvent, to handler: some CallHandler) {
        switch event {
        case .opened(let request): open(request, handler)
        case .received(let number, let messages): receive(messages, ids[number], handler)
        case .halfClosed(let number):
            guard let id = ids[number] else { return }
            if self[id]?.input == .open { slots[position(id)].call?.input = .ended }
            deliverMessages(id, handler)
        case .accepted(let number):
            guard let id = ids[number] else { return }
            slots[position(id)].call?.isSending = false
            handler.sendCompleted(id)
        case .closed(let number):
            guard let id = ids[number] else { return }
            slots[position(id)].call?.isEnding = true
            handler.callEnded(id)
            end(id, .canceled)
        case .resumed(let id): deliverMessages(id, handler)
        }
    }

    private func open(_ request: GatewayRequest, _ handler: some CallHandler) {
        let slot = freeSlots.popLast() ?? slots.count
        if slot == slots.count { slots.append(Slot()) }
        let method = request.route.method
        let isBidirectional = request.route.kind == .bidirectional
        slots[slot].call = Call(
            request: request, start: clockNanoseconds, messages: isBidirectional ? Deque(request.messages) : [],
            input: request.isHalfClosed ? .ended : .open)
        let id = CallID(index: CallID.firstGatewayIndex + UInt32(slot), generation: slots[slot].generation)
        ids[request.number] = id
        counter.countStart(of: method)
        if isBidirectional {
            handler.streamOpened(id, method: method)
            return deliverMessages(id, handler)
        }
        let message = request.messages.first ?? []
        counter.countReceived(method, byteCount: message.count)
        if request.route.kind == .unary {
            unsafe handler.unaryCall(id, method: method, message: message.span.bytes)
        } else {
            unsafe handler.serverStreamCall(id, method: method, message: message.span.bytes)
        }
    }

    private func receive(_ messages: [Bytes], _ id: CallID?, _ handler: some CallHandler) {
        guard let id, let call = self[id], call.input == .open else { return }
        guard call.messages.count + messages.count <= Self.maxWaitingMessageCount else {
            slots[position(id)].call?.isEnding = true
            handler.callEnded(id)
            slots[position(id)].call?.isEnding = false
            return fail(id, EtcdError(.resourceExhausted, "etcdserver: too many messages on a stream"))
        }
        slots[position(id)].call?.messages.append(contentsOf: messages)
        deliverMessages(id, handler)
    }

    /// Delivers the client's messages on a bidirectional stream until the client API pauses them.
    private func deliverMessages(_ id: CallID, _ handler: some CallHandler) {
        while let call = self[id], !call.isPaused {
            guard let message = slots[position(id)].call?.messages.popFirst() else {
                guard call.input == .ended else { return }
                slots[position(id)].call?.input = .closed
                return handler.streamHalfClosed(id)
            }
            counter.countReceived(call.request.route.method, byteCount: message.count)
            unsafe handler.streamMessage(id, message: message.span.bytes)
        }
    }

    // MARK: Slots

    private func position(_ id: CallID) -> Int { Int(id.index - CallID.firstGatewayIndex) }

    /// The call with an ID; nil if it has ended.
    private subscript(id: CallID) -> Call? {
        guard case let slot = position(id), slot < slots.count, slots[slot].generation == id.generation,
            let call = slots[slot].call, !call.isEnding
        else { return nil }
        return call
    }

    private func end(_ id: CallID, _ status: StatusCode) {
        let slot = position(id)
        guard let call = slots[slot].call else { return }
        counter.countEnd(of: call.request.route.method, status, start: call.start)
        ids[call.request.number] = nil
        slots[slot].call = nil
        slots[slot].generation &+= 1
        freeSlots.append(slot)
    }

    // MARK: Responses

    package func respond(to id: CallID, prefix: RawSpan, body: Bytes) {
        guard id.isGateway else { return base.respond(to: id, prefix: prefix, body: body) }
        respond(to: id, prefix: prefix, bodyByteCount: body.count) { body }
    }

    package func respond(to id: CallID, prefix: RawSpan, body: LargeBody) {
        guard id.isGateway else { return base.respond(to: id, prefix: prefix, body: body) }
        respond(to: id, prefix: prefix, bodyByteCount: body.bytes.count) { body.joined() }
    }

    /// - Parameter body: Called on the HTTP server's thread.
    private func respond(to id: CallID, prefix: RawSpan, bodyByteCount: Int, body: @escaping @Sendable () -> Bytes) {
        guard let request = self[id]?.request else { return }
        counter.countSent(request.route.method, byteCount: prefix.byteCount + bodyByteCount)
        end(id, .ok)
        let (gateway, prefix) = (gateway, Bytes(copying: prefix))
        request.exchange.send { .response(gateway.response(prefix + body(), request.route)) }
    }

    package func fail(_ id: CallID, _ error: EtcdError) {
        guard id.isGateway else { return base.fail(id, error) }
        guard let call = self[id] else { return }
        end(id, error.code)
        let isStream = call.request.route.kind != .unary
        call.request.exchange.send {
            if call.hasSent { return .end(GatewayError.chunk(error)) }
            var response = isStream ? GatewayError.streamResponse(error) : GatewayError.response(error)
            if error == .overloaded {
                response.fields.append(HTTPField("Retry-After", "\(EtcdError.retryDelaySeconds)"))
            }
            return .response(response)
        }
    }

    package func send(_ id: CallID, prefix: RawSpan, body: Bytes) {
        guard id.isGateway else { return base.send(id, prefix: prefix, body: body) }
        guard let request = self[id]?.request else { return }
        counter.countSent(request.route.method, byteCount: prefix.byteCount + body.count)
        slots[position(id)].call?.isSending = true
        slots[position(id)].call?.hasSent = true
        let (gateway, prefix) = (gateway, Bytes(copying: prefix))
        request.exchange.send {
            .chunk(gateway.chunk(prefix + body, request.route), fields: JSONGateway.responseFields)
        }
    }

    package func finish(_ id: CallID) {
        guard id.isGateway else { return base.finish(id) }
        guard let call = self[id] else { return }
        end(id, .ok)
        call.request.exchange.send { call.hasSent ? .end([]) : .response(HTTPResponse(200, fields: [.json])) }
    }

    package func canSend(_ id: CallID) -> Bool {
        guard id.isGateway else { return base.canSend(id) }
        return self[id].map { !$0.isSending } ?? false
    }

    package func pauseReads(_ id: CallID) {
        guard id.isGateway else { return base.pauseReads(id) }
        if self[id] != nil { slots[position(id)].call?.isPaused = true }
    }

    package func resumeReads(_ id: CallID) {
        guard id.isGateway else { return base.resumeReads(id) }
        guard let call = self[id], call.isPaused else { return }
        slots[position(id)].call?.isPaused = false
        post(.resumed(id))
    }

    // MARK: Calls in progress

    package var openCalls: [CallID] {
        base.openCalls
            + slots.indices.compactMap { slot in
                let id = CallID(index: CallID.firstGatewayIndex + UInt32(slot), generation: slots[slot].generation)
                return self[id] == nil ? nil : id
            }
    }

    package func method(of id: CallID) -> MethodIndex? {
        guard id.isGateway else { return base.method(of: id) }
        guard case let slot = position(id), slot < slots.count, slots[slot].generation == id.generation else {
            return nil
        }
        return slots[slot].call?.request.route.method
    }

    package func peer(_ id: CallID) -> String? { id.isGateway ? self[id]?.request.exchange.peer : base.peer(id) }

    package func withMetadata(_ id: CallID, _ key: StaticString, _ body: (RawSpan?) -> Void) {
        guard id.isGateway else { return base.withMetadata(id, key, body) }
        guard let value = self[id]?.request.metadata(key.description) else { return body(nil) }
        unsafe body(Bytes(text: value).span.bytes)
    }

    package var arrivalNanoseconds: UInt64 { base.arrivalNanoseconds }

    package var clockNanoseconds: UInt64 { base.clockNanoseconds }
}

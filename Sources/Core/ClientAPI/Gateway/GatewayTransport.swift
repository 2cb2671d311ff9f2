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
/// The client API cannot distinguish the calls, so permissions, the audit log and the request statistics apply to both.
/// Used only on the loop's thread.
package final class GatewayTransport: CallTransport, ClientCertificates {
    /// A class, because the functions below keep a reference while they change the call. With a value, each change
    /// would copy `messages`.
    private final class Call {
        let request: GatewayRequest
        let start: UInt64
        /// The metadata that was looked up. Each message of a stream needs it, and the header fields can be long.
        var metadata: [String: Bytes?] = [:]
        /// Messages that the client API has not received yet.
        var messages: Deque<Bytes> = []
        /// The memory of `messages` in bytes, until all of them are delivered.
        var waitingByteCount = 0
        var input = Input.open
        var isPaused = false
        /// Whether a `resumed` event is scheduled.
        var isResuming = false
        /// Whether the connection has not accepted the last message yet.
        var isSending = false
        /// Whether a part of the response was sent.
        var hasSent = false
        /// True while the client API is notified of the call's end.
        var isEnding = false

        init(_ request: GatewayRequest, start: UInt64) {
            self.request = request
            self.start = start
        }
    }

    /// The state of the client's side of a stream.
    private enum Input {
        /// The connection reports the next message of the client.
        case open
        /// The connection holds back further messages until those in `messages` are delivered.
        case delivering
        /// No more messages follow, but the client API does not know it yet.
        case ended
        case closed
    }

    private struct Slot {
        var generation: UInt32 = 0
        var call: Call?
    }

    /// Memory in bytes of the undelivered messages of all streams, above which a stream may add only `smallByteCount`
    /// bytes.
    static let maxWaitingByteCount = 32 << 20
    private static let smallByteCount = 16 << 10
    /// Approximate memory of a message in bytes, in addition to its length.
    private static let messageOverheadByteCount = 48
    /// Maximum number of messages of a stream that are delivered before the loop handles other events.
    static let maxBatchCount = 256

    private let gateway: JSONGateway
    private let base: any CallTransport
    private let certificates: (any ClientCertificates)?
    private let counter: any CallCounter
    private let post: @Sendable (GatewayEvent) -> Void
    private var slots: [Slot] = []
    private var freeSlots: [Int] = []
    private var ids: [GatewayRequest.Number: CallID] = [:]
    private var waitingByteCount = 0

    /// - Parameters:
    ///   - base: The other transport.
    ///   - certificates: The certificates of the other transport's clients; nil if it has none.
    ///   - counter: Counts the gateway's calls.
    ///   - post: Schedules an event, which `deliver` receives later.
    package init(
        gateway: JSONGateway, base: any CallTransport, certificates: (any ClientCertificates)? = nil,
        counter: any CallCounter, post: @escaping @Sendable (GatewayEvent) -> Void
    ) {
        self.gateway = gateway
        self.base = base
        self.certificates = certificates
        self.counter = counter
        self.post = post
    }

    // MARK: Events

    /// Passes an event to the client API.
    package func deliver(_ event: GatewayEvent, to handler: some CallHandler) {
        switch event {
        case .opened(let request): open(request, handler)
        case .received(let number, let messages): receiveMessage(messages, then: .delivering, number, handler)
        case .halfClosed(let number): receiveMessage([], then: .ended, number, handler)
        case .dropped(let number): if let id = ids[number] { failOverloaded(id, handler) }
        case .accepted(let number):
            guard let id = ids[number] else { return }
            self[id]?.isSending = false
            handler.sendCompleted(id)
        case .closed(let number):
            guard let id = ids[number] else { return }
            notifyEnd(id, handler)
            end(id, .canceled)
        case .resumed(let id):
            self[id]?.isResuming = false
            deliverMessages(id, handler)
        }
    }

    private func open(_ request: GatewayRequest, _ handler: some CallHandler) {
        var request = request
        let messages = exchange(&request.messages, with: [])
        let slot = freeSlots.popLast() ?? slots.count
        if slot == slots.count { slots.append(Slot()) }
        slots[slot].call = Call(request, start: clockNanoseconds)
        let id = CallID(index: CallID.firstGatewayIndex + UInt32(slot), generation: slots[slot].generation)
        ids[request.number] = id
        let method = request.route.method
        counter.countStart(of: method)
        if request.route.kind == .bidirectional {
            handler.streamOpened(id, method: method)
            return receive(messages, then: request.exchange.receivesMessages ? .delivering : .ended, id, handler)
        }
        let message = messages.first ?? []
        counter.countReceived(method, byteCount: message.count)
        if request.route.kind == .unary {
            unsafe handler.unaryCall(id, method: method, message: message.span.bytes)
        } else {
            unsafe handler.serverStreamCall(id, method: method, message: message.span.bytes)
        }
    }

    /// Handles a WebSocket message. After the end of the client's side, it is discarded, so that the connection does
    /// not keep the following ones.
    private func receiveMessage(
        _ messages: [Bytes], then input: Input, _ number: GatewayRequest.Number, _ handler: some CallHandler
    ) {
        guard let id = ids[number], let call = self[id] else { return }
        if call.input == .open { receive(messages, then: input, id, handler) }
        if call.input == .ended || call.input == .closed { call.request.exchange.requestMessage?() }
    }

    /// Starts to deliver the messages in a request body or in a WebSocket message.
    private func receive(_ messages: [Bytes], then input: Input, _ id: CallID, _ handler: some CallHandler) {
        guard let call = self[id] else { return }
        assertAlways(call.messages.isEmpty, "a connection holds back messages until the previous ones are delivered")
        let byteCount = Self.byteCount(of: messages)
        guard byteCount <= Self.smallByteCount || waitingByteCount < Self.maxWaitingByteCount else {
            return failOverloaded(id, handler)
        }
        call.messages = Deque(messages)
        call.input = input
        call.waitingByteCount = byteCount
        waitingByteCount += byteCount
        deliverMessages(id, handler)
    }

    /// Returns the approximate memory of messages in bytes.
    static func byteCount(of messages: [Bytes]) -> Int {
        messages.reduce(0) { $0 + $1.count + messageOverheadByteCount }
    }

    private func failOverloaded(_ id: CallID, _ handler: some CallHandler) {
        notifyEnd(id, handler)
        fail(id, .overloaded)
    }

    /// Delivers a batch of the client's messages on a bidirectional stream, unless the client API pauses them.
    private func deliverMessages(_ id: CallID, _ handler: some CallHandler) {
        for _ in 0..<Self.maxBatchCount {
            guard let call = self[id], !call.isPaused else { return }
            guard let message = call.messages.popFirst() else { return continueInput(of: call, id, handler) }
            counter.countReceived(call.request.route.method, byteCount: message.count)
            unsafe handler.streamMessage(id, message: message.span.bytes)
        }
        scheduleDelivery(id)
    }

    /// Continues a stream whose messages are all delivered.
    private func continueInput(of call: Call, _ id: CallID, _ handler: some CallHandler) {
        releaseMessages(of: call)
        switch call.input {
        case .open, .closed: break
        case .delivering:
            call.input = .open
            call.request.exchange.requestMessage?()
        case .ended:
            call.input = .closed
            handler.streamHalfClosed(id)
        }
    }

    private func scheduleDelivery(_ id: CallID) {
        guard let call = self[id], !call.isResuming else { return }
        call.isResuming = true
        post(.resumed(id))
    }

    private func releaseMessages(of call: Call) {
        call.messages = []
        waitingByteCount -= exchange(&call.waitingByteCount, with: 0)
    }

    /// Notifies the client API that a call ends without its response.
    private func notifyEnd(_ id: CallID, _ handler: some CallHandler) {
        guard let call = self[id] else { return }
        call.isEnding = true
        handler.callEnded(id)
        call.isEnding = false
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
        releaseMessages(of: call)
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
        call.request.fail(error, hasSent: call.hasSent)
    }

    package func send(_ id: CallID, prefix: RawSpan, body: Bytes) {
        guard id.isGateway else { return base.send(id, prefix: prefix, body: body) }
        guard let call = self[id], case let request = call.request else { return }
        counter.countSent(request.route.method, byteCount: prefix.byteCount + body.count)
        call.isSending = true
        call.hasSent = true
        let (gateway, prefix) = (gateway, Bytes(copying: prefix))
        request.exchange.send {
            .chunk(gateway.chunk(prefix + body, request.route), fields: JSONGateway.responseFields)
        }
    }

    package func finish(_ id: CallID) {
        guard id.isGateway else { return base.finish(id) }
        guard let call = self[id] else { return }
        end(id, .ok)
        let hasSent = call.hasSent
        call.request.exchange.send { hasSent ? .end([]) : .response(HTTPResponse(200, fields: [.json])) }
    }

    package func canSend(_ id: CallID) -> Bool {
        guard id.isGateway else { return base.canSend(id) }
        return self[id].map { !$0.isSending } ?? false
    }

    package func pauseReads(_ id: CallID) {
        guard id.isGateway else { return base.pauseReads(id) }
        self[id]?.isPaused = true
    }

    package func resumeReads(_ id: CallID) {
        guard id.isGateway else { return base.resumeReads(id) }
        guard let call = self[id], call.isPaused else { return }
        call.isPaused = false
        scheduleDelivery(id)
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

    /// Returns an empty name for a verified client of the gateway, which therefore is a user without roles.
    ///
    /// etcd's gateway forwards such a request with the server's certificate, and so with the permissions of the
    /// server's name. Clients such as Patroni rely on it to list the members before they log in.
    package func commonName(_ id: CallID) -> Bytes? {
        guard id.isGateway else { return certificates?.commonName(id) }
        return self[id]?.request.exchange.hasVerifiedClient == true ? [] : nil
    }

    package func withMetadata(_ id: CallID, _ key: StaticString, _ body: (RawSpan?) -> Void) {
        guard id.isGateway else { return base.withMetadata(id, key, body) }
        guard let call = self[id] else { return body(nil) }
        let name = key.description
        if call.metadata[name] == nil {
            call.metadata[name] = .some(call.request.metadata(name).map { Bytes(text: $0) })
        }
        guard case let value?? = call.metadata[name] else { return body(nil) }
        unsafe body(value.span.bytes)
    }

    package var arrivalNanoseconds: UInt64 { base.arrivalNanoseconds }

    package var clockNanoseconds: UInt64 { base.clockNanoseconds }
}

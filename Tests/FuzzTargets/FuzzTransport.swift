import ClientAPI
import DequeModule
import EtcdMessages
import Primitives

/// A transport that checks the handler's part of the contract of `CallTransport`.
final class FuzzTransport: CallTransport, ClientCertificates {
    final class Call: FuzzCall {
        fileprivate enum State { case new, open, cancelling, cancelled, completed }

        let method: EtcdMethod
        var isReading = true
        /// The response to a unary call.
        fileprivate(set) var response: Bytes?
        fileprivate let id: CallID
        fileprivate let metadata: [String: Bytes]
        fileprivate let traffic: Traffic
        fileprivate var state = State.new
        fileprivate var messages: Deque<Bytes> = []
        fileprivate var halfClosing: (isRequested: Bool, isDelivered: Bool) = (false, false)
        fileprivate var isCancelRequested = false
        fileprivate var isPaused = false
        fileprivate var isSending = false

        fileprivate init(_ id: CallID, _ method: EtcdMethod, _ metadata: [String: Bytes], _ traffic: Traffic) {
            (self.id, self.method, self.metadata, self.traffic) = (id, method, metadata, traffic)
        }

        var isEnded: Bool { state == .cancelled || state == .completed }

        func send(_ generator: MessageGenerator) {
            guard method.kind == .bidirectional, !halfClosing.isRequested else { return }
            let choices = generator.choices
            let message = choices.damaged(generator.message(method.request.type.schema))
            let byteCount = message.count + FuzzTransport.frameByteCount
            let count = choices.oneIn(16) ? choices.repetitions(ofByteCount: byteCount) : 1
            messages.append(contentsOf: repeatElement(message, count: count))
            traffic.byteCount += count * byteCount
        }

        func halfClose() { halfClosing.isRequested = true }

        func cancel() { isCancelRequested = true }
    }

    /// Size in bytes of gRPC's prefix of a message, and of the smallest header of a call.
    private static let frameByteCount = 5
    private static let headerByteCount = 32

    var clockNanoseconds: UInt64 = 0
    private let traffic: Traffic
    /// The latest call in each slot.
    private var slots: [Call] = []
    private var calls: [CallID: Call] = [:]

    init(_ traffic: Traffic) { self.traffic = traffic }

    // MARK: Clients

    /// Starts a call. The metadata `certificate` is the common name in the client's certificate.
    ///
    /// - Parameter message: The request; ignored for a bidirectional stream.
    func start(_ method: EtcdMethod, _ message: Bytes, metadata: [String: Bytes] = [:]) -> Call {
        let slot = slots.firstIndex(where: \.isEnded) ?? slots.count
        let id = CallID(index: UInt32(slot), generation: slot < slots.count ? slots[slot].id.generation + 1 : 0)
        let call = Call(id, method, metadata, traffic)
        if method.kind != .bidirectional { call.messages = [message] }
        if slot < slots.count { slots[slot] = call } else { slots.append(call) }
        calls[id] = call
        traffic.byteCount += Self.headerByteCount + message.count
        return call
    }

    /// Passes the next event of each call to the handler. Returns false if there were none.
    func deliver(to handler: some CallHandler) -> Bool {
        slots.reduce(false) { deliver($1, handler) || $0 }
    }

    private func deliver(_ call: Call, _ handler: some CallHandler) -> Bool {
        let method = MethodIndex(call.method.rawValue)
        switch call.state {
        case .cancelling, .cancelled, .completed: return false
        case .open where call.isCancelRequested:
            call.state = .cancelling
            handler.callEnded(call.id)
            call.state = .cancelled
        case .new:
            call.state = .open
            let message = call.messages.popFirst() ?? []
            switch call.method.kind {
            case .unary: handler.unaryCall(call.id, method: method, message: message.span.bytes)
            case .serverStream: handler.serverStreamCall(call.id, method: method, message: message.span.bytes)
            case .bidirectional: handler.streamOpened(call.id, method: method)
            }
        case .open where call.isSending && call.isReading:
            call.isSending = false
            handler.sendCompleted(call.id)
        case .open:
            guard call.method.kind == .bidirectional, !call.isPaused else { return false }
            if let message = call.messages.popFirst() {
                handler.streamMessage(call.id, message: message.span.bytes)
            } else {
                guard call.halfClosing == (true, false) else { return false }
                call.halfClosing.isDelivered = true
                handler.streamHalfClosed(call.id)
            }
        }
        return true
    }

    // MARK: CallTransport

    private func open(_ id: CallID) -> Call? { calls[id].flatMap { $0.state == .open ? $0 : nil } }

    /// Ends a call, and returns it; nil if it has already ended.
    @discardableResult
    private func complete(_ id: CallID) -> Call? {
        guard let call = calls[id] else { unreachable("only a call that exists receives a response") }
        // The response to a request of a stream may cross with the end of the stream.
        assertAlways(call.state != .completed || call.method.kind != .unary, "a call has only one response")
        guard call.state == .open else { return nil }
        call.state = .completed
        return call
    }

    func respond(to id: CallID, prefix: RawSpan, body: Bytes) {
        traffic.byteCount += prefix.byteCount + body.count
        guard let call = complete(id) else { return }
        assertAlways(call.method.kind == .unary, "only a unary call ends with a message")
        call.response = Bytes(copying: prefix) + body
    }

    func fail(_ id: CallID, _ error: EtcdError) {
        assertAlways(error.code != .ok, "an error has a status")
        complete(id)
    }

    func discard(_ id: CallID) {}

    func finish(_ id: CallID) {
        assertAlways(complete(id)?.method.kind != .unary, "a unary call has a response")
    }

    func send(_ id: CallID, prefix: RawSpan, body: Bytes) {
        traffic.byteCount += prefix.byteCount + body.count
        guard let call = open(id) else { return }
        assertAlways(call.method.kind != .unary && !call.isSending, "a stream sends one message at a time")
        call.isSending = true
    }

    func canSend(_ id: CallID) -> Bool { open(id)?.isSending == false }
    func pauseReads(_ id: CallID) { open(id)?.isPaused = true }
    func resumeReads(_ id: CallID) { open(id)?.isPaused = false }
    var openCalls: [CallID] { slots.filter { $0.state == .open }.map(\.id) }
    func peer(_ id: CallID) -> String? { open(id).map { _ in "ipv4:127.0.0.\(id.index % 3):1" } }
    func commonName(_ id: CallID) -> Bytes? { open(id)?.metadata["certificate"] }
    var arrivalNanoseconds: UInt64 { clockNanoseconds }

    func method(of id: CallID) -> MethodIndex? {
        calls[id].flatMap { $0.isEnded ? nil : MethodIndex($0.method.rawValue) }
    }

    func withMetadata(_ id: CallID, _ key: StaticString, _ body: (RawSpan?) -> Void) {
        guard let value = open(id)?.metadata[key.description] else { return body(nil) }
        body(value.span.bytes)
    }
}

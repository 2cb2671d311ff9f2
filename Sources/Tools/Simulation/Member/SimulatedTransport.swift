internal import Auth
internal import ClientAPI
internal import DequeModule
internal import Environment
internal import EtcdMessages
internal import Primitives
internal import SimulatedPlatform

/// Connects simulated clients with the gRPC services of a member.
///
/// Clients read the responses to unary calls, renewals and snapshots as soon as these are sent. On other streams, a
/// message is in flight until the client reads it, so that the member must handle slow clients.
final class SimulatedTransport: CallTransport {
    /// The result of a call, except for messages that the client reads itself.
    typealias Result = (number: CallNumber, result: Swift.Result<EncodedResponse, EtcdError>)

    private struct Call {
        let number: CallNumber
        let method: EtcdMethod
        let sender: CallSender
        let usesGateway: Bool
        /// Messages of the client that the member has not received yet.
        var requests: Deque<Bytes> = []
        var isPaused = false
        /// True if the client has not read the latest message.
        var isSending = false
        /// The latest message on a stream that its client reads itself.
        var message: EncodedResponse?
        /// True if the member has ended the stream. The client may still have to read the latest message.
        var isFinished = false
        /// The received part of a snapshot.
        var snapshot: Bytes = []
        /// The client of a stream of renewals.
        var renewals: PipelinedRenewals?
        /// True if the member has yet to learn that no message follows `requests`.
        var isHalfClosing = false
    }

    private enum Event {
        case opened(CallID)
        /// The client has sent a message on a bidirectional stream, or the stream is no longer paused.
        case request(CallID)
        case read(CallID)
        case cancelled(CallID)

        var call: CallID {
            switch self {
            case .opened(let id), .request(let id), .read(let id), .cancelled(let id): id
            }
        }
    }

    private let clock: SimulatedClock
    private var slots: [(generation: UInt32, call: Call?)] = []
    private var freeSlots: [Int] = []
    private var ids: [CallNumber: CallID] = [:]
    /// Events for the member, in order.
    private var events: Deque<Event> = []
    private var results: [Result] = []
    private var startedSnapshots: [CallNumber] = []
    private var snapshots: [(number: CallNumber, bytes: Bytes)] = []
    private var readyStreams: [CallNumber] = []
    /// A response that a client has found to be wrong.
    private var violation: String?
    /// True if new calls are rejected, because the member shuts down.
    var isDraining = false
    var unread = UnreadMessages()
    /// Nil if all clients use gRPC.
    private(set) var gateway: SimulatedGateway?

    init(clock: SimulatedClock, gateway share: SimulatedGateway.Share) {
        self.clock = clock
        if share.percent > 0 { gateway = SimulatedGateway(share, clients: self) }
    }

    // MARK: Clients

    /// Starts a call with one message, or opens a bidirectional stream and sends the message.
    func start(
        _ method: EtcdMethod, _ number: CallNumber, _ message: Bytes? = nil, as sender: CallSender = .administrator
    ) {
        guard !isDraining else { return results.append((number, .failure(.stopped))) }
        let slot = freeSlots.popLast() ?? slots.count
        if slot == slots.count { slots.append((0, nil)) }
        var call = Call(
            number: number, method: method, sender: sender,
            usesGateway: gateway?.serves(method, number, sender) == true,
            requests: message.map { [$0] } ?? [])
        if method == .leaseKeepAlive, let message {
            let renewals = PipelinedRenewals(after: message, number)
            call.requests = Deque(renewals.requests)
            call.renewals = renewals
            call.isHalfClosing = true
        }
        slots[slot].call = call
        let id = CallID(index: UInt32(slot), generation: slots[slot].generation)
        ids[number] = id
        events.append(.opened(id))
    }

    /// Sends a message on a bidirectional stream.
    func send(_ message: Bytes, on number: CallNumber) {
        guard let id = ids[number] else { return }
        slots[Int(id.index)].call?.requests.append(message)
        events.append(.request(id))
    }

    /// Returns the next message of a stream, and whether it is the last one; nil if there is none yet.
    func read(_ number: CallNumber) -> (message: EncodedResponse, isLast: Bool)? {
        guard let id = ids[number], let call = slots[Int(id.index)].call, let message = call.message else { return nil }
        slots[Int(id.index)].call?.message = nil
        if call.isFinished { end(id) } else { events.append(.read(id)) }
        return (message, call.isFinished)
    }

    func cancel(_ number: CallNumber) {
        guard let id = ids[number] else { return }
        if self[id] == nil { end(id) } else { events.append(.cancelled(id)) }
    }

    /// Returns the results since the last call, in order.
    func takeResults() throws(SimulationFailure) -> [Result] {
        if let violation { throw SimulationFailure(violation) }
        if results.isEmpty { return [] }
        defer { results = [] }
        return results
    }

    /// Returns the snapshots whose first message arrived since the last call.
    func takeStartedSnapshots() -> [CallNumber] {
        if startedSnapshots.isEmpty { return [] }
        defer { startedSnapshots = [] }
        return startedSnapshots
    }

    /// Returns the snapshots that were received completely since the last call: the file, followed by its digest.
    func takeSnapshots() -> [(number: CallNumber, bytes: Bytes)] {
        if snapshots.isEmpty { return [] }
        defer { snapshots = [] }
        return snapshots
    }

    /// Returns the streams whose clients can read a message that arrived since the last call.
    func takeReadyStreams() -> [CallNumber] {
        if readyStreams.isEmpty { return [] }
        defer { readyStreams = [] }
        return readyStreams
    }

    // MARK: Member

    /// Returns whether a stream without an end of its own is open.
    func hasEndlessStreams(exceptRenewals: Bool) -> Bool {
        openCalls.contains {
            self[$0]?.method.isEndless == true && !(exceptRenewals && self[$0]?.method == .leaseKeepAlive)
        }
    }

    /// True if all open calls are lease keep-alive streams of gRPC clients.
    var hasOnlyRenewals: Bool {
        openCalls.allSatisfy { self[$0]?.method == .leaseKeepAlive && self[$0]?.usesGateway == false }
    }

    var isSendingSnapshot: Bool { openCalls.contains { self[$0]?.method == .snapshot } }

    /// Passes all events to the member. Returns false if there were none.
    func deliver(to handler: some CallHandler) -> Bool {
        if events.isEmpty { return false }
        while let event = events.popFirst() {
            if let gateway, self[event.call]?.usesGateway == true {
                deliver(event, to: gateway)
            } else {
                deliver(event, to: handler)
            }
        }
        return true
    }

    private func deliver(_ event: Event, to handler: some CallHandler) {
        switch event {
        case .opened(let id): open(id, handler)
        case .request(let id):
            guard let call = self[id], !call.isPaused else { return }
            if let message = slots[Int(id.index)].call?.requests.popFirst() {
                unsafe handler.streamMessage(id, message: message.span.bytes)
            } else if call.isHalfClosing {
                slots[Int(id.index)].call?.isHalfClosing = false
                handler.streamHalfClosed(id)
            }
        case .read(let id):
            guard self[id] != nil else { return }
            slots[Int(id.index)].call?.isSending = false
            handler.sendCompleted(id)
        case .cancelled(let id):
            guard self[id] != nil else { return }
            handler.callEnded(id)
            end(id)
        }
    }

    private func open(_ id: CallID, _ handler: some CallHandler) {
        guard let call = self[id] else { return }
        let method = MethodIndex(call.method.rawValue)
        guard call.method.kind != .bidirectional else {
            handler.streamOpened(id, method: method)
            return scheduleRequests(of: call, id)
        }
        let message = slots[Int(id.index)].call?.requests.popFirst() ?? []
        if call.method.kind == .unary {
            unsafe handler.unaryCall(id, method: method, message: message.span.bytes)
        } else {
            unsafe handler.serverStreamCall(id, method: method, message: message.span.bytes)
        }
    }

    private func scheduleRequests(of call: Call, _ id: CallID) {
        events.append(
            contentsOf: repeatElement(.request(id), count: call.requests.count + (call.isHalfClosing ? 1 : 0)))
    }

    /// A call that has not ended for the member.
    private subscript(id: CallID) -> Call? {
        guard case let slot = slots[Int(id.index)], slot.generation == id.generation, let call = slot.call,
            !call.isFinished
        else { return nil }
        return call
    }

    private func end(_ id: CallID) {
        let slot = Int(id.index)
        if let number = slots[slot].call?.number { ids[number] = nil }
        slots[slot] = (id.generation + 1, nil)
        freeSlots.append(slot)
    }

    /// Returns a response as the core created it, without the member's and the cluster's ID.
    ///
    /// - Parameter header: The encoded field 1; empty for a response without a header.
    private static func response(header: RawSpan, _ body: Bytes) -> EncodedResponse {
        var response = EncodedResponse(revision: 0, body: body)
        response.hasHeader = !header.isEmpty
        // The field starts with its number and its length, one byte each.
        guard response.hasHeader, let header = try? ResponseHeader(decoding: Bytes(copying: header.extracting(2...)))
        else { return response }
        response.revision = header.revision
        return response
    }

    // MARK: CallTransport

    func respond(to id: CallID, prefix: RawSpan, body: Bytes) {
        guard let call = self[id] else { return }
        results.append((call.number, .success(Self.response(header: prefix, body))))
        end(id)
    }

    func respond(to id: CallID, prefix: RawSpan, body: LargeBody) {
        if self[id] != nil { respond(to: id, prefix: prefix, body: unread.add(body, isStream: false, of: id)) }
    }

    func send(_ id: CallID, prefix: RawSpan, body: LargeBody) {
        if self[id] != nil { send(id, prefix: prefix, body: unread.add(body, isStream: true, of: id)) }
    }

    func discard(_ id: CallID) { unread.read { $0 == id } }

    func fail(_ id: CallID, _ error: EtcdError) {
        guard let call = self[id] else { return }
        // The first response was the result of a stream of renewals.
        if call.renewals?.hasResult != true { results.append((call.number, .failure(error))) }
        end(id)
    }

    func canSend(_ id: CallID) -> Bool { self[id]?.isSending == false }

    func send(_ id: CallID, prefix: RawSpan, body: Bytes) {
        guard let call = self[id] else { return }
        assertAlways(!call.isSending, "one message at a time may be sent on a stream")
        let slot = Int(id.index)
        slots[slot].call?.isSending = true
        switch call.method {
        case .leaseKeepAlive:
            if call.renewals?.hasResult == false {
                results.append((call.number, .success(Self.response(header: prefix, body))))
            }
            if slots[slot].call?.renewals?.receive(body) != true { violation = "a stream of renewals is out of order" }
            events.append(.read(id))
        case .snapshot:
            if call.snapshot.isEmpty { startedSnapshots.append(call.number) }
            slots[slot].call?.snapshot += body
            events.append(.read(id))
        case .rangeStream:
            // The message is a `RangeStreamResponse`. Its only field is a part of an encoded `RangeResponse`.
            let message = try? RangeStreamResponse(decoding: Bytes(copying: prefix) + body)
            slots[slot].call?.message = EncodedResponse(
                revision: message?.rangeResponse?.header?.revision ?? 0, body: body)
            readyStreams.append(call.number)
        default:
            slots[slot].call?.message = Self.response(header: prefix, body)
            readyStreams.append(call.number)
        }
    }

    func finish(_ id: CallID) {
        guard let call = self[id] else { return }
        if call.renewals?.isComplete == false { violation = "a stream of renewals has ended before its last response" }
        if call.method == .snapshot { snapshots.append((call.number, call.snapshot)) }
        if call.message == nil { end(id) } else { slots[Int(id.index)].call?.isFinished = true }
    }

    func pauseReads(_ id: CallID) {
        if self[id] != nil { slots[Int(id.index)].call?.isPaused = true }
    }

    func resumeReads(_ id: CallID) {
        guard let call = self[id], call.isPaused else { return }
        slots[Int(id.index)].call?.isPaused = false
        scheduleRequests(of: call, id)
    }

    var openCalls: [CallID] {
        slots.indices.map { CallID(index: UInt32($0), generation: slots[$0].generation) }
            .filter { self[$0] != nil }
    }

    /// The open range streams, with the length in bytes of the chunk that their client has not read.
    var rangeStreams: [(call: CallID, unreadByteCount: Int?)] {
        openCalls.filter { self[$0]?.method == .rangeStream }.map { ($0, self[$0]?.message?.body.count) }
    }

    func method(of id: CallID) -> MethodIndex? { self[id].map { MethodIndex($0.method.rawValue) } }
    func peer(_ id: CallID) -> String? { self[id].map { "ipv4:127.0.0.1:\($0.number.rawValue % 65_536)" } }

    func withMetadata(_ id: CallID, _ key: StaticString, _ body: (RawSpan?) -> Void) {
        if "\(key)" == "hasleader", self[id]?.sender == .stranger {
            let value = Bytes(text: "true")
            return unsafe body(value.span.bytes)
        }
        guard let token = self[id]?.sender.token, "\(key)" == "token" else { return body(nil) }
        unsafe body(token.span.bytes)
    }

    var clockNanoseconds: UInt64 { clock.monotonicNanoseconds() }
    var arrivalNanoseconds: UInt64 { clockNanoseconds }
}

extension SimulatedTransport: ClientCertificates {
    func commonName(_ id: CallID) -> Bytes? {
        if case .certificate(let name)? = self[id]?.sender { name } else { nil }
    }
}

/// Identifies a call of a simulated client. Numbers are unique within a run.
struct CallNumber: RawRepresentable, Hashable {
    var rawValue: UInt64
}

/// The identity with which a simulated client starts a call. Members ignore it while authentication is disabled.
enum CallSender: Equatable {
    case anonymous
    /// A client whose certificate has this common name.
    case certificate(Bytes)
    /// A client that sends the token of a user.
    case token(Bytes, user: Bytes)

    /// A client with the certificate of the user `root`.
    static let administrator = CallSender.certificate(AuthStore.root)

    /// A client with an invented token, whose entry never arrives. Its calls require a leader.
    static let stranger = CallSender.token(Bytes(text: "aaaaaaaaaaaaaaaa.99999999"), user: [])

    /// The user; nil for an anonymous client.
    var user: Bytes? {
        switch self {
        case .anonymous: nil
        case .certificate(let name): name
        case .token(_, let user): user
        }
    }

    var token: Bytes? {
        if case .token(let token, _) = self { token } else { nil }
    }
}

internal import ClientAPI
internal import DequeModule
internal import EtcdMessages
internal import HTTPMessages
internal import Primitives

/// Sends calls of the simulated clients through the JSON gateway, as HTTP requests or on WebSocket connections.
///
/// ```
/// SimulatedTransport <──> SimulatedGateway <── JSON ──> JSONGateway, GatewayTransport <──> EtcdServices
/// ```
/// The clients receive the same results as with gRPC, so all checkers apply to both.
///
/// `@unchecked Sendable`: the simulation has a single thread, on which the member also converts its responses.
final class SimulatedGateway: CallHandler, @unchecked Sendable {
    /// The calls that use the gateway.
    struct Share {
        var percent = 0
        /// False if the member may have users. The gateway does not identify them by their certificates.
        var includesCertificates = true
    }

    private struct Connection {
        let number: GatewayRequest.Number
        let route: GatewayRoute
        /// Messages of the client that the gateway has not requested yet; nil is their end.
        var messages = Deque<Bytes?>()
        var isMessageRequested = false

        /// With several networks, the events of different calls overtake each other.
        var network: UInt64 { number % 3 }
    }

    private static let gateway = JSONGateway(maxMessageByteCount: 1 << 21)
    /// The time that each event is assumed to take.
    private static let eventNanoseconds: UInt64 = 60_000

    private(set) lazy var transport = GatewayTransport(
        gateway: Self.gateway, clock: { [unowned clients] in clients.clockNanoseconds }, counter: Uncounted(),
        post: { [weak self] in self?.events.append($0, from: $1) })
    private let share: Share
    private unowned let clients: SimulatedTransport
    private var events = GatewayQueue()
    private var connections: [CallID: Connection] = [:]
    private var lastNumber: GatewayRequest.Number = 0

    private final class Uncounted: CallCounter {
        func countStart(of method: MethodIndex) {}
        func countReceived(_ method: MethodIndex, byteCount: Int) {}
        func countSent(_ method: MethodIndex, byteCount: Int) {}
        func countEnd(of method: MethodIndex, _ status: StatusCode, start: UInt64) {}
    }

    init(_ share: Share, clients: SimulatedTransport) {
        self.share = share
        self.clients = clients
    }

    /// Returns whether a call uses the gateway.
    func serves(_ method: EtcdMethod, _ number: CallNumber, _ sender: CallSender) -> Bool {
        if case .certificate = sender, !share.includesCertificates { return false }
        // A snapshot as JSON would take most of the simulation's time.
        return number.rawValue % 101 < share.percent && method != .snapshot && method != .rangeStream
    }

    /// Passes one event to the member. Returns false if there was none.
    func step(_ services: EtcdServices) -> Bool {
        guard let event = events.next() else { return false }
        transport.deliver(event, to: services)
        events.charge(nanoseconds: Self.eventNanoseconds)
        return true
    }

    // MARK: Requests

    func unaryCall(_ call: CallID, method: MethodIndex, message: RawSpan) {
        open(call, method, Bytes(copying: message))
    }
    func streamOpened(_ call: CallID, method: MethodIndex) { open(call, method, nil) }
    func streamMessage(_ call: CallID, message: RawSpan) { add(Bytes(copying: message), call) }
    func streamHalfClosed(_ call: CallID) { add(nil, call) }

    func serverStreamCall(_ call: CallID, method: MethodIndex, message: RawSpan) {
        open(call, method, Bytes(copying: message))
    }

    func sendCompleted(_ call: CallID) {
        if let connection = connections[call] { post(.accepted(connection.number), connection) }
    }

    func callEnded(_ call: CallID) {
        if let connection = connections.removeValue(forKey: call) { post(.closed(connection.number), connection) }
    }

    private func post(_ event: GatewayEvent, _ connection: Connection) {
        events.append(event, from: connection.network)
    }

    /// - Parameter message: The only message of the client; nil for a WebSocket connection.
    private func open(_ call: CallID, _ method: MethodIndex, _ message: Bytes?) {
        guard let route = Self.gateway.routes[method] else { unreachable("the gateway serves the method") }
        reached(.gatewayCallOpened)
        lastNumber += 1
        let connection = Connection(number: lastNumber, route: route)
        connections[call] = connection
        let request = HTTPRequest(
            method: "POST", path: route.path,
            fields: clients.metadata(call, "token").map { [HTTPField("Authorization", $0.text)] } ?? [],
            body: message.map { json($0, route) } ?? [])
        let requestMessage: @Sendable () -> Void = { [unowned self] in
            connections[call]?.isMessageRequested = true
            sendMessage(call)
        }
        // Each client has its own address, which determines its share during an overload.
        let exchange = HTTPExchange(
            request, peer: "ipv4:\(clients.commonName(call)?.text ?? "host"):1", network: connection.network,
            requestMessage: message == nil ? requestMessage : nil
        ) { [unowned self] in receive($0(), call) }
        if let request = Self.gateway.open(exchange, route, number: lastNumber) { post(.opened(request), connection) }
    }

    private func add(_ message: Bytes?, _ call: CallID) {
        connections[call]?.messages.append(message)
        sendMessage(call)
    }

    private func sendMessage(_ call: CallID) {
        guard let connection = connections[call], connection.isMessageRequested,
            let message = connections[call]?.messages.popFirst()
        else { return }
        connections[call]?.isMessageRequested = false
        guard let message else { return post(.halfClosed(connection.number), connection) }
        for event in Self.gateway.events(json(message, connection.route), connection.route, number: connection.number) {
            post(event, connection)
        }
    }

    private func json(_ message: Bytes, _ route: GatewayRoute) -> Bytes {
        // No response has a packed field, so the decoder cannot convert the filters of a watch.
        if route.method.rawValue == EtcdMethod.watch.rawValue, var request = try? WatchRequest(decoding: message),
            case .create(var create) = request.requestUnion, !create.filters.isEmpty
        {
            let filters = exchange(&create.filters, with: []).map(\.rawValue)
            request.requestUnion = .create(create)
            let rest = json(request.encoded(), route).dropLast(2)
            return Bytes(rest) + Bytes(text: (rest.last == UInt8(ascii: "{") ? "" : ",") + "\"filters\":\(filters)}}")
        }
        guard let json = try? ResponseDecoder.decode(message, as: route.request, Self.gateway.routes.formats) else {
            unreachable("simulated clients send valid messages")
        }
        return json
    }

    // MARK: Responses

    private func receive(_ part: HTTPExchange.Part, _ call: CallID) {
        if case .discard = part { return clients.discard(call) }
        guard let route = connections[call]?.route else { return }
        switch part {
        case .discard: break
        case .large(let part, let charge):
            clients.unread.add(charge, byteCount: part.bodyByteCount, isStream: route.kind != .unary, of: call)
            receive(part, call)
        case .chunk(let line, _):
            let (header, body) = message(parse(line)[field: "result"], route)
            unsafe clients.send(call, prefix: header.span.bytes, body: body)
        case .response(let response) where response.status == 200 && route.kind == .unary:
            connections[call] = nil
            let (header, body) = message(parse(response.body), route)
            unsafe clients.respond(to: call, prefix: header.span.bytes, body: body)
        case .response(let response): end(call, response.body)
        case .end(let line): end(call, line)
        }
    }

    /// Ends a call with the error in a text, or successfully if the text is empty.
    private func end(_ call: CallID, _ text: Bytes) {
        connections[call] = nil
        if text.isEmpty { return clients.finish(call) }
        let json = parse(text)
        let error = json[field: "error"] ?? json
        guard let code = error[field: "code"].flatMap({ Int32($0.encoded().text) }).flatMap(StatusCode.init),
            let message = error[field: "message"]?.stringValue
        else { unreachable("an error has a code and a message: \(text.text)") }
        clients.fail(call, EtcdError(code, message.text))
    }

    private func parse(_ text: Bytes) -> JSONValue {
        guard let json = try? JSONValue.parse(text) else { unreachable("the gateway sends JSON: \(text.text)") }
        return json
    }

    /// Returns the encoded header of a response, which is short and comes first, and the other fields.
    private func message(_ json: JSONValue?, _ route: GatewayRoute) -> (header: Bytes, body: Bytes) {
        guard let json, let bytes = try? RequestEncoder.encode(json, as: route.response, Self.gateway.routes.formats)
        else { unreachable("the gateway sends a valid response") }
        let headerByteCount = bytes.first == 1 << 3 | 2 ? 2 + Int(bytes[1]) : 0
        return (Bytes(bytes[..<headerByteCount]), Bytes(bytes[headerByteCount...]))
    }
}

extension HTTPExchange.Part {
    fileprivate var bodyByteCount: Int {
        switch self {
        case .response(let response): response.body.count
        case .chunk(let bytes, _), .end(let bytes): bytes.count
        case .large, .discard: unreachable("a large part has a body")
        }
    }
}

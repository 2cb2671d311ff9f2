import ClientAPI
import HTTPMessages
import Primitives
import Server

/// The JSON gateway in front of another transport, connected as in the server, but on one thread.
final class GatewayHost {
    /// The gateway of most hosts, with etcd's limit.
    static let standard = JSONGateway(maxMessageByteCount: Limits.maxRequestByteCount + Limits.gRPCOverheadByteCount)

    let port: GatewayPort
    let transport: GatewayTransport
    private let gateway: JSONGateway
    private let traffic: Traffic
    private let events = Inbox<GatewayEvent>()
    private let counter = Counter()
    private var calls: [GatewayCall] = []

    private final class Counter: CallCounter {
        var openCount = 0

        func countStart(of method: MethodIndex) { openCount += 1 }
        func countReceived(_ method: MethodIndex, byteCount: Int) {}
        func countSent(_ method: MethodIndex, byteCount: Int) {}
        func countEnd(of method: MethodIndex, _ status: StatusCode, start: UInt64) { openCount -= 1 }
    }

    init(_ gateway: JSONGateway = standard, base: FuzzTransport, _ traffic: Traffic) {
        (self.gateway, self.traffic) = (gateway, traffic)
        port = GatewayPort(gateway: gateway) { [events] event, _ in events.put(event) }
        transport = GatewayTransport(gateway: gateway, clock: { base.clockNanoseconds }, counter: counter) {
            [events] event, _ in events.put(event)
        }
    }

    var hasOpenCalls: Bool { counter.openCount != 0 || !transport.openCalls.isEmpty }

    /// Starts a call with a generated body, without an HTTP connection; nil if the method has no path.
    func start(_ method: EtcdMethod, _ generator: MessageGenerator, fields: [HTTPField] = []) -> GatewayCall? {
        var request = HTTPRequest(method: "POST", path: method.request.path, fields: fields)
        guard case .route(let route)? = gateway.match(request) else {
            assertAlways(method == .rangeStream, "the gateway serves \(request.path)")
            return nil
        }
        let call = GatewayCall(
            method, isWebSocket: method.kind == .bidirectional && generator.choices.oneIn(2), traffic)
        if !call.isWebSocket { request.body = call.body(generator) }
        traffic.byteCount += request.path.utf8.count
        let requestMessage: @Sendable () -> Void = { [demands = call.demands] in demands.put(()) }
        let exchange = HTTPExchange(
            request, peer: "ipv4:127.0.0.1:1", requestMessage: call.isWebSocket ? requestMessage : nil
        ) {
            [parts = call.parts] in parts.put($0)
        }
        call.observer = port.open(exchange, route)
        calls.append(call)
        return call
    }

    /// Delivers the pending events in both directions. Returns false if there were none.
    func deliver(to handler: some CallHandler) -> Bool {
        let taken = events.take()
        for event in taken { transport.deliver(event, to: handler) }
        return calls.reduce(!taken.isEmpty) { $1.receive() || $0 }
    }
}

import ClientAPI
import DequeModule
import EtcdMessages
import HTTPMessages
import Primitives

/// A client of the JSON gateway. It checks that the response has the parts that `HTTPExchange` permits, and is JSON.
final class GatewayCall: FuzzCall {
    let method: EtcdMethod
    let isWebSocket: Bool
    let parts = Inbox<@Sendable () -> HTTPExchange.Part>()
    /// One element for each message that the gateway has requested.
    let demands = Inbox<Void>()
    var observer: (HTTPExchange.Event) -> Void = { _ in }
    var isReading = true
    private let traffic: Traffic
    private var messages: Deque<Bytes> = []
    private var isCancelled = false
    private var isComplete = false
    private var hasBegun = false
    private var isBlocked = false

    init(_ method: EtcdMethod, isWebSocket: Bool, _ traffic: Traffic) {
        (self.method, self.isWebSocket, self.traffic) = (method, isWebSocket, traffic)
    }

    var isEnded: Bool { isCancelled || isComplete }

    /// Returns a request body or a WebSocket message.
    func body(_ generator: MessageGenerator) -> Bytes {
        let choices = generator.choices
        let json = generator.json(method.request.type.schema)
        let body = choices.damaged(choices.oneIn(16) ? choices.repeated(json) : json)
        traffic.byteCount += body.count
        return body
    }

    func send(_ generator: MessageGenerator) {
        if isWebSocket, !isEnded { messages.append(body(generator)) }
    }

    /// Sends invalid JSON, which ends the client's messages.
    func halfClose() {
        if isWebSocket, !isEnded { messages.append(Bytes(text: "?")) }
    }

    func cancel() {
        if !isEnded { observer(.closed) }
        isCancelled = true
    }

    /// Receives the pending parts of the response, and sends a requested message. Returns false if nothing happened.
    func receive() -> Bool {
        let taken = parts.take()
        for make in taken {
            var part = make()
            if case .large(let inner, _) = part { part = inner }
            assertAlways(!isComplete, "a response ends once")
            switch part {
            case .large, .discard: unreachable("a client that reads at once loses no response")
            case .response(let response):
                assertAlways(!hasBegun, "a complete response is the only part")
                check(response.body)
                isComplete = true
            case .chunk(let bytes, _):
                assertAlways(!isBlocked, "a chunk waits until the previous one is accepted")
                check(bytes)
                (hasBegun, isBlocked) = (true, true)
            case .end(let bytes):
                assertAlways(hasBegun, "the end of a body follows its start")
                check(bytes)
                isComplete = true
            }
        }
        if !isEnded, !messages.isEmpty, case let count = demands.take().count, count > 0 {
            assertAlways(count == 1, "the gateway requests one message at a time")
            observer(.message(messages.removeFirst()))
            return true
        }
        guard isBlocked, isReading, !isEnded else { return !taken.isEmpty }
        isBlocked = false
        observer(.accepted)
        return true
    }

    private func check(_ body: Bytes) {
        traffic.byteCount += body.count
        guard !body.isEmpty else { return }
        guard let json = try? JSONValue.parse(body, maxDepth: 1000) else { unreachable("not JSON: \(body.text)") }
        let message = (json[field: "error"] ?? json)[field: "message"]?.stringValue?.text
        assertAlways(message != "etcdserver: the response is malformed", "every response has a form in JSON")
    }
}

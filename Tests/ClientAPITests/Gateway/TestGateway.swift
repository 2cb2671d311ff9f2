import HTTPMessages
import Primitives
import Synchronization
import Testing

@testable import ClientAPI

/// A gateway whose clients record the parts of their responses.
final class TestGateway: Sendable {
    let gateway = JSONGateway(maxMessageByteCount: 2000)
    private let parts = Mutex<[HTTPExchange.Part]>([])

    private let requestedCount = Mutex(0)

    /// Number of messages that were requested from WebSocket clients.
    var requestedMessageCount: Int { requestedCount.withLock { $0 } }

    /// Returns the parts since the last call.
    func takeParts() -> [HTTPExchange.Part] {
        parts.withLock { parts in
            defer { parts = [] }
            return parts
        }
    }

    func open(_ path: String, _ json: String, fields: [HTTPField] = [], number: UInt64 = 1) -> GatewayRequest? {
        open(path, Bytes(text: json), fields: fields, number: number)
    }

    func open(
        _ path: String, _ json: Bytes, fields: [HTTPField] = [], number: UInt64 = 1, receivesMessages: Bool = false,
        host: String = "127.0.0.1"
    ) -> GatewayRequest? {
        let request = HTTPRequest(method: "POST", path: "/v3/" + path, fields: fields, body: json)
        guard case .route(let route)? = gateway.match(request) else {
            Issue.record("no route for \(path)")
            return nil
        }
        let requestMessage: @Sendable () -> Void = { [self] in requestedCount.withLock { $0 += 1 } }
        let exchange = HTTPExchange(
            request, peer: "ipv4:\(host):5", requestMessage: receivesMessages ? requestMessage : nil
        ) {
            [self] make in
            let part = make()
            parts.withLock { $0.append(part) }
        }
        return gateway.open(exchange, route, number: number)
    }

    /// Returns the text of the error response to an invalid request.
    func error(_ path: String, _ json: String) -> String { error(path, Bytes(text: json)) }

    func error(_ path: String, _ json: Bytes) -> String {
        guard open(path, json) == nil, case .response(let response)? = takeParts().first else { return "" }
        status.withLock { $0 = response.status }
        return (try? JSONValue.parse(response.body))?[field: "message"]?.stringValue?.text ?? ""
    }

    private let status = Mutex(0)
    /// Status of the last error response.
    var lastStatus: Int { status.withLock { $0 } }
}

extension HTTPExchange.Part {
    /// A short description for tests.
    var text: String {
        switch self {
        case .response(let response): "\(response.status) \(response.body.text)"
        case .chunk(let bytes, _): "chunk \(bytes.text)"
        case .large(let part, _): "large \(part.text)"
        case .discard: "discard"
        case .end(let bytes): "end \(bytes.text)"
        }
    }
}

import Edge
import Glibc
import HTTPMessages
import Primitives
import RawSockets
import Synchronization

@testable import HTTP

/// A value with a lock.
final class Mutexed<Value: Sendable>: Sendable {
    private let mutex: Mutex<Value>

    init(_ value: Value) { mutex = Mutex(value) }

    var value: Value { mutex.withLock { $0 } }

    @discardableResult
    func update<Result: Sendable>(_ body: (inout Value) -> Result) -> Result { mutex.withLock { body(&$0) } }
}

/// A server without a member. It responds to `/version` immediately, and to `/health` when the test calls for it. The
/// body of `/echo` is returned, and the response of `/stream` ends with the connection. The test sends the parts of
/// responses to `/parts`.
final class TestServer {
    let http: HTTPServer
    let port: UInt16
    let pending = Mutexed<[HTTPCall]>([])
    let streams = Mutexed(StreamState())
    let exchanges = Mutexed<[HTTPExchange]>([])
    let events = Mutexed<[HTTPExchange.Event]>([])
    private let thread: PollerThread
    private let acceptor: Acceptor

    static let versionBody = #"{"etcdserver":"3.6.14","etcdcluster":"not_decided","storage":"unknown"}"#

    enum Route { case version, health, echo, upload, stream, parts }

    private static let routes = HTTPRouteTable<Route>([
        .init("/version", .version), .init("/health", .health), .init("/echo", .echo, .only("POST")),
        .init("/upload", .upload, .only("POST")), .init("/stream", .stream),
        .init("/parts", .parts, .only("POST")),
    ])

    init(_ settings: HTTPServerSettings = HTTPServerSettings(), _ access: HTTPAccess? = HTTPAccess()) throws {
        let (pending, streams, exchanges, events) = (pending, streams, exchanges, events)
        thread = try PollerThread(name: "http")
        http = HTTPServer(settings: settings, on: thread.poller)
        let webSockets = WebSocketPort(maxMessageByteCount: 1000) { request in
            guard request.path != "/version" else { return nil }
            return .init(isStream: request.path == "/stream", request: request) { exchange in
                exchanges.update { $0.append(exchange) }
                return { event in events.update { $0.append(event) } }
            }
        }
        let port = HTTPPort(access: access, webSockets: webSockets) { request, connection in
            switch Self.routes.match(request) {
            case .response(let response): .respond(response)
            case .route(.version): .respond(HTTPResponse(200, fields: [.json], body: Bytes(text: Self.versionBody)))
            case .route(.health): .call(maxBodyByteCount: nil) { call in pending.update { $0.append(call) } }
            case .route(.echo):
                .call(maxBodyByteCount: 1000) { call in call.respond(HTTPResponse(200, body: call.request.body)) }
            case .route(.upload): .receive(TestReceiver(connection, streams))
            case .route(.stream): .stream([HTTPField("X-Stream", "1")], TestWriter(streams))
            case .route(.parts):
                .exchange(maxBodyByteCount: 1000) { exchange in
                    exchanges.update { $0.append(exchange) }
                    return { event in events.update { $0.append(event) } }
                }
            }
        }
        acceptor = try Acceptor(name: "acceptor", settings: .init(), budget: DescriptorBudget(.clients))
        self.port = try acceptor.listen(
            on: ListenAddress(host: "127.0.0.1", port: 0), serving: .init(http: http.sink(port)))
        acceptor.start()
    }

    func client() -> RawConnection { RawConnection(port: port) }

    /// Waits until the given number of requests is pending.
    func waitForRequests(_ count: Int = 1) -> Bool { wait { pending.value.count >= count } }

    /// Responds to all pending requests.
    func respondToAll() {
        for call in pending.update({ calls in
            defer { calls = [] }
            return calls
        }) {
            call.respond(HTTPResponse(200, body: Bytes(text: #"{"health":"true","reason":""}"#)))
        }
    }

    /// Stops accepting connections.
    func stopAccepting() { acceptor.close() }

    func stop() {
        acceptor.close()
        http.close()
        thread.stop()
    }
}

/// Runs a function with a server, and stops the server afterwards.
func withServer(
    _ settings: HTTPServerSettings = HTTPServerSettings(), access: HTTPAccess? = HTTPAccess(),
    _ body: (TestServer) throws -> Void
) throws {
    let server = try TestServer(settings, access)
    defer { server.stop() }
    try body(server)
}

/// Waits until a condition is true. Returns false after 30 seconds.
func wait(_ condition: () -> Bool) -> Bool {
    for _ in 0..<30_000 {
        if condition() { return true }
        usleep(1000)
    }
    return condition()
}

internal import DequeModule
internal import Edge
internal import HTTPMessages
internal import NIOCore
internal import Primitives

/// The connections of an `HTTPClient` to one endpoint, and the requests that wait for them.
///
/// As in Go, there is a dial for each waiting request, but a request takes the first connection that becomes free. Slow
/// handshakes therefore delay no request while the open connections suffice.
final class HTTPConnectionPool {
    private struct WaitingRequest {
        let number: UInt64
        let request: HTTPClientRequest
        let promise: EventLoopPromise<HTTPClientResponse>
        let timeout: Scheduled<Void>
    }

    let endpoint: HTTPEndpoint
    let client: HTTPClient
    /// The connecting, busy and idle connections. The client forgets a pool without any.
    private(set) var connections: Set<ObjectIdentifier> = []
    /// The idle connections, the most recently used last.
    private(set) var idle: [HTTPClientConnection] = []
    /// The connecting connections without a request, each with `responseCount` at its start.
    private var dials: [ObjectIdentifier: UInt64] = [:]
    /// Empty while a connection is idle.
    private var waiting = Deque<WaitingRequest>()
    private var requestCount: UInt64 = 0
    private var responseCount: UInt64 = 0

    init(to endpoint: HTTPEndpoint, client: HTTPClient) {
        self.endpoint = endpoint
        self.client = client
    }

    /// Sends a repeatable request on the first free connection.
    func send(_ request: HTTPClientRequest, _ promise: EventLoopPromise<HTTPClientResponse>) {
        if let connection = idle.popLast() { return connection.send(request, promise) }
        requestCount += 1
        let number = requestCount
        let timeout = client.eventLoop.assumeIsolated().scheduleTask(in: .milliseconds(request.timeoutMilliseconds)) {
            [self] in
            guard let index = waiting.firstIndex(where: { $0.number == number }) else { return }
            waiting.remove(at: index).promise.fail(HTTPClientError.timeout)
        }
        waiting.append(WaitingRequest(number: number, request: request, promise: promise, timeout: timeout))
        dialIfNeeded()
    }

    /// Sends a request on a connection that the server cannot be closing for its idleness.
    func sendOnNewConnection(_ request: HTTPClientRequest, _ promise: EventLoopPromise<HTTPClientResponse>) {
        let connection = HTTPClientConnection(in: self)
        connection.send(request, promise)
        open(connection)
    }

    private func dialIfNeeded() {
        guard dials.count < waiting.count else { return }
        let connection = HTTPClientConnection(in: self)
        dials[ObjectIdentifier(connection)] = responseCount
        open(connection)
    }

    private func open(_ connection: HTTPClientConnection) {
        let isOptional = !connections.isEmpty && client.connectionCount >= DescriptorBudget.guaranteedOutgoingCount
        connections.insert(ObjectIdentifier(connection))
        client.connect(to: endpoint, isOptional: isOptional, connection).assumeIsolated()
            .whenFailure { connection.fail($0) }
    }

    /// Gives a request to a connection that has opened or has received a response. Otherwise keeps or closes it.
    func release(_ connection: HTTPClientConnection) {
        if dials.removeValue(forKey: ObjectIdentifier(connection)) == nil { responseCount += 1 }
        if let next = waiting.popFirst() {
            next.timeout.cancel()
            connection.send(next.request, next.promise)
            dialIfNeeded()
        } else if idle.count < client.maxIdleCount, !client.isStopped {
            idle.append(connection)
            connection.becomeIdle()
        } else {
            connection.close()
        }
    }

    /// Forgets a connection. After a failed dial, the requests that no other dial would serve fail with its error,
    /// unless the server has responded meanwhile.
    func remove(_ connection: HTTPClientConnection, error: any Error) {
        connections.remove(ObjectIdentifier(connection))
        idle.removeAll { $0 === connection }
        let isSilent = dials.removeValue(forKey: ObjectIdentifier(connection)) == responseCount
        var failed: [WaitingRequest] = []
        if case NetworkError.dial(_, .descriptorsReserved) = error {
            if connections.isEmpty { dialIfNeeded() }
            client.releaseDescriptors()
        } else {
            if isSilent { failed = takeWaiting(max(0, waiting.count - dials.count)) }
            dialIfNeeded()
        }
        if connections.isEmpty { client.forget(self) }
        for request in failed { request.promise.fail(error) }
    }

    /// Fails the waiting requests.
    func stop() {
        for request in takeWaiting(waiting.count) { request.promise.fail(HTTPClientError.closed) }
    }

    private func takeWaiting(_ count: Int) -> [WaitingRequest] {
        let requests = Array(waiting.prefix(count))
        waiting.removeFirst(count)
        for request in requests { request.timeout.cancel() }
        return requests
    }
}

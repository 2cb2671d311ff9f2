internal import DequeModule
internal import Edge
internal import HTTPMessages
internal import NIOCore
internal import Primitives

/// The connections of an `HTTPClient` to one endpoint, and the requests that wait for them.
///
/// As in Go, there is a dial for each waiting request, but a request takes the first connection that becomes free. Slow
/// handshakes therefore delay no request while the open connections suffice. A request whose dial finds no
/// descriptor depends on the dials of the others.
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
    private(set) var connections: [ObjectIdentifier: HTTPClientConnection] = [:]
    /// The idle connections, the most recently used last.
    private(set) var idle: [HTTPClientConnection] = []
    /// The connecting connections without a request, each with `requestCount` at its start.
    private var dials: [ObjectIdentifier: UInt64] = [:]
    /// Empty while a connection is idle.
    private var waiting = Deque<WaitingRequest>()
    private var requestCount: UInt64 = 0
    /// `requestCount` at the start of the latest dial that found no descriptor.
    private var lastRefusedNumber: UInt64 = 0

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
        dials[ObjectIdentifier(connection)] = requestCount
        open(connection)
    }

    private func open(_ connection: HTTPClientConnection) {
        let isOptional = !connections.isEmpty && client.connectionCount >= DescriptorBudget.guaranteedOutgoingCount
        connections[ObjectIdentifier(connection)] = connection
        connection.open(isOptional: isOptional)
    }

    /// Gives a request to a connection that has opened or has received a response. Otherwise keeps or closes it.
    func release(_ connection: HTTPClientConnection) {
        dials[ObjectIdentifier(connection)] = nil
        if let next = nextRequest() {
            connection.send(next.request, next.promise)
            dialIfNeeded()
        } else if idle.count < client.maxIdleCount, !client.isStopped {
            idle.append(connection)
            connection.becomeIdle()
        } else {
            connection.close()
        }
    }

    /// Forgets a connection. A failed dial ends as many of the oldest requests as have no dial now, so that they can
    /// try another endpoint. A request that came after its start first receives a dial of its own.
    func remove(_ connection: HTTPClientConnection, error: any Error) {
        connections[ObjectIdentifier(connection)] = nil
        idle.removeAll { $0 === connection }
        let dialNumber = dials.removeValue(forKey: ObjectIdentifier(connection))
        var failed: [WaitingRequest] = []
        if case NetworkError.dial(_, .descriptorsReserved) = error {
            lastRefusedNumber = max(lastRefusedNumber, dialNumber ?? 0)
            if connections.isEmpty { dialIfNeeded() }
            client.releaseDescriptors()
        } else {
            let lastNumber = dialNumber.map { max($0, lastRefusedNumber) } ?? 0
            while waiting.count > dials.count, waiting[0].number <= lastNumber, let request = nextRequest() {
                failed.append(request)
            }
            dialIfNeeded()
        }
        if connections.isEmpty { client.forget(self) }
        for request in failed { request.promise.fail(error) }
    }

    /// Fails the selected requests. Closes their connections, and all that no request needs.
    func cancelRequests(where isCancelled: (HTTPClientRequest) -> Bool) {
        let cancelled = waiting.filter { isCancelled($0.request) }
        waiting.removeAll { isCancelled($0.request) }
        let unneeded = idle + dials.keys.dropFirst(waiting.count).compactMap { connections[$0] }
        let busy = connections.values.filter { $0.request.map(isCancelled) ?? false }
        for connection in unneeded + busy { connection.fail(HTTPClientError.cancelled) }
        for request in cancelled {
            request.timeout.cancel()
            request.promise.fail(HTTPClientError.cancelled)
        }
    }

    /// Fails the waiting requests.
    func stop() {
        while let request = nextRequest() { request.promise.fail(HTTPClientError.closed) }
    }

    private func nextRequest() -> WaitingRequest? {
        waiting.first?.timeout.cancel()
        return waiting.popFirst()
    }
}

internal import DequeModule
internal import Edge
internal import HTTPMessages
internal import NIOCore
internal import Primitives

/// The connections of an `HTTPClient` for one endpoint and group, and the requests that wait for them.
///
/// As in Go, there is a dial for each waiting request, but a request takes the first connection that becomes free. Slow
/// handshakes therefore delay no request while the open connections suffice. A request whose dial finds no
/// descriptor depends on the dials of the others.
final class HTTPConnectionPool {
    struct Key: Hashable {
        let endpoint: HTTPEndpoint
        let group: ConnectionGroup
    }

    private struct WaitingRequest {
        let number: UInt64
        let request: HTTPClientRequest
        let promise: EventLoopPromise<HTTPClientResponse>
        let timeout: Scheduled<Void>
    }

    /// The pool's counters at the start of a dial.
    private struct Dial {
        let requestCount: UInt64
        let releaseCount: UInt64
    }

    let key: Key
    var endpoint: HTTPEndpoint { key.endpoint }
    let client: HTTPClient
    /// The connecting, busy and idle connections. The client forgets a pool without any.
    private(set) var connections: [ObjectIdentifier: HTTPClientConnection] = [:]
    /// The idle connections, the most recently used last.
    private(set) var idle: [HTTPClientConnection] = []
    /// The connecting connections on which the waiting requests rely.
    private var dials: [ObjectIdentifier: Dial] = [:]
    /// Empty while a connection is idle.
    private var waiting = Deque<WaitingRequest>()
    private var requestCount: UInt64 = 0
    private var releaseCount: UInt64 = 0
    /// `requestCount` at the start of the latest dial that found no descriptor.
    private var lastRefusedNumber: UInt64 = 0

    init(_ key: Key, client: HTTPClient) {
        self.key = key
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
        dials[ObjectIdentifier(connection)] = Dial(requestCount: requestCount, releaseCount: releaseCount)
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
        releaseCount += 1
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

    /// Forgets a connection. A failed dial ends its share of the waiting requests, which can then try another endpoint.
    func remove(_ connection: HTTPClientConnection, error: any Error) {
        connections[ObjectIdentifier(connection)] = nil
        idle.removeAll { $0 === connection }
        let dial = dials.removeValue(forKey: ObjectIdentifier(connection))
        var failed: [WaitingRequest] = []
        if case NetworkError.dial(_, .descriptorsReserved) = error {
            lastRefusedNumber = max(lastRefusedNumber, dial?.requestCount ?? 0)
            if connections.isEmpty { dialIfNeeded() }
            client.releaseDescriptors()
        } else {
            if let dial { failed = takeShare(of: dial) }
            // The failed requests may need the descriptor for their next endpoint.
            if failed.isEmpty || connections.isEmpty { dialIfNeeded() }
        }
        if connections.isEmpty { client.forget(self) }
        for request in failed { request.promise.fail(error) }
    }

    /// Removes the oldest requests, as many as each dial has to serve. With enough descriptors, that is one.
    ///
    /// The open connections have shares, too, unless all have been silent since the dial began. A request that came
    /// later and has not been refused a descriptor is kept for a new dial.
    private func takeShare(of dial: Dial) -> [WaitingRequest] {
        let otherCount = releaseCount > dial.releaseCount ? connections.count : dials.count
        let share = min((waiting.count + otherCount) / (otherCount + 1), max(0, waiting.count - dials.count))
        let count = waiting.prefix(share).count { $0.number <= max(dial.requestCount, lastRefusedNumber) }
        return (0..<count).compactMap { _ in nextRequest() }
    }

    /// Fails some requests with `cancelled`, and closes the connections on which they were sent.
    ///
    /// As in Go, the dial of a waiting request continues, so that slow handshakes complete. It may also hang, so later
    /// requests rely on it only if the pool has too many connections.
    func cancelRequests(where isCancelled: (HTTPClientRequest) -> Bool) {
        let cancelled = waiting.filter { isCancelled($0.request) }
        waiting.removeAll { isCancelled($0.request) }
        let numbers = Set(cancelled.map(\.number))
        for (id, dial) in dials where numbers.contains(dial.requestCount) {
            if dials.count > waiting.count, connections.count - dials.count < client.maxIdleCount { dials[id] = nil }
        }
        for request in cancelled {
            request.timeout.cancel()
            request.promise.fail(HTTPClientError.cancelled)
        }
        for connection in connections.values where connection.request.map(isCancelled) == true {
            connection.cancelRequest()
        }
    }

    func failWaitingRequests(_ error: HTTPClientError) {
        while let request = nextRequest() { request.promise.fail(error) }
    }

    private func nextRequest() -> WaitingRequest? {
        waiting.first?.timeout.cancel()
        return waiting.popFirst()
    }
}

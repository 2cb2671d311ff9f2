internal import CGRPC
internal import DequeModule
package import Edge
internal import Primitives
internal import Synchronization

/// The connections of a server take turns. A turn is one batch of input and one chunk of output, including the requests
/// and the messages of streams that the batch contains. The real time of these turns, not an estimate, limits a poll.
extension GRPCServer {
    /// Time in nanoseconds that the turns of a poll must take for each new connection of the next poll. Clients that
    /// reconnect again and again thus wait behind each other in the port's queue, and not in front of established
    /// connections. A fixed number per poll would let slow turns fill that queue.
    private static let nanosecondsPerConnection: UInt64 = 500_000
    /// The limits for this number of new connections.
    private static let connectionsPerPoll: ClosedRange<UInt64> = 4...256
    /// Maximum number of reads per turn: one message and the end of input for each of 64 new streams.
    private static let maxMessagesPerTurn = 128
    /// Time in nanoseconds that the messages of a connection may take between two of its turns.
    private static let maxEarlyNanoseconds: UInt64 = 10_000_000

    /// Number of completions that the server handles for each new stream, if as many wait. A reset stream needs three.
    static let completionsPerStream = 16
    /// The completions of the 64 streams of one turn.
    private static let maxOwedCompletionCount = 64 * completionsPerStream

    /// Whether a connection may take its turn.
    ///
    /// No input is read while requests wait in the core, because other clients' requests would be delayed.
    /// New streams also wait for the completions of earlier streams. A client could otherwise open and reset streams
    /// faster than the calls are released, and no budget counts these calls.
    private var permitsInput: Bool { owedCompletionCount <= Self.maxOwedCompletionCount && !events.hasRequests }

    func admitConnections() {
        let (count, limits) = (servingNanoseconds / Self.nanosecondsPerConnection, Self.connectionsPerPoll)
        for _ in 0..<min(max(count, limits.lowerBound), limits.upperBound) {
            guard admitConnection() else { return }
        }
    }

    /// Returns false if no new connection waits.
    private func admitConnection() -> Bool {
        guard let arrival = connectionPort.next() else { return false }
        releasingClosedConnections { add(arrival.connection, httpServer: arrival.httpServer) }
        return true
    }

    @discardableResult
    func add(_ socket: Connection, httpServer: (any ConnectionSink)?) -> ClientConnection {
        lastConnectionNumber += 1
        let connection = ClientConnection(socket, number: lastConnectionNumber, httpServer: httpServer, of: self)
        connections[connection.number] = connection
        count(connection)
        schedule(connection)
        return connection
    }

    func schedule(_ connection: ClientConnection) {
        if !exchange(&connection.isQueued, with: true) {
            turns.append(connection, from: connection.socket.origin.network)
        }
    }

    /// Serves waiting connections until the poll's time limit. Returns the number of completions.
    ///
    /// If time is left, a new connection joins for each further turn. Slow work of the owner can make polls rare.
    func serveConnections<Handler: CallHandler>(_ handler: Handler) -> Int {
        let start = martlet_monotonic_now()
        defer { servingNanoseconds = martlet_monotonic_now() - start }
        var completions = deliverEarlyMessages(handler)
        // These requests are left from the latest turn.
        if events.hasRequests { chargingTime { completions += deliverRequests(handler) } }
        limitMemory()
        var waitingCount = turns.count
        while permitsInput, waitingCount > 0 || admitConnection(), let connection = turns.next() {
            waitingCount -= 1
            connection.isQueued = false
            turns.charge(nanoseconds: exchange(&connection.earlyNanoseconds, with: 0))
            chargingTime { completions += takeTurn(of: connection, handler) }
            limitMemory()
            if isTurnOver || completions >= settings.maxEventCount { break }
        }
        return completions
    }

    /// Counts the time of some work towards the latest turn.
    private func chargingTime(_ work: () -> Void) {
        let start = martlet_monotonic_now()
        work()
        turns.charge(nanoseconds: martlet_monotonic_now() - start)
    }

    /// Returns the number of completions.
    private func takeTurn<Handler: CallHandler>(of connection: ClientConnection, _ handler: Handler) -> Int {
        if !connection.isFinished { releasingClosedConnections(connection.takeTurn) }
        let count = deliverRequests(handler)
        sendResponses()
        return count + deliverMessages(of: connection, handler)
    }

    /// Handles stream messages between a connection's turns. Returns the number of messages.
    ///
    /// A stream with a full window resumes after each response, and would otherwise wait for its connection's turn.
    private func deliverEarlyMessages<Handler: CallHandler>(_ handler: Handler) -> Int {
        var count = assignReads(handler)
        while let connection = earlyConnections.popFirst() {
            connection.isQueuedEarly = false
            let start = martlet_monotonic_now()
            count += deliverMessages(of: connection, handler)
            connection.earlyNanoseconds += martlet_monotonic_now() - start
            if isTurnOver { break }
        }
        if count > 0 { turnStart = martlet_monotonic_now() }
        return count
    }

    /// Delivers a connection's stream messages until the poll's time limit. Returns the number of messages.
    ///
    /// Each connection has a separate queue, because decoding one message can take milliseconds.
    private func deliverMessages<Handler: CallHandler>(of connection: ClientConnection, _ handler: Handler) -> Int {
        var count = assignReads(handler, during: connection)
        while let read = connection.reads.popFirst() {
            if let slot = openSlot(read.call) { readCompleted(slot: slot, succeeded: read.succeeded, handler) }
            count += 1
            if connection.reads.isEmpty {
                sendResponses()
                count += assignReads(handler, during: connection)
            }
            if count >= Self.maxMessagesPerTurn || isTurnOver { break }
        }
        if !connection.reads.isEmpty { schedule(connection) }
        return count
    }

    /// Queues the completed reads at their connections. Returns the number of reads whose call or connection has
    /// ended, which are handled at once.
    private func assignReads<Handler: CallHandler>(_ handler: Handler, during turn: ClientConnection? = nil) -> Int {
        var count = 0
        while let read = events.nextRead() {
            let slot = read.tag.slot
            guard slots[slot].phase == .open, let connection = slots[slot].connection else {
                complete(read.tag, succeeded: read.succeeded, handler)
                count += 1
                continue
            }
            slots[slot].pendingCompletions -= 1
            connection.reads.append((callID(ofSlot: slot), read.succeeded))
            if connection === turn { continue }
            schedule(connection)
            if connection.reads.count == 1, connection.earlyNanoseconds < Self.maxEarlyNanoseconds,
                !exchange(&connection.isQueuedEarly, with: true)
            {
                earlyConnections.append(connection)
            }
        }
        return count
    }

    /// Starts the gathered batches, and sends the core's output.
    func sendResponses() {
        startGatheredBatches()
        while let number = events.nextEndpoint() { connections[number]?.deliver() }
    }

    func openEndpoint(number: UInt64) -> CoreEndpoint {
        let endpoint = CoreEndpoint(number: number, events: events)
        entry.run(announcesCalls: false) { unsafe endpoint.attach(to: server) }
        return endpoint
    }

    /// Accounts for a change of a connection.
    func updated(_ connection: ClientConnection) {
        count(connection)
        if connection.isFinished {
            connections[connection.number] = nil
        } else if connection.hasWork {
            schedule(connection)
        }
    }
}

/// Takes the connections of a server from any thread. After the start of the server's shutdown, it closes them.
package final class GRPCConnectionPort: Sendable {
    struct Arrival {
        let connection: Connection
        let httpServer: (any ConnectionSink)?
    }

    private struct Sink: ConnectionSink {
        let port: GRPCConnectionPort
        let httpServer: (any ConnectionSink)?

        func take(_ connection: Connection, speaking: ConnectionProtocol) {
            // On a port without TLS, etcd treats every request with HTTP/2 as a call.
            let arrival = Arrival(connection: connection, httpServer: connection.origin.isSecure ? httpServer : nil)
            switch port.append(arrival) {
            case .added: port.poller.wake()
            case .replaced(let other): other.connection.close()
            case .rejected: connection.close()
            }
        }
    }

    /// The two kinds of connections, which take turns. Without TLS, a waiting connection needs only a descriptor. It
    /// has no limit here, and must therefore not make room for a TLS session.
    private struct Queues {
        var plain = WaitingConnections<Arrival>(maxCount: .max, ceiling: .unlimited)
        var secure: WaitingConnections<Arrival>
        var prefersSecure = false

        var isEmpty: Bool { plain.isEmpty && secure.isEmpty }

        mutating func append(_ arrival: Arrival, now: UInt64) -> WaitingConnections<Arrival>.Outcome {
            let origin = arrival.connection.origin
            return origin.isSecure
                ? secure.append(arrival, from: origin.network, isSecure: true, now: now)
                : plain.append(arrival, from: origin.network, isSecure: false, now: now)
        }

        mutating func next() -> Arrival? {
            prefersSecure.toggle()
            return prefersSecure ? secure.next() ?? plain.next() : plain.next() ?? secure.next()
        }
    }

    /// Nil after `close`.
    private let queues: Mutex<Queues?>
    /// Whether the queues have a connection. Each poll reads it without the lock.
    private let hasArrivals = Atomic(false)
    private let poller: Poller

    init(poller: Poller, settings: GRPCServerSettings) {
        self.poller = poller
        queues = Mutex(
            Queues(secure: WaitingConnections(maxCount: settings.maxWaitingSecureCount, ceiling: settings.ceiling)))
    }

    /// Returns the sink for the connections of a port.
    ///
    /// - Parameter httpServer: Takes the requests on these connections that are not gRPC calls; nil rejects them.
    package func sink(httpServer: (any ConnectionSink)? = nil) -> any ConnectionSink {
        Sink(port: self, httpServer: httpServer)
    }

    var isEmpty: Bool { !hasArrivals.load(ordering: .acquiring) }

    private func append(_ arrival: Arrival) -> WaitingConnections<Arrival>.Outcome {
        changingQueues { $0?.append(arrival, now: Poller.time()) ?? .rejected }
    }

    func next() -> Arrival? { isEmpty ? nil : changingQueues { $0?.next() } }

    func close() {
        var remaining = changingQueues { $0.take() }
        while let arrival = remaining?.next() { arrival.connection.close() }
    }

    private func changingQueues<Value: Sendable>(_ change: (inout Queues?) -> Value) -> Value {
        queues.withLock { queues in
            defer { hasArrivals.store(queues?.isEmpty == false, ordering: .releasing) }
            return change(&queues)
        }
    }
}

internal import DequeModule
internal import Primitives

/// The memory of a set of responses. A body that several streams share counts once.
struct ResponseLedger {
    private struct Holders {
        var count = 0
        var replaceableCount = 0
    }

    private var bodies: [ResponseBudget.ChargeID: Holders] = [:]
    private(set) var usedByteCount = 0
    /// The part of the memory that a new response cannot replace, in bytes.
    private(set) var protectedByteCount = 0

    var isEmpty: Bool { bodies.isEmpty && usedByteCount == 0 && protectedByteCount == 0 }

    var meanProtectedByteCount: Int { protectedByteCount / max(1, bodies.count) }

    func contains(_ body: ResponseBudget.ChargeID) -> Bool { bodies[body] != nil }

    /// Adds a holder of a body, or subtracts it.
    mutating func count(_ body: ResponseBudget.ChargeID, byteCount: Int, isReplaceable: Bool, sign: Int) {
        let old = bodies[body] ?? Holders()
        let new = Holders(count: old.count + sign, replaceableCount: old.replaceableCount + (isReplaceable ? sign : 0))
        assertAlways(
            new.replaceableCount >= 0 && new.count >= new.replaceableCount, "only an added holder is subtracted")
        bodies[body] = new.count > 0 ? new : nil
        if (old.count > 0) != (new.count > 0) { usedByteCount += sign * byteCount }
        if (old.count > old.replaceableCount) != (new.count > new.replaceableCount) {
            protectedByteCount += sign * byteCount
        }
    }

    /// Adds the memory of a response that is being read, or subtracts it.
    mutating func count(reservedByteCount: Int, sign: Int) {
        usedByteCount += sign * reservedByteCount
        protectedByteCount += sign * reservedByteCount
    }
}

/// The parts of `ResponseBudget` that each client uses, and the streams that wait for more.
///
/// A client's limit is a multiple of the free memory (dynamic thresholds; Choudhury and Hahne, 1998). Clients with
/// unlimited demand therefore approach equal shares, and leave room for a further client. Overdue responses count as
/// free memory.
struct ResponseShares {
    /// The owner of a part of the budget.
    struct Account {
        enum Kind {
            /// Unary responses, and reads in progress.
            case responses
            case streams
        }

        let client: String
        let kind: Kind
    }

    /// A client with memory or waiting streams.
    private final class Client {
        let name: String
        var responses = ResponseLedger()
        var streams = ResponseLedger()
        /// Its connections take turns, because many programs can have the same user or address.
        var waiting = FairQueue<RequestToken>()

        init(name: String) { self.name = name }

        var protectedByteCount: Int { responses.protectedByteCount + streams.protectedByteCount }

        /// Streams can wait, so they receive only half of the memory. A long list does not delay its client's events.
        func admitsMessage(freeByteCount: Int) -> Bool {
            // The next message is probably as long as the earlier ones.
            streams.protectedByteCount + streams.meanProtectedByteCount < freeByteCount
                || Canary.streamsIgnoreShares.isChosen
        }
    }

    /// Ratio of a client's earlier responses to the memory that its next one must leave. It is high, because a response
    /// that does not fit fails.
    private static let responseRatio = 7

    private var clients: [String: Client] = [:]
    private var waitingStreams: [RequestToken: Client] = [:]
    /// The clients with waiting streams, in the order of their turns.
    private var turns = Deque<Client>()

    var isEmpty: Bool { clients.isEmpty }

    // MARK: Memory

    /// Changes the memory of an account, if there is one.
    mutating func update(_ account: Account?, _ change: (inout ResponseLedger) -> Void) {
        guard let account else { return }
        let client = findOrAdd(account.client)
        switch account.kind {
        case .responses: change(&client.responses)
        case .streams: change(&client.streams)
        }
        removeIfIdle(client)
    }

    /// Returns the memory in bytes that a further response to a client must leave for others.
    func headroomByteCount(of name: String) -> Int {
        guard let client = clients[name], !Canary.responsesIgnoreShares.isChosen else { return 0 }
        return client.protectedByteCount / Self.responseRatio
    }

    /// Returns whether a client has more of a budget than many short responses can reach. One long response can, and
    /// so can a message, whose length is unknown when it is admitted.
    func isExcessive(_ name: String, maxByteCount: Int) -> Bool {
        guard let client = clients[name], !Canary.responsesIgnoreShares.isChosen, !Canary.streamsIgnoreShares.isChosen
        else { return false }
        return client.protectedByteCount > maxByteCount / (Self.responseRatio + 1) * Self.responseRatio
    }

    /// Returns whether a client's streams are below their share.
    func admitsMessage(of name: String, freeByteCount: Int) -> Bool {
        clients[name]?.admitsMessage(freeByteCount: freeByteCount) ?? true
    }

    private mutating func findOrAdd(_ name: String) -> Client {
        if let client = clients[name] { return client }
        let client = Client(name: name)
        clients[name] = client
        return client
    }

    private mutating func removeIfIdle(_ client: Client) {
        if client.responses.isEmpty, client.streams.isEmpty, client.waiting.isEmpty { clients[client.name] = nil }
    }

    // MARK: Waiting streams

    /// Adds a stream, unless it waits already.
    mutating func addWaiting(_ stream: RequestToken, client name: String, connection: String) {
        guard waitingStreams[stream] == nil else { return }
        let client = findOrAdd(name)
        if client.waiting.isEmpty { turns.append(client) }
        client.waiting.add(stream, stream, client: connection)
        waitingStreams[stream] = client
    }

    /// Removes a stream if it waits.
    mutating func removeWaiting(_ stream: RequestToken) {
        guard !turns.isEmpty, let client = waitingStreams.removeValue(forKey: stream) else { return }
        client.waiting.remove(stream)
        if client.waiting.isEmpty, let index = turns.firstIndex(where: { $0 === client }) { turns.remove(at: index) }
        removeIfIdle(client)
    }

    /// Returns whether the client of a waiting stream is below its share.
    func canResume(freeByteCount: Int) -> Bool { nextTurn(freeByteCount: freeByteCount) != nil }

    /// Removes and returns the stream that may continue next; nil if all must wait.
    mutating func resume(freeByteCount: Int) -> RequestToken? {
        guard let index = nextTurn(freeByteCount: freeByteCount) else { return nil }
        let client = turns.remove(at: index)
        guard let stream = client.waiting.next() else { unreachable("only a waiting client has a turn") }
        waitingStreams[stream] = nil
        if !client.waiting.isEmpty { turns.append(client) }
        removeIfIdle(client)
        return stream
    }

    private func nextTurn(freeByteCount: Int) -> Int? {
        guard !waitingStreams.isEmpty, freeByteCount > 0 else { return nil }
        return turns.firstIndex { $0.admitsMessage(freeByteCount: freeByteCount) }
    }
}

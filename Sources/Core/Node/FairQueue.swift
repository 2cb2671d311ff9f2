internal import DequeModule
internal import HeapModule
internal import Primitives

/// Waiting requests. Each client's requests stay in order, and all clients with waiting requests receive the same cost
/// over time (self-clocked fair queueing; Golestani, 1994).
///
/// | memory of the queue | who may add a request                                |
/// |---------------------|------------------------------------------------------|
/// | below the limit     | every client                                         |
/// | below twice that    | a client below its equal share                       |
/// | below four times    | a client without waiting requests, if it is small    |
package struct FairQueue<Request> {
    private struct Entry {
        let request: Request
        let client: String
        let byteCount: Int
        let number: Int
    }

    private struct Turn: Comparable {
        /// The virtual time at which the request would end if all clients were served at once.
        let finish: Int
        let number: Int
        let token: RequestToken

        static func < (left: Turn, right: Turn) -> Bool { (left.finish, left.number) < (right.finish, right.number) }
    }

    /// A client with waiting requests.
    private struct Client {
        /// The virtual time at which its last request would end.
        var finish = 0
        /// Memory of its requests in bytes.
        var byteCount = 0
    }

    private let maxByteCount: Int
    private var entries: [RequestToken: Entry] = [:]
    private var clients: [String: Client] = [:]
    /// The requests by turn and by arrival. Both can contain removed requests.
    private var turns = Heap<Turn>()
    private var arrivals = Deque<Turn>()
    private var virtualTime = 0
    private var addedCount = 0
    private var byteCount = 0

    /// - Parameter maxByteCount: Limit of the memory. By default, the owner limits the requests.
    package init(maxByteCount: Int = .max) {
        self.maxByteCount = maxByteCount
    }

    package var count: Int { entries.count }
    package var isEmpty: Bool { entries.isEmpty }
    package var oldest: Request? { arrivals.first.flatMap { entries[$0.token]?.request } }

    /// Adds a request. Returns false if there is no room for it.
    ///
    /// - Parameter messageByteCount: Length of the request. Each request also needs `Limits.callByteCount`.
    @discardableResult
    package mutating func add(
        _ request: Request, _ token: RequestToken, client name: String, cost: Int = 1, messageByteCount: Int = 0
    ) -> Bool {
        var client = clients[name] ?? Client()
        guard hasRoom(for: client, messageByteCount: messageByteCount) else { return false }
        let entry = Entry(
            request: request, client: name, byteCount: messageByteCount + Limits.callByteCount, number: addedCount)
        client.finish = max(client.finish, virtualTime) + cost
        client.byteCount += entry.byteCount
        clients[name] = client
        assertAlways(entries.updateValue(entry, forKey: token) == nil, "a token has one waiting request")
        let turn = Turn(finish: client.finish, number: entry.number, token: token)
        turns.insert(turn)
        arrivals.append(turn)
        addedCount += 1
        byteCount += entry.byteCount
        return true
    }

    private func hasRoom(for client: Client, messageByteCount: Int) -> Bool {
        if byteCount < maxByteCount { return true }
        let isBelowShare = client.byteCount * clients.count < maxByteCount && byteCount / 2 < maxByteCount
        let isFirstSmall =
            client.byteCount == 0 && messageByteCount <= Limits.callByteCount && byteCount / 4 < maxByteCount
        guard isBelowShare || isFirstSmall, !Canary.fullQueueRejectsAll.isChosen else { return false }
        reached(.admissionQueuedBelowShare)
        return true
    }

    private func isWaiting(_ turn: Turn) -> Bool { entries[turn.token]?.number == turn.number }

    /// Removes and returns the request whose turn it is.
    package mutating func next() -> Request? {
        while let turn = turns.popMin() {
            guard isWaiting(turn) else { continue }
            virtualTime = turn.finish
            return remove(turn.token)
        }
        assertAlways(entries.isEmpty, "every waiting request has a turn")
        return nil
    }

    /// Removes and returns the request with a token; nil if it is not in this queue.
    @discardableResult
    package mutating func remove(_ token: RequestToken) -> Request? {
        guard !isEmpty, let entry = entries.removeValue(forKey: token) else { return nil }
        byteCount -= entry.byteCount
        clients[entry.client]?.byteCount -= entry.byteCount
        if clients[entry.client]?.byteCount == 0 { clients[entry.client] = nil }
        while let first = arrivals.first, !isWaiting(first) { arrivals.removeFirst() }
        if arrivals.count > 2 * count { arrivals = arrivals.filter(isWaiting) }
        if turns.count > 2 * count { turns = Heap(turns.unordered.filter(isWaiting)) }
        if isEmpty {
            assertAlways(byteCount == 0 && clients.isEmpty, "an empty queue counts no memory and no client")
            virtualTime = 0
        }
        return entry.request
    }
}

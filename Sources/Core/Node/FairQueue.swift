internal import DequeModule
internal import HeapModule
internal import Primitives

/// Waiting requests. Each client's requests stay in order, and all clients with waiting requests receive the same cost
/// over time (self-clocked fair queueing; Golestani, 1994).
///
/// Above its limit, the queue accepts only the requests of clients below their equal share. At twice its limit, such a
/// request displaces the newest requests of the largest client (longest queue drop; McKenney, 1990).
package struct FairQueue<Request> {
    private struct Entry {
        let request: Request
        let client: String
        let cost: Int
        let byteCount: Int
        let number: Int
    }

    /// Refers to a request, even if its token is used again.
    private struct Key {
        let token: RequestToken
        let number: Int
    }

    private struct Turn: Comparable {
        /// The virtual time at which the request would end if all clients were served at once.
        let finish: Int
        let key: Key

        static func < (left: Turn, right: Turn) -> Bool {
            (left.finish, left.key.number) < (right.finish, right.key.number)
        }

        static func == (left: Turn, right: Turn) -> Bool { left.key.number == right.key.number }
    }

    /// Requests in the order of arrival. Only the first and the last request are certain to be waiting.
    private struct Line {
        private(set) var keys = Deque<Key>()
        private var count = 0

        mutating func append(_ key: Key) {
            keys.append(key)
            count += 1
        }

        /// Handles the removal of one of its requests.
        mutating func trim(isWaiting: (Key) -> Bool) {
            count -= 1
            while let first = keys.first, !isWaiting(first) { keys.removeFirst() }
            while let last = keys.last, !isWaiting(last) { keys.removeLast() }
            if keys.count > 2 * count { keys = keys.filter(isWaiting) }
        }
    }

    /// A client with waiting requests.
    private struct Client {
        var line = Line()
        /// Memory of its requests in bytes.
        var byteCount = 0
    }

    private let maxByteCount: Int
    private var entries: [RequestToken: Entry] = [:]
    private var clients: [String: Client] = [:]
    /// The first request of each client, and some removed requests.
    private var turns = Heap<Turn>()
    private var arrivals = Line()
    private var virtualTime = 0
    private var addedCount = 0
    private var byteCount = 0

    /// - Parameter maxByteCount: Limit of the memory. By default, the owner limits the requests.
    package init(maxByteCount: Int = .max) {
        self.maxByteCount = maxByteCount
    }

    package var count: Int { entries.count }
    package var isEmpty: Bool { entries.isEmpty }
    package var oldest: Request? { arrivals.keys.first.flatMap { entries[$0.token]?.request } }

    private func isWaiting(_ key: Key) -> Bool { entries[key.token]?.number == key.number }

    // MARK: Adding

    /// Adds a request. Returns the requests for which there is no room: displaced ones, or the new one.
    ///
    /// - Parameter messageByteCount: Length of the request. Each request also needs `Limits.callByteCount`.
    @discardableResult
    package mutating func add(
        _ request: Request, _ token: RequestToken, client name: String, cost: Int = 1, messageByteCount: Int = 0
    ) -> [Request] {
        let entry = Entry(
            request: request, client: name, cost: cost, byteCount: messageByteCount + Limits.callByteCount,
            number: addedCount)
        let ownByteCount = clients[name]?.byteCount ?? 0
        if byteCount >= maxByteCount {
            let hasItsShare = ownByteCount * clients.count >= maxByteCount
            guard !hasItsShare, !Canary.fullQueueRejectsAll.isChosen else { return [request] }
            reached(.admissionQueuedBelowShare)
        }
        var displaced: [Request] = []
        while byteCount / 2 >= maxByteCount {
            guard let last = lastOfLargestClient(above: ownByteCount + entry.byteCount), let victim = remove(last.token)
            else { return displaced + [request] }
            displaced.append(victim)
        }
        insert(entry, token)
        return displaced
    }

    private func lastOfLargestClient(above minByteCount: Int) -> Key? {
        // The number decides between equal clients, because the order of a dictionary differs between runs.
        func rank(_ client: Client) -> (Int, Int) { (client.byteCount, client.line.keys.last?.number ?? 0) }
        guard let largest = clients.values.max(by: { rank($0) < rank($1) }) else { return nil }
        return largest.byteCount > minByteCount ? largest.line.keys.last : nil
    }

    private mutating func insert(_ entry: Entry, _ token: RequestToken) {
        assertAlways(entries.updateValue(entry, forKey: token) == nil, "a token has one waiting request")
        let key = Key(token: token, number: entry.number)
        var client = clients.removeValue(forKey: entry.client) ?? Client()
        client.line.append(key)
        if client.byteCount == 0 { scheduleFirst(of: client) }
        client.byteCount += entry.byteCount
        clients[entry.client] = client
        arrivals.append(key)
        addedCount += 1
        byteCount += entry.byteCount
    }

    /// A request is timed from the moment when it becomes the first of its client. Cancelled requests therefore neither
    /// delay their client nor give it an advantage.
    private mutating func scheduleFirst(of client: Client) {
        guard let key = client.line.keys.first, let entry = entries[key.token] else { return }
        turns.insert(Turn(finish: virtualTime + entry.cost, key: key))
    }

    // MARK: Removing

    /// Removes and returns the request whose turn it is.
    package mutating func next() -> Request? {
        while let turn = turns.popMin() {
            guard isWaiting(turn.key) else { continue }
            assertAlways(turn.finish >= virtualTime, "the virtual time never decreases")
            virtualTime = turn.finish
            return remove(turn.key.token)
        }
        assertAlways(entries.isEmpty, "every waiting client has a turn")
        return nil
    }

    /// Removes and returns the request with a token; nil if it is not in this queue.
    @discardableResult
    package mutating func remove(_ token: RequestToken) -> Request? {
        guard !isEmpty, let entry = entries.removeValue(forKey: token) else { return nil }
        guard var client = clients.removeValue(forKey: entry.client) else { unreachable("a request has a client") }
        let wasFirst = client.line.keys.first?.number == entry.number
        client.line.trim(isWaiting: isWaiting)
        client.byteCount -= entry.byteCount
        if wasFirst { scheduleFirst(of: client) }
        if client.byteCount > 0 { clients[entry.client] = client }
        arrivals.trim { [entries] in entries[$0.token]?.number == $0.number }
        byteCount -= entry.byteCount
        if turns.count > 2 * clients.count { turns = Heap(turns.unordered.filter { isWaiting($0.key) }) }
        if isEmpty {
            assertAlways(byteCount == 0 && clients.isEmpty, "an empty queue counts no memory and no client")
            virtualTime = 0
        }
        return entry.request
    }
}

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

    /// A request in a heap. The order of arrival decides between equal values.
    private struct Rank: Comparable {
        let value: Int
        let key: Key

        static func < (left: Rank, right: Rank) -> Bool {
            (left.value, left.key.number) < (right.value, right.key.number)
        }

        static func == (left: Rank, right: Rank) -> Bool {
            (left.value, left.key.number) == (right.value, right.key.number)
        }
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

        var size: Rank? { line.keys.last.map { Rank(value: byteCount, key: $0) } }
    }

    private let maxByteCount: Int
    private var entries: [RequestToken: Entry] = [:]
    private var clients: [String: Client] = [:]
    /// The first request of each client, by the virtual time at which it would end if all clients were served at once.
    private var turns = Heap<Rank>()
    /// The last request of each client, by the client's memory. Both heaps also contain outdated elements.
    private var sizes = Heap<Rank>()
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
            reached(.admissionDisplaced)
            displaced.append(victim)
        }
        insert(entry, token)
        return displaced
    }

    private mutating func lastOfLargestClient(above minByteCount: Int) -> Key? {
        while let size = sizes.max, size.value > minByteCount {
            if let entry = entries[size.key.token], clients[entry.client]?.size == size { return size.key }
            sizes.removeMax()
        }
        return nil
    }

    /// Stores a changed client, unless it has no requests.
    private mutating func store(_ client: Client, name: String) {
        if let size = client.size {
            clients[name] = client
            sizes.insert(size)
        }
        if sizes.count > 2 * clients.count { sizes = Heap(clients.values.compactMap(\.size)) }
    }

    private mutating func insert(_ entry: Entry, _ token: RequestToken) {
        assertAlways(entries.updateValue(entry, forKey: token) == nil, "a token has one waiting request")
        let key = Key(token: token, number: entry.number)
        var client = clients.removeValue(forKey: entry.client) ?? Client()
        client.line.append(key)
        if client.byteCount == 0 { scheduleFirst(of: client) }
        client.byteCount += entry.byteCount
        store(client, name: entry.client)
        arrivals.append(key)
        addedCount += 1
        byteCount += entry.byteCount
    }

    /// A request is timed from the moment when it becomes the first of its client. Cancelled requests therefore neither
    /// delay their client nor give it an advantage.
    private mutating func scheduleFirst(of client: Client) {
        guard let key = client.line.keys.first, let entry = entries[key.token] else { return }
        turns.insert(Rank(value: virtualTime + entry.cost, key: key))
    }

    // MARK: Removing

    /// Removes and returns the request whose turn it is.
    package mutating func next() -> Request? {
        while let turn = turns.popMin() {
            guard isWaiting(turn.key) else { continue }
            assertAlways(turn.value >= virtualTime, "the virtual time never decreases")
            virtualTime = turn.value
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
        store(client, name: entry.client)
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

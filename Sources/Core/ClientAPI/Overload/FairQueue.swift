internal import DequeModule
internal import HeapModule
internal import Primitives

/// Waiting requests. Each client's requests stay in order, and all clients with waiting requests receive the same cost
/// over time (self-clocked fair queueing; Golestani, 1994).
struct FairQueue {
    struct Request {
        let call: CallID
        let method: EtcdMethod
        let message: Bytes
        let client: String
        let cost: Int
        /// In nanoseconds of the monotonic clock. Requests are added in the order of their deadlines.
        let deadline: UInt64

        /// Memory of the waiting call in bytes.
        fileprivate var byteCount: Int { message.count + Admission.callByteCount }
    }

    private struct Turn: Comparable {
        /// The virtual time at which the request would end if all clients were served at once.
        let finish: Int
        let number: Int
        let call: CallID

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
    private var requests: [CallID: Request] = [:]
    private var clients: [String: Client] = [:]
    /// The calls by turn and by arrival. Both can contain removed calls.
    private var turns = Heap<Turn>()
    private var arrivals = Deque<CallID>()
    private var virtualTime = 0
    private var addedCount = 0
    private var byteCount = 0

    /// - Parameter maxByteCount: Memory above which only clients below their equal share may add requests.
    init(maxByteCount: Int) {
        self.maxByteCount = maxByteCount
    }

    var count: Int { requests.count }
    var oldest: Request? { arrivals.first.flatMap { requests[$0] } }

    /// Returns false if there is no room for a request of this client.
    mutating func add(_ request: Request) -> Bool {
        var client = clients[request.client] ?? Client()
        if byteCount >= maxByteCount {
            let hasItsShare = client.byteCount * clients.count >= maxByteCount
            guard !hasItsShare, !Canary.fullQueueRejectsAll.isChosen else { return false }
            reached(.admissionQueuedBelowShare)
        }
        client.finish = max(client.finish, virtualTime) + request.cost
        client.byteCount += request.byteCount
        clients[request.client] = client
        assertAlways(requests.updateValue(request, forKey: request.call) == nil, "a call has one waiting request")
        turns.insert(Turn(finish: client.finish, number: addedCount, call: request.call))
        arrivals.append(request.call)
        addedCount += 1
        byteCount += request.byteCount
        return true
    }

    /// Removes and returns the request whose turn it is.
    mutating func next() -> Request? {
        while let turn = turns.popMin() {
            guard requests[turn.call] != nil else { continue }
            virtualTime = turn.finish
            return remove(turn.call)
        }
        assertAlways(requests.isEmpty, "every waiting request has a turn")
        return nil
    }

    /// Removes and returns the request of a call; nil if it has none in this queue.
    @discardableResult
    mutating func remove(_ call: CallID) -> Request? {
        guard let request = requests.removeValue(forKey: call) else { return nil }
        byteCount -= request.byteCount
        clients[request.client]?.byteCount -= request.byteCount
        if clients[request.client]?.byteCount == 0 { clients[request.client] = nil }
        while let first = arrivals.first, requests[first] == nil { arrivals.removeFirst() }
        if turns.count > 2 * count { turns = Heap(turns.unordered.filter { requests[$0.call] != nil }) }
        if count == 0 {
            assertAlways(byteCount == 0 && clients.isEmpty, "an empty queue counts no memory and no client")
            virtualTime = 0
        }
        return request
    }
}

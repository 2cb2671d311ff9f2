internal import Apply
internal import DequeModule
internal import Membership
internal import Primitives
internal import Raft

/// Forwards client requests from a follower to the leader, because only the leader can serve them: lease renewals, times
/// to live, and promotions of learners. Failed attempts are repeated until there is a response or the client's deadline
/// has passed (etcd v3.6 `server/etcdserver/v3_server.go`, `LeaseRenew`, `LeaseTimeToLive`; `server.go`,
/// `PromoteMember`).
///
/// ```
/// ready ──> sent ──> completed
///   └── retries <──┘
/// ```
/// Each attempt needs a connection to the leader. A burst therefore shares `maxSlotCount` connections, and only attempts that
/// are slow lead to more, up to `maxAttemptCount`.
final class LeaderRequests: Component {
    /// The end of a forwarded request.
    enum Outcome {
        /// This member has become the leader, and must serve the request itself.
        case isLeader
        case response(Result<PeerResponse, PeerRequestError>)
    }

    private struct Request {
        var kind: PeerRequest.Kind
        var token: RequestToken
        /// Handles the outcome. Returns false if the request must be sent again.
        var complete: (Outcome) -> Bool
    }

    /// A time in nanoseconds of the monotonic clock, and the number of the request that waits for it.
    private typealias Timer = (time: UInt64, number: UInt64)

    private static let maxSlotCount = 256
    /// Time in nanoseconds after which an attempt loses its slot. Otherwise, a distant leader or an unreachable URL would limit
    /// the rate of renewals.
    private static let slotNanoseconds: UInt64 = 100_000_000
    /// Maximum number of attempts in progress at one member. Those at a silent former leader must not delay the others.
    private static let maxAttemptCount = 2048
    /// Time between a failed attempt and the next one, in nanoseconds.
    private static let retryNanoseconds: UInt64 = 50_000_000

    private let state: NodeState
    private let peerRequests: PeerRequests
    /// The requests whose clients wait, by their numbers. The queues below can also contain the numbers of others.
    private var requests: [UInt64: Request] = [:]
    private var numbers: [RequestToken: UInt64] = [:]
    private var lastNumber: UInt64 = 0
    /// Requests that wait for a leader or for a slot.
    private var ready: Deque<UInt64> = []
    /// The clients' deadlines and the times of the next attempts, each in order.
    private var deadlines: Deque<Timer> = []
    private var retries: Deque<Timer> = []
    /// The times at which the attempts lose their slots, by the numbers of their requests.
    private var slots: [UInt64: UInt64] = [:]
    private var attemptCounts: [MemberID: Int] = [:]

    init(_ state: NodeState, peerRequests: PeerRequests) {
        self.state = state
        self.peerRequests = peerRequests
    }

    /// Queues a client's request for the leader. It waits until there is one. If the deadline passes, the client
    /// receives an error.
    ///
    /// - Parameter complete: Handles the outcome. Returns false if the request must be sent again.
    func forward(
        _ kind: PeerRequest.Kind, _ token: RequestToken, deadline: UInt64, complete: @escaping (Outcome) -> Bool
    ) {
        lastNumber += 1
        requests[lastNumber] = Request(kind: kind, token: token, complete: complete)
        numbers[token] = lastNumber
        ready.append(lastNumber)
        // Only a request that has already waited elsewhere can have an earlier deadline than the previous ones.
        let position = deadlines.lastIndex { $0.time <= deadline }.map { $0 + 1 } ?? 0
        deadlines.insert((deadline, lastNumber), at: position)
    }

    /// Drops the request of a client that has gone. Other tokens are ignored.
    func cancel(_ token: RequestToken) {
        if let number = numbers[token] { take(number) }
    }

    /// Removes and returns a request; nil if it has ended.
    @discardableResult
    private func take(_ number: UInt64) -> Request? {
        guard let request = requests.removeValue(forKey: number) else { return nil }
        if numbers[request.token] == number { numbers[request.token] = nil }
        while let first = deadlines.first, requests[first.number] == nil { deadlines.removeFirst() }
        while let first = ready.first, requests[first] == nil { ready.removeFirst() }
        return request
    }

    /// The leader, if it is another member that can receive a further attempt. This member may not have applied its addition yet.
    private var availableLeader: ClusterMember? {
        guard !state.isLeader, let leader = state.applier.cluster.member(state.raft.leader), !leader.peerURLs.isEmpty,
            attemptCounts[leader.id, default: 0] < Self.maxAttemptCount
        else { return nil }
        return leader
    }

    var nextDeadline: UInt64 {
        let timer = min(deadlines.first?.time ?? .max, retries.first?.time ?? .max)
        guard !ready.isEmpty, state.isLeader || availableLeader != nil else { return timer }
        return state.isLeader || slots.count < Self.maxSlotCount ? 0 : slots.values.reduce(timer, min)
    }

    /// Rejects the requests that have timed out.
    func tick() {
        while let first = deadlines.first, first.time <= state.now {
            guard let request = take(first.number) else { unreachable("the first deadline belongs to a request") }
            state.reject(request.token, state.hasLeader ? .timeout : .noLeader)
        }
    }

    /// Sends the queued requests to the leader.
    func step() {
        while let first = retries.first, first.time <= state.now {
            retries.removeFirst()
            if requests[first.number] != nil { ready.append(first.number) }
        }
        if ready.isEmpty { return }
        if state.isLeader {
            reached(.nodeBecameLeaderDuringRequest)
            for number in exchange(&ready, with: []) { _ = take(number)?.complete(.isLeader) }
            return
        }
        if slots.count == Self.maxSlotCount { slots = slots.filter { $0.value > state.now } }
        while slots.count < Self.maxSlotCount, let leader = availableLeader, let number = ready.popFirst() {
            send(number, to: leader)
        }
    }

    private func send(_ number: UInt64, to leader: ClusterMember) {
        guard let kind = requests[number]?.kind else { return }
        slots[number] = state.now + Self.slotNanoseconds
        attemptCounts[leader.id, default: 0] += 1
        peerRequests.send(kind, to: leader) { [unowned self, id = leader.id] result in
            slots[number] = nil
            attemptCounts[id, default: 0] -= 1
            guard let request = requests[number] else { return }
            if request.complete(.response(result)) {
                take(number)
            } else {
                reached(.nodeLeaderRequestRetried)
                retries.append((state.now + Self.retryNanoseconds, number))
            }
        }
    }
}

package import Apply
internal import DequeModule
package import EtcdMessages
internal import HeapModule
package import Primitives
internal import Raft

/// An HTTP request to another member, in addition to Raft's messages (etcd v3.6
/// `server/etcdserver/api/etcdhttp/peer.go`, `server/lease/leasehttp`).
///
/// Each request leads to exactly one call of `PeerRequests.completed`, unless the core cancels it. The shell tries the
/// next URL if one does not respond within a few seconds.
package struct PeerRequest: Sendable {
    /// The endpoint and its parameters.
    package enum Kind: Sendable {
        /// `GET /version`.
        case version
        /// `GET /members/hashkv`; revision 0 is the current one.
        case hashKV(revision: Int64)
        /// `POST /leases`.
        case renewLease(LeaseID)
        /// `POST /leases/internal`.
        case leaseTimeToLive(LeaseTimeToLiveRequest)
        /// `POST /members/promote/<id>`.
        case promote(MemberID, userToken: Bytes? = nil)

        /// Whether a second delivery of the request has no effect.
        package var isRepeatable: Bool { if case .promote = self { false } else { true } }

        fileprivate var lease: LeaseID? {
            switch self {
            case .renewLease(let id): id
            case .leaseTimeToLive(let request): LeaseID(request.id)
            case .version, .hashKV, .promote: nil
            }
        }
    }

    /// Maximum number of requests that a follower forwards to its leader at a time. Each request needs a connection. A
    /// higher limit would suit a distant leader, but the additional TLS handshakes would delay Raft's messages.
    package static let maxForwardedCount = 768

    /// Identifies the request in `PeerRequests.completed`.
    package let number: UInt64
    package let to: MemberID
    /// URLs to try in this order, until one responds.
    package let peerURLs: [Bytes]
    package let kind: Kind
    /// Whether the request names a lease that exists on this member.
    package let isLeaseKnown: Bool

    package init(number: UInt64, to: MemberID, peerURLs: [Bytes], kind: Kind, isLeaseKnown: Bool = false) {
        self.number = number
        self.to = to
        self.peerURLs = peerURLs
        self.kind = kind
        self.isLeaseKnown = isLeaseKnown
    }
}

/// The response to a `PeerRequest` of the same kind.
package enum PeerResponse: Sendable {
    /// The server version and the cluster version known to the member, as text such as `3.6.14` and `3.6.0`.
    case version(server: String, cluster: String)
    case hashKV(KeyspaceHash)
    case leaseRenewed(ttlSeconds: Int64)
    case leaseTimeToLive(LeaseTimeToLiveResponse)
    /// All members after the promotion.
    case promoted([ClusterMember])
}

/// The reason why a `PeerRequest` failed.
package enum PeerRequestError: Error, Equatable, Sendable, CustomStringConvertible {
    /// The member was unreachable, did not respond in time, or sent an unreadable response. The text contains the
    /// reason.
    case unreachable(String)
    /// The member rejected the request: the HTTP status and the text of the response, without the trailing newline.
    case rejected(status: Int, text: String)

    package var description: String {
        switch self {
        case .unreachable(let text): text
        case .rejected(let status, let text): "\(status): \(text)"
        }
    }
}

/// Sends HTTP requests to other members, and returns the responses.
package final class PeerRequests {
    typealias Completion = (Result<PeerResponse, PeerRequestError>) -> Void

    private let state: NodeState
    private var completions: [UInt64: Completion] = [:]
    private var lastNumber: UInt64 = 0

    init(_ state: NodeState) {
        self.state = state
    }

    /// The number of the next request.
    var nextNumber: UInt64 { lastNumber + 1 }

    /// Sends a request to a member. The completion is called once, unless the request is cancelled or the member stops.
    func send(_ kind: PeerRequest.Kind, to member: ClusterMember, completion: @escaping Completion) {
        lastNumber += 1
        completions[lastNumber] = completion
        let request = PeerRequest(
            number: lastNumber, to: member.id, peerURLs: member.peerURLs, kind: kind,
            isLeaseKnown: kind.lease.map { state.applier.leases.exists($0) } ?? false)
        state.emit(.peerRequest(request))
    }

    /// Ends the requests with these numbers, without calling their completions.
    func cancel(_ cancelled: [UInt64]) {
        for number in cancelled { completions[number] = nil }
        if !cancelled.isEmpty { state.emit(.cancelPeerRequests(cancelled)) }
    }

    /// Handles the response to a request, or its failure.
    package func completed(_ number: UInt64, _ result: Result<PeerResponse, PeerRequestError>) {
        completions.removeValue(forKey: number)?(result)
    }
}

/// Forwards client requests from a follower to the leader, because only the leader can serve them: lease renewals,
/// times to live, and promotions of learners. Failed attempts are repeated until there is a response or the client's
/// deadline has passed (etcd v3.6 `server/etcdserver/v3_server.go`, `LeaseRenew`, `LeaseTimeToLive`; `server.go`,
/// `PromoteMember`).
///
/// ```
///   ┌──── lost ────┐
/// ready ────────> sent ──> completed
///   └── retries <──┘
/// ```
/// Each attempt needs a connection to the leader, so their number is limited (`PeerRequest.maxForwardedCount`). Only
/// the loss probes of `ForwardingWindow` exceed the limit.
///
/// Most attempts belong to the oldest request, which gives each call an equal share, as in etcd. For the other
/// attempts, clients take turns, so that their leases survive beside one client with very many calls. The renewals of a
/// client have their own turns.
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
        /// The name under which the request takes its turn.
        var flow: String
        /// Handles the outcome. Returns false if the request must be sent again.
        var complete: (Outcome) -> Bool
    }

    /// A time in nanoseconds of the monotonic clock, and the number of the request that waits for it.
    private struct Timer: Comparable {
        var time: UInt64
        var number: UInt64

        static func < (lhs: Timer, rhs: Timer) -> Bool { (lhs.time, lhs.number) < (rhs.time, rhs.number) }
    }

    /// Maximum number of connections of all followers together. Raft needs the remaining connections of the leader's
    /// peer port.
    private static let leaderConnectionCount = 3072
    /// Time between a failed attempt and the next one, in nanoseconds.
    private static let retryNanoseconds: UInt64 = 50_000_000
    /// One of this many attempts is a client's turn. More turns would delay all others in a long queue.
    private static let attemptCountPerTurn = 8

    private let state: NodeState
    private let peerRequests: PeerRequests
    /// The requests whose clients wait, by their numbers. The timers below can also belong to ended requests.
    private var requests: [UInt64: Request] = [:]
    private var numbers: [RequestToken: UInt64] = [:]
    private var lastNumber: UInt64 = 0
    /// Requests that wait for a leader, or for the end of an attempt. Their numbers serve as tokens, because a
    /// completion can forward its client's token again.
    private var ready = FairQueue<UInt64>()
    private var attemptCount = 0
    /// The clients' deadlines. They can arrive out of order, because a request may have waited elsewhere.
    private var deadlines = Heap<Timer>()
    /// The times of the next attempts, in order.
    private var retries: Deque<Timer> = []
    /// The attempts in progress, by member. Attempts at a silent former leader therefore do not delay new requests.
    private var windows: [MemberID: ForwardingWindow] = [:]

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
        let client = Canary.forwardingIgnoresTurns.isChosen ? "" : state.clientName(token)
        let flow = if case .renewLease = kind { "renewals of \(client)" } else { client }
        requests[lastNumber] = Request(kind: kind, token: token, flow: flow, complete: complete)
        numbers[token] = lastNumber
        makeReady(lastNumber)
        deadlines.insert(Timer(time: deadline, number: lastNumber))
    }

    /// Queues a request for its next attempt, unless it has ended.
    private func makeReady(_ number: UInt64) {
        if let flow = requests[number]?.flow { ready.add(number, RequestToken(rawValue: number), client: flow) }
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
        while let first = deadlines.min, requests[first.number] == nil { deadlines.removeMin() }
        ready.remove(RequestToken(rawValue: number))
        return request
    }

    /// The leader, if it is another member and this member has applied its addition.
    private var remoteLeader: ClusterMember? {
        guard !state.isLeader, let leader = state.applier.cluster.member(state.raft.leader) else { return nil }
        return leader.peerURLs.isEmpty ? nil : leader
    }

    var nextDeadline: UInt64 {
        let timer = min(deadlines.min?.time ?? .max, retries.first?.time ?? .max)
        if ready.isEmpty && windows.isEmpty { return timer }
        guard let leader = remoteLeader else { return state.isLeader && !ready.isEmpty ? 0 : timer }
        return !ready.isEmpty && hasRoom(at: leader.id) ? 0 : min(timer, windows[leader.id]?.nextReviewTime ?? .max)
    }

    private func hasRoom(at member: MemberID) -> Bool {
        let share = Self.leaderConnectionCount / max(1, state.applier.cluster.members.count - 1)
        return windows[member]?.count ?? 0 < min(PeerRequest.maxForwardedCount, share)
    }

    /// Rejects the requests that have timed out.
    func tick() {
        while let first = deadlines.min, first.time <= state.now {
            guard let request = take(first.number) else { unreachable("the first deadline belongs to a request") }
            state.reject(request.token, state.hasLeader ? .timeout : .noLeader)
        }
    }

    /// Sends the queued requests to the leader.
    func step() {
        while let first = retries.first, first.time <= state.now {
            retries.removeFirst()
            makeReady(first.number)
        }
        if ready.isEmpty && windows.isEmpty { return }
        if state.isLeader, !ready.isEmpty {
            reached(.nodeBecameLeaderDuringRequest)
            var waiting = exchange(&ready, with: FairQueue())
            while let number = waiting.next() { _ = take(number)?.complete(.isLeader) }
        } else if let leader = remoteLeader {
            while hasRoom(at: leader.id), sendNext(to: leader) {}
            if state.now >= windows[leader.id]?.nextReviewTime ?? .max { review(leader) }
        }
    }

    /// Removes and returns the ready request that is next; nil if there is none.
    private func takeReady() -> UInt64? {
        guard let oldest = ready.oldest else { return nil }
        attemptCount += 1
        let isTurn = attemptCount.isMultiple(of: Self.attemptCountPerTurn) || Canary.forwardingIgnoresAge.isChosen
        return isTurn ? ready.next() : ready.remove(RequestToken(rawValue: oldest))
    }

    /// Begins an attempt of the next ready request. Returns false if there is none.
    private func sendNext(to leader: ClusterMember) -> Bool {
        guard let request = takeReady() else { return false }
        guard let kind = requests[request]?.kind else { unreachable("the client of a ready request waits") }
        let (number, member) = (peerRequests.nextNumber, leader.id)
        windows[member, default: ForwardingWindow()].add(
            .init(number: number, request: request, isRepeatable: kind.isRepeatable, startTime: state.now))
        peerRequests.send(kind, to: leader) { [unowned self] in attemptEnded(number, at: member, $0) }
        return true
    }

    /// Cancels lost and abandoned attempts, and sends a loss probe if the window stays full.
    ///
    /// Lost requests queue behind the others: if they are always slow, they would fill the window again.
    private func review(_ leader: ClusterMember) {
        let cancelled =
            windows[leader.id]?.review(now: state.now, needsRoom: !ready.isEmpty) { requests[$0.request] == nil } ?? []
        if windows[leader.id]?.count == 0 { windows[leader.id] = nil }
        peerRequests.cancel(cancelled.map(\.number))
        for attempt in cancelled { makeReady(attempt.request) }
        if !hasRoom(at: leader.id), sendNext(to: leader) { reached(.nodeLeaderProbed) }
        while hasRoom(at: leader.id), sendNext(to: leader) {}
    }

    private func attemptEnded(_ attempt: UInt64, at member: MemberID, _ result: Result<PeerResponse, PeerRequestError>)
    {
        let succeeded = if case .success = result { true } else { false }
        guard let number = windows[member]?.remove(attempt, succeeded: succeeded).request else {
            unreachable("an attempt is in a window")
        }
        if windows[member]?.count == 0 { windows[member] = nil }
        guard let request = requests[number] else { return }
        if request.complete(.response(result)) {
            take(number)
        } else {
            reached(.nodeLeaderRequestRetried)
            retries.append(Timer(time: state.now + Self.retryNanoseconds, number: number))
        }
    }
}

internal import Auth
internal import EtcdMessages
internal import MVCC
internal import Node
internal import Primitives

/// Limits the total cost of the KV requests and password checks in progress (docs/overload.md).
///
/// ```
///            room in its lane                    end
///  admit ──┬────────────────────> running ──────────────> ended
///          ├──> waiting ──next──────^ └──end, nextExpired──^
///          └──> rejected: the client has filled the queue
/// ```
/// A cost is the estimated number of bytes that a request reads and writes. Each kind of request has a lane with its
/// own capacity and queue, so that none of them waits for another kind.
package final class Admission {
    struct WaitingRequest {
        let call: CallID
        let method: EtcdMethod
        let message: Bytes
        let client: String
        let cost: Int
        /// In nanoseconds of the monotonic clock. Requests are added in the order of their deadlines.
        let deadline: UInt64
    }

    /// How a request reaches the store. Requests with a password are writes.
    enum Access {
        case write, linearizableRead, serializableRead

        init(_ range: RangeRequest) { self = range.serializable ? .serializableRead : .linearizableRead }

        init(_ txn: TxnRequest) {
            if RequestChecks.isReadOnly(txn) {
                self = RequestChecks.isSerializable(txn) ? .serializableRead : .linearizableRead
            } else {
                self = .write
            }
        }
    }

    /// The kinds of requests. The raw value is the index of their lane.
    private enum Kind: Int, CaseIterable {
        case read, write, list, largeWrite, password
        /// Without a quorum, linearizable reads fill their lanes until they time out, also those of strangers.
        case serializableRead, serializableTxn
        /// Read-only transactions can take seconds each, and wait for each other after their admission
        /// (`ReadOnlyTxns`).
        case readOnlyTxn, largeReadOnlyTxn

        /// - Parameter byteCount: Estimated number of bytes that the request reads.
        init(_ method: EtcdMethod, _ access: Access, byteCount: Int) {
            let isLarge = byteCount >= Admission.largeByteCount
            self =
                switch (method, access) {
                case (.authenticate, _), (.userAdd, _), (.userChangePassword, _): .password
                case (.txn, .linearizableRead): isLarge ? .largeReadOnlyTxn : .readOnlyTxn
                case (.txn, .serializableRead): isLarge ? .largeReadOnlyTxn : .serializableTxn
                case (_, .linearizableRead): isLarge ? .list : .read
                case (_, .serializableRead): isLarge ? .list : .serializableRead
                case (_, .write): isLarge ? .largeWrite : .write
                }
        }

        var isWrite: Bool { self == .write || self == .largeWrite }

        /// The member's capacity is divided by these numbers for the running and the waiting requests of this kind.
        var divisors: (running: Int, waiting: Int) {
            switch self {
            case .read, .serializableRead, .write, .largeWrite, .readOnlyTxn, .serializableTxn, .largeReadOnlyTxn:
                (running: 4, waiting: 4)
            case .list: (running: 1, waiting: 4)
            // A password takes thousands of times as long as a small request. By default, 16 run and 4,000 can wait.
            case .password: (running: 4096, waiting: 16)
            }
        }
    }

    /// The running and the waiting requests of one kind.
    private struct Lane {
        /// A single huge request is no overload: at least this many requests of any cost run at once.
        private static let minRunningCount = 4

        var queue: FairQueue<WaitingRequest>
        let capacity: Int
        let hasWrites: Bool
        private(set) var runningCost = 0

        init(_ kind: Kind, memberCapacity: Int) {
            capacity = max(1, memberCapacity / kind.divisors.running)
            hasWrites = kind.isWrite
            queue = FairQueue(maxByteCount: max(1, memberCapacity / kind.divisors.waiting))
        }

        var hasRoom: Bool { runningCost < capacity }

        /// Counts a request that starts, and returns the amount to pass to `release`.
        mutating func charge(_ cost: Int) -> Int {
            assertAlways(hasRoom, "a request starts only in a lane with room")
            let charge = min(cost, max(1, capacity / Self.minRunningCount))
            runningCost += charge
            return charge
        }

        mutating func release(_ charge: Int) {
            assertAlways(charge <= runningCost, "a request releases only its own charge")
            runningCost -= charge
        }
    }

    private struct RunningRequest {
        let call: CallID
        let lane: Int
        var charge: Int
        let messageByteCount: Int
    }

    /// Minimum number of bytes that a large request reads.
    private static let largeByteCount = 256 << 10
    /// The writes of five members must fit into the leader's log, which drops forwarded proposals when it is full.
    private static let logShareCount = 6
    private static let maxWaitNanoseconds: UInt64 = 30_000_000_000
    private static let reportNanoseconds: UInt64 = 1_000_000_000

    /// The lanes, by the raw value of their `Kind`.
    private var lanes: [Lane]
    /// The lane that `next` tries first. Both lanes of writes wait for the same proposals, so they take turns.
    private var nextLane = 0
    /// By `CallID.arrayIndex`.
    private var running: [RunningRequest?] = []
    private let proposedByteCount: () -> Int
    private let maxProposedByteCount: Int
    private let report: (_ client: String, _ totalCount: Int) -> Void
    /// Earliest time of the next report, in nanoseconds of the monotonic clock.
    private var nextReport: UInt64 = 0
    package private(set) var rejectedCount = 0
    /// Number of requests in all queues. It is stored, because each iteration of the loop reads it.
    package private(set) var waitingCount = 0

    /// - Parameters:
    ///   - capacity: Total cost of the running lists, from which the other limits are derived.
    ///   - logByteCount: Memory in bytes of the pending entries from which on Raft's log is full.
    ///   - proposedByteCount: Returns the size of the pending proposals of writes in bytes.
    ///   - report: Receives the client of a rejected request, at most once per second.
    init(
        capacity: Int, logByteCount: Int = .max, proposedByteCount: @escaping () -> Int,
        report: @escaping (String, Int) -> Void
    ) {
        self.proposedByteCount = proposedByteCount
        self.report = report
        lanes = Kind.allCases.map { Lane($0, memberCapacity: capacity) }
        maxProposedByteCount = max(1, min(lanes[Kind.write.rawValue].capacity, logByteCount / Self.logShareCount))
    }

    package var runningCost: Int { lanes.reduce(0) { $0 + $1.runningCost } }

    /// A cancelled write is no longer running, but its proposal needs memory until it is applied.
    private func hasRoom(in lane: Int) -> Bool {
        lanes[lane].hasRoom && (!lanes[lane].hasWrites || proposedByteCount() < maxProposedByteCount)
    }

    private func isRunning(_ call: CallID) -> Bool {
        call.arrayIndex < running.count && running[call.arrayIndex]?.call == call
    }

    // MARK: Start and end

    /// Returns true if a request may be executed now. Otherwise `next` or `nextExpired` returns it later.
    ///
    /// - Parameters:
    ///   - byteCount: Estimated number of bytes that it reads.
    ///   - displace: Receives the waiting calls that lose their place to this request.
    /// - Throws: `overloaded`.
    func admit(
        _ call: CallID, _ method: EtcdMethod, _ message: RawSpan, access: Access, byteCount: Int, now: UInt64,
        client: () -> String, displace: (CallID) -> Void
    ) throws(EtcdError) -> Bool {
        // A request that `next` has returned is dispatched a second time.
        if isRunning(call) { return true }
        let cost = Limits.callByteCount + message.byteCount + byteCount
        let lane = Kind(method, access, byteCount: byteCount).rawValue
        if hasRoom(in: lane), waitingCount == 0 || lanes[lane].queue.isEmpty {
            start(call, in: lane, cost: cost, messageByteCount: message.byteCount)
            return true
        }
        let request = WaitingRequest(
            call: call, method: method, message: Bytes(copying: message), client: client(), cost: cost,
            deadline: now + Self.maxWaitNanoseconds)
        let rejected = lanes[lane].queue.add(
            request, RequestToken(call), client: request.client, cost: cost, messageByteCount: message.byteCount)
        waitingCount += 1 - rejected.count
        for other in rejected {
            reached(.admissionRejected)
            countRejection(of: other, now: now)
            if other.call == call { throw .overloaded }
            displace(other.call)
        }
        reached(.admissionQueued)
        return false
    }

    private func start(_ call: CallID, in lane: Int, cost: Int, messageByteCount: Int) {
        while running.count <= call.arrayIndex { running.append(nil) }
        running[call.arrayIndex] = RunningRequest(
            call: call, lane: lane, charge: lanes[lane].charge(cost), messageByteCount: messageByteCount)
    }

    /// Releases the estimate of a small range that now waits for `ResponseBudget`. A few hundred such ranges would
    /// otherwise block the reads of single keys.
    func releaseEstimate(of call: CallID) {
        guard isRunning(call), let request = running[call.arrayIndex],
            request.lane == Kind.read.rawValue || request.lane == Kind.serializableRead.rawValue
        else {
            return
        }
        let charge = min(request.charge, Limits.callByteCount + request.messageByteCount)
        lanes[request.lane].release(request.charge - charge)
        running[call.arrayIndex]?.charge = charge
    }

    /// Handles the end of any call.
    func end(_ call: CallID) {
        if isRunning(call), let request = running[call.arrayIndex].take() {
            if !Canary.admissionKeepsCharges.isChosen { lanes[request.lane].release(request.charge) }
        } else if waitingCount > 0 {
            for lane in lanes.indices where lanes[lane].queue.remove(RequestToken(call)) != nil { waitingCount -= 1 }
        }
    }

    // MARK: Waiting requests

    /// Admits and returns the next waiting request; nil if there is no room for any.
    func next() -> WaitingRequest? {
        for offset in lanes.indices {
            let lane = (nextLane + offset) % lanes.count
            guard hasRoom(in: lane), let request = lanes[lane].queue.next() else { continue }
            if lanes[lane].hasWrites { nextLane = lane + 1 }
            waitingCount -= 1
            start(request.call, in: lane, cost: request.cost, messageByteCount: request.message.count)
            return request
        }
        return nil
    }

    /// Removes and returns a call that has waited too long.
    func nextExpired(now: UInt64) -> CallID? {
        for lane in lanes.indices {
            guard let request = lanes[lane].queue.oldest, request.deadline <= now else { continue }
            lanes[lane].queue.remove(RequestToken(request.call))
            waitingCount -= 1
            countRejection(of: request, now: now)
            return request.call
        }
        return nil
    }

    /// Time at which `next` or `nextExpired` has a result, in nanoseconds of the monotonic clock.
    var nextDeadline: UInt64 {
        if waitingCount == 0 { return .max }
        let deadlines = lanes.indices.compactMap { lane in
            lanes[lane].queue.oldest.map { hasRoom(in: lane) ? 0 : $0.deadline }
        }
        guard let deadline = deadlines.min() else { unreachable("a waiting request is in a queue") }
        return deadline
    }

    private func countRejection(of request: WaitingRequest, now: UInt64) {
        rejectedCount += 1
        guard now >= nextReport else { return }
        nextReport = now + Self.reportNanoseconds
        report(request.client, rejectedCount)
    }
}

/// Limits the requests that a member accepts while it has no leader.
///
/// Such a request can wait in the node until its timeout, even if its call has ended. The limit therefore applies to
/// the requests of each period of this length.
struct LeaderlessRequests {
    /// Total size of the requests of one period in bytes, above which only small ones are accepted.
    static let maxByteCount = 32 << 20

    private let timeoutNanoseconds: UInt64
    /// End of the current period, in nanoseconds of the monotonic clock.
    private var periodEnd: UInt64 = 0
    private var byteCount = 0

    init(timeoutNanoseconds: UInt64) {
        self.timeoutNanoseconds = timeoutNanoseconds
    }

    /// Counts a request, and returns whether it may wait.
    mutating func admit(byteCount requestByteCount: Int, now: UInt64) -> Bool {
        if now >= periodEnd {
            periodEnd = now + timeoutNanoseconds
            byteCount = 0
        }
        guard requestByteCount <= Limits.smallRequestByteCount || byteCount < Self.maxByteCount else { return false }
        byteCount += requestByteCount
        return true
    }
}

/// Limits the memory of all calls that `Admission` does not count. Such a call may keep its request until a quorum
/// responds or a lock is free. The limit on streams bounds the memory of small requests.
struct UnadmittedRequests {
    /// The requests that share a limit.
    private enum Pool: Hashable {
        /// A flood of one method does not affect the other methods.
        case method(EtcdMethod)
        /// Clients without a valid user cannot combine the limits of several methods, or exclude a user.
        case strangers
    }

    private let maxByteCount: Int
    private var requests: [CallID: (pool: Pool, byteCount: Int)] = [:]
    private var totalByteCounts: [Pool: Int] = [:]

    /// - Parameter maxByteCount: Total size of a pool's large requests in bytes, above which further ones are rejected.
    init(maxByteCount: Int) {
        self.maxByteCount = maxByteCount
    }

    /// Counts a request until `end`.
    ///
    /// - Throws: `overloaded`.
    mutating func add(
        _ call: CallID, _ method: EtcdMethod, byteCount: Int, isFromStranger: @autoclosure () -> Bool
    ) throws(EtcdError) {
        guard byteCount > Limits.smallRequestByteCount, !method.needsAdmission else { return }
        let pool: Pool = isFromStranger() ? .strangers : .method(method)
        guard totalByteCounts[pool, default: 0] < maxByteCount || Canary.waitingLocksExceedLimit.isChosen else {
            reached(.unadmittedRequestRejected)
            throw .overloaded
        }
        assertAlways(requests.updateValue((pool, byteCount), forKey: call) == nil, "a call has one request")
        totalByteCounts[pool, default: 0] += byteCount
    }

    mutating func end(_ call: CallID) {
        guard !requests.isEmpty, let request = requests.removeValue(forKey: call) else { return }
        totalByteCounts[request.pool]? -= request.byteCount
    }
}

extension EtcdMethod {
    /// Whether `Admission` counts the requests of this method. `UnadmittedRequests` counts all others.
    var needsAdmission: Bool {
        switch self {
        case .range, .put, .deleteRange, .txn, .authenticate, .userAdd, .userChangePassword: true
        default: false
        }
    }
}

extension EtcdServices {
    /// Returns true if a KV request or a request with a password may be executed now. Otherwise it is dispatched again
    /// when it is admitted.
    func admit(
        _ method: EtcdMethod, _ message: RawSpan, access: Admission.Access = .write, reading byteCount: Int = 0,
        _ token: RequestToken
    ) throws(EtcdError) -> Bool {
        assertAlways(method.needsAdmission, "only one limit counts a request")
        let call = CallID(token)
        return try admission.admit(
            call, method, message, access: access, byteCount: byteCount, now: node.now, client: { identity(of: call) },
            displace: { fail($0, .overloaded) })
    }

    func executeWaitingRequests() {
        guard admission.waitingCount > 0 else { return }
        while let call = admission.nextExpired(now: node.now) { fail(call, .overloaded) }
        executeForOneTurn(next: admission.next) { request in
            unsafe execute(request.method, request.message.span.bytes, request.call)
        }
    }

    /// Continues streams that wait for memory or time. Each message is charged before the next turn.
    package func resumeStreams() {
        node.watches.beginRound()
        executeForOneTurn(next: { node.watches.hasTime ? node.responses.resumeStream() : nil }, streamReady)
    }

    /// Returns the client name of a request in the node, for fair queueing.
    func clientName(of token: RequestToken) -> String { call(of: token).map(identity) ?? "member" }

    /// Returns the address and port of a request's connection; empty if it has none.
    func connectionName(of token: RequestToken) -> String {
        call(of: token).flatMap { responder.transport(of: $0).peer($0) } ?? ""
    }

    private func call(of token: RequestToken) -> CallID? {
        if token.requester == .renewal { return renewals.call(of: token) }
        guard let caller = token.requester == .lock ? locks.caller(token) : token, caller.requester == .call else {
            return nil
        }
        return CallID(caller)
    }

    /// Returns the name under which a client receives its share.
    private func identity(of call: CallID) -> String {
        if case .user(let name, _) = responder.sender(of: call), !name.isEmpty { return "user \(name.text)" }
        if let name = responder.certificateName(of: call), !name.isEmpty { return "certificate \(name.text)" }
        return "address \(ClientAddress(peer: responder.transport(of: call).peer(call) ?? "").host)"
    }

    /// Estimates the bytes of the records in a range; 0 unless the sender may read them. The metrics and the waits of
    /// `Admission` would otherwise reveal the names of keys.
    func estimatedByteCount(of range: RangeRequest, from sender: Sender) -> Int {
        guard !range.rangeEnd.isEmpty, mayRead(range, sender) else { return 0 }
        return node.mvcc.estimatedByteCount(of: range)
    }

    func estimatedByteCount(key: Bytes, rangeEnd: Bytes, from sender: Sender) -> Int {
        estimatedByteCount(of: RangeRequest(key: key, rangeEnd: rangeEnd), from: sender)
    }

    /// Returns the length in bytes of the record that a put with `ignore_value` rewrites, if the sender may read it.
    func estimatedByteCount(of put: PutRequest, from sender: @autoclosure () -> Sender) -> Int {
        guard put.ignoreValue, mayRead(RangeRequest(key: put.key, rangeEnd: []), sender()) else { return 0 }
        return node.mvcc.recordByteCount(of: put.key)
    }

    private func mayRead(_ range: RangeRequest, _ sender: Sender) -> Bool {
        (try? node.check(.operation(.range(range)), sender)) != nil
    }

    /// Returns the estimate for the compares and the more expensive branch.
    func estimatedByteCount(of request: TxnRequest, from sender: Sender) -> Int {
        func sum(_ operations: [RequestOp]) -> Int {
            operations.reduce(0) { total, operation in
                switch operation.request {
                case .range(let range): total + estimatedByteCount(of: range, from: sender)
                case .deleteRange(let deletion):
                    total + estimatedByteCount(key: deletion.key, rangeEnd: deletion.rangeEnd, from: sender)
                case .txn(let txn): total + estimatedByteCount(of: txn, from: sender)
                case .put(let put): total + estimatedByteCount(of: put, from: sender)
                case nil: total
                }
            }
        }
        let compared = request.compare.reduce(0) {
            $0 + estimatedByteCount(key: $1.key, rangeEnd: $1.rangeEnd, from: sender)
        }
        return compared + max(sum(request.success), sum(request.failure))
    }
}

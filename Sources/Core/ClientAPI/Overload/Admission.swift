internal import Primitives

/// Limits the total cost of the KV requests and password checks in progress. Further ones wait in a fair queue, or are rejected (docs/overload.md).
///
/// A cost is the estimated number of bytes that a request reads and writes. Each kind of request has a separate capacity, so
/// that none of them waits for another kind.
package final class Admission {
    /// The kinds of requests. The raw value is the index of their lane.
    private enum Kind: Int, CaseIterable {
        case read, write, list, password
        /// Read-only transactions can take seconds each, and wait for each other after their admission (`ReadOnlyTxns`).
        case readOnlyTxn, largeReadOnlyTxn

        /// - Parameter byteCount: Estimated number of bytes that the request reads.
        init(_ method: EtcdMethod, byteCount: Int, isReadOnlyTxn: Bool) {
            let isLarge = byteCount >= Admission.listByteCount
            self =
                switch method {
                case .authenticate, .userAdd, .userChangePassword: .password
                case .txn where isReadOnlyTxn: isLarge ? .largeReadOnlyTxn : .readOnlyTxn
                case _ where isLarge: .list
                case .range: .read
                default: .write
                }
        }
    }

    private struct Lane {
        let capacity: Int
        var queue: FairQueue
        var runningCost = 0

        var hasRoom: Bool { runningCost < capacity }
    }

    /// The cost of any call.
    static let callByteCount = 4096
    /// Number of bytes from which on a request that reads them is a list.
    private static let listByteCount = 256 << 10
    private static let maxWaitNanoseconds: UInt64 = 30_000_000_000
    private static let reportNanoseconds: UInt64 = 1_000_000_000

    /// The lanes, by the raw value of their `Kind`.
    private var lanes: [Lane]
    /// The requests in progress, by `CallID.arrayIndex`.
    private var running: [(call: CallID, lane: Int, cost: Int)?] = []
    private let report: (_ client: String, _ totalCount: Int) -> Void
    private var nextReport: UInt64 = 0
    package private(set) var rejectedCount = 0

    /// - Parameter report: Receives the client of a rejected request, at most once per second.
    init(capacity: Int, report: @escaping (String, Int) -> Void) {
        self.report = report
        func lane(_ share: Int, queue: Int) -> Lane {
            Lane(capacity: max(1, capacity / share), queue: FairQueue(maxByteCount: max(1, capacity / queue)))
        }
        lanes = Kind.allCases.map { kind in
            switch kind {
            case .read, .write, .readOnlyTxn, .largeReadOnlyTxn: lane(4, queue: 4)
            case .list: lane(1, queue: 4)
            // A password takes thousands of times as long as a small request. By default, 16 are in progress and 4,000 can wait.
            case .password: lane(4096, queue: 16)
            }
        }
    }

    package var waitingCount: Int { lanes.indices.reduce(0) { $0 + lanes[$1].queue.count } }
    package var runningCost: Int { lanes.reduce(0) { $0 + $1.runningCost } }

    private func isRunning(_ call: CallID) -> Bool {
        call.arrayIndex < running.count && running[call.arrayIndex]?.call == call
    }

    /// Returns true if a request may be executed now. Otherwise `next` or `nextExpired` returns it later.
    ///
    /// - Parameter byteCount: Estimated number of bytes that it reads.
    /// - Throws: `overloaded`.
    func admit(
        _ call: CallID, _ method: EtcdMethod, _ message: RawSpan, byteCount: Int, isReadOnlyTxn: Bool = false,
        now: UInt64, client: () -> String
    ) throws(EtcdError) -> Bool {
        if isRunning(call) { return true }
        let cost = Self.callByteCount + message.byteCount + byteCount
        let lane = Kind(method, byteCount: byteCount, isReadOnlyTxn: isReadOnlyTxn).rawValue
        if lanes[lane].hasRoom, lanes[lane].queue.count == 0 {
            start(call, in: lane, cost: cost)
            return true
        }
        let request = FairQueue.Request(
            call: call, method: method, message: Bytes(copying: message), client: client(), cost: cost,
            deadline: now + Self.maxWaitNanoseconds)
        if lanes[lane].queue.add(request) { return false }
        countRejection(of: request, now: now)
        throw .overloaded
    }

    private func start(_ call: CallID, in lane: Int, cost: Int) {
        // A single huge request is no overload.
        let cost = min(cost, max(1, lanes[lane].capacity / 4))
        while running.count <= call.arrayIndex { running.append(nil) }
        running[call.arrayIndex] = (call, lane, cost)
        lanes[lane].runningCost += cost
    }

    /// Handles the end of any call.
    func end(_ call: CallID) {
        if isRunning(call), let (_, lane, cost) = running[call.arrayIndex].take() {
            lanes[lane].runningCost -= cost
        } else if waitingCount > 0 {
            for lane in lanes.indices { lanes[lane].queue.remove(call) }
        }
    }

    /// Admits and returns the next waiting request; nil if there is no room for any.
    func next() -> FairQueue.Request? {
        for lane in lanes.indices where lanes[lane].hasRoom {
            guard let request = lanes[lane].queue.next() else { continue }
            start(request.call, in: lane, cost: request.cost)
            return request
        }
        return nil
    }

    /// Removes and returns a call that has waited too long.
    func nextExpired(now: UInt64) -> CallID? {
        guard let request = lanes.compactMap(\.queue.oldest).first(where: { $0.deadline <= now }) else { return nil }
        end(request.call)
        countRejection(of: request, now: now)
        return request.call
    }

    /// Time at which `next` or `nextExpired` has a result, in nanoseconds of the monotonic clock.
    var nextDeadline: UInt64 {
        if waitingCount == 0 { return .max }
        return lanes.compactMap { lane in lane.queue.oldest.map { lane.hasRoom ? 0 : $0.deadline } }.min() ?? .max
    }

    private func countRejection(of request: FairQueue.Request, now: UInt64) {
        rejectedCount += 1
        guard now >= nextReport else { return }
        nextReport = now + Self.reportNanoseconds
        report(request.client, rejectedCount)
    }
}

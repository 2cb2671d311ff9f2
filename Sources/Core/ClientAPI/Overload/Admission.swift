internal import Primitives

/// Limits the total cost of the KV requests in progress. Further ones wait in a fair queue, or are rejected (docs/overload.md).
///
/// A cost is the estimated number of bytes that a request reads and writes. Small and large requests have separate capacities, so
/// that small ones never wait for lists.
package final class Admission {
    private struct Lane {
        let capacity: Int
        var queue: FairQueue
        var runningCost = 0

        /// The last admitted request may exceed the capacity, so that no request is too large.
        var hasRoom: Bool { runningCost < capacity }
    }

    /// The cost of any call.
    static let callByteCount = 4096
    private static let largeCost = 256 << 10
    private static let maxWaitNanoseconds: UInt64 = 30_000_000_000
    private static let reportNanoseconds: UInt64 = 1_000_000_000

    /// For small and for large requests.
    private var lanes: [Lane]
    /// The requests in progress, by `CallID.arrayIndex`.
    private var running: [(call: CallID, cost: Int)?] = []
    private let report: (_ client: String, _ totalCount: Int) -> Void
    private var nextReport: UInt64 = 0
    package private(set) var rejectedCount = 0

    /// - Parameter report: Receives the client of a rejected request, at most once per second.
    init(capacity: Int, report: @escaping (String, Int) -> Void) {
        self.report = report
        lanes = [max(1, capacity / 4), capacity].map {
            Lane(capacity: $0, queue: FairQueue(maxByteCount: max(1, capacity / 4)))
        }
    }

    package var waitingCount: Int { lanes[0].queue.count + lanes[1].queue.count }
    package var runningCost: Int { lanes[0].runningCost + lanes[1].runningCost }

    private static func lane(of cost: Int) -> Int { cost < largeCost ? 0 : 1 }

    private func cost(ofRunning call: CallID) -> Int? {
        guard call.arrayIndex < running.count, let entry = running[call.arrayIndex], entry.call == call else {
            return nil
        }
        return entry.cost
    }

    /// Returns true if a request may be executed now. Otherwise `next` or `nextExpired` returns it later.
    ///
    /// - Parameter byteCount: Estimated number of bytes that it reads.
    /// - Throws: `overloaded`.
    func admit(
        _ call: CallID, _ method: EtcdMethod, _ message: RawSpan, byteCount: Int, now: UInt64, client: () -> String
    ) throws(EtcdError) -> Bool {
        if cost(ofRunning: call) != nil { return true }
        let cost = Self.callByteCount + message.byteCount + byteCount
        let lane = Self.lane(of: cost)
        if lanes[lane].hasRoom, lanes[lane].queue.count == 0 {
            start(call, cost: cost)
            return true
        }
        let request = FairQueue.Request(
            call: call, method: method, message: Bytes(copying: message), client: client(), cost: cost,
            deadline: now + Self.maxWaitNanoseconds)
        if lanes[lane].queue.add(request) { return false }
        countRejection(of: request, now: now)
        throw .overloaded
    }

    private func start(_ call: CallID, cost: Int) {
        while running.count <= call.arrayIndex { running.append(nil) }
        running[call.arrayIndex] = (call, cost)
        lanes[Self.lane(of: cost)].runningCost += cost
    }

    /// Handles the end of any call.
    func end(_ call: CallID) {
        if let cost = cost(ofRunning: call) {
            running[call.arrayIndex] = nil
            lanes[Self.lane(of: cost)].runningCost -= cost
        } else if waitingCount > 0 {
            for lane in lanes.indices { lanes[lane].queue.remove(call) }
        }
    }

    /// Admits and returns the next waiting request; nil if there is no room for any.
    func next() -> FairQueue.Request? {
        for lane in lanes.indices where lanes[lane].hasRoom {
            guard let request = lanes[lane].queue.next() else { continue }
            start(request.call, cost: request.cost)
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

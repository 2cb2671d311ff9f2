import Environment
import EtcdMessages
import Primitives
import Simulation

/// Generates histories of concurrent clients. The store executes each request at a random time between its call and its
/// return.
struct RandomHistory {
    var clientCount = 3
    var operationCount = 12
    var keyCount = 2
    /// Percentage of writes without a response.
    var unknownPercent = 20
    /// Number of different values. With few values, there are equal requests.
    var valueCount = Int.max

    /// A revision with the request that created it.
    struct CreatedRevision {
        var time: UInt64
        var request: HistoryOperation.Request
        var changes: [(key: Bytes, record: KeyValue?)]
    }

    func make(_ entropy: inout SeededEntropy) -> History { makeWithCreators(&entropy).history }

    /// Returns a history, and the request that created each revision.
    func makeWithCreators(_ entropy: inout SeededEntropy) -> (history: History, revisions: [CreatedRevision]) {
        var store = PlainStore()
        var history = History()
        var revisions: [CreatedRevision] = []
        var time: UInt64 = 0
        func apply(_ request: HistoryOperation.Request) -> HistoryOperation.Response {
            let before = store
            let response = store.apply(request)
            guard store.revision > before.revision else { return response }
            revisions.append(CreatedRevision(time: time, request: request, changes: store.changes(since: before)))
            return response
        }
        /// The running operation of each client: its position in the history, and its response after the execution.
        var running = [(index: Int, response: HistoryOperation.Response?)?](repeating: nil, count: clientCount)
        /// Writes without a response that can still be executed.
        var late: [HistoryOperation.Request] = []
        var callCount = 0
        while callCount < operationCount || running.contains(where: { $0 != nil }) {
            time += 1 + entropy.next() % 3
            if !late.isEmpty, entropy.next() % 10 == 0 {
                _ = apply(late.remove(at: Int(entropy.next() % UInt64(late.count))))
            }
            let client = Int(entropy.next() % UInt64(clientCount))
            if let (index, response) = running[client] {
                if let response {
                    history.operations[index].outcome = .completed(response, at: time)
                    running[client] = nil
                } else if losesResponse(to: history.operations[index].request, &entropy) {
                    late.append(history.operations[index].request)
                    running[client] = nil
                } else {
                    let response = apply(history.operations[index].request)
                    // The request was executed, but its response can be lost.
                    let isLost = losesResponse(to: history.operations[index].request, &entropy)
                    running[client] = isLost ? nil : (index, response)
                }
            } else if callCount < operationCount {
                callCount += 1
                let request = request(callCount, store, &entropy)
                running[client] = (history.operations.count, nil)
                history.operations.append(HistoryOperation(client: client, call: time, request, .unknown))
            }
        }
        return (history, revisions)
    }

    private func losesResponse(to request: HistoryOperation.Request, _ entropy: inout SeededEntropy) -> Bool {
        if case .range = request { return false }
        return Int(entropy.next() % 200) < unknownPercent
    }

    private func request(
        _ number: Int, _ store: PlainStore, _ entropy: inout SeededEntropy
    ) -> HistoryOperation.Request {
        let key = "k\(entropy.next() % UInt64(keyCount))"
        let value = "v\(number % valueCount)"
        switch entropy.next() % 10 {
        case 0..<4: return Requests.put(key, value, prevKv: entropy.next() % 2 == 0)
        case 4: return Requests.delete(key, prevKv: entropy.next() % 2 == 0)
        case 5, 6: return Requests.compareAndPut(key, store.record(key)?.modRevision ?? 0, value)
        case 7: return Requests.everything
        default: return Requests.range(key)
        }
    }
}

/// Checks linearizability by trying all orders. This directly implements the definition, for histories of a few
/// operations.
enum BruteForce {
    static func isLinearizable(_ history: History) -> Bool {
        search(history.operations, PlainStore())
    }

    private static func search(_ rest: [HistoryOperation], _ store: PlainStore) -> Bool {
        if rest.allSatisfy({ $0.outcome == .unknown || $0.outcome == .failed }) { return true }
        // The next operation can be any that was called before the first return.
        let firstReturn = rest.compactMap(\.returnTime).min() ?? .max
        for (index, operation) in rest.enumerated() where operation.call <= firstReturn {
            if operation.outcome == .failed { continue }
            var next = store
            let response = next.apply(operation.request)
            if case .completed(let recorded, _) = operation.outcome, recorded != response { continue }
            var others = rest
            others.remove(at: index)
            if search(others, next) { return true }
        }
        return false
    }
}

extension HistoryOperation {
    var returnTime: UInt64? {
        if case .completed(_, let time) = outcome { time } else { nil }
    }
}

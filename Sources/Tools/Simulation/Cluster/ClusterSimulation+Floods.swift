internal import ClientAPI
internal import Environment
internal import EtcdMessages
internal import Primitives

/// Bursts of all kinds of requests at members with small limits, while the other faults continue.
///
/// The usual checkers verify every response, and that no rejected write is executed. `OverloadSimulation` checks the
/// fairness between clients, which faults would hide.
extension ClusterSimulation {
    /// Client number of the requests of a flood.
    private static let greedyClient = -3
    /// The errors of the limits, which etcd does not have.
    private static let limits: [EtcdError] = [.overloaded, .responseTooLarge, .unreadResponses, .responseOmitted]

    /// Sends a burst to one member, whose clients often stop reading their large responses.
    func flood() throws(SimulationFailure) {
        nextFloodTime = now + UInt64(chance.below(20_000)) * 1_000_000
        guard let index = randomHost else { return }
        trace.add("flood", [now, UInt64(index)], hosts[index].name)
        outcome.faultCounts["flood", default: 0] += 1
        if chance.below(2) == 0 { hosts[index].clientsStalledUntil = now + duration }
        for _ in 0..<settings.floodCount where hosts[index].isUp {
            switch choices.below(40) {
            case 0: try maintain(index, takeToken())
            case 1: try requestHash(index, takeToken())
            case 2, 3: try useLocks()
            case 4, 5: try administerUsers()
            case 6..<20: try sendGreedy(workload.lists(committed.model), to: index)
            default: try sendGreedy(workload.next(committed.model), to: index)
            }
        }
        // The fault then finds full queues.
        if chance.below(2) == 0 { nextFault = now }
    }

    private func sendGreedy(_ request: WorkloadRequest, to index: Int) throws(SimulationFailure) {
        countRequest()
        try start(
            ClusterHistory.Pending(
                token: takeToken(), client: Self.greedyClient, host: index, request: request, call: now,
                deadline: now + patience(), sender: users.sender(ofClient: choices.below(settings.clientCount)),
                start: logStart(at: index)))
    }

    /// Checks whether a limit explains an error.
    ///
    /// - Returns: The error for the other checkers. An error of a limit becomes an error of etcd, which they know.
    func checkLimit(_ error: EtcdError, _ token: CallNumber) throws(SimulationFailure) -> EtcdError {
        // The Lock and Election services change the codes.
        guard error != .tooManyRequests, let limit = Self.limits.first(where: { $0.message == error.message }) else {
            return error
        }
        let isWatch = watches.indices.contains { watches[$0].clients.ended(token) }
        let isPossible = clients[token].map { explains(limit, $0) } ?? (!isWatch || limit == .unreadResponses)
        guard settings.floodCount > 0, isPossible else {
            throw SimulationFailure("no limit explains that call \(token.rawValue) failed: \(error)")
        }
        outcome.limitedCount += 1
        if case .snapshot? = purposes[token], limit == .unreadResponses { purposes[token] = nil }
        return limit == .responseOmitted ? .timeout : .tooManyRequests
    }

    private func explains(_ limit: EtcdError, _ call: ClusterHistory.Pending) -> Bool {
        let (method, message) = call.request.call
        switch limit {
        case .overloaded: return [.range, .put, .deleteRange, .txn].contains(method)
        case .unreadResponses: return [.range, .deleteRange, .txn].contains(method)
        case .responseTooLarge: return method == .deleteRange || method == .txn
        default:
            // The error promises that the request was executed.
            return committed.operations(after: call.start.clusterIndex).contains { operation in
                switch operation {
                case .put(let request): request.encoded() == message.encoded()
                case .deleteRange(let request): request.encoded() == message.encoded()
                case .txn(let request): request.encoded() == message.encoded()
                default: false
                }
            }
        }
    }
}

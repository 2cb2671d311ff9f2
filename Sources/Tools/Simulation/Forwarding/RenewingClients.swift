internal import ClientAPI
internal import EtcdMessages
internal import Primitives

/// Clients that each renew one lease, and repeat a failed renewal at once. Times are in milliseconds.
struct RenewingClients {
    private struct Client {
        let sender: CallSender
        var call: (number: CallNumber, startTime: Int)?
        var nextTime: Int
        /// The start of the first unsuccessful call that the member should be able to serve.
        var waitingSince: Int?

        /// True if it renews without a pause, and may therefore have to wait.
        var isGreedy: Bool { sender != .administrator }
    }

    /// Time between a successful renewal and the next one.
    static let interval = 2000

    private var clients: [Client] = []
    private var indices: [CallNumber: Int] = [:]
    /// Time after which a client cancels its call; 0 for never.
    private var patience = 0
    private(set) var callCount = 0

    init() {}

    init(_ settings: ForwardingRun.Settings, now: Int) {
        let count = settings.clientCount
        clients = (0..<count).map { Client(sender: .administrator, nextTime: now + $0 * Self.interval / count) }
        clients += (0..<settings.greedyCallCount).map { index in
            let name = "greedy \(index % max(1, settings.greedyClientCount))"
            return Client(sender: .certificate(Bytes(text: name)), nextTime: now)
        }
        patience = settings.patienceMilliseconds
    }

    /// Returns whether the call that a lease's client had at a time is still waiting.
    func isWaiting(for id: LeaseID, since time: Int) -> Bool {
        clients[Int(id.rawValue) - 1].call.map { $0.startTime <= time } == true
    }

    /// Starts and cancels calls, and checks that no client waits for too long.
    ///
    /// - Parameter servedTime: The time from which the member should be able to serve calls.
    mutating func step(_ member: SimulatedMember, now: Int, servedTime: Int, maxWait: Int) throws(SimulationFailure) {
        for (number, result) in try member.takeResults() {
            guard let index = indices.removeValue(forKey: number) else { continue }
            let ttl = (try? LeaseKeepAliveResponse(decoding: result.get().body))?.ttl ?? 0
            clients[index].call = nil
            if ttl > 0, !clients[index].isGreedy {
                (clients[index].nextTime, clients[index].waitingSince) = (now + Self.interval, nil)
            }
        }
        for index in clients.indices {
            if let call = clients[index].call, patience > 0, now >= call.startTime + patience {
                member.transport.cancel(call.number)
                (indices[call.number], clients[index].call) = (nil, nil)
            }
            if clients[index].call == nil, now >= clients[index].nextTime {
                renew(index, at: member, now: now)
                clients[index].waitingSince = clients[index].waitingSince ?? now
            }
            if now < servedTime || clients[index].isGreedy { clients[index].waitingSince = nil }
            if let since = clients[index].waitingSince, now > since + maxWait {
                throw SimulationFailure("lease \(index + 1) has not been renewed \(maxWait) ms after its call")
            }
        }
        member.takeEffects()
    }

    private mutating func renew(_ index: Int, at member: SimulatedMember, now: Int) {
        callCount += 1
        // A call with an odd number has a single renewal (`PipelinedRenewals`).
        let number = CallNumber(rawValue: UInt64(2 * callCount + 1))
        var request = LeaseKeepAliveRequest()
        request.id = Int64(index + 1)
        (indices[number], clients[index].call) = (index, (number, now))
        member.transport.start(.leaseKeepAlive, number, request.encoded(), as: clients[index].sender)
    }
}

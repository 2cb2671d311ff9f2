internal import ClientAPI
internal import EtcdMessages
internal import Primitives

/// Clients that each renew one lease, and repeat a failed renewal at once. Times are in milliseconds.
struct RenewingClients {
    private struct Client {
        /// True if it is one of the calls of a client that renews without a pause, and that may have to wait.
        let isGreedy: Bool
        var call: (number: CallNumber, startTime: Int)?
        var nextTime: Int
        /// The start of the first unsuccessful call that the member should be able to serve.
        var waitingSince: Int?
    }

    /// Time between a successful renewal and the next one.
    private static let interval = 2000

    private var clients: [Client]
    private var indices: [CallNumber: Int] = [:]
    private let patience: Int
    private(set) var callCount = 0

    /// - Parameter patience: Time after which a client cancels its call; 0 for never.
    init(count: Int, greedyCount: Int, patience: Int, now: Int) {
        clients = (0..<count).map { Client(isGreedy: false, nextTime: now + $0 * Self.interval / count) }
        clients += repeatElement(Client(isGreedy: true, nextTime: now), count: greedyCount)
        self.patience = patience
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
        let sender = clients[index].isGreedy ? CallSender.certificate(Bytes(text: "greedy")) : .administrator
        member.transport.start(.leaseKeepAlive, number, request.encoded(), as: sender)
    }
}

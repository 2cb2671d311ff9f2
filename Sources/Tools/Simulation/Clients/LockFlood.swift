internal import ClientAPI
internal import EtcdMessages
internal import Node
internal import Primitives

/// A client of `OverloadSimulation` whose requests bypass admission. It sends bursts of locks, which wait for each
/// other, and of campaigns, which it cancels at once. All have a long name. The rules:
///
/// * The member keeps only a limited number of these requests, whether their calls have ended or not.
/// * The first lock of a burst is not rejected because of overload, since all earlier calls have ended.
struct LockFlood {
    /// The limits of the member, in bytes.
    static let maxUnadmittedByteCount = 12_000
    static let maxAlarmWaitingByteCount = 40_000

    /// Number of rounds from the start of one burst to the next, and of a burst.
    private static let periodRoundCount = 70
    private static let burstRoundCount = 30
    private static let name = Bytes(repeating: UInt8(ascii: "l"), count: 1500)
    /// The numbers of these calls are above those of the other clients.
    private static let firstNumber: UInt64 = 1 << 41

    private let requestCount: Int
    private var lastNumber = Self.firstNumber
    /// The locks of the current burst, in order.
    private var locks: [CallNumber] = []

    /// - Parameter requestCount: Number of locks, and of campaigns, in each round of a burst.
    init(requestCount: Int) {
        self.requestCount = requestCount
    }

    /// Sends the requests of a round, and checks how many of them the member keeps.
    mutating func send(to member: SimulatedMember, round: Int) throws(SimulationFailure) {
        guard round % Self.periodRoundCount < Self.burstRoundCount else {
            for lock in exchange(&locks, with: []) { member.cancel(lock) }
            return
        }
        var lock = LockRequest()
        lock.name = Self.name
        var campaign = CampaignRequest()
        campaign.name = Self.name
        // The lease does not exist, so a campaign needs no space.
        campaign.lease = 1
        for _ in 0..<requestCount {
            locks.append(start(.lock, lock, member))
            member.cancel(start(.campaign, campaign, member))
        }
        // The last request of each limit may exceed it.
        let waitingCount = member.node.quota.waitingCount
        guard waitingCount <= Self.maxAlarmWaitingByteCount / Limits.callByteCount + 1 else {
            throw SimulationFailure("\(waitingCount) requests wait for the alarm")
        }
        let maxCount = Self.maxUnadmittedByteCount / Self.name.count + 1
        guard member.lockCallCount <= maxCount else {
            throw SimulationFailure("the member keeps \(member.lockCallCount) locks, with limits for \(maxCount)")
        }
    }

    private mutating func start(_ method: EtcdMethod, _ request: some EtcdMessage, _ member: SimulatedMember)
        -> CallNumber
    {
        lastNumber += 1
        let number = CallNumber(rawValue: lastNumber)
        member.call(method, request, number, as: .certificate(Bytes(text: "locker")))
        return number
    }

    /// Checks the result of a call. Returns false if the call belongs to another client.
    func check(_ number: CallNumber, _ result: Result<EncodedResponse, EtcdError>) throws(SimulationFailure) -> Bool {
        if number == locks.first, result == .failure(.overloaded) {
            throw SimulationFailure("a lock is rejected because of calls that have ended")
        }
        return number.rawValue > Self.firstNumber
    }

    /// Forgets the calls of a process that has ended.
    mutating func crashed() { locks = [] }
}

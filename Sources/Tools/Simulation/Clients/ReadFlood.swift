internal import ClientAPI
internal import Environment
internal import EtcdMessages
internal import Primitives

/// Clients of `OverloadSimulation` that request many records. The greedy client sends bursts of all kinds of requests,
/// and reads no large response. The rules:
///
/// * Every successful list has all records.
/// * A write that is rejected as too large is not executed.
/// * The deletion of all records exceeds its limit of memory, and is rejected.
/// * A modest client can list the records again soon after each burst.
/// * Only a limited number of greedy lists overtake a list of the modest client.
struct ReadFlood {
    private enum Purpose {
        case modestList
        /// The same work as the modest list.
        case greedyList
        case greedyRead
        /// A transaction that also writes its number to `markKey`.
        case greedyWrite
        case greedyDeletion
    }

    /// Number of rounds from the start of one burst to the next, and of a burst.
    private static let periodRoundCount = 100
    private static let burstRoundCount = 20
    static let recordCount = 48
    /// Number of clients that start each burst with many lists. Four clients fill a queue to twice its limit.
    private static let listerCount = 4
    /// Maximum number of greedy lists that end while the modest list is pending. It can wait in three queues, and four
    /// lists run at a time.
    private static let maxOvertakingCount = 10 * (listerCount + 1)
    private static let (firstKey, endKey) = (Bytes(text: "data/"), Bytes(text: "data0"))
    private static let markKey = Bytes(text: "mark")
    /// The numbers of these calls differ from those of the puts.
    private static let firstNumber: UInt64 = 1 << 40

    private let requestCount: Int
    private let listCount: Int
    private var entropy: SeededEntropy
    private var lastNumber = Self.firstNumber
    private var pending: [CallNumber: Purpose] = [:]
    private var streams: [CallNumber] = []
    /// The writes that were rejected before their execution.
    private var rejected: Set<UInt64> = []
    private var lastListRound = 0
    private var overtakingCount = 0
    private(set) var counts: [String: Int] = [:]

    /// - Parameters:
    ///   - requestCount: Number of requests in each round of a burst.
    ///   - listCount: Number of lists with which each of several greedy clients starts a burst.
    init(requestCount: Int, listCount: Int, entropy: SeededEntropy) {
        self.requestCount = requestCount
        self.listCount = listCount
        self.entropy = entropy
    }

    /// The puts that create the records, which never change.
    static var records: [PutRequest] {
        (0..<recordCount).map { number in
            var put = PutRequest()
            put.key = firstKey + [UInt8(number)]
            put.value = Bytes(repeating: UInt8(number), count: number % 8 == 0 ? 900 : number % 8 == 4 ? 2500 : 1)
            return put
        }
    }

    /// Sends the requests of a round.
    mutating func send(to member: SimulatedMember, round: Int) {
        if !pending.values.contains(.modestList) {
            overtakingCount = 0
            start(.range, list, .modestList, member, client: "modest")
        }
        if round % Self.periodRoundCount == 0 { sendLists(member) }
        if round % Self.periodRoundCount == Self.burstRoundCount { sendDeletions(member) }
        // Most streams stay open for more than a period.
        if round % (2 * Self.periodRoundCount) == 0 {
            for stream in exchange(&streams, with: []) { member.cancel(stream) }
        }
        guard round % Self.periodRoundCount < Self.burstRoundCount else { return }
        for _ in 0..<requestCount { sendGreedyRequest(member) }
    }

    private var list: RangeRequest {
        var range = RangeRequest()
        (range.key, range.rangeEnd) = (Self.firstKey, Self.endKey)
        return range
    }

    private mutating func sendLists(_ member: SimulatedMember) {
        var range = list
        // Lists without results need no memory, so the budget does not delay their first jobs.
        range.maxModRevision = Int64(entropy.below(2))
        let purpose: Purpose = range.maxModRevision == 0 ? .greedyList : .greedyRead
        for client in 0..<Self.listerCount {
            for _ in 0..<listCount { start(.range, range, purpose, member, client: "lister \(client)") }
        }
    }

    private mutating func sendDeletions(_ member: SimulatedMember) {
        var deletion = DeleteRangeRequest()
        (deletion.key, deletion.rangeEnd) = (Self.firstKey, Self.endKey)
        start(.deleteRange, deletion, .greedyDeletion, member)
        var txn = TxnRequest()
        txn.success = [operation(.deleteRange(deletion))]
        start(.txn, txn, .greedyDeletion, member)
    }

    private mutating func sendGreedyRequest(_ member: SimulatedMember) {
        var range = list
        if entropy.below(4) == 0 { range.sortTarget = .value }
        var txn = TxnRequest()
        txn.success = Array(
            repeating: operation(.range(range)), count: 1 + entropy.below(entropy.below(4) == 0 ? 40 : 3))
        switch entropy.below(8) {
        case 0, 1: start(.range, range, .greedyList, member)
        case 2: start(.txn, txn, .greedyRead, member)
        case 3:
            var put = PutRequest()
            (put.key, put.value, put.prevKv) = (Self.markKey, Bytes(bigEndian: lastNumber + 1), true)
            // The index cannot estimate the size of a range with a filter.
            range.minModRevision = Int64(entropy.below(2))
            txn.success = [operation(.put(put))] + txn.success.map { _ in operation(.range(range)) }
            start(.txn, txn, .greedyWrite, member)
        case 4:
            var streamed = list
            // Without values, the chunks are too short for the budget.
            streamed.keysOnly = lastNumber % 3 == 0
            streams.append(start(.rangeStream, streamed, .greedyRead, member))
        case 5:
            var create = WatchCreateRequest()
            // The key of the greedy client's large puts.
            create.key = Bytes(text: "0")
            // Watches with the same ID share their messages.
            create.watchID = Int64(entropy.below(2) * entropy.below(1000))
            var request = WatchRequest()
            request.requestUnion = .create(create)
            streams.append(start(.watch, request, .greedyRead, member))
        case 6: member.cancel(start(.hashKV, HashKVRequest(), .greedyRead, member))
        default: member.cancel(start(.txn, txn, .greedyRead, member))
        }
    }

    private func operation(_ request: RequestOp.Request) -> RequestOp {
        var operation = RequestOp()
        operation.request = request
        return operation
    }

    @discardableResult
    private mutating func start(
        _ method: EtcdMethod, _ request: some EtcdMessage, _ purpose: Purpose, _ member: SimulatedMember,
        client: String = "greedy"
    ) -> CallNumber {
        lastNumber += 1
        let number = CallNumber(rawValue: lastNumber)
        pending[number] = purpose
        member.call(method, request, number, as: .certificate(Bytes(text: client)))
        // The response that creates a watch is small, and the transport accepts it.
        if method == .watch { _ = member.read(number) }
        return number
    }

    /// Checks the result of a call. Returns false if the call belongs to another client.
    mutating func check(_ number: CallNumber, _ result: Result<EncodedResponse, EtcdError>, round: Int)
        throws(SimulationFailure) -> Bool
    {
        guard let purpose = pending.removeValue(forKey: number) else { return number.rawValue > Self.firstNumber }
        switch (purpose, result) {
        case (.modestList, .success(let response)):
            let found = (try? RangeResponse(decoding: response.body))?.kvs.map(\.value)
            guard found == Self.records.map(\.value) else { throw SimulationFailure("a list has wrong records") }
            lastListRound = round
            counts["lists", default: 0] += 1
        case (.greedyList, .success):
            overtakingCount += 1
            guard overtakingCount <= Self.maxOvertakingCount || !pending.values.contains(.modestList) else {
                throw SimulationFailure("\(overtakingCount) lists of other clients have overtaken a list")
            }
        case (.greedyDeletion, .success): throw SimulationFailure("a deletion exceeded its limit of memory")
        case (.greedyDeletion, .failure(let error)) where [.deletionTooLarge, .overloaded, .noSpace].contains(error):
            break
        case (_, .success), (.greedyWrite, .failure(.noSpace)), (.greedyRead, .failure(.compacted)): break
        case (.greedyWrite, .failure(.responseTooLarge)), (.greedyWrite, .failure(.overloaded)),
            (.greedyWrite, .failure(.tooManyRequests)), (.greedyWrite, .failure(.unreadResponses)):
            rejected.insert(number.rawValue)
        case (.greedyWrite, .failure(.responseOmitted)), (.greedyRead, .failure(.responseTooLarge)),
            (.greedyRead, .failure(.overloaded)), (.greedyRead, .failure(.unreadResponses)),
            (.greedyList, .failure(.overloaded)), (.greedyList, .failure(.unreadResponses)),
            (.modestList, .failure(.unreadResponses)):
            counts["responses rejected", default: 0] += 1
        case (_, .failure(let error)): throw SimulationFailure("a request for records (\(purpose)) failed: \(error)")
        }
        return true
    }

    /// Checks the state at the end of a round.
    func check(_ member: SimulatedMember, round: Int) throws(SimulationFailure) {
        try member.checkUnreadMessages()
        guard round - lastListRound <= 2 * Self.periodRoundCount else {
            throw SimulationFailure("a client cannot list the records for too long")
        }
        if let mark = member.record(of: Self.markKey).flatMap({ UInt64(bigEndianBytes: $0.value) }),
            rejected.contains(mark)
        {
            throw SimulationFailure("write \(mark) was rejected and executed")
        }
    }

    /// Forgets the calls of a process that has ended.
    mutating func crashed(round: Int) {
        pending = [:]
        streams = []
        lastListRound = round
    }
}

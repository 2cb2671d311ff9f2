internal import ClientAPI
internal import EtcdMessages
internal import MVCC
internal import Node
internal import Primitives

/// One client requests a record until its unread responses could fill the budget several times. The rules:
///
/// * Another client receives the record at once, from a range and from a watch.
/// * Every waiting watch continues once its client reads.
/// * The budget is unused afterwards.
struct ResponseHoarding {
    private static let key = Bytes(text: "hoarded")
    private static let roundCount = 6

    private let member: SimulatedMember
    private let value: Bytes
    private var lastNumber: UInt64 = 0
    /// The open watches that have not received the record.
    private var watches: [CallNumber] = []

    /// - Parameter member: A member without other clients.
    init(member: SimulatedMember) {
        self.member = member
        value = Bytes(repeating: 1, count: member.settings.responses.minByteCount)
    }

    mutating func run() throws(SimulationFailure) {
        var put = PutRequest()
        (put.key, put.value) = (Self.key, value)
        _ = start(.put, put, client: "writer")
        let settings = member.settings.responses
        for hoardsEvents in [false, true] {
            for _ in 0..<Self.roundCount {
                for _ in 0...settings.maxByteCount / value.count {
                    if hoardsEvents { watches.append(watch(client: "hoarder")) } else { _ = get(client: "hoarder") }
                }
                try member.checkUnreadMessages()
                try checkBystander()
                try member.checkUnreadMessages()
                member.advance(nanoseconds: settings.readNanoseconds / 2)
            }
            try finishWatches()
            try member.checkLimitsAreUnused()
        }
    }

    private mutating func checkBystander() throws(SimulationFailure) {
        let range = get(client: "bystander")
        guard case .success? = try takeResults().first(where: { $0.0 == range })?.1 else {
            throw SimulationFailure("the unread responses of one client fail the range of another")
        }
        member.finishReadingLastMessage()
        let stream = watch(client: "bystander")
        guard member.read(stream) != nil else {
            throw SimulationFailure("the unread responses of one client delay the event of another")
        }
        member.finishReadingLastMessage()
        member.cancel(stream)
    }

    private mutating func finishWatches() throws(SimulationFailure) {
        while member.finishReading() { settle() }
        _ = try takeResults()
        for stream in exchange(&watches, with: []) {
            guard member.read(stream) != nil else { throw SimulationFailure("a watch waits for an unused budget") }
            member.cancel(stream)
        }
    }

    /// Returns the new results, and forgets the watches that the member has ended.
    private mutating func takeResults() throws(SimulationFailure) -> [SimulatedTransport.Result] {
        let results = try member.takeResults()
        let ended = Set(results.map(\.0))
        watches.removeAll(where: ended.contains)
        return results
    }

    private mutating func get(client: String) -> CallNumber {
        start(.range, RangeRequest(key: Self.key, rangeEnd: []), client: client)
    }

    /// Starts a watch of the record's history, and reads the response to its creation.
    private mutating func watch(client: String) -> CallNumber {
        var create = WatchCreateRequest()
        (create.key, create.startRevision) = (Self.key, 1)
        var request = WatchRequest()
        request.requestUnion = .create(create)
        let number = start(.watch, request, client: client)
        _ = member.read(number)
        settle()
        return number
    }

    private mutating func start(_ method: EtcdMethod, _ request: some EtcdMessage, client: String) -> CallNumber {
        lastNumber += 1
        let number = CallNumber(rawValue: lastNumber)
        member.call(method, request, number, as: .certificate(Bytes(text: client)))
        settle()
        return number
    }

    /// Does the member's work, while no time passes and no client reads.
    private func settle() {
        member.step()
        while let actor = member.runnableActors.first(where: { $0 != .clients }) { member.run(actor) }
    }
}

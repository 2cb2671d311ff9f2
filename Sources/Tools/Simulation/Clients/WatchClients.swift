internal import ClientAPI
internal import Environment
internal import EtcdMessages
internal import MVCC
internal import Node
internal import Primitives
internal import SimulatedPlatform
internal import Watch

/// Simulated watch clients, fast and slow ones. `WatchChecker` compares the responses they receive with the history.
///
/// A watch response may contain a write before the member has responded to the writer. Each response is therefore
/// checked only once the history is known up to its revision. After a crash, every client resumes its watches after the
/// last event it received, and no event it received may be lost.
struct WatchClients {
    private struct ReceivedResponse {
        var response: WatchResponse
        var revision: Int64

        /// The revision up to which the history must be known before this response can be checked.
        var greatestRevision: Int64 { max(revision, response.events.last?.kv?.modRevision ?? 0) }
    }

    private struct Watched {
        var checker: WatchChecker
        var received: [ReceivedResponse] = []
    }

    private struct Client {
        let stream: CallNumber
        /// Probability, in percent, that the client reads when it is selected.
        let readPercent: Int
        var isReady = false
        /// True if the member has ended the stream.
        var isEnded = false
        /// Watch creation requests without a response, in order.
        var pendingCall: [WatchCreateRequest] = []
        var watches: [Int64: Watched] = [:]
        /// IDs of cancelled watches whose cancellation is not confirmed yet.
        var ending: [Int64] = []

        var ids: [Int64] { watches.keys.sorted() }

        /// The requests that continue this client's watches on a new stream.
        var requests: [WatchCreateRequest] {
            pendingCall
                + ids.compactMap { id in
                    guard let checker = watches[id]?.checker, checker.isOpen else { return nil }
                    var request = checker.request
                    request.startRevision = checker.nextRevision
                    return request
                }
        }
    }

    private let settings: SimulationSettings
    private var entropy: SeededEntropy
    private var clients: [Client] = []
    private var history = KeyHistory()
    private(set) var eventCount = 0

    /// True if events are not formatted as text, which saves time.
    private let isQuiet: Bool

    init(settings: SimulationSettings, entropy: SeededEntropy, isQuiet: Bool = false) {
        self.settings = settings
        self.isQuiet = isQuiet
        self.entropy = entropy
    }

    // MARK: Actions

    /// Lets one client execute one random action.
    ///
    /// - Returns: A description of the action, or `idle` if there was none. Most descriptions are empty if `isQuiet`.
    mutating func act(on member: SimulatedMember, takeToken: () -> CallNumber) throws(SimulationFailure) -> String {
        updateReadiness(member)
        if let action = resumeEnded(at: member, takeToken: takeToken) { return action }
        if clients.isEmpty || (clients.count < settings.watchClientCount && entropy.below(20) == 0) {
            return open(member, takeToken(), [request()])
        }
        let index = entropy.below(clients.count)
        let stream = clients[index].stream
        switch entropy.below(40) {
        case 0: return leave(index, member, takeToken())
        case 1..<4:
            guard clients[index].pendingCall.count < Self.maxPendingCount else { return "watch wait" }
            let request = request()
            clients[index].pendingCall.append(request)
            member.send(WatchRequest(.create(request)), on: stream)
            return words("watch create \(stream.rawValue) \(request)")
        case 4: return cancel(index, member)
        case 5..<8:
            member.send(WatchRequest(.progress(WatchProgressRequest())), on: stream)
            return words("watch progress \(stream.rawValue)")
        default:
            guard clients[index].isReady, entropy.below(100) < clients[index].readPercent else { return Self.idle }
            // Reads the responses that arrived since the last read. Slow clients read too few to ever catch up.
            var action = try read(index, member)
            for _ in 0..<clients[index].readPercent / 10 where clients[index].isReady {
                action += try read(index, member)
            }
            return action
        }
    }

    /// Maximum number of watch creation requests without a response, per client.
    private static let maxPendingCount = 20

    /// Description of an action that did nothing.
    static let idle = "watch idle"

    private func words(_ text: @autoclosure () -> String) -> String { isQuiet ? "" : text() }

    private mutating func request() -> WatchCreateRequest {
        var request = WatchCreateRequest()
        request.key = Workload.key(entropy.below(settings.keyCount))
        switch entropy.below(3) {
        case 0: request.rangeEnd = [0]
        case 1: request.rangeEnd = Workload.key(entropy.below(settings.keyCount))
        default: break
        }
        if entropy.below(4) == 0 { (request.key, request.rangeEnd) = ([], [0]) }
        // The start revision can be in the past or in the future.
        if entropy.below(2) == 0 {
            request.startRevision = max(0, history.revision + 10 - Int64(entropy.below(60)))
        }
        request.prevKv = entropy.below(2) == 0
        request.fragment = entropy.below(3) == 0
        request.progressNotify = entropy.below(3) == 0
        if entropy.below(5) == 0 { request.filters = [entropy.below(2) == 0 ? .noPut : .noDelete] }
        return request
    }

    private mutating func open(
        _ member: SimulatedMember, _ stream: CallNumber, _ requests: [WatchCreateRequest]
    ) -> String {
        let percents = [3, 20, 60, 100]
        clients.append(
            Client(stream: stream, readPercent: percents[entropy.below(percents.count)], pendingCall: requests))
        member.openStream(.watch, stream)
        for request in requests { member.send(WatchRequest(.create(request)), on: stream) }
        return words("watch open \(stream.rawValue) \(requests)")
    }

    /// Simulates a broken connection: the client reconnects and resumes its watches after the last event it received.
    private mutating func leave(_ index: Int, _ member: SimulatedMember, _ token: CallNumber) -> String {
        let client = clients[index]
        // The next start revision is known only after all received responses have been checked.
        guard client.watches.values.allSatisfy(\.received.isEmpty) else { return "watch stay" }
        clients.remove(at: index)
        member.cancel(client.stream)
        let action = open(member, token, client.requests)
        return words("watch close \(client.stream.rawValue); \(action)")
    }

    private mutating func cancel(_ index: Int, _ member: SimulatedMember) -> String {
        let ids = clients[index].ids
        guard !ids.isEmpty else { return "watch keep" }
        let id = ids[entropy.below(ids.count)]
        clients[index].watches[id] = nil
        clients[index].ending.append(id)
        var request = WatchCancelRequest()
        request.watchID = id
        member.send(WatchRequest(.cancel(request)), on: clients[index].stream)
        return words("watch cancel \(clients[index].stream.rawValue) \(id)")
    }

    /// Handles a stream that the member has ended. Its client resumes the watches. Returns false for other streams.
    mutating func ended(_ stream: CallNumber) -> Bool {
        guard let index = clients.firstIndex(where: { $0.stream == stream }) else { return false }
        clients[index].isEnded = true
        return true
    }

    /// Lets one client with an ended stream open a new one. Returns a description; nil if no stream has ended.
    mutating func resumeEnded(at member: SimulatedMember, takeToken: () -> CallNumber) -> String? {
        clients.firstIndex(where: \.isEnded).map { leave($0, member, takeToken()) }
    }

    // MARK: Reading

    private mutating func updateReadiness(_ member: SimulatedMember) {
        markReady(member.takeReadyStreams())
    }

    /// Marks the clients of these streams as having a message to read. Streams of other clients are ignored.
    mutating func markReady(_ streams: [CallNumber]) {
        for stream in streams {
            if let index = clients.firstIndex(where: { $0.stream == stream }) { clients[index].isReady = true }
        }
    }

    private mutating func read(_ index: Int, _ member: SimulatedMember) throws(SimulationFailure) -> String {
        guard let message = member.read(clients[index].stream)?.message else {
            clients[index].isReady = false
            return words("watch dry \(clients[index].stream.rawValue)")
        }
        guard let response = try? WatchResponse(decoding: message.body) else {
            throw SimulationFailure("a message of a watch cannot be read: \(message)")
        }
        history.compactedRevision = max(history.compactedRevision, member.node.mvcc.compactedRevision)
        eventCount += response.events.count
        try take(ReceivedResponse(response: response, revision: message.revision), index)
        return words("watch read \(clients[index].stream.rawValue) \(message.revision) \(response)")
    }

    private mutating func take(_ received: ReceivedResponse, _ index: Int) throws(SimulationFailure) {
        let id = received.response.watchID
        if received.response.created {
            guard !clients[index].pendingCall.isEmpty else {
                throw SimulationFailure("a watch was created without a request")
            }
            let request = clients[index].pendingCall.removeFirst()
            guard received.response.canceled == request.isRejected else {
                throw SimulationFailure("\(request): unexpected response \(received)")
            }
            // The response to a rejected request has no valid watch ID.
            if request.isRejected { return }
            clients[index].watches[id] = Watched(checker: WatchChecker(request), received: [received])
            try check(index, id)
        } else if id == -1 {
            for id in clients[index].ids {
                clients[index].watches[id]?.received.append(received)
                try check(index, id)
            }
        } else if let ending = clients[index].ending.firstIndex(of: id) {
            if received.response.canceled, received.response.compactRevision == 0 {
                clients[index].ending.remove(at: ending)
            }
        } else {
            guard clients[index].watches[id] != nil else {
                throw SimulationFailure("a response to no watch: \(received)")
            }
            clients[index].watches[id]?.received.append(received)
            try check(index, id)
        }
    }

    /// Checks the responses of one watch, as far as the history is known.
    private mutating func check(_ index: Int, _ id: Int64) throws(SimulationFailure) {
        guard var watched = clients[index].watches[id] else { return }
        while let first = watched.received.first, first.greatestRevision <= history.revision {
            try watched.checker.take(first.response, revision: first.revision, history: history)
            watched.received.removeFirst()
        }
        clients[index].watches[id] = watched
    }

    /// Adds the changes known by now to the history and checks pending responses.
    mutating func learn(_ model: KeyValueModel) throws(SimulationFailure) {
        note(model)
        try check()
    }

    /// Adds the changes known by now to the history without checking responses.
    mutating func note(_ model: KeyValueModel) {
        while history.revision < model.revision {
            let next = history.revision + 1
            history.append(revision: next, model.changes(at: next))
        }
    }

    /// Checks pending responses, as far as the history is known.
    mutating func check() throws(SimulationFailure) {
        for index in clients.indices where clients[index].watches.values.contains(where: { !$0.received.isEmpty }) {
            for id in clients[index].ids { try check(index, id) }
        }
    }

    // MARK: Crashes

    /// Handles a crash of the member. `model` is the recovered state.
    ///
    /// - Throws: If a client received an event that was lost in the crash.
    mutating func crashed(_ model: KeyValueModel) throws(SimulationFailure) {
        history.compactedRevision = max(history.compactedRevision, model.compactedRevision)
        try learn(model)
        for client in clients {
            for watched in client.watches.values {
                guard let received = watched.received.first else { continue }
                throw SimulationFailure("a watch received \(received), but the recovered revision is \(model.revision)")
            }
        }
    }

    /// Closes the streams of all clients. The member is notified.
    func disconnect(_ member: SimulatedMember) {
        for client in clients { member.cancel(client.stream) }
    }

    /// Reconnects all clients to a restarted member.
    mutating func reconnect(_ member: SimulatedMember, takeToken: () -> CallNumber) {
        let before = clients
        clients = []
        for client in before { _ = open(member, takeToken(), client.requests) }
    }

    /// True if no client has a message left to read.
    var isDry: Bool { clients.allSatisfy { !$0.isReady } }

    /// Reads all available messages.
    mutating func drain(_ member: SimulatedMember) throws(SimulationFailure) {
        for index in clients.indices {
            while clients[index].isReady {
                member.finishReading()
                _ = try read(index, member)
            }
        }
    }

    /// Checks that no response is outstanding: every creation request has one, and every watch has received all its
    /// events.
    func conclude() throws(SimulationFailure) {
        for client in clients {
            guard client.pendingCall.isEmpty else {
                throw SimulationFailure("no response to watch requests: \(client.pendingCall)")
            }
            for id in client.ids { try client.watches[id]?.checker.finish(history) }
        }
    }

    /// After the last write: reads all messages and checks that they are complete.
    mutating func finish(_ member: SimulatedMember, _ model: KeyValueModel) throws(SimulationFailure) {
        try learn(model)
        repeat {
            member.advance(nanoseconds: 1_000_000)
            updateReadiness(member)
            try drain(member)
            updateReadiness(member)
        } while member.stopError == nil && (member.node.watches.hasWork || !isDry || member.finishHistoryJob())
        try conclude()
    }
}

extension WatchRequest {
    fileprivate init(_ request: RequestUnion) {
        self.init()
        requestUnion = request
    }
}

extension WatchCreateRequest {
    /// True if the range is empty. The member rejects such requests.
    fileprivate var isRejected: Bool {
        !rangeEnd.isEmpty && rangeEnd != [0] && !key.precedes(rangeEnd)
    }
}

internal import DequeModule
package import EtcdMessages
internal import HeapModule
package import Primitives
internal import Store

/// Limits the memory of the responses to clients, from the first record that is read to the last byte that is sent
/// (docs/overload.md).
///
/// ```
///  reserved ──> recent ──> late ──> overdue ──> discarded: its memory or its view is needed
///  (being read)    └─────────┴─────────┴───────────┴─────> released by the transport
/// ```
/// Long reads wait for each other, so that they normally use only a small part of the budget. A unary response that
/// does not fit is replaced by an error. A stream waits instead, and its message is charged after it was built. The
/// total can therefore exceed the limit by one message. `ResponseShares` keeps one client from excluding the others.
package final class ResponseBudget: Component {
    /// Identifies a message that is not sent yet.
    package struct ChargeID: Hashable, Comparable, Sendable {
        fileprivate let number: UInt64

        package static func < (left: Self, right: Self) -> Bool { left.number < right.number }
    }

    /// The kinds of long reads. Each waits only for reads of its own kind.
    enum Pace: Int, CaseIterable {
        case ranges, transactions
    }

    /// The length of a response, and the memory that it needs without the records that the file lends, in bytes.
    struct Size {
        let byteCount: Int
        let memoryByteCount: Int
        /// Number of its records; 0 if it is unknown.
        var recordCount = 0
    }

    private typealias Account = ResponseShares.Account

    private struct Reservation {
        let byteCount: Int
        let pace: Pace?
        /// The memory that the read can have after its next job, in bytes.
        let expectedByteCount: Int
        let account: Account?
    }

    private struct Charge {
        enum Phase {
            /// Delays further long reads.
            case recent
            /// Is still protected, because it is long.
            case late
            /// Can be replaced by a new response.
            case overdue
            /// Needs no memory, because the transport drops it.
            case discarded
        }

        let token: RequestToken
        let account: Account?
        /// Identifies its memory, which the streams of several watchers can share.
        let body: ChargeID
        var byteCount: Int
        var phase = Phase.recent
        let pace: Pace?
        /// The view that contains the lent records; nil if there are none.
        let view: RecordReader?
        /// Duration of the phase `late` in nanoseconds.
        let transferNanoseconds: UInt64
        /// Whether it has taken memory that its client must leave for others. It still counts against that client.
        var isExcessive = false

        /// Whether a new response can take its memory.
        var isReplaceable: Bool { phase == .overdue || (isExcessive && phase != .discarded) }
    }

    private struct Timer: Comparable {
        let time: UInt64
        let id: ChargeID

        static func < (left: Self, right: Self) -> Bool { (left.time, left.id) < (right.time, right.id) }
    }

    /// Maximum length of a message in bytes (etcd v3.6 `server/etcdserver/api/v3rpc/grpc.go`, `maxSendBytes`), less the
    /// header.
    private static let maxMessageByteCount = Int(Int32.max) - 64
    /// Memory per byte of a response while the gateway converts it, which it does for one at a time: the response, a
    /// joined copy, and two copies of the longer JSON, not all at once.
    private static let gatewayFactor = 4
    /// Approximate length in bytes of the field names of a record in JSON.
    private static let jsonRecordByteCount = 72
    /// Upper bound of the same for an event with two records.
    private static let jsonEventByteCount = 224

    private unowned let state: NodeState
    private let settings: ResponseSettings
    private var reservations: [RequestToken: Reservation] = [:]
    private var charges: [ChargeID: Charge] = [:]
    /// The last message of a stream, which the next watcher may send, too. It is retained as long as it is charged.
    private var lastMessage: (bytes: Bytes, body: ChargeID)?
    private var lastID = ChargeID(number: 0)
    /// The ends of the charges' phases, and the replaceable charges, oldest first. Both can contain released charges.
    private var timers = Heap<Timer>()
    private var replaceable = Deque<ChargeID>()
    /// The charges for the memory that streams hold for their next messages.
    private var holds: [RequestToken: ChargeID] = [:]

    private var total = ResponseLedger()
    private var shares = ResponseShares()
    /// The expected memory of the reservations, and that of the recent charges, by the raw value of their `Pace`.
    private var readingByteCounts = Pace.allCases.map { _ in 0 }
    private var sendingByteCounts = Pace.allCases.map { _ in 0 }
    /// Number of views whose charges are no longer recent.
    private var oldViewCount = 0

    init(_ state: NodeState) {
        self.state = state
        settings = state.settings.responses
    }

    /// The memory of all reservations and charges in bytes.
    package var usedByteCount: Int { total.usedByteCount }

    /// Whether an unsent response keeps tables of the store, which are not charged.
    package var keepsTables: Bool { charges.values.contains { $0.view?.tableByteCount ?? 0 > 0 } }

    /// The memory in bytes that is unused or replaceable.
    private var freeByteCount: Int { settings.maxByteCount - total.protectedByteCount }

    /// Returns the memory in bytes that a further response to the client of a request may use.
    private func availableByteCount(for token: RequestToken) -> Int {
        freeByteCount - (shares.isEmpty ? 0 : shares.headroomByteCount(of: state.clientName(token)))
    }

    /// Returns the owner of new memory. The first sixteenth of the budget has none, because naming a client costs time.
    private func account(_ kind: Account.Kind, for token: RequestToken, byteCount: Int) -> Account? {
        guard total.protectedByteCount + byteCount > settings.maxByteCount / 16 else { return nil }
        return Account(client: state.clientName(token), kind: kind)
    }

    /// Returns the charge for a response in bytes. The gateway later reports the actual length of its JSON.
    private func memory(of size: Size, _ token: RequestToken) -> Int {
        guard token.isGateway else { return size.memoryByteCount }
        let json = size.byteCount * 4 / 3 + max(size.byteCount / 6, size.recordCount * Self.jsonRecordByteCount)
        return max(size.memoryByteCount, json)
    }

    /// Returns the greatest memory that a response needs at any time, in bytes.
    private func peakMemory(of size: Size, _ token: RequestToken) -> Int {
        token.isGateway ? max(size.memoryByteCount, size.byteCount * Self.gatewayFactor) : size.memoryByteCount
    }

    /// Returns whether a message with this length in bytes must be charged.
    package func isLarge(byteCount: Int, _ token: RequestToken) -> Bool {
        byteCount >= minLargeByteCount(on: token) && token.requester == .call
    }

    /// Returns the length in bytes from which on a message is charged.
    func minLargeByteCount(on token: RequestToken) -> Int {
        settings.minByteCount / (token.isGateway ? Self.gatewayFactor : 1)
    }

    // MARK: Long reads

    /// Returns whether a further long read may start.
    func hasRoom(_ pace: Pace) -> Bool {
        readingByteCounts[pace.rawValue] + sendingByteCounts[pace.rawValue] <= settings.pacedByteCount
    }

    /// Returns whether a response of this kind is being sent to a client that may still read it.
    func isSending(_ pace: Pace) -> Bool { sendingByteCounts[pace.rawValue] > 0 }

    /// Returns the minimum length in bytes of the records that a read which starts now may lend to its response.
    func lendingByteCount(for token: RequestToken) -> Int {
        // Clients that do not read could otherwise pin one state of the file after another, and make it grow.
        guard oldViewCount == 0, token.requester == .call, !token.isGateway else { return .max }
        return settings.lendingByteCount
    }

    /// Sets the memory of a response that is being read. The previous amount is freed, even if the new one is rejected.
    ///
    /// - Parameter growth: Maximum number of bytes that the next job adds.
    /// - Throws: `responseTooLarge` or `unreadResponses`.
    func reserve(_ size: Size, growth: Int = 0, for token: RequestToken, pace: Pace?) throws(EtcdError) {
        free(token)
        let byteCount = try admit(size, token, pace: pace)
        let reservation = Reservation(
            byteCount: byteCount, pace: pace, expectedByteCount: byteCount + growth,
            account: account(.responses, for: token, byteCount: byteCount))
        reservations[token] = reservation
        count(reservation, sign: 1)
    }

    /// Frees the reservation of a read, if it has one.
    func free(_ token: RequestToken) {
        if let reservation = reservations.removeValue(forKey: token) { count(reservation, sign: -1) }
    }

    /// Returns the memory of a response in bytes, after making room for it.
    private func admit(_ size: Size, _ token: RequestToken, pace: Pace?) throws(EtcdError) -> Int {
        let (byteCount, peak) = (memory(of: size, token), peakMemory(of: size, token))
        let isAmplified =
            pace == .transactions && peak > settings.amplifiedByteCount && size.byteCount > storedByteCount
        // The copies of the one response that the gateway converts may use as much memory again.
        let fits = byteCount <= settings.maxByteCount && peak <= 2 * settings.maxByteCount
        guard size.byteCount <= Self.maxMessageByteCount, fits, !isAmplified else {
            reached(.responseTooLarge)
            throw .responseTooLarge
        }
        let hasRoom = byteCount <= availableByteCount(for: token) && makeRoom(for: byteCount)
        guard hasRoom || Canary.responsesExceedBudget.isChosen else {
            reached(.responseRejected)
            throw .unreadResponses
        }
        return byteCount
    }

    /// An upper bound of all records in bytes. Only a transaction that reads them repeatedly has a longer response.
    private var storedByteCount: Int {
        state.store.sizeInUseByteCount + state.store.frozenByteCount + state.store.pendingByteCount
    }

    /// Returns the maximum number of bytes that the records in the response to a write may have now. They are read at
    /// once while its entry is applied.
    func maxRecordByteCount(for token: RequestToken) -> Int {
        maxRecordByteCount(for: token, available: availableByteCount(for: token))
    }

    /// Returns the error for a write whose records exceed `maxRecordByteCount`; nil if they fit.
    func rejection(ofRecords byteCount: Int, for token: RequestToken) -> EtcdError? {
        guard byteCount > maxRecordByteCount(for: token) else { return nil }
        let fitsAlone = byteCount <= maxRecordByteCount(for: token, available: settings.maxByteCount)
        return fitsAlone ? .unreadResponses : .responseTooLarge
    }

    private func maxRecordByteCount(for token: RequestToken, available: Int) -> Int {
        guard token.requester == .call else { return .max }
        // The buffer of the response is copied when it grows.
        let factor = token.isGateway ? Self.gatewayFactor : 2
        let amplified = settings.amplifiedByteCount / (token.isGateway ? Self.gatewayFactor : 1)
        let permitted = min(max(amplified, storedByteCount), Self.maxMessageByteCount)
        return max(min(available / factor, permitted), settings.minByteCount)
    }

    // MARK: Unary responses

    /// Sends a large response to a client's call, or an error if it does not fit.
    package func respond(_ token: RequestToken, _ response: EncodedResponse, isWrite: Bool = false) {
        respond(token, SplicedBytes(response.body), outline: response, view: nil, pace: nil, isWrite: isWrite)
    }

    /// Sends the response to a long read in place of its reservation.
    ///
    /// - Parameter view: The view of the read. The budget releases it, at once if the body has no lent records.
    func respond(
        _ token: RequestToken, _ body: SplicedBytes, outline: EncodedResponse, view: RecordReader?, pace: Pace?,
        recordCount: Int = 0, isWrite: Bool = false
    ) {
        var view = view
        defer { if let view { state.store.release(view) } }
        free(token)
        guard token.requester == .call else {
            return state.respond(token, .success(EncodedResponse(revision: outline.revision, body: body.joined())))
        }
        do throws(EtcdError) {
            // The tables contain the recent writes of all clients.
            if !Canary.lentViewsKeepTables.isChosen { view?.releaseTables() }
            let memory = body.memoryByteCount + (view?.keptByteCount ?? 0)
            let size = Size(byteCount: body.count, memoryByteCount: memory, recordCount: recordCount)
            let keepsView = body.lentByteCount > 0 && !Canary.lentViewsReleasedEarly.isChosen
            let id = charge(
                try admit(size, token, pace: pace), length: body.count, token, .responses, pace: pace,
                view: keepsView ? view.take() : nil)
            state.emit(.respondLarge(token, LargeResponse(charge: id, outline: outline, body: body)))
        } catch {
            state.reject(token, isWrite ? .responseOmitted : error)
        }
    }

    // MARK: Streams

    /// Returns whether a stream may build its next message.
    func admitsMessage(on stream: RequestToken) -> Bool {
        if usedByteCount < settings.maxByteCount / 3 || Canary.streamsExceedBudget.isChosen { return true }
        // The message only moves memory that is charged already.
        if holds[stream] != nil { return true }
        return usedByteCount < settings.maxByteCount
            && shares.admitsMessage(of: state.clientName(stream), freeByteCount: freeByteCount)
    }

    /// Lets a stream wait until `resumeStream` returns it.
    func suspend(_ stream: RequestToken) {
        reached(.responseStreamWaited)
        shares.addWaiting(stream, client: state.clientName(stream), connection: state.connectionName(stream))
    }

    /// Returns whether a stream may build its next message, and suspends it otherwise.
    package func admitMessage(on stream: RequestToken) -> Bool {
        let isAdmitted = admitsMessage(on: stream)
        if !isAdmitted { suspend(stream) }
        return isAdmitted
    }

    /// Makes room for the next message of a suspended stream, and returns the stream; nil if all must wait.
    package func resumeStream() -> RequestToken? {
        guard let stream = shares.resume(freeByteCount: freeByteCount) else { return nil }
        guard makeRoom(for: 1) else { unreachable("a stream continues only if memory is free") }
        return stream
    }

    /// Returns the maximum length in bytes of a stream's message, whose records are copied once more to build it.
    func maxMessageByteCount(on stream: RequestToken) -> Int {
        min(settings.maxByteCount / (stream.isGateway ? Self.gatewayFactor : 2), Self.maxMessageByteCount)
    }

    /// Charges a message of a stream that was admitted. Consecutive messages with the same storage are charged once.
    package func chargeMessage(_ bytes: Bytes, on stream: RequestToken) -> ChargeID {
        if stream.isGateway {
            // The gateway converts the message for each client, and then reports the length of the JSON.
            let eventCount = bytes.protobufFieldCount(number: WatchResponse.eventsField)
            // The rest of the message counts as one more event.
            let json = bytes.count * 4 / 3 + (eventCount + 1) * Self.jsonEventByteCount
            return charge(min(json, bytes.count * Self.gatewayFactor), length: bytes.count, stream, .streams)
        }
        let shared = lastMessage.flatMap { $0.bytes.sharesStorage(with: bytes) ? $0.body : nil }
        let id = charge(bytes.count, length: bytes.count, stream, .streams, sharing: shared)
        lastMessage = (bytes, shared ?? id)
        return id
    }

    /// Charges memory of a stream that was admitted or had a reservation.
    private func chargeMessage(byteCount: Int, on stream: RequestToken) -> ChargeID {
        let memory = memory(of: Size(byteCount: byteCount, memoryByteCount: byteCount), stream)
        return charge(memory, length: byteCount, stream, .streams)
    }

    /// Sets the memory in bytes that an admitted stream holds for its next messages. Each call gives the client more
    /// time to read them.
    package func hold(byteCount: Int, on stream: RequestToken) {
        if !holds.isEmpty, let id = holds.removeValue(forKey: stream) { release(id) }
        if isLarge(byteCount: byteCount, stream) { holds[stream] = chargeMessage(byteCount: byteCount, on: stream) }
    }

    /// Returns the memory in bytes that a stream has reserved or holds for its next messages.
    func heldByteCount(of stream: RequestToken) -> Int {
        (reservations[stream]?.byteCount ?? 0) + (holds[stream].flatMap { charges[$0]?.byteCount } ?? 0)
    }

    func cancel(_ token: RequestToken) {
        hold(byteCount: 0, on: token)
        shares.removeWaiting(token)
    }

    // MARK: Charges

    private func charge(
        _ byteCount: Int, length: Int, _ token: RequestToken, _ kind: Account.Kind, pace: Pace? = nil,
        view: RecordReader? = nil, sharing body: ChargeID? = nil
    ) -> ChargeID {
        lastID = ChargeID(number: lastID.number + 1)
        let charge = Charge(
            token: token, account: account(kind, for: token, byteCount: byteCount), body: body ?? lastID,
            byteCount: byteCount, pace: pace, view: view,
            transferNanoseconds: UInt64(length) * settings.nanosecondsPerByte)
        charges[lastID] = charge
        count(charge, sign: 1)
        timers.insert(Timer(time: state.now + settings.readNanoseconds, id: lastID))
        checkShare(of: lastID)
        return lastID
    }

    /// Determines whether a new or resized charge is excessive.
    private func checkShare(of id: ChargeID) {
        guard let charge = charges[id], let account = charge.account,
            shares.isExcessive(account.client, maxByteCount: settings.maxByteCount) != charge.isExcessive
        else { return }
        reached(.responseExceededShare)
        change(id) { $0.isExcessive.toggle() }
        if !charge.isReplaceable { replaceable.append(id) }
    }

    /// Handles the report of a transport about a charge.
    func handle(_ event: ResponseCharge.Event, _ id: ChargeID) {
        switch event {
        case .resized(let byteCount): resize(id, to: byteCount)
        case .released: release(id)
        }
    }

    private func resize(_ id: ChargeID, to byteCount: Int) {
        guard let charge = charges[id] else { unreachable("a charge is resized before it is released") }
        assertAlways(charge.body == id && lastMessage?.body != id, "a resized charge shares no body")
        guard charge.phase != .discarded else { return }
        let growth = byteCount - charge.byteCount
        guard growth <= 0 || makeRoom(for: growth) else { return discard(id) }
        // A charge can have replaced itself.
        guard charges[id]?.phase != .discarded else { return }
        change(id) { $0.byteCount = byteCount }
        checkShare(of: id)
    }

    /// Frees the memory and the view of a message.
    func release(_ id: ChargeID) {
        guard let charge = charges.removeValue(forKey: id) else { unreachable("a charge is released once") }
        count(charge, sign: -1)
        removeBodyIfUnused(of: charge)
        if let view = charge.view { state.store.release(view) }
        while let timer = timers.min, charges[timer.id] == nil { timers.removeMin() }
        if replaceable.count > 2 * charges.count { replaceable.removeAll { charges[$0]?.isReplaceable != true } }
        if charges.isEmpty, reservations.isEmpty {
            assertAlways(total.isEmpty && oldViewCount == 0, "an empty budget is unused")
        }
    }

    /// Replaces responses until a number of bytes fits. Returns false, and discards none, if too few are replaceable.
    private func makeRoom(for byteCount: Int) -> Bool {
        guard byteCount <= freeByteCount else { return false }
        while usedByteCount + byteCount > settings.maxByteCount {
            guard let id = replaceable.popFirst() else { unreachable("every replaceable charge is in the queue") }
            if charges[id]?.isReplaceable == true { discard(id) }
        }
        return true
    }

    private func discard(_ id: ChargeID) {
        guard let charge = charges[id], charge.phase != .discarded else { return }
        reached(.responseDiscarded)
        change(id) { $0.phase = .discarded }
        removeBodyIfUnused(of: charge)
        state.emit(.discardResponses(charge.token))
    }

    /// Whether the memory of a response is already free for others, although its transport has yet to discard it.
    package var isDiscarding: Bool {
        state.effects.contains { if case .discardResponses = $0 { true } else { false } }
    }

    private func removeBodyIfUnused(of charge: Charge) {
        if lastMessage?.body == charge.body, !total.contains(charge.body) { lastMessage = nil }
    }

    var nextDeadline: UInt64 { shares.canResume(freeByteCount: freeByteCount) ? 0 : timers.min?.time ?? .max }

    func tick() {
        while let timer = timers.min, timer.time <= state.now {
            timers.removeMin()
            guard let charge = charges[timer.id] else { continue }
            switch charge.phase {
            case .recent:
                change(timer.id) { $0.phase = .late }
                timers.insert(Timer(time: timer.time + charge.transferNanoseconds, id: timer.id))
            case .late where !Canary.unreadResponsesStay.isChosen:
                change(timer.id) { $0.phase = .overdue }
                if !charge.isExcessive { replaceable.append(timer.id) }
                if charge.view != nil {
                    timers.insert(Timer(time: timer.time + settings.loanNanoseconds, id: timer.id))
                }
            case .overdue:
                reached(.responseLoanExpired)
                discard(timer.id)
            case .late, .discarded: break
            }
        }
    }

    // MARK: Totals

    private func change(_ id: ChargeID, _ body: (inout Charge) -> Void) {
        guard var charge = charges[id] else { unreachable("only an existing charge changes") }
        count(charge, sign: -1)
        body(&charge)
        count(charge, sign: 1)
        charges[id] = charge
    }

    /// Adds a charge to the totals, or subtracts it.
    private func count(_ charge: Charge, sign: Int) {
        if charge.phase != .recent, charge.view != nil { oldViewCount += sign }
        if charge.phase == .discarded { return }
        total.count(charge.body, byteCount: charge.byteCount, isReplaceable: charge.isReplaceable, sign: sign)
        shares.update(charge.account) {
            $0.count(charge.body, byteCount: charge.byteCount, isReplaceable: charge.phase == .overdue, sign: sign)
        }
        if charge.phase == .recent, let pace = charge.pace {
            sendingByteCounts[pace.rawValue] += sign * charge.byteCount
        }
    }

    private func count(_ reservation: Reservation, sign: Int) {
        total.count(reservedByteCount: reservation.byteCount, sign: sign)
        shares.update(reservation.account) { $0.count(reservedByteCount: reservation.byteCount, sign: sign) }
        if let pace = reservation.pace { readingByteCounts[pace.rawValue] += sign * reservation.expectedByteCount }
    }
}

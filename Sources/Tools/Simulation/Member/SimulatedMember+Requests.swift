internal import Apply
internal import ClientAPI
internal import EtcdMessages
internal import HTTPMessages
internal import MVCC
internal import Node
internal import Primitives
internal import Raft
internal import Replica

/// The requests of clients, operators and other members.
extension SimulatedMember {
    // MARK: Clients

    /// Starts a client's call. The result is returned by `takeResults`, `takeSnapshots` or `read`.
    ///
    /// - Returns: Request ID of the log entry that the member proposed for the call; nil if it proposed none.
    @discardableResult
    func call(
        _ method: EtcdMethod, _ request: some EtcdMessage, _ number: CallNumber,
        as sender: CallSender = .administrator
    ) -> UInt64? {
        // A read index also takes a request ID, so a new ID alone shows no proposal.
        let (pendingCount, lastIndex) = (node.proposals.pendingCount, node.state.raft.log.lastIndex)
        transport.start(method, number, request.encoded(), as: sender)
        while deliverCalls() {}
        var requestID = node.proposals.pendingCount > pendingCount ? node.proposals.lastRequestID : nil
        // A read can complete the second check of an earlier transaction, whose proposal is not that of this call.
        if [.range, .txn].contains(method), hasTransaction(after: lastIndex, otherThan: request as? TxnRequest) {
            noteOwnProposals(after: lastIndex)
            requestID = nil
        }
        takeEffects()
        return requestID
    }

    private func hasTransaction(after index: LogIndex, otherThan own: TxnRequest?) -> Bool {
        let log = node.state.raft.log
        guard node.state.raft.role == .leader, index >= log.compactedIndex, index < log.lastIndex else { return false }
        return log.entries(after: index, through: log.lastIndex).contains { entry in
            if case .txn(let txn) = (try? InternalRaftRequest(decoding: entry.data ?? []))?.operation {
                txn != own
            } else {
                false
            }
        }
    }

    /// Opens a stream without sending a message.
    func openStream(_ method: EtcdMethod, _ number: CallNumber) {
        transport.start(method, number)
        takeEffects()
    }

    /// Sends a message on a stream.
    func send(_ message: some EtcdMessage, on number: CallNumber) {
        transport.send(message.encoded(), on: number)
        takeEffects()
    }

    /// Reads the next message of a stream; nil if there is none yet.
    func read(_ number: CallNumber) -> (message: EncodedResponse, isLast: Bool)? {
        guard let message = transport.read(number) else { return nil }
        takeEffects()
        return message
    }

    /// Checks the large messages and the events that the clients have not read.
    func checkUnreadMessages() throws(SimulationFailure) {
        try transport.unread.check(maxByteCount: settings.responses.maxByteCount)
        try checkRangeStreams()
        if node.responses.keepsTables { throw SimulationFailure("an unread response keeps tables outside the budget") }
        guard node.watches.isWithinLimits else { throw SimulationFailure("events from history exceed their limit") }
    }

    /// Checks that each range stream has at most one chunk outside the budget, and that this chunk is short.
    func checkRangeStreams() throws(SimulationFailure) {
        // Front ends have their own IDs for calls.
        guard frontEnds == nil else { return }
        for (call, unreadByteCount) in transport.rangeStreams {
            let token = RequestToken(call)
            let byteCount = node.rangeStreams.unchargedByteCount(of: token)
            let hasShortChunk = unreadByteCount.map { !node.responses.isLarge(byteCount: $0, token) } ?? false
            if hasShortChunk ? byteCount > 0 : node.responses.isLarge(byteCount: byteCount, token) {
                throw SimulationFailure("the next chunk of a range stream has \(byteCount) bytes outside the budget")
            }
        }
    }

    /// Lets the clients read all large messages. Returns false if there were none.
    @discardableResult
    func finishReading() -> Bool {
        guard isRunnable(.clients) else { return false }
        run(.clients)
        return true
    }

    /// Lets a client read the newest large message.
    func finishReadingLastMessage() {
        let last = transport.unread.lastCall
        transport.unread.read { $0 == last }
        takeEffects()
    }

    /// Checks that the requests of a run, which have all ended, have released their shares of the limits.
    func checkLimitsAreUnused() throws(SimulationFailure) {
        while finishReading() {}
        let used = (
            running: admission.runningCost, waiting: admission.waitingCount, unread: node.responses.usedByteCount
        )
        if used != (0, 0, 0) { throw SimulationFailure("\(node.memberID) is idle, but its limits count \(used)") }
    }

    /// Returns the current record of a key, without a call; nil if it does not exist.
    func record(of key: Bytes) -> KeyValue? {
        var request = RangeRequest()
        request.key = key
        guard var cursor = try? node.mvcc.openRange(request), (try? node.mvcc.step(&cursor, budget: .unbounded)) == true
        else { return nil }
        return (try? RangeResponse(decoding: cursor.response.body))?.kvs.first
    }

    /// Cancels a call. A proposed change may still be applied.
    func cancel(_ number: CallNumber) {
        transport.cancel(number)
        takeEffects()
    }

    /// Returns the results of calls since the last call of this function, in order.
    func takeResults() throws(SimulationFailure) -> [SimulatedTransport.Result] { try transport.takeResults() }

    /// Returns the snapshots that clients began to receive since the last call.
    func takeStartedSnapshots() -> [CallNumber] { transport.takeStartedSnapshots() }

    /// Returns the snapshots that clients received completely since the last call.
    func takeSnapshots() -> [(number: CallNumber, bytes: Bytes)] { transport.takeSnapshots() }

    /// Returns the streams with a message that arrived since the last call.
    func takeReadyStreams() -> [CallNumber] { transport.takeReadyStreams() }

    /// Starts a request for the member's health, as a monitoring system does. `takeHealthResponses` returns the
    /// response.
    func requestHealth(_ number: CallNumber) {
        let responses = healthResponses
        let request = HTTPRequest(method: "GET", path: "/health")
        handle(.monitoring(HTTPCall(request) { responses.add(number.rawValue, $0()) }))
    }

    /// Returns whether the member responds to a liveness probe at once, as it must in any state of its cluster.
    func respondsToLivenessProbe() -> Bool {
        guard servesProbes else { return false }
        let responses = HTTPResponses()
        handle(.monitoring(HTTPCall(HTTPRequest(method: "GET", path: "/livez")) { responses.add(0, $0()) }))
        return responses.take(0)?.status == 200
    }

    /// Returns the responses to health requests since the last call.
    func takeHealthResponses() -> [(number: UInt64, response: HTTPResponse)] { healthResponses.takeAll() }

    // MARK: Peer requests

    /// Handles a request of another member, as the peer port does. `takePeerResponses` returns the response.
    func receive(_ request: HTTPRequest, _ number: UInt64) {
        let cluster = node.applier.cluster
        let directory = PeerDirectory(
            members: Set(cluster.members.map(\.id)).subtracting([node.memberID]), removed: Set(cluster.removedMembers))
        switch PeerRouter.route(request, node.peerIdentity, directory).action {
        case .respond(let response): peerResponses.add(number, response)
        case .callCore:
            let responses = peerResponses
            handle(.peer(.call(HTTPCall(request) { responses.add(number, $0()) })))
        case .receiveMessage, .receiveSnapshot, .sendStream, .reportTime:
            unreachable("Raft's messages do not use HTTP requests here")
        }
    }

    /// Returns the responses to other members since the last call.
    func takePeerResponses() -> [(number: UInt64, response: HTTPResponse)] { peerResponses.takeAll() }
}

package import EtcdMessages
package import Primitives

/// A response that does not match any order of the operations.
package struct HistoryViolation: Error, Equatable, Sendable {
    package var text: String

    init(_ mismatch: Mismatch) {
        text = mismatch.text
    }
}

/// Checks the same property as `LinearizabilityChecker`, but response by response and in linear time. This requires the
/// request that created each revision, which a simulation knows from the log.
///
/// No search is necessary. For each response, the checker verifies that it is what the request returns at the revision
/// in its header, and that no client had received a higher revision before the call. It also verifies that
/// each revision was created by a request that was called before and that created no other revision. Only the changes
/// of keys are kept afterwards.
package struct IncrementalChecker {
    private struct Call {
        var client: Int
        var time: UInt64
        /// Sequence number among all reported events.
        var order: UInt64
        /// The highest revision that any client had received at the time of the call.
        var floor: Int64
        var request: HistoryOperation.Request

        var isSerializable: Bool {
            HistoryOperation(client: client, call: time, request, .unknown).isSerializable
        }
    }

    private var timeline = HistoryTimeline(startRevision: 1)
    /// Pending requests, by number.
    private var calls: [UInt64: Call] = [:]
    private var creators: [UInt64: [PossibleCreators]] = [:]
    /// The highest revision that any client has received.
    private var floor: Int64 = 1
    private var order: UInt64 = 0

    package init() {}

    // MARK: Events

    /// Records the request of a client.
    ///
    /// - Parameters:
    ///   - number: Identifies the request in later calls.
    ///   - time: Time of the call, only for messages.
    package mutating func recordCall(_ request: HistoryOperation.Request, number: UInt64, client: Int, at time: UInt64)
    {
        order += 1
        calls[number] = Call(client: client, time: time, order: order, floor: floor, request: request)
        if request.mayChangeKeys { addPossibleCreator(request) }
    }

    /// Records a change that may occur once at any later time without a client request, such as the expiry of a lease.
    package mutating func recordPossibleChange(_ request: HistoryOperation.Request) {
        order += 1
        addPossibleCreator(request)
    }

    private mutating func addPossibleCreator(_ request: HistoryOperation.Request) {
        let order = order
        withCreators(of: request) { $0.addCall(at: order) }
    }

    /// Records the next revision.
    ///
    /// - Parameter changes: The new record of each changed key; nil for a deletion.
    package mutating func recordRevision(
        createdBy request: HistoryOperation.Request, _ changes: [(key: Bytes, record: KeyValue?)]
    ) throws(HistoryViolation) {
        order += 1
        timeline.append(changes)
        try convertingErrors { (checker: inout IncrementalChecker) throws(Mismatch) in
            let (revision, order) = (checker.timeline.revision, checker.order)
            try checker.withCreators(of: request) { (creators: inout PossibleCreators) throws(Mismatch) in
                try creators.addRevision(revision, at: order)
            }
        }
    }

    /// Checks a response.
    package mutating func check(
        _ response: HistoryOperation.Response, to number: UInt64, at time: UInt64
    ) throws(HistoryViolation) {
        guard let call = calls.removeValue(forKey: number) else { unreachable("a response without a request") }
        let revision = response.header?.revision ?? 0
        do throws(Mismatch) {
            try check(call, response, revision)
        } catch {
            let operation = HistoryOperation(
                client: call.client, call: call.time, call.request, .completed(response, at: time))
            throw HistoryViolation(Mismatch("\(operation.text): \(error.text)"))
        }
        floor = max(floor, revision)
    }

    /// Records that a request was not executed and will not be.
    package mutating func recordFailure(of number: UInt64) throws(HistoryViolation) {
        guard let call = calls.removeValue(forKey: number), call.request.mayChangeKeys else { return }
        try convertingErrors { (checker: inout IncrementalChecker) throws(Mismatch) in try checker.createdNone(call) }
    }

    /// Records that a client stopped waiting. Its request may still be executed at any time.
    package mutating func recordUnknownOutcome(of number: UInt64) {
        calls[number] = nil
    }

    // MARK: Checks

    private mutating func check(
        _ call: Call, _ response: HistoryOperation.Response, _ revision: Int64
    ) throws(Mismatch) {
        guard revision >= 1, revision <= timeline.revision else {
            throw Mismatch("no known write created revision \(revision)")
        }
        guard revision >= call.floor || call.isSerializable else {
            throw Mismatch("stale: a client had received revision \(call.floor) before the call")
        }
        if try isCreator(call, response, of: revision) {
            try checkCreator(call, response, revision)
        } else {
            if call.request.mayChangeKeys { try createdNone(call) }
            timeline.seek(to: revision)
            guard try timeline.dryRun(call.request, expecting: response).isEmpty else {
                throw Mismatch("the response reports no change, but the request changes keys at this revision")
            }
        }
        try checkPastRanges(call.request, response)
    }

    /// Returns whether the request created the revision in its response.
    private mutating func isCreator(
        _ call: Call, _ response: HistoryOperation.Response, of revision: Int64
    ) throws(Mismatch) -> Bool {
        if response.changesKeys == false { return false }
        var claims = false
        try withCreators(of: call.request) { (creators: inout PossibleCreators) throws(Mismatch) in
            claims = try creators.claim(revision, calledAt: call.order)
        }
        guard claims || response.changesKeys == nil else {
            throw Mismatch("another request created this revision")
        }
        return claims
    }

    private mutating func checkCreator(
        _ call: Call, _ response: HistoryOperation.Response, _ revision: Int64
    ) throws(Mismatch) {
        guard revision > call.floor else {
            throw Mismatch("it created a revision that a client had received before the call")
        }
        timeline.seek(to: revision - 1)
        let changes = try timeline.dryRun(call.request, expecting: response)
        let expected = timeline.changes(at: revision)
        for change in changes where !expected.contains(where: { $0.key == change.key }) {
            throw Mismatch("it changes \(change.key.text), which did not change at this revision")
        }
        for change in expected {
            guard let last = changes.last(where: { $0.key == change.key }), last.after == change.after else {
                throw Mismatch("it changes \(change.key.text) differently than this revision")
            }
        }
    }

    /// Checks ranges that specify a revision.
    private mutating func checkPastRanges(
        _ request: HistoryOperation.Request, _ response: HistoryOperation.Response
    ) throws(Mismatch) {
        switch (request, response) {
        case (.range(let request), .range(let response)): try checkPastRanges(request, response)
        case (.txn(let request), .txn(let response)): try checkPastRanges(request, response)
        default: break
        }
    }

    private mutating func checkPastRanges(_ request: TxnRequest, _ response: TxnResponse) throws(Mismatch) {
        let operations = response.succeeded ? request.success : request.failure
        for (operation, result) in zip(operations, response.responses) {
            switch (operation.request, result.response) {
            case (.range(let request), .range(let response)): try checkPastRanges(request, response)
            case (.txn(let request), .txn(let response)): try checkPastRanges(request, response)
            default: break
            }
        }
    }

    private mutating func checkPastRanges(_ request: RangeRequest, _ response: RangeResponse) throws(Mismatch) {
        guard request.revision > 0 else { return }
        guard request.revision <= timeline.revision else {
            throw Mismatch("no known write created revision \(request.revision)")
        }
        timeline.seek(to: request.revision)
        do throws(Mismatch) {
            try timeline.state.check(request, response)
        } catch {
            throw Mismatch("at revision \(request.revision): \(error.text)")
        }
    }

    // MARK: Requests that create revisions

    private mutating func createdNone(_ call: Call) throws(Mismatch) {
        try withCreators(of: call.request) { (creators: inout PossibleCreators) throws(Mismatch) in
            try creators.createdNone(calledAt: call.order)
        }
    }

    private mutating func withCreators<Failure: Error>(
        of request: HistoryOperation.Request, _ body: (inout PossibleCreators) throws(Failure) -> Void
    ) throws(Failure) {
        let hash = request.groupHash
        var group = creators.removeValue(forKey: hash) ?? []
        let position = group.firstIndex { $0.request == request } ?? group.count
        if position == group.count { group.append(PossibleCreators(request)) }
        defer { if !group.isEmpty { creators[hash] = group } }
        try body(&group[position])
        if group[position].isEmpty { group.remove(at: position) }
    }

    private mutating func convertingErrors(
        _ body: (inout IncrementalChecker) throws(Mismatch) -> Void
    ) throws(HistoryViolation) {
        do throws(Mismatch) {
            try body(&self)
        } catch {
            throw HistoryViolation(error)
        }
    }
}

extension HistoryOperation.Request {
    fileprivate var mayChangeKeys: Bool {
        switch self {
        case .put, .deleteRange, .txn, .leaseRevoke: true
        case .range, .compact: false
        }
    }
}

import Environment
import EtcdMessages
import Primitives
import Simulation
import Testing

/// Compares `IncrementalChecker`, which knows the request that created each revision, with the checker that must search
/// for it.
@Suite struct IncrementalCheckerTests {
    private struct Event {
        enum Kind {
            case call(Int), revision(Int), outcome(Int)
        }

        var time: UInt64
        /// Order of events with the same time: calls come first, because a response at the time of a call does not
        /// precede it.
        var rank: Int
        var kind: Kind
    }

    /// Returns the first invalid response, or nil if there is none.
    private func firstViolation(_ history: History, _ revisions: [RandomHistory.CreatedRevision]) -> HistoryViolation? {
        var events: [Event] = []
        for (index, operation) in history.operations.enumerated() {
            events.append(Event(time: operation.call, rank: 0, kind: .call(index)))
            // The other outcomes are only known at the end.
            events.append(Event(time: operation.returnTime ?? .max, rank: 2, kind: .outcome(index)))
        }
        for (index, created) in revisions.enumerated() {
            events.append(Event(time: created.time, rank: 1, kind: .revision(index)))
        }
        events.sort { ($0.time, $0.rank) < ($1.time, $1.rank) }
        var checker = IncrementalChecker()
        do throws(HistoryViolation) {
            for event in events { try report(event.kind, to: &checker, history, revisions) }
        } catch {
            return error
        }
        return nil
    }

    private func report(
        _ event: Event.Kind, to checker: inout IncrementalChecker, _ history: History,
        _ revisions: [RandomHistory.CreatedRevision]
    ) throws(HistoryViolation) {
        switch event {
        case .call(let index):
            let operation = history.operations[index]
            checker.recordCall(
                operation.request, number: UInt64(index), client: operation.client, at: operation.call)
        case .revision(let index):
            try checker.recordRevision(createdBy: revisions[index].request, revisions[index].changes)
        case .outcome(let index):
            switch history.operations[index].outcome {
            case .completed(let response, let time): try checker.check(response, to: UInt64(index), at: time)
            case .failed: try checker.recordFailure(of: UInt64(index))
            case .unknown: checker.recordUnknownOutcome(of: UInt64(index))
            }
        }
    }

    /// Returns the result of `LinearizabilityChecker`, which receives all changes from a watch.
    private func isLinearizable(_ history: History, _ revisions: [RandomHistory.CreatedRevision]) -> Bool {
        var request = WatchCreateRequest()
        (request.key, request.rangeEnd) = ([0], [0])
        var watch = RecordedWatch(number: 0, request: request)
        for (index, created) in revisions.enumerated() {
            var response = WatchResponse()
            response.events = created.changes.map { key, record in
                var event = deletion(of: key, at: Int64(index) + 2)
                if let record { (event.type, event.kv) = (.put, record) }
                return event
            }
            watch.responses.append(RecordedWatch.Response(response))
        }
        var history = history
        history.watches = [watch]
        if case .linearizable = LinearizabilityChecker().check(history) { return true }
        return false
    }

    /// Returns the watch event for a deletion.
    private func deletion(of key: Bytes, at revision: Int64) -> EtcdMessages.Event {
        var record = KeyValue()
        record.key = key
        record.modRevision = revision
        var event = EtcdMessages.Event()
        event.type = .delete
        event.kv = record
        return event
    }

    @Test func historiesOfAStoreAreValid() {
        var entropy = SeededEntropy(seed: 11)
        for _ in 0..<300 {
            let (history, revisions) = RandomHistory(operationCount: 60, keyCount: 3, valueCount: 4).makeWithCreators(
                &entropy)
            let violation = firstViolation(history, revisions)
            #expect(violation == nil, "\(String(describing: violation))")
        }
    }

    /// Valid histories and histories with an error. `IncrementalChecker` must find every error that the checker finds.
    /// It finds more, because it knows when each revision was created and which revisions clients had received before.
    @Test func errorsFoundByTheSearchAreDetected() {
        var entropy = SeededEntropy(seed: 12)
        var counts = [true: 0, false: 0]
        for _ in 0..<3000 {
            let random = RandomHistory(operationCount: 8, unknownPercent: 50, valueCount: 3)
            let (valid, revisions) = random.makeWithCreators(&entropy)
            var history = valid
            if entropy.next() % 4 > 0 { history.corrupt(&entropy) }
            let isValid = isLinearizable(history, revisions)
            counts[isValid, default: 0] += 1
            let violation = firstViolation(history, revisions)
            if !isValid {
                #expect(violation != nil, "\(history)")
            } else if history == valid {
                #expect(violation == nil, "\(String(describing: violation)): \(history)")
            }
        }
        #expect(counts[true, default: 0] > 500 && counts[false, default: 0] > 500, "\(counts)")
    }
}

internal import EtcdMessages
internal import Primitives

/// Checks a recorded history of real processes or of a simulated cluster: its operations and its watches.
package enum HistoryChecker {
    /// The result of a check.
    package enum Verdict: Equatable, Sendable {
        /// No violation was found. The text summarizes what was checked.
        case sound(String)
        /// A guarantee was violated. The text describes the violation.
        case broken(String)
        case undecided(String)
    }

    package static func check(_ history: History) -> Verdict {
        switch LinearizabilityChecker().check(history) {
        case .violated(let text): return .broken("not linearizable: \(text)")
        case .undecided(let text): return .undecided(text)
        case .linearizable(let found):
            do throws(SimulationFailure) {
                let eventCount = try checkWatches(history, found)
                return .sound(
                    "\(history.operations.count) operations are linearizable, \(found.executedUnknown.count) of "
                        + "\(history.operations.count { $0.outcome == .unknown }) of unknown outcome done, through "
                        + "revision \(found.revision); \(eventCount) events of \(history.watches.count) watches are right"
                )
            } catch {
                return .broken(error.text)
            }
        }
    }

    /// - Returns: The number of events.
    private static func checkWatches(_ history: History, _ found: Linearization) throws(SimulationFailure) -> Int {
        var keys = KeyHistory(revision: history.startRevision, records: history.startRecords)
        var rest = found.changes[...]
        while keys.revision < found.revision {
            let revision = keys.revision + 1
            let changes = rest.prefix { $0.revision == revision }
            rest = rest.dropFirst(changes.count)
            keys.append(revision: revision, changes.map { ($0.key, $0.record) })
        }
        keys.compactedRevision = history.operations.map(\.compactedRevision).max() ?? -1
        var eventCount = 0
        for watch in history.watches {
            do throws(SimulationFailure) {
                eventCount += try check(watch, keys)
            } catch {
                throw SimulationFailure("watch \(watch.number): \(error.text)")
            }
        }
        return eventCount
    }

    private static func check(_ watch: RecordedWatch, _ keys: KeyHistory) throws(SimulationFailure) -> Int {
        var checker = WatchChecker(watch.request)
        for received in watch.responses {
            try checker.take(received.response, revision: received.response.header?.revision ?? 0, history: keys)
        }
        if let complete = watch.completeRevision, complete >= watch.request.startRevision, checker.isOpen {
            // The client has received all events up to this revision, which is also what a progress notification
            // states.
            try checker.take(WatchResponse(), revision: complete, history: keys)
        }
        return checker.eventCount
    }
}

extension HistoryOperation {
    /// The revision up to which the operation may have compacted; -1 if it is no compaction.
    fileprivate var compactedRevision: Int64 {
        if case .compact(let request) = request, outcome != .failed { request.revision } else { -1 }
    }
}

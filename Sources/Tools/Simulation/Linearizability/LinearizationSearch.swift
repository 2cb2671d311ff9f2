internal import EtcdMessages
internal import Primitives

/// The search of `LinearizabilityChecker`: a depth-first search over revisions, which tries the possible writes of each
/// revision one after another.
struct LinearizationSearch {
    /// A revision that was reached, and the attempts to continue from it.
    private struct Frame {
        var revision: Int64
        var journalCount: Int
        var key: StateKey
        /// Possible writes of the next revision.
        var writers: [Writer]
        var nextWriter = 0
        /// The candidate that is currently tried.
        var used: Int?
    }

    private enum Writer {
        case acknowledged(Int)
        /// An index in `index.candidates`.
        case candidate(Int)
    }

    /// All properties that determine whether the search can continue from a state.
    private struct StateKey: Hashable {
        var revision: Int64
        var content: UInt64
        var used: UInt64
    }

    private let history: History
    private let index: HistoryIndex
    private let bounds: LinearizabilityChecker
    private var state: HistoryState
    private var isUsed: [Bool]
    /// Hash of the candidates in use, independent of their order.
    private var usedHash: UInt64 = 0
    private var frames: [Frame] = []
    private var deadEnds: Set<StateKey> = []
    private var stepCount = 0
    /// The highest revision that was reached, and the reason why the search could not continue there.
    private var farthest: (revision: Int64, text: String)

    init(_ history: History, _ index: HistoryIndex, _ bounds: LinearizabilityChecker) {
        self.history = history
        self.index = index
        self.bounds = bounds
        state = HistoryState(revision: history.startRevision, records: history.startRecords)
        isUsed = Array(repeating: false, count: index.candidates.count)
        farthest = (history.startRevision - 1, "")
    }

    mutating func run() -> LinearizabilityResult {
        var isForward = checkObservations(createdBy: nil)
        while true {
            if isForward {
                if state.revision == index.lastRevision { return .linearizable(linearization) }
                let key = StateKey(revision: state.revision, content: state.contentHash, used: usedHash)
                isForward = false
                if deadEnds.contains(key) { continue }
                frames.append(
                    Frame(
                        revision: state.revision, journalCount: state.journal.count, key: key,
                        writers: writers(of: state.revision + 1)))
            } else {
                guard var frame = frames.popLast() else { return .violated(farthest.text) }
                leave(&frame)
                if advance(&frame) {
                    frames.append(frame)
                    isForward = true
                } else {
                    deadEnds.insert(frame.key)
                }
                guard stepCount <= bounds.maxStepCount, deadEnds.count <= bounds.maxRememberedCount else {
                    return .undecided(
                        "limit reached after \(stepCount) steps and \(deadEnds.count) dead ends; the search reached "
                            + "revision \(farthest.revision) of \(index.lastRevision): \(farthest.text)")
                }
            }
        }
    }

    private var linearization: Linearization {
        Linearization(
            revision: state.revision,
            changes: state.journal.map { Linearization.Change(revision: $0.revision, key: $0.key, record: $0.after) },
            executedUnknown: frames.compactMap { $0.used.map { index.candidates[$0].operation } }, stepCount: stepCount)
    }

    // MARK: Steps

    /// Returns the possible writes of a revision. This is the acknowledged write, if there is one. Otherwise it is each
    /// unused write with an unknown outcome that was called early enough. The latest ones are tried first, because most
    /// writes are executed soon or never. Only one of several equal requests is tried.
    private func writers(of revision: Int64) -> [Writer] {
        if let writer = index.writers[revision] { return [.acknowledged(writer)] }
        var writers: [Writer] = []
        var classes: Set<Int> = []
        for (number, candidate) in index.candidates.enumerated() {
            guard candidate.leastRevision <= revision else { break }
            guard !isUsed[number], candidate.onlyRevision ?? revision == revision else { continue }
            guard candidate.onlyRevision != nil || classes.insert(candidate.requestClass).inserted else { continue }
            writers.append(.candidate(number))
        }
        return writers.reversed()
    }

    /// Advances to the next revision with the next possible write. Returns false if there is none left.
    private mutating func advance(_ frame: inout Frame) -> Bool {
        let (next, overflows) = frame.revision.addingReportingOverflow(1)
        guard !overflows else {
            note("the highest possible revision is reached")
            return false
        }
        if frame.writers.isEmpty { note("no recorded write created revision \(next)") }
        while frame.nextWriter < frame.writers.count, stepCount <= bounds.maxStepCount {
            let writer = frame.writers[frame.nextWriter]
            frame.nextWriter += 1
            stepCount += 1
            if case .candidate(let number) = writer { use(number, &frame) }
            if write(writer, from: frame.journalCount), checkObservations(createdBy: frame.used) { return true }
            leave(&frame)
        }
        return false
    }

    /// Returns to the state at the start of a frame.
    private mutating func leave(_ frame: inout Frame) {
        state.rollBack(to: frame.journalCount, revision: frame.revision)
        guard let number = frame.used else { return }
        frame.used = nil
        isUsed[number] = false
        usedHash &-= index.candidates[number].classHash
    }

    private mutating func use(_ number: Int, _ frame: inout Frame) {
        frame.used = number
        isUsed[number] = true
        usedHash &+= index.candidates[number].classHash
    }

    /// Applies a write and compares its changes with the records that clients received. Returns false if they differ.
    private mutating func write(_ writer: Writer, from journalCount: Int) -> Bool {
        let operation: HistoryOperation
        let response: HistoryOperation.Response?
        switch writer {
        case .acknowledged(let number):
            operation = history.operations[number]
            response = operation.response
        case .candidate(let number):
            operation = history.operations[index.candidates[number].operation]
            response = operation.response
        }
        do throws(Mismatch) {
            guard try state.apply(operation.request, expecting: response) else {
                note("\(operation.text) changes no key at revision \(state.revision)")
                return false
            }
            try checkReported(from: journalCount)
            return true
        } catch {
            note("\(operation.text): \(error.text)")
            return false
        }
    }

    private func checkReported(from journalCount: Int) throws(Mismatch) {
        guard let reported = index.reported[state.revision] else { return }
        let changes = state.journal[journalCount...]
        for key in reported.keys.sorted(by: { $0.precedes($1) }) {
            guard let received = reported[key] else { continue }
            let isExplained = changes.contains { change in
                guard change.key == key else { return false }
                guard let after = change.after, let record = received.record else {
                    return change.after == nil && received.record == nil
                }
                return received.isComplete ? after == record : after.isLike(record)
            }
            guard isExplained else {
                let content =
                    received.record.map { "with value \($0.value.text.prefix(40)), version \($0.version)" } ?? "deleted"
                throw Mismatch("at revision \(state.revision) \(received.source) received \(key.text) \(content)")
            }
        }
    }

    /// Returns whether all responses that depend on the current state match it.
    ///
    /// - Parameter candidate: The candidate that created this revision; nil if it was not created by one.
    private mutating func checkObservations(createdBy candidate: Int?) -> Bool {
        let creator = candidate.map { index.candidates[$0].operation }
        for observation in index.observations[state.revision] ?? [] {
            do throws(Mismatch) {
                switch observation {
                case .operation(let number): if number != creator { try check(number) }
                case .pastRange(let request, let response, let number):
                    do throws(Mismatch) {
                        try state.check(request, response)
                    } catch {
                        throw Mismatch(
                            "\(history.operations[number].text), at revision \(state.revision): \(error.text)")
                    }
                }
            } catch {
                note(error.text)
                return false
            }
        }
        return true
    }

    /// Checks an operation whose response has the current revision and reports no change.
    private mutating func check(_ number: Int) throws(Mismatch) {
        let operation = history.operations[number]
        let (count, revision) = (state.journal.count, state.revision)
        defer { state.rollBack(to: count, revision: revision) }
        do throws(Mismatch) {
            if try state.apply(operation.request, expecting: operation.response) {
                throw Mismatch("the response reports no change, but the request changes keys at this revision")
            }
        } catch {
            throw Mismatch("\(operation.text): \(error.text)")
        }
    }

    private mutating func note(_ text: String) {
        if state.revision > farthest.revision { farthest = (state.revision, text) }
    }
}

extension KeyValue {
    /// Returns whether the records are equal, except for the fields that a keys-only range omits.
    fileprivate func isLike(_ other: KeyValue) -> Bool {
        key == other.key && modRevision == other.modRevision && createRevision == other.createRevision
            && version == other.version
    }
}

internal import EtcdMessages
internal import Primitives

/// A history by revision: the write that created each revision, all observations of it, and the possible writes if none
/// is known.
struct HistoryIndex {
    /// A response that depends on the state at one revision.
    enum Observation {
        /// An operation that changed nothing.
        case operation(Int)
        /// A range that specifies the revision, standalone or in a transaction.
        case pastRange(RangeRequest, RangeResponse, operation: Int)
    }

    /// A write that may have created a revision.
    struct Candidate {
        var operation: Int
        /// The lowest revision that it can have created: one above the highest that any client had seen before the
        /// call.
        var leastRevision: Int64
        /// The only revision that it can have created; nil if there are several.
        var onlyRevision: Int64?
        /// Number of its class. Equal requests belong to the same class.
        var requestClass: Int
        /// Hash of the class. The hashes of several candidates are added.
        var classHash: UInt64
    }

    /// The record of a key at the revision that last changed it, as contained in a response.
    struct ReportedRecord {
        /// The record; nil for a deletion.
        var record: KeyValue?
        /// False if the value, and possibly the lease, was omitted.
        var isComplete: Bool
        /// The operation or watch that received it, for messages.
        var source: String
    }

    private(set) var writers: [Int64: Int] = [:]
    private(set) var observations: [Int64: [Observation]] = [:]
    /// Possible writes, ordered by the lowest revision that they can have created.
    private(set) var candidates: [Candidate] = []
    /// Records contained in responses, by revision and key.
    private(set) var reported: [Int64: [Bytes: ReportedRecord]] = [:]
    /// The highest revision that a client saw.
    private(set) var lastRevision: Int64

    private let history: History
    private let floors: RevisionFloors
    private var classes: [Bytes: Int] = [:]

    /// Creates the index.
    ///
    /// - Throws: If the revisions contradict the times of the operations, or two operations created the same revision.
    init(_ history: History) throws(Mismatch) {
        self.history = history
        lastRevision = history.startRevision
        floors = RevisionFloors(history)
        for (number, operation) in history.operations.enumerated() {
            switch operation.outcome {
            case .completed(let response, _): try add(operation, number, response)
            case .unknown:
                let least = floors.floor(before: operation.call).revision.addingReportingOverflow(1)
                guard !least.overflow else { continue }
                addCandidate(number, leastRevision: least.partialValue)
            case .failed: break
            }
        }
        for watch in history.watches { add(watch) }
        candidates.sort { ($0.leastRevision, $0.operation) < ($1.leastRevision, $1.operation) }
    }

    // MARK: Operations

    private mutating func add(
        _ operation: HistoryOperation, _ number: Int, _ response: HistoryOperation.Response
    ) throws(Mismatch) {
        let revision = response.header?.revision ?? 0
        guard revision >= history.startRevision else {
            if operation.isSerializable { return }
            throw Mismatch(
                "\(operation.text) has a revision before \(history.startRevision), the start of the history")
        }
        lastRevision = max(lastRevision, revision)
        let floor = floors.floor(before: operation.call)
        if !operation.isSerializable, revision < floor.revision {
            throw Mismatch(
                "stale: \(operation.text) was called after \(floor.source) had received revision \(floor.revision)")
        }
        switch response.changesKeys {
        case true:
            guard revision > floor.revision else {
                throw Mismatch(
                    "\(operation.text) created a revision that \(floor.source) had received before the call")
            }
            if let other = writers.updateValue(number, forKey: revision) {
                throw Mismatch("\(history.operations[other].text) and \(operation.text) created the same revision")
            }
        case false: observations[revision, default: []].append(.operation(number))
        case nil:
            observations[revision, default: []].append(.operation(number))
            if revision > floor.revision {
                addCandidate(number, leastRevision: revision, onlyRevision: revision)
            }
        }
        addReports(operation.request, response, number)
    }

    private mutating func addCandidate(_ number: Int, leastRevision: Int64, onlyRevision: Int64? = nil) {
        let (name, message) = history.operations[number].request.encoded
        let request = Bytes(text: name) + message
        let requestClass = classes[request] ?? classes.count
        classes[request] = requestClass
        var hash = SearchHash()
        hash.mix(request)
        candidates.append(
            Candidate(
                operation: number, leastRevision: leastRevision, onlyRevision: onlyRevision,
                requestClass: requestClass, classHash: hash.value))
    }

    /// Adds the records and past states in a response, which concern revisions other than its own.
    private mutating func addReports(
        _ request: HistoryOperation.Request, _ response: HistoryOperation.Response, _ number: Int
    ) {
        switch (request, response) {
        case (.put, .put(let response)): addReport(response.prevKv, number)
        case (.deleteRange, .deleteRange(let response)):
            for record in response.prevKvs { addReport(record, number) }
        case (.range(let request), .range(let response)): addReports(request, response, number)
        case (.txn(let request), .txn(let response)): addReports(request, response, number)
        default: break
        }
    }

    private mutating func addReports(_ request: RangeRequest, _ response: RangeResponse, _ number: Int) {
        for record in response.kvs { addReport(record, number, isComplete: !request.keysOnly) }
        if request.revision > 0 {
            lastRevision = max(lastRevision, request.revision)
            observations[request.revision, default: []].append(.pastRange(request, response, operation: number))
        }
    }

    private mutating func addReports(_ request: TxnRequest, _ response: TxnResponse, _ number: Int) {
        let operations = response.succeeded ? request.success : request.failure
        for (operation, result) in zip(operations, response.responses) {
            switch (operation.request, result.response) {
            case (.put, .put(let response)): addReport(response.prevKv, number)
            case (.deleteRange, .deleteRange(let response)):
                for record in response.prevKvs { addReport(record, number) }
            case (.range(let request), .range(let response)): addReports(request, response, number)
            case (.txn(let request), .txn(let response)): addReports(request, response, number)
            default: break
            }
        }
    }

    private mutating func addReport(_ record: KeyValue?, _ number: Int, isComplete: Bool = true) {
        guard let record else { return }
        addReport(
            record, of: record.key, at: record.modRevision, history.operations[number].text, isComplete: isComplete)
    }

    // MARK: Watches

    private mutating func add(_ watch: RecordedWatch) {
        let source = "watch \(watch.number)"
        // Revisions in headers count as received.
        for received in watch.responses { lastRevision = max(lastRevision, received.response.header?.revision ?? 0) }
        for event in watch.responses.flatMap(\.response.events) {
            guard let record = event.kv else { continue }
            addReport(
                event.type == .delete ? nil : record, of: record.key, at: record.modRevision, source, isComplete: true)
            if let before = event.prevKv {
                addReport(before, of: before.key, at: before.modRevision, source, isComplete: true)
            }
        }
    }

    private mutating func addReport(
        _ record: KeyValue?, of key: Bytes, at revision: Int64, _ source: String, isComplete: Bool
    ) {
        guard revision > history.startRevision else { return }
        lastRevision = max(lastRevision, revision)
        if let known = reported[revision]?[key], known.isComplete || !isComplete { return }
        reported[revision, default: [:]][key] = ReportedRecord(record: record, isComplete: isComplete, source: source)
    }
}

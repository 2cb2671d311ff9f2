internal import EtcdMessages
internal import Primitives
internal import Store

/// An index with its records: the current store on the loop thread, or a snapshot of it on another thread. The same
/// code reads ranges from both.
protocol RangeSource: AnyObject {
    var index: KeyIndex { get }
    var settings: MVCCSettings { get }

    /// Calls `visit` with a record of the `key` bucket. Returns its result, or nil if the record does not exist.
    func withValue<Result>(bucketKey: Bytes, _ visit: (RawSpan) -> Result) throws(StoreError) -> Result?

    /// Appends a record from `withValue` to a response without copying it. Returns false if it must be copied.
    func lend(_ record: RawSpan, of change: KeyChange, to cursor: inout RangeCursor) -> Bool
}

extension RangeSource {
    /// Maximum number of index entries to examine for the count of a range at a past revision, which takes about as
    /// long as a slice. Beyond it, the read counts the keys in its slices.
    private static var countBudget: Int { 32 * 1024 }

    /// Starts a range read at the requested revision, which must be readable, or at `current` if the request has none.
    ///
    /// - Parameter rangeCount: Number of ranges that may start in one slice, and therefore share `countBudget`.
    func open(_ request: RangeRequest, current: Int64, oneOf rangeCount: Int = 1) -> RangeCursor {
        let revision = request.revision <= 0 ? current : request.revision
        var totalCount: Int64?
        // A single key needs no separate count: the read itself counts it.
        if !request.rangeEnd.isEmpty {
            let (range, budget) = (KeyRange(request), Self.countBudget / rangeCount)
            totalCount = index.liveCount(from: range.lower, to: range.upper, at: revision, budget: budget).map {
                Int64($0)
            }
        }
        return RangeCursor(request, revision: revision, headerRevision: current, totalCount: totalCount)
    }

    /// Executes one slice of a range read. Returns true if the range is complete.
    func advance(_ cursor: inout RangeCursor, budget: RangeBudget) throws(MVCCError) -> Bool {
        var budget = RemainingBudget(budget, bodyByteCount: cursor.body.count)
        return try advance(&cursor, &budget)
    }

    /// Continues a range read with the rest of a slice. Returns true if the range is complete.
    func advance(_ cursor: inout RangeCursor, _ budget: inout RemainingBudget) throws(MVCCError) -> Bool {
        switch cursor.phase {
        case .streaming: try stream(&cursor, &budget)
        case .gathering: try gather(&cursor, &budget)
        case .emitting: try emit(&cursor, &budget)
        case .done: return true
        }
        // Emits in the same slice if the budget allows it, so that a short sorted range needs only one slice.
        if case .emitting = cursor.phase, !budget.isSpent(bodyByteCount: cursor.body.count) {
            try emit(&cursor, &budget)
        }
        if case .done = cursor.phase { return true }
        return false
    }

    // MARK: Slices

    private func stream(_ cursor: inout RangeCursor, _ budget: inout RemainingBudget) throws(MVCCError) {
        if cursor.request.countOnly, cursor.totalCount != nil { return cursor.finish() }
        let upper = cursor.upper
        var isAtEnd = true
        try index.visit(from: cursor.position, to: upper) { (leaf, position) throws(MVCCError) in
            if budget.isSpent(bodyByteCount: cursor.body.count) {
                cursor.position = leaf.keys[position]
                isAtEnd = false
                return false
            }
            budget.countKey()
            guard let change = leaf.entries[position].live(at: cursor.revision) else { return true }
            cursor.passedCount += 1
            if cursor.request.countOnly || (cursor.isFull && !cursor.hasFilter) { return cursor.totalCount == nil }
            if cursor.hasFilter, !(try admits(cursor, change, leaf.entries[position], &budget)) { return true }
            cursor.matchedCount += 1
            if cursor.isFull { return cursor.totalCount == nil }
            try append(change, to: &cursor, &budget)
            return !(cursor.isFull && !cursor.hasFilter && cursor.totalCount != nil)
        }
        guard isAtEnd else { return }
        // Without filters, every key of the range matches, even if this read did not visit it.
        if !cursor.hasFilter { cursor.matchedCount = cursor.totalCount ?? cursor.passedCount }
        cursor.finish()
    }

    private func gather(_ cursor: inout RangeCursor, _ budget: inout RemainingBudget) throws(MVCCError) {
        guard let order = cursor.order else { unreachable("only sorted ranges collect candidates") }
        var batch: [RangeCandidate] = []
        var batchByteCount = 0
        var isAtEnd = true
        try index.visit(from: cursor.position, to: cursor.upper) { (leaf, position) throws(MVCCError) in
            if budget.isSpent(bodyByteCount: cursor.body.count + batchByteCount) {
                cursor.position = leaf.keys[position]
                isAtEnd = false
                return false
            }
            budget.countKey()
            guard let change = leaf.entries[position].live(at: cursor.revision) else { return true }
            cursor.passedCount += 1
            if cursor.matchedCount >= cursor.fetchCount { return cursor.totalCount == nil }
            if cursor.hasFilter, !(try admits(cursor, change, leaf.entries[position], &budget)) { return true }
            let ordinal = Int(cursor.matchedCount)
            let candidate = try candidate(change, leaf.entries[position], ordinal: ordinal, order, &budget)
            batchByteCount += candidate.record.count
            batch.append(candidate)
            cursor.matchedCount += 1
            return !(cursor.matchedCount >= cursor.fetchCount && cursor.totalCount != nil)
        }
        cursor.candidates.add(batch, order: order)
        if cursor.request.limit > 0 { cursor.candidates.trim(to: Int(cursor.request.limit), order: order) }
        guard isAtEnd else { return }
        cursor.candidates.beginMerge(order: order)
        cursor.phase = .emitting
    }

    private func emit(_ cursor: inout RangeCursor, _ budget: inout RemainingBudget) throws(MVCCError) {
        guard let order = cursor.order else { unreachable("only sorted ranges collect candidates") }
        while !cursor.isFull {
            if budget.isSpent(bodyByteCount: cursor.body.count) { return }
            guard let candidate = cursor.candidates.take(order: order) else { break }
            if candidate.record.isEmpty {
                let change = KeyChange(candidate.revision, isTombstone: false, hasLease: false)
                try append(change, to: &cursor, &budget)
            } else {
                let keepsLease = settings.keysOnlyIncludesLease
                let isValid = unsafe cursor.append(candidate.record.span.bytes, keepsLease: keepsLease)
                assertAlways(isValid, "the record of a candidate has been parsed")
            }
        }
        cursor.candidates = SortedRuns()
        cursor.finish()
    }

    // MARK: Records

    /// Calls `visit` with the stored bytes of an indexed record, without copying them.
    func withRecord<Result>(_ change: KeyChange, _ visit: (RawSpan) -> Result) throws(MVCCError) -> Result {
        do throws(StoreError) {
            guard let result = try withValue(bucketKey: change.bucketKey, visit) else {
                throw .corrupt("the record of revision \(change.revision) is missing")
            }
            return result
        } catch {
            throw .store(error)
        }
    }

    /// Returns the field positions and numbers of an indexed record.
    func fields(_ change: KeyChange) throws(MVCCError) -> StoredKeyValue {
        guard let fields = try withRecord(change, { StoredKeyValue($0) }) else {
            throw .store(.corrupt("the record of revision \(change.revision) is not a KeyValue"))
        }
        return fields
    }

    /// Returns the create revision and the version of a key as of `change`. The index has them only for the newest
    /// change; for older changes, this reads the record.
    private func numbers(
        _ change: KeyChange, _ entry: IndexEntry, _ budget: inout RemainingBudget
    ) throws(MVCCError) -> (createRevision: Int64, version: Int64) {
        if change == entry.newest { return (entry.createRevision, entry.version) }
        budget.readRecord()
        let stored = try fields(change)
        return (stored.createRevision, stored.version)
    }

    private func admits(
        _ cursor: borrowing RangeCursor, _ change: KeyChange, _ entry: IndexEntry, _ budget: inout RemainingBudget
    ) throws(MVCCError) -> Bool {
        let create = cursor.hasCreateFilter ? try numbers(change, entry, &budget).createRevision : 0
        return cursor.admits(modRevision: change.main, createRevision: create)
    }

    private func candidate(
        _ change: KeyChange, _ entry: IndexEntry, ordinal: Int, _ order: RangeOrder, _ budget: inout RemainingBudget
    ) throws(MVCCError) -> RangeCandidate {
        var candidate = RangeCandidate(revision: change.revision, ordinal: ordinal, number: 0)
        switch order.target {
        case .version: candidate.number = try numbers(change, entry, &budget).version
        case .create: candidate.number = try numbers(change, entry, &budget).createRevision
        case .mod: candidate.number = change.main
        case .value:
            budget.readRecord()
            candidate.record = try withRecord(change) { Bytes(copying: $0) }
            candidate.value = try MVCCStore.parse(candidate.record).value
        default: candidate.number = Int64(ordinal)
        }
        return candidate
    }

    private func append(
        _ change: KeyChange, to cursor: inout RangeCursor, _ budget: inout RemainingBudget
    ) throws(MVCCError) {
        budget.readRecord()
        budget.addRecord()
        let keepsLease = settings.keysOnlyIncludesLease
        let isValid = try withRecord(change) {
            lend($0, of: change, to: &cursor) || cursor.append($0, keepsLease: keepsLease)
        }
        guard isValid else { throw .store(.corrupt("the record of revision \(change.revision) is not a KeyValue")) }
    }
}

/// The remaining budget of one slice.
struct RemainingBudget {
    private var keyCount: Int
    private var recordCount: Int
    private var greatestBodyByteCount: Int

    init(_ budget: RangeBudget, bodyByteCount: Int) {
        keyCount = budget.keyCount
        recordCount = budget.recordCount
        greatestBodyByteCount =
            bodyByteCount.addingReportingOverflow(budget.byteCount).overflow
            ? .max : bodyByteCount + budget.byteCount
    }

    func isSpent(bodyByteCount: Int) -> Bool {
        keyCount <= 0 || recordCount <= 0 || bodyByteCount >= greatestBodyByteCount
    }
    /// Accounts for the bytes of a compare or of an earlier range, which the current response does not contain.
    mutating func spend(byteCount: Int) { greatestBodyByteCount -= byteCount }
    mutating func countKey() { keyCount -= 1 }
    mutating func addRecord() { recordCount -= 1 }
    mutating func readRecord() { keyCount -= RangeBudget.keysPerRecord }
}

internal import EtcdMessages
internal import Primitives

/// The keys that one branch of a transaction puts and deletes, including nested transactions. The initializer checks
/// that no key is written twice (etcd v3.6 `server/etcdserver/api/v3rpc/key.go`, `checkIntervals`).
struct WrittenKeys {
    private var puts: Set<Bytes> = []
    /// The keys of `puts` in a deterministic order.
    private var putList: [Bytes] = []
    private var deletes = DeletedKeys()

    /// Checks that a branch writes no key twice.
    static func check(_ operations: [RequestOp]) throws(EtcdError) {
        // Most branches have one operation, which has no conflict unless it is a transaction.
        let isNested = if case .txn = operations.first?.request { true } else { false }
        if isNested || operations.count > 1 { _ = try WrittenKeys(of: operations) }
    }

    init(of operations: [RequestOp]) throws(EtcdError) {
        deletes = DeletedKeys(
            operations.compactMap {
                guard case .deleteRange(let request) = $0.request else { return nil }
                return DeletedKeys.Interval(deletedBy: request)
            })
        for operation in operations {
            guard case .txn(let request) = operation.request else { continue }
            try add(then: WrittenKeys(of: request.success), otherwise: WrittenKeys(of: request.failure))
        }
        for operation in operations {
            guard case .put(let request) = operation.request else { continue }
            try add(request.key)
        }
    }

    /// Adds a nested transaction. Its puts must not conflict with the writes added so far, but its two branches may
    /// write the same key. Its deletes are added afterwards, so only later puts are checked against them, as in etcd.
    private mutating func add(then: WrittenKeys, otherwise: WrittenKeys) throws(EtcdError) {
        for key in then.putList { try add(key) }
        for key in otherwise.putList {
            if then.puts.contains(key), !deletes.contains(key) { continue }
            try add(key)
        }
        deletes.formUnion(then.deletes)
        deletes.formUnion(otherwise.deletes)
    }

    private mutating func add(_ key: Bytes) throws(EtcdError) {
        guard !deletes.contains(key), puts.insert(key).inserted else { throw .duplicateKey }
        putList.append(key)
    }
}

/// A set of keys, stored as a union of intervals.
struct DeletedKeys {
    /// The keys from `lower` on, before `upper`.
    struct Interval {
        var lower: Bytes
        var upper: Bytes

        init(lower: Bytes, upper: Bytes) {
            self.lower = lower
            self.upper = upper
        }

        /// Creates the interval that a request deletes. A `range_end` of `"\0"` means "all keys from `key` on", but is
        /// used literally here, which makes the interval empty. etcd does the same, and transactions of existing
        /// clients rely on it.
        init(deletedBy request: DeleteRangeRequest) {
            lower = request.key
            upper = request.rangeEnd.isEmpty ? request.key + [0] : request.rangeEnd
        }
    }

    /// Each run is less than half as long as the previous one. A union thus copies an interval a logarithmic number of
    /// times, even if many small sets join a large one.
    private var runs: [IntervalRun] = []

    init(_ intervals: [Interval] = []) { add(IntervalRun(intervals)) }

    mutating func formUnion(_ other: DeletedKeys) {
        for run in other.runs { add(run) }
    }

    private mutating func add(_ run: IntervalRun) {
        guard run.count > 0 else { return }
        var run = run
        while let last = runs.last, last.count <= 2 * run.count { run.formUnion(runs.removeLast()) }
        runs.append(run)
    }

    func contains(_ key: Bytes) -> Bool { runs.contains { $0.contains(key) } }
}

/// Intervals that are not empty, do not overlap, and are in ascending order.
private struct IntervalRun {
    typealias Interval = DeletedKeys.Interval

    private var intervals: [Interval] = []

    var count: Int { intervals.count }

    init(_ intervals: [Interval]) {
        let sorted = intervals.filter { $0.lower.precedes($0.upper) }.sorted { $0.lower.precedes($1.lower) }
        for interval in sorted { append(interval) }
    }

    /// Adds an interval. It must not start before the last one.
    private mutating func append(_ interval: Interval) {
        guard let last = intervals.last, !last.upper.precedes(interval.lower) else {
            intervals.append(interval)
            return
        }
        if last.upper.precedes(interval.upper) { intervals[intervals.count - 1].upper = interval.upper }
    }

    mutating func formUnion(_ other: IntervalRun) {
        var mine = intervals[...]
        var theirs = other.intervals[...]
        intervals = []
        while let one = mine.first, let another = theirs.first {
            if another.lower.precedes(one.lower) {
                append(another)
                theirs = theirs.dropFirst()
            } else {
                append(one)
                mine = mine.dropFirst()
            }
        }
        for rest in mine { append(rest) }
        for rest in theirs { append(rest) }
    }

    func contains(_ key: Bytes) -> Bool {
        var low = 0
        var high = intervals.count
        while low < high {
            let middle = (low + high) / 2
            if key.precedes(intervals[middle].lower) { high = middle } else { low = middle + 1 }
        }
        return low > 0 && key.precedes(intervals[low - 1].upper)
    }
}

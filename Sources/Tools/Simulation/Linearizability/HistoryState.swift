package import EtcdMessages
internal import Primitives

/// A response that does not match the state.
struct Mismatch: Error {
    var text: String

    init(_ text: String) {
        self.text = text
    }
}

/// The keys at one revision. Every change can be undone, which the search needs for backtracking.
struct HistoryState {
    /// A change of one key.
    struct Change {
        var revision: Int64
        var key: Bytes
        var before: KeyValue?
        /// The record after the change; nil for a deletion.
        var after: KeyValue?
    }

    var revision: Int64
    private var records: [Bytes: KeyValue] = [:]
    /// All keys that ever existed, sorted. Deleted keys have no record.
    private var keys: [Bytes] = []
    /// All changes since the start, in order.
    private(set) var journal: [Change] = []
    /// Hash of the existing records, independent of their order; 0 if it is not computed.
    private(set) var contentHash: UInt64 = 0
    private let isHashed: Bool

    init(revision: Int64, records start: [KeyValue], isHashed: Bool = true) {
        self.revision = revision
        self.isHashed = isHashed
        for record in start { set(record.key, record) }
    }

    // MARK: Reading

    func record(_ key: Bytes) -> KeyValue? { records[key] }

    /// Returns the records of a range, ordered by key. An empty `end` selects only `key`; a single zero byte selects
    /// all keys from `key` on.
    func records(_ key: Bytes, _ end: Bytes) -> [KeyValue] {
        if end.isEmpty { return records[key].map { [$0] } ?? [] }
        let upper = end == [0] ? keys.count : position(of: end)
        let lower = position(of: key)
        return lower < upper ? keys[lower..<upper].compactMap { records[$0] } : []
    }

    /// Returns the records attached to a lease, ordered by key.
    func records(ofLease lease: Int64) -> [KeyValue] {
        keys.compactMap { key in records[key].flatMap { $0.lease == lease ? $0 : nil } }
    }

    private func position(of key: Bytes) -> Int {
        var (low, high) = (0, keys.count)
        while low < high {
            let middle = (low + high) / 2
            if keys[middle].precedes(key) { low = middle + 1 } else { high = middle }
        }
        return low
    }

    // MARK: Writing

    /// Writes a key at the next revision, or deletes it if `record` is nil.
    mutating func write(_ key: Bytes, _ record: KeyValue?) {
        journal.append(Change(revision: revision + 1, key: key, before: records[key], after: record))
        set(key, record)
    }

    /// Completes an operation that changed keys.
    mutating func advance() {
        revision += 1
    }

    /// Undoes all changes after the first `count` in the journal.
    mutating func rollBack(to count: Int, revision: Int64) {
        while journal.count > count {
            let change = journal.removeLast()
            set(change.key, change.before)
        }
        self.revision = revision
    }

    /// Changes a key without recording the change in the journal.
    mutating func set(_ key: Bytes, _ record: KeyValue?) {
        if isHashed {
            if let old = records[key] { contentHash ^= Self.hash(old) }
            if let record { contentHash ^= Self.hash(record) }
        }
        if record != nil {
            let position = position(of: key)
            if position == keys.count || keys[position] != key { keys.insert(key, at: position) }
        }
        records[key] = record
    }

    private static func hash(_ record: KeyValue) -> UInt64 {
        var hash = SearchHash()
        hash.mix(record.key)
        hash.mix(record.value)
        for number in [record.createRevision, record.modRevision, record.version, record.lease] {
            hash.mix(UInt64(bitPattern: number))
        }
        return hash.value
    }
}

/// A hash that is the same in every run (FNV-1a on 64-bit words, with an additional shift).
struct SearchHash {
    private(set) var value: UInt64 = 0xcbf2_9ce4_8422_2325

    mutating func mix(_ word: UInt64) {
        value = (value ^ word) &* 0x0000_0100_0000_01b3
        value ^= value >> 29
    }

    mutating func mix(_ bytes: Bytes) {
        mix(UInt64(bytes.count))
        for byte in bytes { mix(UInt64(byte)) }
    }
}

extension RangeRequest {
    /// Selects the records that a range returns from all records in its interval, which must be ordered by key. They
    /// are filtered, sorted and limited, in this order (etcd v3.6 `server/etcdserver/txn/range.go`). Records that
    /// compare equal stay ordered by key. `more` is true if the limit omits records.
    package func selection(of all: [KeyValue]) -> (records: [KeyValue], more: Bool) {
        if countOnly { return ([], false) }
        let isFiltered = max(minModRevision, maxModRevision, minCreateRevision, maxCreateRevision) > 0
        let isLimitedFirst = sortOrder == .none && !isFiltered && limit > 0
        let candidates =
            isLimitedFirst ? all.prefix(Int(clamping: limit)) + all.dropFirst(Int(clamping: limit)).prefix(1) : all[...]
        var records = candidates.filter { record in
            (minModRevision == 0 || record.modRevision >= minModRevision)
                && (maxModRevision == 0 || record.modRevision <= maxModRevision)
                && (minCreateRevision == 0 || record.createRevision >= minCreateRevision)
                && (maxCreateRevision == 0 || record.createRevision <= maxCreateRevision)
        }
        if sortTarget != .key || sortOrder == .descend {
            let order = records.indices.sorted { left, right in
                let result = compare(records[left], records[right])
                if result == 0 { return left < right }
                return sortOrder == .descend ? result > 0 : result < 0
            }
            records = order.map { records[$0] }
        }
        guard limit > 0, records.count > Int(clamping: limit) else { return (records, false) }
        return (Array(records.prefix(Int(clamping: limit))), true)
    }

    private func compare(_ left: KeyValue, _ right: KeyValue) -> Int {
        switch sortTarget {
        case .key: left.key.compare(right.key)
        case .version: Self.sign(left.version, right.version)
        case .create: Self.sign(left.createRevision, right.createRevision)
        case .mod: Self.sign(left.modRevision, right.modRevision)
        default: left.value.compare(right.value)
        }
    }

    private static func sign(_ left: Int64, _ right: Int64) -> Int { left < right ? -1 : left > right ? 1 : 0 }
}

/// The highest revision that any client had received at each time. Operations that are called later must not return a
/// lower one.
struct RevisionFloors {
    struct Floor {
        var revision: Int64
        /// The operation or watch that received it, for messages.
        var source: String
    }

    private struct Step {
        var time: UInt64
        var revision: Int64
        /// Index of the operation; nil for a watch.
        var operation: Int?
        var watch = 0
    }

    private let history: History
    /// The steps that raise the floor, ordered by time.
    private var steps: [Step] = []

    init(_ history: History) {
        self.history = history
        var all: [Step] = []
        for (number, operation) in history.operations.enumerated() {
            guard case .completed(let response, let time) = operation.outcome else { continue }
            all.append(Step(time: time, revision: response.header?.revision ?? 0, operation: number))
        }
        for watch in history.watches {
            for received in watch.responses {
                guard let time = received.time else { continue }
                let last = received.response.events.last?.kv?.modRevision ?? 0
                let revision = max(last, received.response.header?.revision ?? 0)
                all.append(Step(time: time, revision: revision, operation: nil, watch: watch.number))
            }
        }
        all.sort { ($0.time, $0.revision) < ($1.time, $1.revision) }
        for step in all where step.revision > steps.last?.revision ?? history.startRevision { steps.append(step) }
    }

    /// Returns the highest revision received strictly before a time.
    func floor(before time: UInt64) -> Floor {
        var (low, high) = (0, steps.count)
        while low < high {
            let middle = (low + high) / 2
            if steps[middle].time < time { low = middle + 1 } else { high = middle }
        }
        guard low > 0 else { return Floor(revision: history.startRevision, source: "the start") }
        let step = steps[low - 1]
        return Floor(
            revision: step.revision,
            source: step.operation.map { history.operations[$0].text } ?? "watch \(step.watch)")
    }
}

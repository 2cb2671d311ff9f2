internal import EtcdMessages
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

internal import Primitives

/// The changes to one bucket within a period: the newest value of each changed key, or nil if the key was deleted.
///
/// The changes are stored in a sorted array of chunks. Most writes append to the `key` bucket, because its keys are
/// revisions, and appending fills the chunks. A compaction inserts its deletions before these keys and moves at most
/// one chunk's elements for each deletion.
struct BucketChanges: Sendable {
    private struct Chunk {
        /// The first eight bytes of each key, in the order of `keys`. They decide most comparisons, because revisions
        /// differ in them, and they are contiguous in memory, unlike the keys.
        var prefixes: [UInt64] = []
        /// The keys in ascending order.
        var keys: [Bytes] = []
        /// The value for each key in `keys`; nil is a deletion.
        var values: [Bytes?] = []

        /// Returns the index of the first key at or after `key`.
        ///
        /// - Parameter prefix: the prefix of `key`.
        func index(atOrAfter key: Bytes, _ prefix: UInt64) -> Int {
            var low = 0
            var high = prefixes.count
            while low < high {
                let middle = (low &+ high) / 2
                let own = prefixes[middle]
                if own != prefix ? own < prefix : keys[middle].precedes(key) { low = middle + 1 } else { high = middle }
            }
            return low
        }
    }

    /// The position of a change, or the end of the table.
    struct Position: Equatable {
        fileprivate var chunk: Int
        fileprivate var offset: Int
    }

    /// Maximum number of changes in a chunk.
    static let chunkCapacity = 128

    /// Invariant: no chunk is empty, and the keys are strictly ascending across chunks.
    private var chunks: [Chunk] = []
    /// The prefix of the last key of each chunk.
    private var lastPrefixes: [UInt64] = []
    private(set) var count = 0

    /// Sets the value of `key`; nil deletes the key.
    ///
    /// - Returns: true if the table already contained the key.
    mutating func set(_ key: Bytes, _ value: Bytes?) -> Bool {
        if chunks.isEmpty || lastKey(of: chunks.count - 1).precedes(key) {
            append(key, value)
            return false
        }
        let position = position(atOrAfter: key)
        let (chunk, offset) = (position.chunk, position.offset)
        if chunks[chunk].keys[offset] == key {
            chunks[chunk].values[offset] = value
            return true
        }
        chunks[chunk].prefixes.insert(Self.prefix(of: key), at: offset)
        chunks[chunk].keys.insert(key, at: offset)
        chunks[chunk].values.insert(value, at: offset)
        count += 1
        if chunks[chunk].keys.count > Self.chunkCapacity { split(chunk) }
        return false
    }

    private mutating func append(_ key: Bytes, _ value: Bytes?) {
        if chunks.isEmpty || chunks[chunks.count - 1].keys.count == Self.chunkCapacity {
            var chunk = Chunk()
            chunk.prefixes.reserveCapacity(Self.chunkCapacity)
            chunk.keys.reserveCapacity(Self.chunkCapacity)
            chunk.values.reserveCapacity(Self.chunkCapacity)
            chunks.append(chunk)
            lastPrefixes.append(0)
        }
        let prefix = Self.prefix(of: key)
        lastPrefixes[chunks.count - 1] = prefix
        chunks[chunks.count - 1].prefixes.append(prefix)
        chunks[chunks.count - 1].keys.append(key)
        chunks[chunks.count - 1].values.append(value)
        count += 1
    }

    private mutating func split(_ index: Int) {
        let half = chunks[index].keys.count / 2
        let second = Chunk(
            prefixes: Array(chunks[index].prefixes[half...]), keys: Array(chunks[index].keys[half...]),
            values: Array(chunks[index].values[half...]))
        chunks[index].prefixes.removeSubrange(half...)
        chunks[index].keys.removeSubrange(half...)
        chunks[index].values.removeSubrange(half...)
        lastPrefixes.insert(lastPrefixes[index], at: index + 1)
        lastPrefixes[index] = chunks[index].prefixes[half - 1]
        chunks.insert(second, at: index + 1)
    }

    /// Returns the change of `key`: nil if the key did not change, `.some(nil)` if it was deleted.
    func change(of key: Bytes) -> Bytes?? {
        let position = position(atOrAfter: key)
        guard position != end, chunks[position.chunk].keys[position.offset] == key else { return nil }
        return .some(chunks[position.chunk].values[position.offset])
    }

    // MARK: Iteration

    /// All changes in the order of their keys.
    var sorted: [BoltChange] {
        var changes: [BoltChange] = []
        changes.reserveCapacity(count)
        for chunk in chunks {
            for (key, value) in zip(chunk.keys, chunk.values) { changes.append(BoltChange(key: key, value: value)) }
        }
        return changes
    }

    var end: Position { Position(chunk: chunks.count, offset: 0) }

    /// Returns the position of the first key at or after `key`; `end` if there is none.
    func position(atOrAfter key: Bytes) -> Position {
        let prefix = Self.prefix(of: key)
        var low = 0
        var high = lastPrefixes.count
        while low < high {
            let middle = (low &+ high) / 2
            let last = lastPrefixes[middle]
            if last != prefix ? last < prefix : lastKey(of: middle).precedes(key) {
                low = middle + 1
            } else {
                high = middle
            }
        }
        guard low < chunks.count else { return end }
        return Position(chunk: low, offset: chunks[low].index(atOrAfter: key, prefix))
    }

    private func lastKey(of chunk: Int) -> Bytes { chunks[chunk].keys[chunks[chunk].keys.count - 1] }

    private static func prefix(of key: Bytes) -> UInt64 {
        unsafe key.withUnsafeBytes { bytes in
            if bytes.count >= 8 { return unsafe UInt64(bigEndian: bytes.loadUnaligned(as: UInt64.self)) }
            // Shorter keys are padded with zeros. If two prefixes are equal, the keys are compared.
            var prefix: UInt64 = 0
            for index in 0..<bytes.count { unsafe prefix |= UInt64(bytes[index]) << UInt64(56 - 8 * index) }
            return prefix
        }
    }

    func key(at position: Position) -> Bytes { chunks[position.chunk].keys[position.offset] }

    /// Returns the new value; nil for a deletion.
    func value(at position: Position) -> Bytes? { chunks[position.chunk].values[position.offset] }

    func position(after position: Position) -> Position {
        position.offset + 1 < chunks[position.chunk].keys.count
            ? Position(chunk: position.chunk, offset: position.offset + 1)
            : Position(chunk: position.chunk + 1, offset: 0)
    }
}

/// A memory table: the changes to all ten buckets within a period.
struct ChangeTable: Sendable {
    /// Memory of a changed key in bytes, apart from its contents: two arrays, and their places in a chunk and a commit.
    private static let overheadByteCount = 200

    private(set) var buckets = [BucketChanges](repeating: BucketChanges(), count: Bucket.allCases.count)
    /// Number of changed keys in all buckets.
    private(set) var count = 0
    /// Estimated memory of the changes in bytes. The contents of a key that is set again are counted again, so that the
    /// previous value need not be read.
    private(set) var byteCount = 0

    mutating func set(_ bucket: Bucket, _ key: Bytes, _ value: Bytes?) {
        assertAlways(!key.isEmpty, "keys are not empty")
        byteCount += key.count + (value?.count ?? 0)
        if buckets[Int(bucket.rawValue)].set(key, value) { return }
        count += 1
        byteCount += Self.overheadByteCount
    }

    /// Deletes records, and adds the memory for the pages that their commit copies.
    mutating func delete(_ bucket: Bucket, _ keys: [Bytes], copyByteCount: Int) {
        assertAlways(copyByteCount == 0 || !keys.isEmpty, "a table without changes, which is never frozen, has no size")
        for key in keys { set(bucket, key, nil) }
        byteCount += copyByteCount
    }

    /// Returns the change of a record: nil if it did not change, `.some(nil)` if it was deleted.
    func change(_ bucket: Bucket, of key: Bytes) -> Bytes?? {
        count == 0 ? nil : buckets[Int(bucket.rawValue)].change(of: key)
    }

    subscript(bucket: Bucket) -> BucketChanges {
        _read { yield buckets[Int(bucket.rawValue)] }
    }
}

/// Iterates over the changes to one bucket in several tables in key order. If several tables contain a key, only the
/// newest change is returned.
struct ChangeMerger {
    /// The tables, newest first.
    private let tables: [BucketChanges]
    private var next: [BucketChanges.Position]
    private let end: [BucketChanges.Position]

    /// - Parameters:
    ///   - tables: newest first.
    ///   - lower: lower bound (inclusive).
    ///   - upper: upper bound (exclusive); nil is the end of the bucket.
    init(_ tables: [BucketChanges], from lower: Bytes, to upper: Bytes?) {
        self.tables = tables
        next = tables.map { $0.position(atOrAfter: lower) }
        end = tables.map { table in upper.map { table.position(atOrAfter: $0) } ?? table.end }
        if let upper, upper.precedes(lower) { next = end }
    }

    /// Returns the index of the newest table that contains the next key; nil at the end.
    private func head() -> Int? {
        var best: Int?
        for index in tables.indices where next[index] != end[index] {
            guard let current = best else {
                best = index
                continue
            }
            if tables[index].key(at: next[index]).precedes(tables[current].key(at: next[current])) { best = index }
        }
        return best
    }

    /// Returns the next change without advancing; nil at the end.
    func peek() -> (key: Bytes, value: Bytes?)? {
        guard let table = head() else { return nil }
        return (tables[table].key(at: next[table]), tables[table].value(at: next[table]))
    }

    /// Advances to the next key in all tables.
    mutating func advance() {
        guard let table = head() else { return }
        let key = tables[table].key(at: next[table])
        for index in tables.indices where next[index] != end[index] && tables[index].key(at: next[index]) == key {
            next[index] = tables[index].position(after: next[index])
        }
    }
}

/// The tables of one commit. They are merged on the thread that writes the file.
struct FrozenTables: BoltChangeSource {
    /// The tables, newest first.
    let tables: [ChangeTable]

    func sortedChanges() -> [BoltBucketChanges] {
        var changes: [BoltBucketChanges] = []
        for bucket in Bucket.allCases {
            let merged = Self.merge(tables.map { $0[bucket] }.filter { $0.count > 0 })
            if merged.isEmpty { continue }
            // The keys of this bucket are ascending revisions, so its pages can be filled (etcd v3.6
            // `backend/batch_tx.go`, `UnsafeSeqPut`).
            let fillPercent = bucket == .key ? 90 : 50
            changes.append(BoltBucketChanges(bucket: bucket.name, changes: merged, fillPercent: fillPercent))
        }
        return changes
    }

    /// - Parameter tables: newest first.
    private static func merge(_ tables: [BucketChanges]) -> [BoltChange] {
        // Most commits have one table.
        if tables.count == 1 { return tables[0].sorted }
        var merger = ChangeMerger(tables, from: [], to: nil)
        var merged: [BoltChange] = []
        while let (key, value) = merger.peek() {
            merged.append(BoltChange(key: key, value: value))
            merger.advance()
        }
        return merged
    }
}

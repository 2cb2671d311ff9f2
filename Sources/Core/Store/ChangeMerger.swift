internal import Primitives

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
            var merger = ChangeMerger(tables.map { $0[bucket] }.filter { $0.count > 0 }, from: [], to: nil)
            var merged: [BoltChange] = []
            while let (key, value) = merger.peek() {
                merged.append(BoltChange(key: key, value: value))
                merger.advance()
            }
            if merged.isEmpty { continue }
            // The keys of this bucket are ascending revisions, so its pages can be filled (etcd v3.6
            // `backend/batch_tx.go`, `UnsafeSeqPut`).
            let fillPercent = bucket == .key ? 90 : 50
            changes.append(BoltBucketChanges(bucket: bucket.name, changes: merged, fillPercent: fillPercent))
        }
        return changes
    }
}

internal import Primitives

/// Builds an index from entries in key order.
struct KeyIndexLoader {
    /// Initial number of entries in a node: three quarters of its capacity, to leave space for new keys.
    private static let leafCount = IndexNode.leafCapacity * 3 / 4
    private static let branchCount = IndexNode.branchCapacity * 3 / 4

    private var leaves: [IndexNode] = []
    /// The separators between each two adjacent leaves.
    private var separators: [Bytes] = []
    private var leaf = IndexNode()

    /// Adds an entry. Its key must sort after all keys added before.
    mutating func append(_ key: Bytes, _ entry: IndexEntry) {
        let byteCount = leaf.keys.byteCount + key.count
        if leaf.count == Self.leafCount || (leaf.count > 0 && byteCount > IndexNode.capacityByteCount) {
            separators.append(IndexNode.separator(leaf.keys[leaf.count - 1], key))
            leaves.append(leaf)
            leaf = IndexNode()
            leaf.keys.reserve(IndexNode.leafCapacity)
            leaf.entries.reserveCapacity(IndexNode.leafCapacity)
        }
        leaf.keys.insert(key, at: leaf.keys.count)
        leaf.usage.add(entry, keyByteCount: key.count)
        leaf.entries.append(entry)
        leaf.stableSince = max(leaf.stableSince, entry.newest.main)
    }

    /// Adds a complete leaf with at least one key. Returns false unless its keys follow all keys added before.
    mutating func append(_ next: IndexNode) -> Bool {
        if leaf.count > 0 {
            guard case let (last, first) = (leaf.keys[leaf.count - 1], next.keys[0]), last.precedes(first) else {
                return false
            }
            separators.append(IndexNode.separator(last, first))
            leaves.append(leaf)
        }
        leaf = next
        return true
    }

    /// Returns the index of all added entries.
    consuming func finish() -> KeyIndex {
        var nodes = leaves + [leaf]
        while nodes.count > 1 { (nodes, separators) = Self.branches(of: nodes, separators) }
        return KeyIndex(root: nodes[0])
    }

    /// Creates the branches above `nodes`.
    ///
    /// - Returns: The branches, and the separators between them.
    private static func branches(of nodes: [IndexNode], _ separators: [Bytes]) -> ([IndexNode], [Bytes]) {
        var above: [IndexNode] = []
        var separatorsAbove: [Bytes] = []
        var branch = IndexNode()
        for (index, node) in nodes.enumerated() {
            if index > 0 {
                let separator = separators[index - 1]
                let byteCount = branch.keys.byteCount + separator.count
                let isFull = branch.count == branchCount || byteCount > IndexNode.capacityByteCount
                if isFull, branch.count >= 2 {
                    above.append(branch)
                    separatorsAbove.append(separator)
                    branch = IndexNode()
                } else {
                    branch.keys.insert(separator, at: branch.keys.count)
                }
            }
            branch.children.append(node)
            branch.liveCounts.append(node.liveCount)
        }
        if branch.count == 1, let last = above.last, let separator = separatorsAbove.popLast() {
            // A branch has at least two children. If the last branch has only one, it takes a child from its left
            // sibling, or is merged into it.
            if last.count > 2 {
                separatorsAbove.append(last.keys[last.keys.count - 1])
                last.keys.remove(at: last.keys.count - 1)
                branch.keys.insert(separator, at: 0)
                branch.children.insert(last.children.removeLast(), at: 0)
                branch.liveCounts.insert(last.liveCounts.removeLast(), at: 0)
                above.append(branch)
            } else {
                last.keys.insert(separator, at: last.keys.count)
                last.children += branch.children
                last.liveCounts += branch.liveCounts
            }
        } else {
            above.append(branch)
        }
        for branch in above {
            branch.stableSince = branch.children.reduce(0) { max($0, $1.stableSince) }
            branch.sumUsage()
        }
        return (above, separatorsAbove)
    }
}

/// Builds an index from records in revision order. It collects them in batches, and sorts each batch by key. The first
/// batch fills the leaves one after the other, and the later ones are inserted.
///
/// This is faster than inserting the records one by one: each insertion would access a random leaf and spend most of
/// its time waiting for memory.
struct KeyIndexBuilder {
    private struct Record {
        /// The end of the record's key in `keys`. The key starts where the previous record's key ends.
        var keyEnd: Int
        var change: KeyChange
        var createRevision: Int64
        var version: Int64
    }

    /// Memory in bytes of a record in a batch and in its sort, without the key.
    private static let recordByteCount = MemoryLayout<Record>.stride + 32

    private let batchByteCount: Int
    /// The earlier batches; nil during the first one.
    private var index: KeyIndex?
    /// The concatenated keys of all records in the batch.
    private var keys: Bytes = []
    private var records: [Record] = []

    /// - Parameter batchByteCount: Maximum memory of a batch. It has a copy of the key for each record, so a single
    ///   batch could need many times the memory of the index.
    init(batchByteCount: Int) {
        self.batchByteCount = batchByteCount
    }

    /// Adds a record.
    ///
    /// - Precondition: The record is newer than all records added before.
    mutating func add(_ change: KeyChange, key: RawSpan, createRevision: Int64, version: Int64) {
        if keys.count + records.count * Self.recordByteCount >= batchByteCount {
            index = takeIndex()
            keys.removeAll(keepingCapacity: true)
            records.removeAll(keepingCapacity: true)
        }
        keys.append(contentsOf: key)
        records.append(
            Record(keyEnd: keys.count, change: change, createRevision: createRevision, version: version))
    }

    /// Returns the index of all added records.
    consuming func build() -> KeyIndex { takeIndex() }

    /// Removes the index of the earlier batches, and returns it with the records of the current one.
    private mutating func takeIndex() -> KeyIndex {
        let order = KeySort.sortedOrder(count: records.count, keys: keys) { range(of: $0) }
        guard var index = index.take() else { return load(order) }
        reached(.mvccIndexBatchInserted)
        var key: Bytes = []
        for position in order {
            let record = records[position]
            key.replaceSubrange(key.indices, with: keys[range(of: position)])
            index.append(record.change, to: key, createRevision: record.createRevision, version: record.version)
        }
        return index
    }

    /// - Parameter order: The positions of the records, sorted by key.
    private func load(_ order: [Int]) -> KeyIndex {
        var loader = KeyIndexLoader()
        var next = 0
        while next < order.count {
            let key = range(of: order[next])
            var entry = entry(order[next])
            next += 1
            // The records of one key are sorted oldest first.
            while next < order.count, isEqual(key, range(of: order[next])) {
                let record = records[order[next]]
                entry.append(record.change, createRevision: record.createRevision, version: record.version)
                next += 1
            }
            loader.append(Bytes(keys[key]), entry)
        }
        return loader.finish()
    }

    private func range(of record: Int) -> Range<Int> {
        (record == 0 ? 0 : records[record - 1].keyEnd)..<records[record].keyEnd
    }

    private func entry(_ index: Int) -> IndexEntry {
        let record = records[index]
        return IndexEntry(
            restoring: record.change, createRevision: record.createRevision, version: record.version)
    }

    private func isEqual(_ left: Range<Int>, _ right: Range<Int>) -> Bool {
        guard left.count == right.count else { return false }
        return unsafe keys.withUnsafeBytes {
            unsafe compareBytes(
                UnsafeRawBufferPointer(rebasing: $0[left]), UnsafeRawBufferPointer(rebasing: $0[right])) == 0
        }
    }
}

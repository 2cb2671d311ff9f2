internal import Primitives

/// The index from each key to the revisions of its changes: a B+ tree.
///
/// It is a value type with copy-on-write nodes, so a copy takes constant time and does not change. A long read on
/// another thread uses a copy as a consistent snapshot. etcd protects its index with a lock instead (v3.6
/// `server/storage/mvcc/index.go`).
struct KeyIndex: Sendable {
    private(set) var root = IndexNode()

    /// Number of live keys.
    var liveCount: Int { root.liveCount }

    // MARK: Reading

    /// Returns the entry of `key`; nil if the index does not contain the key.
    func find(_ key: Bytes) -> IndexEntry? {
        var node = root
        while !node.isLeaf { node = node.children[node.childIndex(of: key)] }
        let (index, isFound) = node.keys.search(key)
        return isFound ? node.entries[index] : nil
    }

    /// Returns whether any key was live at a main revision.
    func isAnyLive(at main: Int64) -> Bool {
        var isAny = false
        visit(from: [], to: nil) { (leaf, position) throws(Never) in
            isAny = leaf.entries[position].live(at: main) != nil
            return !isAny
        }
        return isAny
    }

    /// Returns the number of live keys from `lower` on, before `upper`. A nil `upper` means no upper bound.
    func liveCount(from lower: Bytes, to upper: Bytes?) -> Int {
        guard let upper else { return liveCount - rank(lower) }
        return lower.precedes(upper) ? rank(upper) - rank(lower) : 0
    }

    /// Returns the number of keys in a range that were live at a main revision. Visits only the nodes at the bounds,
    /// and nodes whose keys were created or deleted since then.
    ///
    /// - Parameter budget: Maximum number of keys and children to examine.
    /// - Returns: Nil if the budget is insufficient.
    func liveCount(from lower: Bytes, to upper: Bytes?, at main: Int64, budget: Int) -> Int? {
        if root.stableSince <= main { return liveCount(from: lower, to: upper) }
        if let upper, !lower.precedes(upper) { return 0 }
        var budget = budget
        return Self.liveCount(root, from: lower, to: upper, at: main, &budget)
    }

    private static func liveCount(
        _ node: IndexNode, from lower: Bytes?, to upper: Bytes?, at main: Int64, _ budget: inout Int
    ) -> Int? {
        budget -= node.count
        guard budget >= 0 else { return nil }
        if node.isLeaf {
            let first = lower.map { node.keys.search($0).index } ?? 0
            let end = upper.map { node.keys.search($0).index } ?? node.keys.count
            return (first..<end).count { node.entries[$0].live(at: main) != nil }
        }
        let first = lower.map { node.childIndex(of: $0) } ?? 0
        let last = upper.map { node.childIndex(of: $0) } ?? node.children.count - 1
        var total = 0
        for index in first...last {
            let (child, lower, upper) = (
                node.children[index], index == first ? lower : nil, index == last ? upper : nil
            )
            if lower == nil, upper == nil, child.stableSince <= main {
                total += node.liveCounts[index]
            } else {
                guard let count = liveCount(child, from: lower, to: upper, at: main, &budget) else { return nil }
                total += count
            }
        }
        return total
    }

    /// Returns the length in bytes of the current records of the first `count` live keys.
    func liveByteCount(ofFirst count: Int) -> Int {
        var node = root
        var remaining = count
        var byteCount = 0
        while !node.isLeaf {
            var index = 0
            while index < node.count - 1, node.liveCounts[index] <= remaining {
                remaining -= node.liveCounts[index]
                byteCount += node.children[index].usage.liveByteCount
                index += 1
            }
            node = node.children[index]
        }
        return node.entries.filter(\.isLive).prefix(remaining).reduce(byteCount) { $0 + $1.newest.byteCount }
    }

    /// Returns the number of live keys that sort before `key`.
    func rank(_ key: Bytes) -> Int {
        var node = root
        var rank = 0
        while !node.isLeaf {
            let index = node.childIndex(of: key)
            for before in 0..<index { rank += node.liveCounts[before] }
            node = node.children[index]
        }
        return rank + node.liveCount(before: node.keys.search(key).index)
    }

    /// Visits the keys from `lower` on, before `upper`, in order, until `visit` returns false. Deleted keys are
    /// included. A nil `upper` means no upper bound.
    ///
    /// - Parameter visit: Receives the leaf that contains the key, and the index of the key in it.
    func visit<E: Error>(
        from lower: Bytes, to upper: Bytes?, _ visit: (IndexNode, Int) throws(E) -> Bool
    ) throws(E) {
        if let upper, !lower.precedes(upper) { return }
        _ = try Self.visit(root, from: lower, to: upper, visit)
    }

    private static func visit<E: Error>(
        _ node: IndexNode, from lower: Bytes?, to upper: Bytes?, _ visit: (IndexNode, Int) throws(E) -> Bool
    ) throws(E) -> Bool {
        // Most ranges have one key. One comparison then replaces the search for the upper bound.
        if node.isLeaf {
            let (first, isFound) = lower.map { node.keys.search($0) } ?? (0, false)
            let next = isFound ? first + 1 : first
            let end =
                upper.map { node.keys.follows($0, at: next) ? next : node.keys.search($0).index } ?? node.keys.count
            var index = first
            while index < end {
                if !(try visit(node, index)) { return false }
                index += 1
            }
            return end == node.keys.count
        }
        let first = lower.map { node.childIndex(of: $0) } ?? 0
        let last =
            upper.map { node.keys.follows($0, at: first) ? first : node.childIndex(of: $0) } ?? node.children.count - 1
        var index = first
        while index <= last {
            let goesOn = try Self.visit(
                node.children[index], from: index == first ? lower : nil, to: index == last ? upper : nil, visit)
            if !goesOn { return false }
            index += 1
        }
        return true
    }

    // MARK: Writing

    /// Adds a change of `key`. It must be newer than all existing changes of this key.
    mutating func append(_ change: KeyChange, to key: Bytes, createRevision: Int64, version: Int64) {
        if !isKnownUniquelyReferenced(&root) { root = root.copy() }
        var addition = Addition(key: key, change: change, createRevision: createRevision, version: version)
        guard let (separator, right) = addition.apply(to: root).split else { return }
        let left = root
        root = IndexNode()
        root.keys.insert(separator, at: 0)
        root.children = [left, right]
        root.liveCounts = [left.liveCount, right.liveCount]
        root.stableSince = left.stableSince
        root.sumUsage()
    }

    // MARK: Compacting

    /// Compacts the keys of the leaf whose range contains `position`.
    ///
    /// - Returns: The start of the next leaf, nil after the last one; and the number of keys visited.
    mutating func compactLeaf(at position: Bytes, main: Int64) -> (next: Bytes?, keyCount: Int) {
        let (next, keyCount, needsCompaction) = inspectLeaf(at: position, main: main)
        if needsCompaction {
            if !isKnownUniquelyReferenced(&root) { root = root.copy() }
            Self.compact(root, at: position, main: main)
            while root.children.count == 1 { root = root.children[0] }
        }
        return (next, keyCount)
    }

    /// Returns whether a leaf needs compaction. Without this check, `compactLeaf` would copy each leaf that a snapshot
    /// shares.
    private func inspectLeaf(
        at position: Bytes, main: Int64
    ) -> (next: Bytes?, keyCount: Int, needsCompaction: Bool) {
        var node = root
        var next: Bytes?
        while !node.isLeaf {
            let index = node.childIndex(of: position)
            if index < node.keys.count { next = node.keys[index] }
            node = node.children[index]
        }
        return (next, node.entries.count, node.entries.contains { $0.needsCompaction(at: main) })
    }

    private static func compact(_ node: IndexNode, at position: Bytes, main: Int64) {
        if !node.isLeaf {
            let index = node.childIndex(of: position)
            node.usage.subtract(node.children[index].usage)
            compact(node.uniqueChild(index), at: position, main: main)
            node.usage.add(node.children[index].usage)
            node.repairChild(index)
            return
        }
        for index in node.entries.indices.reversed() where !node.entries[index].compact(at: main) {
            node.entries.remove(at: index)
            node.keys.remove(at: index)
        }
        node.sumUsage()
    }
}

/// A change that is being inserted into the tree.
private struct Addition {
    var key: Bytes
    var change: KeyChange
    var createRevision: Int64
    var version: Int64
    /// The key's newest change before; nil if the key is new. Set in the leaf.
    var previous: KeyChange?

    /// Applies the change to the subtree of `node`.
    ///
    /// - Precondition: `node` has no other references.
    /// - Returns: The change in the number of live keys, and the new right sibling if the node was split.
    mutating func apply(to node: IndexNode) -> (growth: Int, split: (separator: Bytes, right: IndexNode)?) {
        if node.isLeaf { return applyToLeaf(node) }
        let index = node.childIndex(of: key)
        let (growth, split) = apply(to: node.uniqueChild(index))
        node.usage.add(change, keyByteCount: key.count, after: previous)
        if growth != 0 { noteGrowth(of: node) }
        guard let (separator, right) = split else {
            node.liveCounts[index] += growth
            return (growth, nil)
        }
        let rightCount = right.liveCount
        node.liveCounts[index] += growth - rightCount
        node.keys.insert(separator, at: index)
        node.children.insert(right, at: index + 1)
        node.liveCounts.insert(rightCount, at: index + 1)
        return (growth, node.isOverfull ? node.split(isAppended: index + 2 == node.children.count) : nil)
    }

    private func noteGrowth(of node: IndexNode) { node.stableSince = max(node.stableSince, change.main) }

    private mutating func applyToLeaf(_ node: IndexNode) -> (growth: Int, split: (separator: Bytes, right: IndexNode)?)
    {
        let (index, isFound) = node.keys.search(key)
        previous = isFound ? node.entries[index].newest : nil
        node.usage.add(change, keyByteCount: key.count, after: previous)
        let livesAfter = change.isTombstone ? 0 : 1
        if isFound {
            let livesBefore = node.entries[index].isLive ? 1 : 0
            node.entries[index].append(change, createRevision: createRevision, version: version)
            if livesAfter != livesBefore { noteGrowth(of: node) }
            return (livesAfter - livesBefore, nil)
        }
        noteGrowth(of: node)
        node.keys.insert(key, at: index)
        node.entries.insert(
            IndexEntry(restoring: change, createRevision: createRevision, version: version), at: index)
        return (livesAfter, node.isOverfull ? node.split(isAppended: index + 1 == node.entries.count) : nil)
    }
}

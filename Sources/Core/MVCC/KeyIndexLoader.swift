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
        leaf.usage.add(entry)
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

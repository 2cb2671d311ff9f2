internal import Primitives

/// A node of the key index: a leaf with keys and their entries, or a branch with child nodes.
///
/// A branch has one separator between each two children: all keys to its left sort before it, all keys to its right do
/// not. A branch also has the number of live keys below each child, so counting a range visits only the nodes at its
/// two bounds.
///
/// Unchecked `Sendable` because the class is mutable. This is safe: `KeyIndex` changes only nodes that have no other
/// references.
final class IndexNode: @unchecked Sendable {
    /// Maximum number of entries in a leaf. It is small, so that an insertion moves little data.
    static let leafCapacity = 64
    /// Maximum number of children of a branch. It is large, so that a million keys need only two levels of branches,
    /// which fit in the CPU caches.
    static let branchCapacity = 256
    /// Maximum total length of the keys in a node, in bytes. A longer node is split even if it has few keys.
    static let capacityByteCount = 16 * 1024
    /// The keys of a leaf, or the separators of a branch.
    var keys = PackedKeys()
    /// The entries of a leaf, one for each key.
    var entries: [IndexEntry] = []
    /// The children of a branch, one more than it has separators. Invariant: all leaves have the same depth.
    var children: [IndexNode] = []
    /// The number of live keys below each child of a branch.
    var liveCounts: [Int] = []
    /// A main revision after which no key in this subtree was created or deleted. The counts are valid from it on.
    var stableSince: Int64 = 0
    var usage = KeyUsage()

    init() {}

    func copy() -> IndexNode {
        let node = IndexNode()
        node.keys = keys
        node.entries = entries
        node.children = children
        node.liveCounts = liveCounts
        node.stableSince = stableSince
        node.usage = usage
        return node
    }

    var isLeaf: Bool { children.isEmpty }
    private var capacity: Int { isLeaf ? Self.leafCapacity : Self.branchCapacity }
    /// True if the node is less than a quarter full. It is then merged with a sibling if the result is at most three
    /// quarters full.
    private var isThin: Bool { count < capacity / 4 }

    /// Number of live keys in this subtree.
    var liveCount: Int {
        isLeaf ? liveCount(before: entries.count) : liveCounts.reduce(0, +)
    }

    /// Returns the number of live keys among the entries of a leaf before the index `end`.
    func liveCount(before end: Int) -> Int {
        // The array's own iterator would retain and release each entry.
        unsafe entries.withUnsafeBufferPointer { entries in
            var count = 0
            for index in 0..<end where unsafe entries[index].isLive { count += 1 }
            return count
        }
    }

    var count: Int { isLeaf ? entries.count : children.count }

    /// Returns the index of the child whose range contains `key`.
    func childIndex(of key: Bytes) -> Int { keys.countUpTo(key) }

    /// Returns the child at `index`. Copies it first if a snapshot of the index also refers to it.
    func uniqueChild(_ index: Int) -> IndexNode {
        if !isKnownUniquelyReferenced(&children[index]) { children[index] = children[index].copy() }
        return children[index]
    }

    // MARK: Splitting

    var isOverfull: Bool {
        count > capacity || (keys.byteCount > Self.capacityByteCount && count >= (isLeaf ? 2 : 4))
    }

    /// Removes the right part of an overfull node.
    ///
    /// - Parameter isAppended: True if the last insertion was at the end of the node. The left part then stays full,
    ///   because inserting keys in ascending order would otherwise leave all nodes half empty.
    /// - Returns: The new right sibling, and the separator between the two nodes.
    func split(isAppended: Bool) -> (separator: Bytes, right: IndexNode) {
        let right = IndexNode()
        right.stableSince = stableSince
        defer {
            right.sumUsage()
            usage.subtract(right.usage)
        }
        if isLeaf {
            let index = isAppended ? count - 1 : count / 2
            right.keys = keys.split(at: index)
            right.entries = Array(entries[index...])
            // The copy frees the capacity, which has just doubled.
            entries = Array(entries[..<index])
            return (Self.separator(keys[keys.count - 1], right.keys[0]), right)
        }
        let index = isAppended ? count - 2 : count / 2
        right.keys = keys.split(at: index)
        let separator = keys[index - 1]
        keys.remove(at: index - 1)
        right.children = Array(children[index...])
        right.liveCounts = Array(liveCounts[index...])
        children.removeSubrange(index...)
        liveCounts.removeSubrange(index...)
        return (separator, right)
    }

    /// Returns the shortest separator that sorts after `left` and not after `right`.
    static func separator(_ left: Bytes, _ right: Bytes) -> Bytes {
        var common = 0
        while common < left.count, left[common] == right[common] { common += 1 }
        return Bytes(right[...common])
    }

    // MARK: Merging

    /// Removes the child at `index` if it is empty, or merges it with a sibling if it has few entries.
    func repairChild(_ index: Int) {
        if children[index].count == 0 {
            removeChild(index)
        } else if children[index].isThin {
            if index + 1 < children.count, canJoin(index) {
                join(index)
            } else if index > 0, canJoin(index - 1) {
                join(index - 1)
            }
        }
    }

    private func removeChild(_ index: Int) {
        children.remove(at: index)
        liveCounts.remove(at: index)
        if keys.count > 0 { keys.remove(at: max(0, index - 1)) }
    }

    private func canJoin(_ left: Int) -> Bool {
        let (one, other) = (children[left], children[left + 1])
        return one.count + other.count <= one.capacity * 3 / 4
            && one.keys.byteCount + other.keys.byteCount <= Self.capacityByteCount / 2
    }

    /// Merges the children at `left` and `left + 1`.
    private func join(_ left: Int) {
        let right = children[left + 1]
        let node = uniqueChild(left)
        if !node.isLeaf { node.keys.insert(keys[left], at: node.keys.count) }
        node.keys.append(contentsOf: right.keys)
        node.entries.append(contentsOf: right.entries)
        node.children.append(contentsOf: right.children)
        node.liveCounts.append(contentsOf: right.liveCounts)
        node.stableSince = max(node.stableSince, right.stableSince)
        node.usage.add(right.usage)
        liveCounts[left] += liveCounts[left + 1]
        children.remove(at: left + 1)
        liveCounts.remove(at: left + 1)
        keys.remove(at: left)
    }
}

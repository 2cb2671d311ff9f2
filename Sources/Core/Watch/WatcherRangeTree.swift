internal import Primitives

/// An interval tree of watchers: ordered by the start of the key ranges, and each node has the maximum end of the
/// ranges in its subtree (Cormen et al., chapter 14.3). Watchers with the same range share a node.
///
/// It is an AVL tree (Adelson-Velsky and Landis, 1962), so that no order of ranges makes it deep: the heights of two
/// siblings differ by at most one. The nodes are stored in one array and refer to each other by index.
struct WatcherRangeTree {
    private struct Node {
        let lower: Bytes
        let upper: Bytes?
        /// The maximum end of the ranges in this subtree; nil if one of them has no upper bound.
        var reach: Bytes?
        /// Number of nodes on the longest path of this subtree.
        var height = 1
        var left: Int?
        var right: Int?
        var watchers = WatcherList(.index)
    }

    private var nodes: [Node] = []
    private var unused: [Int] = []
    private var root: Int?

    /// Number of nodes on the longest path.
    var height: Int { height(root) }

    // MARK: Searching

    /// Appends the watchers whose ranges contain a key to `found`.
    func collect(_ key: Bytes, into found: inout [Watcher]) {
        collect(key, root, into: &found)
    }

    private func collect(_ key: Bytes, _ position: Int?, into found: inout [Watcher]) {
        guard let position else { return }
        if let reach = nodes[position].reach, !key.precedes(reach) { return }
        collect(key, nodes[position].left, into: &found)
        guard !key.precedes(nodes[position].lower) else { return }
        if Self.isBefore(key, end: nodes[position].upper) { found += nodes[position].watchers.watchers }
        collect(key, nodes[position].right, into: &found)
    }

    private static func isBefore(_ key: Bytes, end: Bytes?) -> Bool {
        guard let end else { return true }
        return key.precedes(end)
    }

    // MARK: Changing

    mutating func insert(_ watcher: Watcher) {
        root = insert(watcher, root)
    }

    mutating func remove(_ watcher: Watcher) {
        root = remove(watcher, root)
    }

    private mutating func insert(_ watcher: Watcher, _ position: Int?) -> Int {
        guard let position else { return makeNode(watcher) }
        let order = order(watcher, position)
        if order == 0 {
            nodes[position].watchers.append(watcher)
            return position
        }
        if order < 0 {
            nodes[position].left = insert(watcher, nodes[position].left)
        } else {
            nodes[position].right = insert(watcher, nodes[position].right)
        }
        return balance(position)
    }

    private mutating func remove(_ watcher: Watcher, _ position: Int?) -> Int? {
        guard let position else { return nil }
        let order = order(watcher, position)
        if order == 0 {
            nodes[position].watchers.remove(watcher)
            guard nodes[position].watchers.isEmpty else { return position }
            let (left, right) = (nodes[position].left, nodes[position].right)
            nodes[position] = Node(lower: [], upper: [], reach: [])
            unused.append(position)
            return join(left, right)
        }
        if order < 0 {
            nodes[position].left = remove(watcher, nodes[position].left)
        } else {
            nodes[position].right = remove(watcher, nodes[position].right)
        }
        return balance(position)
    }

    /// Merges the two subtrees of a removed node.
    private mutating func join(_ left: Int?, _ right: Int?) -> Int? {
        guard let right else { return left }
        let (first, rest) = removeFirst(right)
        nodes[first].left = left
        nodes[first].right = rest
        return balance(first)
    }

    /// Detaches the first node of a subtree. Returns it, and the root of the others.
    private mutating func removeFirst(_ position: Int) -> (first: Int, rest: Int?) {
        guard let left = nodes[position].left else { return (position, nodes[position].right) }
        let (first, rest) = removeFirst(left)
        nodes[position].left = rest
        return (first, balance(position))
    }

    private mutating func makeNode(_ watcher: Watcher) -> Int {
        var node = Node(lower: watcher.lower, upper: watcher.upper, reach: watcher.upper)
        node.watchers.append(watcher)
        if let position = unused.popLast() {
            nodes[position] = node
            return position
        }
        nodes.append(node)
        return nodes.count - 1
    }

    private func order(_ watcher: Watcher, _ position: Int) -> Int {
        let order = watcher.lower.compare(nodes[position].lower)
        if order != 0 { return order }
        switch (watcher.upper, nodes[position].upper) {
        case (nil, nil): return 0
        case (nil, _): return 1
        case (_, nil): return -1
        case (let one?, let other?): return one.compare(other)
        }
    }

    // MARK: Balancing

    private func height(_ position: Int?) -> Int { position.map { nodes[$0].height } ?? 0 }

    /// Returns by how much a node's left subtree is higher than its right one.
    private func imbalance(_ position: Int) -> Int { height(nodes[position].left) - height(nodes[position].right) }

    /// Updates a node after the height of one subtree has changed by at most one. Returns the node that is in its place
    /// then.
    private mutating func balance(_ position: Int) -> Int {
        let difference = imbalance(position)
        assertAlways(abs(difference) <= 2, "the tree was balanced before the change")
        if difference == 2, var left = nodes[position].left {
            if imbalance(left) < 0, let inner = nodes[left].right { left = rotateLeft(left, inner) }
            return rotateRight(position, left)
        }
        if difference == -2, var right = nodes[position].right {
            if imbalance(right) > 0, let inner = nodes[right].left { right = rotateRight(right, inner) }
            return rotateLeft(position, right)
        }
        update(position)
        return position
    }

    private mutating func rotateRight(_ position: Int, _ child: Int) -> Int {
        nodes[position].left = nodes[child].right
        nodes[child].right = position
        update(position)
        update(child)
        return child
    }

    private mutating func rotateLeft(_ position: Int, _ child: Int) -> Int {
        nodes[position].right = nodes[child].left
        nodes[child].left = position
        update(position)
        update(child)
        return child
    }

    /// Computes a node's height and reach from those of its children.
    private mutating func update(_ position: Int) {
        nodes[position].height = 1 + max(height(nodes[position].left), height(nodes[position].right))
        var reach = nodes[position].upper
        for child in [nodes[position].left, nodes[position].right] {
            guard let child, let current = reach else { continue }
            guard let other = nodes[child].reach else {
                reach = nil
                continue
            }
            if current.precedes(other) { reach = other }
        }
        nodes[position].reach = reach
    }
}

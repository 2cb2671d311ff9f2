internal import Primitives

/// An index from a key to the watchers that cover it: a hash table for single keys, and a tree for ranges.
///
/// The cost of a lookup depends on the number of matching watchers, not on the total number.
///
/// A revision with many keys would still cost the product of its keys and their watchers, and cannot be interrupted.
/// After many matches, the watchers of a key therefore form groups until the end of the revision. Each of them later
/// searches the events of its group, when its stream has a turn.
struct WatcherIndex {
    /// Watchers of ranges with a common key. In the index, a proxy for the union of the ranges replaces them.
    struct Group {
        let proxy: Watcher
        /// Can contain the proxies of earlier groups.
        let members: [Watcher]
    }

    private var singles: [Bytes: WatcherList] = [:]
    private var ranges = WatcherRangeTree()
    private(set) var count = 0
    private var groups: [Group] = []
    /// Number of matches in the current revision.
    private var matchCount = 0

    mutating func insert(_ watcher: Watcher) {
        count += 1
        if watcher.isSingleKey {
            singles[watcher.lower, default: WatcherList(.index)].append(watcher)
        } else {
            ranges.insert(watcher)
        }
    }

    mutating func remove(_ watcher: Watcher) {
        count -= 1
        guard watcher.isSingleKey else {
            ranges.remove(watcher)
            return
        }
        guard var list = singles.removeValue(forKey: watcher.lower) else { unreachable("the watcher was inserted") }
        list.remove(watcher)
        if !list.isEmpty { singles[watcher.lower] = list }
    }

    /// Returns the number of matches as which one match of a key counts. Its comparisons can read the whole key.
    private static func weight(of key: Bytes) -> Int { 1 + key.count / 256 }

    /// Sets `found` to the watchers and proxies that cover a key. `endRevision` must follow before any other change.
    mutating func match(_ key: Bytes, revision: Int64, limits: WatchSettings.Grouping, into found: inout [Watcher]) {
        found.removeAll(keepingCapacity: true)
        if let list = singles[key] { found += list.watchers }
        let singleCount = found.count
        ranges.collect(key, into: &found)
        defer { matchCount += found.count * Self.weight(of: key) }
        guard matchCount >= limits.matchCount, found.count - singleCount >= limits.watcherCount else { return }
        var distinct = Self.classes(of: found[singleCount...]).map { group($0, revision: revision) }
        // A union is the last resort, because each member must then search the events of all.
        if 2 * distinct.count > limits.watcherCount { distinct = [group(distinct, revision: revision)] }
        found.replaceSubrange(singleCount..., with: distinct)
    }

    /// Partitions watchers by the events that they want. Those with equal ranges must be adjacent.
    private static func classes(of watchers: ArraySlice<Watcher>) -> [[Watcher]] {
        var classes: [[Watcher]] = []
        for watcher in watchers {
            // A range has at most four combinations of filters.
            if let index = classes.indices.suffix(4).last(where: { classes[$0][0].wantsSameEvents(as: watcher) }) {
                classes[index].append(watcher)
            } else {
                classes.append([watcher])
            }
        }
        return classes
    }

    /// Replaces several watchers with a proxy, and returns it. Returns a single watcher unchanged.
    private mutating func group(_ members: [Watcher], revision: Int64) -> Watcher {
        if members.count == 1 { return members[0] }
        reached(.watchersGrouped)
        let proxy = Watcher(proxyFor: members, revision: revision)
        for member in members { ranges.remove(member) }
        ranges.insert(proxy)
        groups.append(Group(proxy: proxy, members: members))
        return proxy
    }

    /// Dissolves and returns the groups. A proxy appears as a member before its own group.
    mutating func endRevision() -> [Group] {
        matchCount = 0
        guard !groups.isEmpty else { return [] }
        let ended = Array(exchange(&groups, with: []).reversed())
        for group in ended {
            ranges.remove(group.proxy)
            for member in group.members { ranges.insert(member) }
        }
        return Canary.groupedWatchersMissEvents.isChosen ? ended.map { Group(proxy: $0.proxy, members: []) } : ended
    }
}

/// An unordered list of watchers. Each watcher stores its index in the list, so removing one takes constant time. The
/// order is deterministic: it depends only on the sequence of additions and removals.
struct WatcherList {
    /// Selects the property of a watcher that stores its index in this list.
    enum Role {
        case index, catchUp, stream, unstarted
    }

    private let role: Role
    private(set) var watchers: [Watcher] = []

    init(_ role: Role) {
        self.role = role
    }

    var isEmpty: Bool { watchers.isEmpty }
    var count: Int { watchers.count }

    mutating func append(_ watcher: Watcher) {
        // Thousands of short calls of locks and elections can watch the same long key.
        if role == .index, let first = watchers.first { watcher.shareBounds(with: first) }
        watcher[position: role] = watchers.count
        watchers.append(watcher)
    }

    mutating func remove(_ watcher: Watcher) {
        let position = watcher[position: role]
        guard let last = watchers.popLast() else { return }
        if last !== watcher {
            watchers[position] = last
            last[position: role] = position
        }
    }
}

extension Watcher {
    fileprivate subscript(position role: WatcherList.Role) -> Int {
        get {
            switch role {
            case .index: indexPosition
            case .catchUp: catchUpPosition
            case .stream: streamPosition
            case .unstarted: unstartedPosition
            }
        }
        set {
            switch role {
            case .index: indexPosition = newValue
            case .catchUp: catchUpPosition = newValue
            case .stream: streamPosition = newValue
            case .unstarted: unstartedPosition = newValue
            }
        }
    }
}

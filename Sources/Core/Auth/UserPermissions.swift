internal import EtcdMessages
internal import Primitives

/// The combined permissions of all roles of a user (etcd v3.6 `server/auth/range_perm_cache.go`).
struct UserPermissions {
    private let readable: KeyIntervals
    private let writable: KeyIntervals

    init(_ permissions: [AuthPermission]) {
        readable = Self.intervals(permissions) { $0 == .read || $0 == .readWrite }
        writable = Self.intervals(permissions) { $0 == .write || $0 == .readWrite }
    }

    private static func intervals(
        _ permissions: [AuthPermission], where isWanted: (PermissionType) -> Bool
    ) -> KeyIntervals {
        KeyIntervals(
            permissions.filter { isWanted($0.permType) && !$0.key.isEmpty }.compactMap {
                KeyIntervals.Interval(key: $0.key, rangeEnd: $0.rangeEnd)
            })
    }

    func keys(with right: AccessRight) -> KeyIntervals {
        switch right {
        case .read: readable
        case .write: writable
        }
    }
}

/// A set of keys, stored as intervals.
final class KeyIntervals {
    /// The keys from `begin`, inclusive, to `end`, exclusive. A nil `end` means no upper bound.
    struct Interval {
        var begin: Bytes
        var end: Bytes?

        /// Creates the interval of a request or permission; nil if it is empty. An empty `rangeEnd` selects one key,
        /// `\0` all keys from `key` on.
        init?(key: Bytes, rangeEnd: Bytes) {
            begin = key
            if rangeEnd.isEmpty {
                end = key + [0]
            } else if rangeEnd == [0] {
                end = nil
            } else {
                guard key.precedes(rangeEnd) else { return nil }
                end = rangeEnd
            }
        }

        /// Returns whether this interval ends at or before `key`.
        func ends(atOrBefore key: Bytes) -> Bool {
            end.map { !key.precedes($0) } ?? false
        }

        /// Returns whether the end of this interval is not before that of `other`.
        func reaches(_ other: Interval) -> Bool {
            guard let end else { return true }
            return other.end.map { !end.precedes($0) } ?? false
        }
    }

    /// The union of the intervals. Invariant: in ascending order, with a gap between each two.
    private var intervals: [Interval] = []
    /// The intervals in their original order.
    private let unordered: [Interval]
    /// The tree for empty ranges; nil until its first use. It is cached, because a transaction can have thousands of
    /// such ranges.
    private var tree: IntervalTree?

    init(_ unordered: [Interval]) {
        self.unordered = unordered
        for interval in unordered.sorted(by: { $0.begin.precedes($1.begin) }) {
            guard let last = intervals.last, last.end.map({ !$0.precedes(interval.begin) }) ?? true else {
                intervals.append(interval)
                continue
            }
            if interval.reaches(last) { intervals[intervals.count - 1].end = interval.end }
        }
    }

    /// Returns whether the set contains all keys of a request.
    func contains(key: Bytes, rangeEnd: Bytes, order: () -> IntervalOrder) -> Bool {
        guard !key.isEmpty else { return false }
        guard let wanted = Interval(key: key, rangeEnd: rangeEnd) else {
            if tree?.order != order() { tree = IntervalTree(unordered, order: order()) }
            return tree?.allows(from: key, to: rangeEnd) == true
        }
        return interval(containing: key)?.reaches(wanted) == true
    }

    /// Returns whether the set contains all keys of a lease. Examines at most one key in each interval.
    func containsKeys(attachedTo lease: LeaseID, _ leases: some LeaseKeys) -> Bool {
        var start: Bytes? = []
        while let key = start.flatMap({ leases.firstKey(attachedTo: lease, from: $0) }) {
            guard let interval = interval(containing: key) else { return false }
            start = Canary.leaseKeysUnchecked.isChosen ? nil : interval.end
        }
        return true
    }

    private func interval(containing key: Bytes) -> Interval? {
        let next = intervals.partitioningIndex { key.precedes($0.begin) }
        return next > 0 && !intervals[next - 1].ends(atOrBefore: key) ? intervals[next - 1] : nil
    }
}

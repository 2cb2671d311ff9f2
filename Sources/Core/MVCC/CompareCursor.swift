internal import EtcdMessages
internal import Primitives
internal import Store

/// A compare in progress (etcd v3.6 `server/etcdserver/txn/txn.go`, `applyCompare`). It sees the newest change of each
/// key, so its source must not change between slices.
struct CompareCursor: Sendable {
    let compare: Compare
    /// The keys that are not compared yet.
    var remaining: KeyRange
    var hasLiveKey = false

    init(_ compare: Compare) {
        self.compare = compare
        remaining = KeyRange(key: compare.key, rangeEnd: compare.rangeEnd)
    }
}

extension RangeSource {
    /// Returns whether every live key in the compare's range satisfies the compare; nil if the budget ends before. If
    /// the range has no live key, the compare sees a key whose numbers are all 0; a compare of values then always
    /// fails.
    func advance(_ cursor: inout CompareCursor, _ budget: inout RemainingBudget) throws(MVCCError) -> Bool? {
        let (compare, range) = (cursor.compare, cursor.remaining)
        var allSatisfied = true
        var isAtEnd = true
        try index.visit(from: range.lower, to: range.upper) { (leaf, position) throws(MVCCError) in
            if budget.isSpent(bodyByteCount: 0) {
                cursor.remaining.lower = leaf.keys[position]
                isAtEnd = Canary.compareEndsWithSlice.isChosen
                return false
            }
            budget.countKey()
            let entry = leaf.entries[position]
            guard entry.isLive else { return true }
            cursor.hasLiveKey = true
            if compare.readsRecord(of: entry) {
                budget.readRecord()
                budget.spend(byteCount: compare.operandValue.count)
            }
            allSatisfied = compare.accepts(try order(of: entry, to: compare))
            return allSatisfied
        }
        guard isAtEnd else { return nil }
        if cursor.hasLiveKey { return allSatisfied }
        return compare.target == .value ? false : compare.accepts(compare.order(of: 0))
    }

    /// Compares the stored value with the given one: negative if the stored value is less, 0 if both are equal.
    private func order(of entry: IndexEntry, to compare: Compare) throws(MVCCError) -> Int {
        switch compare.target {
        case .version: return compare.order(of: entry.version)
        case .create: return compare.order(of: entry.createRevision)
        case .mod: return compare.order(of: entry.newest.main)
        case .lease: return compare.order(of: entry.newest.hasLease ? try fields(entry.newest).lease : 0)
        case .value:
            let order = try withRecord(entry.newest) { record in
                StoredKeyValue(record).map { compare.order(ofValue: record.extracting($0.value)) }
            }
            guard let order else { throw .store(.corrupt("a record is not a KeyValue")) }
            return order
        default: return 0
        }
    }
}

extension Compare {
    /// Returns whether the index is not sufficient to compare a live key.
    func readsRecord(of entry: IndexEntry) -> Bool { target == .value || target == .lease && entry.newest.hasLease }

    /// Compares a stored number with the operand, which is 0 if the request has none that fits the target.
    fileprivate func order(of stored: Int64) -> Int {
        let operand: Int64 =
            switch (target, targetUnion) {
            case (.version, .version(let number)), (.create, .createRevision(let number)),
                (.mod, .modRevision(let number)), (.lease, .lease(let number)):
                number
            default: 0
            }
        return stored == operand ? 0 : (stored < operand ? -1 : 1)
    }

    fileprivate var operandValue: Bytes {
        if case .value(let value) = targetUnion { value } else { [] }
    }

    fileprivate func order(ofValue stored: RawSpan) -> Int {
        unsafe stored.withUnsafeBytes { left in
            unsafe operandValue.withUnsafeBytes { right in unsafe compareBytes(left, right) }
        }
    }

    /// Returns whether the request's comparison operator accepts `order`, the result of comparing the stored value with
    /// the given one.
    fileprivate func accepts(_ order: Int) -> Bool {
        switch result {
        case .equal: order == 0
        case .notEqual: order != 0
        case .greater: order > 0
        case .less: order < 0
        default: true
        }
    }
}

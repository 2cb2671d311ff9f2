internal import Primitives

/// Sums over some keys. Each node of the index maintains those of its subtree.
struct KeyUsage: Equatable {
    /// Length in bytes of the current records.
    var liveByteCount = 0
    /// Number and length in bytes of all records, including earlier versions and deletions.
    var recordCount = 0
    var byteCount = 0
    /// Upper bound of the main revisions.
    var lastRevision: Int64 = 0

    /// Adds a change of a key whose current record had this length.
    mutating func add(_ change: KeyChange, replacing oldByteCount: Int) {
        liveByteCount += change.isTombstone ? 0 : change.byteCount
        if !Canary.usageKeepsReplacedRecords.isChosen { liveByteCount -= oldByteCount }
        recordCount += 1
        byteCount += change.byteCount
        lastRevision = max(lastRevision, change.main)
    }

    mutating func add(_ entry: borrowing IndexEntry) {
        add(entry.newest, replacing: 0)
        recordCount += entry.past.count
        for change in entry.past { byteCount += change.byteCount }
    }

    mutating func add(_ other: KeyUsage) {
        liveByteCount += other.liveByteCount
        recordCount += other.recordCount
        byteCount += other.byteCount
        lastRevision = max(lastRevision, other.lastRevision)
    }

    mutating func subtract(_ other: KeyUsage) {
        liveByteCount -= other.liveByteCount
        recordCount -= other.recordCount
        byteCount -= other.byteCount
    }
}

extension IndexNode {
    /// Computes `usage` from the entries or the children.
    func sumUsage() {
        var sum = KeyUsage()
        for index in entries.indices { sum.add(entries[index]) }
        for child in children { sum.add(child.usage) }
        usage = sum
    }

    /// Covers a range with whole subtrees, and with single entries at its bounds. A nil bound is unlimited.
    ///
    /// - Parameter subtree: Returns false to visit the parts of the subtree instead.
    func cover(from lower: Bytes?, to upper: Bytes?, subtree: (KeyUsage) -> Bool, entry: (IndexEntry) -> Void) {
        if lower == nil, upper == nil, subtree(usage) { return }
        if isLeaf {
            let first = lower.map { keys.search($0).index } ?? 0
            let end = upper.map { keys.search($0).index } ?? count
            for index in stride(from: first, to: end, by: 1) { entry(entries[index]) }
            return
        }
        let first = lower.map(childIndex) ?? 0
        let last = upper.map(childIndex) ?? count - 1
        for index in stride(from: first, through: last, by: 1) {
            children[index].cover(
                from: index == first ? lower : nil, to: index == last ? upper : nil, subtree: subtree, entry: entry)
        }
    }
}

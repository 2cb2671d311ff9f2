package import EtcdMessages
package import Primitives

/// The sizes of requests before their execution, from the sums of the index. Their time does not depend on the number
/// of keys in a range.
extension MVCCStore {
    /// Estimated memory in bytes of the key index, and of the keys that are attached to leases.
    package var indexByteCount: Int { index.root.usage.indexByteCount }

    /// Returns the length in bytes of a key's current record; 0 if it has none.
    package func recordByteCount(of key: Bytes) -> Int { index.find(key)?.live(at: currentRevision)?.byteCount ?? 0 }

    /// Estimates the length in bytes of the records that a range reads, if all current records have the same length. A
    /// single key counts as nothing. A sorted range also has a cost for each key, whatever its limit.
    package func estimatedByteCount(of request: RangeRequest) -> Int {
        if request.rangeEnd.isEmpty || request.countOnly { return 0 }
        let keys = liveKeys(in: KeyRange(request))
        let readsPart = request.limit > 0 && request.limit < keys.count && request.sortTarget != .value
        let byteCount = readsPart ? keys.recordByteCount / keys.count * Int(request.limit) : keys.recordByteCount
        return byteCount + (RangeOrder(request) == nil ? 0 : keys.count * MemoryLayout<RangeCandidate>.stride)
    }

    /// Estimates the memory in bytes that the deletions of ranges need until they are committed to the backend.
    package func memoryByteCount(of deletions: [DeleteRangeRequest]) -> Int {
        // As measured with keys of 7 to 120 bytes.
        let (bytesPerKey, copiesPerKey) = (300, 4)
        let keys = liveKeys(in: deletions)
        return bytesPerKey * keys.count + copiesPerKey * keys.keyByteCount
    }

    /// Estimates the `RecordAllowance` that a transaction would need now. Single keys, and ranges whose size the index
    /// does not know, count as empty. This includes all ranges after the deletion of a range.
    ///
    /// The result is a lower bound, unless a range has a limit and is not sorted by key.
    package func estimatedRecordByteCount(of request: TxnRequest) throws(MVCCError) -> Int {
        var byteCount = 0
        var deletions: [DeleteRangeRequest] = []
        // Each earlier write of a single key may have added a key to any range, or replaced one of its records.
        var putCount = 0
        var replacedByteCount = 0
        try previewOperations(of: request) { operation in
            switch operation {
            case .range(let range) where range.readsCurrentRecords && deletions.isEmpty:
                byteCount += max(0, returnedByteCount(of: range, addedCount: putCount) - replacedByteCount)
            case .deleteRange(let deletion) where !deletion.rangeEnd.isEmpty: deletions.append(deletion)
            case .deleteRange(let deletion): replacedByteCount += recordByteCount(of: deletion.key)
            case .put(let put):
                putCount += 1
                replacedByteCount += recordByteCount(of: put.key)
            case .range, .txn: break
            }
        }
        let unreturnedByteCount = replacedByteCount + liveKeys(in: deletions.filter { !$0.prevKv }).recordByteCount
        return byteCount + max(0, liveKeys(in: deletions).recordByteCount - unreturnedByteCount)
    }

    /// Returns the length in bytes of the current records that stay within a range's limit if some keys are added.
    private func returnedByteCount(of request: RangeRequest, addedCount: Int) -> Int {
        let keys = liveKeys(in: KeyRange(request))
        let count = request.limit > 0 ? max(0, Int(request.limit) - addedCount) : keys.count
        guard count < keys.count else { return keys.recordByteCount }
        // The average can reject a write that would fit. That does less harm than to execute it without a response.
        guard request.sortTarget == .key else { return keys.recordByteCount / keys.count * count }
        let first = index.rank(request.key) + (request.sortOrder == .descend ? keys.count - count : 0)
        return index.liveByteCount(ofFirst: first + count) - index.liveByteCount(ofFirst: first)
    }

    private func liveKeys(in range: KeyRange) -> LiveKeys {
        var keys = LiveKeys()
        keys.add(from: range.lower, to: range.upper, of: index)
        return keys
    }

    /// Counts each key once, even if the ranges overlap.
    private func liveKeys(in deletions: [DeleteRangeRequest]) -> LiveKeys {
        var keys = LiveKeys()
        var countedEnd: Bytes = []
        for deletion in deletions.sorted(by: { $0.key.precedes($1.key) }) {
            let range = KeyRange(key: deletion.key, rangeEnd: deletion.rangeEnd)
            keys.add(from: range.lower.precedes(countedEnd) ? countedEnd : range.lower, to: range.upper, of: index)
            guard let upper = range.upper else { break }
            if countedEnd.precedes(upper) { countedEnd = upper }
        }
        return keys
    }
}

/// The number of some keys, their total length, and that of their current records, in bytes.
private struct LiveKeys {
    private(set) var count = 0
    private(set) var keyByteCount = 0
    private(set) var recordByteCount = 0

    /// Adds the keys from `lower` on, before `upper`. A nil `upper` means no upper bound.
    mutating func add(from lower: Bytes, to upper: Bytes?, of index: KeyIndex) {
        let liveCount = index.liveCount(from: lower, to: upper)
        guard liveCount > 0 else { return }
        count += liveCount
        index.root.cover(from: lower, to: upper) { subtree in
            keyByteCount += subtree.liveKeyByteCount
            recordByteCount += subtree.liveByteCount
            return true
        } entry: { entry, byteCount in
            guard entry.isLive else { return }
            keyByteCount += byteCount
            recordByteCount += entry.newest.byteCount
        }
    }
}

extension RangeRequest {
    /// A request for the keys of a deletion or a comparison.
    package init(key: Bytes, rangeEnd: Bytes) {
        self.init()
        self.key = key
        self.rangeEnd = rangeEnd
    }

    /// True if the sums of the index describe the records that the range can return.
    fileprivate var readsCurrentRecords: Bool {
        !rangeEnd.isEmpty && revision == 0 && !keysOnly && !countOnly && !hasFilter
    }
}

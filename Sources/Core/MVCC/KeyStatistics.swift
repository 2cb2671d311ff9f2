package import EtcdMessages
internal import Primitives

/// Sizes and write rates of prefixes, from a snapshot of the index. It reads no records, and can be used on any thread.
package struct KeyStatistics: Sendable {
    /// Maximum number of prefixes, and of keys without a prefix, that a request examines.
    private static let maxStepCount = 100_000
    /// Maximum number of bytes that a prefix adds to the requested one.
    private static let maxPrefixByteCount = 512
    private static let defaultLimit = 20
    /// Maximum length in bytes of the prefixes in a response, if each is as long as possible. No budget counts the
    /// response before it is complete.
    private static let maxResponseByteCount = 8 << 20

    let index: KeyIndex
    package let revision: Int64
    /// The revision after which writes count as recent, and the time since then.
    let recentRevision: Int64
    let recentMilliseconds: Int64

    /// Returns the largest prefixes that consist of the requested one and `depth` further parts, each ending with a
    /// slash.
    package func prefixes(_ request: PrefixesRequest) -> PrefixesResponse {
        var response = PrefixesResponse()
        response.total = usage(of: request.prefix)
        response.recentMilliseconds = recentMilliseconds
        let limit = request.limit == 0 ? Self.defaultLimit : Int(request.limit)
        let maxCount = min(limit, max(1, Self.maxResponseByteCount / (request.prefix.count + Self.maxPrefixByteCount)))
        func keepLargest() {
            response.prefixes.sort { $0[request.order] > $1[request.order] }
            guard response.prefixes.count > maxCount else { return }
            response.prefixes.removeSubrange(maxCount...)
            if maxCount < limit { response.incomplete = true }
        }
        var position: Bytes? = request.prefix
        var stepCount = 0
        while stepCount < Self.maxStepCount, let lower = position.take() {
            index.visit(from: lower, to: request.prefix.prefixEnd) { (leaf, offset) throws(Never) in
                stepCount += 1
                guard let prefix = Self.prefix(of: leaf.keys[offset], request) else {
                    return stepCount < Self.maxStepCount
                }
                response.prefixes.append(usage(of: prefix))
                position = prefix.prefixEnd
                return false
            }
            if response.prefixes.count == 2 * maxCount { keepLargest() }
        }
        keepLargest()
        if stepCount == Self.maxStepCount { response.incomplete = true }
        return response
    }

    /// Returns the prefix of a key; nil if it has too few parts. A slash at the start of a key ends no part.
    private static func prefix(of key: Bytes, _ request: PrefixesRequest) -> Bytes? {
        let slashes = key.indices.dropFirst(max(1, request.prefix.count)).prefix(maxPrefixByteCount).filter {
            key[$0] == UInt8(ascii: "/")
        }
        return slashes.dropFirst(max(0, Int(request.depth) - 1)).first.map { Bytes(key[...$0]) }
    }

    private func usage(of prefix: Bytes) -> PrefixUsage {
        var sum = KeyUsage()
        var usage = PrefixUsage()
        // Only leaves with recent writes, and the two at the bounds, are read.
        index.root.cover(from: prefix.isEmpty ? nil : prefix, to: prefix.prefixEnd) { subtree in
            guard subtree.lastRevision <= recentRevision else { return false }
            reached(.statisticsSkippedSubtree)
            sum.add(subtree)
            return true
        } entry: { entry, keyByteCount in
            sum.add(entry, keyByteCount: keyByteCount)
            usage.recentWrites += Int64(entry.changeCount(after: recentRevision))
        }
        usage.prefix = prefix
        usage.keys = Int64(index.liveCount(from: prefix, to: prefix.prefixEnd))
        assertAlways(usage.keys <= sum.recordCount, "every key has a record")
        usage.liveBytes = Int64(sum.liveByteCount)
        usage.revisions = Int64(sum.recordCount)
        usage.totalBytes = Int64(sum.byteCount)
        return usage
    }
}

extension PrefixUsage {
    fileprivate subscript(order: PrefixOrder) -> Int64 {
        switch order {
        case .keys: keys
        case .revisions: revisions
        case .writes: recentWrites
        default: totalBytes
        }
    }
}

extension PrefixesRequest {
    /// The keys that the request examines. It needs the same permission as reading them.
    package var range: RangeRequest {
        var range = RangeRequest()
        range.key = prefix.isEmpty ? [0] : prefix
        range.rangeEnd = prefix.prefixRangeEnd
        return range
    }
}

extension MVCCStore {
    /// Returns the current statistics.
    ///
    /// - Parameter revision: The revision that was current `milliseconds` ago.
    package func statistics(since revision: Int64, milliseconds: Int64) -> KeyStatistics {
        KeyStatistics(
            index: index, revision: currentRevision, recentRevision: revision, recentMilliseconds: milliseconds)
    }
}

/// Sums over some keys. Each node of the index maintains those of its subtree.
struct KeyUsage: Equatable {
    /// Memory of the index in bytes for a key, without the key itself, and for each record. This is the measured memory
    /// of a key with two records, so that a deletion adds little to the estimate.
    private static let indexOverhead = (key: 72, record: 24)
    /// Memory in bytes of a key in the set of its lease, without the key itself.
    private static let leaseOverhead = 72

    /// Length in bytes of the current records, and of their keys.
    var liveByteCount = 0
    var liveKeyByteCount = 0
    /// Estimated memory in bytes of the index, and of the keys that are attached to leases.
    var indexByteCount = 0
    /// Number and length in bytes of all records, including earlier versions and deletions.
    var recordCount = 0
    var byteCount = 0
    /// Upper bound of the main revisions.
    var lastRevision: Int64 = 0

    /// Adds a change of a key.
    ///
    /// - Parameter previous: The key's newest change before; nil if the key is new.
    mutating func add(_ change: KeyChange, keyByteCount: Int, after previous: KeyChange?) {
        if !change.isTombstone {
            liveByteCount += change.byteCount
            liveKeyByteCount += keyByteCount
            if change.hasLease { indexByteCount += Self.leaseOverhead + keyByteCount }
        }
        if let previous, !previous.isTombstone {
            if !Canary.usageKeepsReplacedRecords.isChosen { liveByteCount -= previous.byteCount }
            liveKeyByteCount -= keyByteCount
            if previous.hasLease { indexByteCount -= Self.leaseOverhead + keyByteCount }
        }
        indexByteCount += Self.indexOverhead.record + (previous == nil ? Self.indexOverhead.key + keyByteCount : 0)
        recordCount += 1
        byteCount += change.byteCount
        lastRevision = max(lastRevision, change.main)
    }

    mutating func add(_ entry: borrowing IndexEntry, keyByteCount: Int) {
        add(entry.newest, keyByteCount: keyByteCount, after: nil)
        indexByteCount += entry.past.count * Self.indexOverhead.record
        recordCount += entry.past.count
        for change in entry.past { byteCount += change.byteCount }
    }

    mutating func add(_ other: KeyUsage) {
        liveByteCount += other.liveByteCount
        liveKeyByteCount += other.liveKeyByteCount
        indexByteCount += other.indexByteCount
        recordCount += other.recordCount
        byteCount += other.byteCount
        lastRevision = max(lastRevision, other.lastRevision)
    }

    mutating func subtract(_ other: KeyUsage) {
        assertAlways(other.recordCount <= recordCount && other.byteCount <= byteCount, "a subtree contains its parts")
        liveByteCount -= other.liveByteCount
        liveKeyByteCount -= other.liveKeyByteCount
        indexByteCount -= other.indexByteCount
        recordCount -= other.recordCount
        byteCount -= other.byteCount
    }
}

extension IndexNode {
    /// Computes `usage` from the entries or the children.
    func sumUsage() {
        var sum = KeyUsage()
        for index in entries.indices { sum.add(entries[index], keyByteCount: keys.range(of: index).count) }
        for child in children { sum.add(child.usage) }
        usage = sum
    }

    /// Covers a range with whole subtrees, and with single entries at its bounds. A nil bound is unlimited.
    ///
    /// - Parameter subtree: Returns false to visit the parts of the subtree instead.
    func cover(
        from lower: Bytes?, to upper: Bytes?, subtree: (KeyUsage) -> Bool,
        entry: (IndexEntry, _ keyByteCount: Int) -> Void
    ) {
        if lower == nil, upper == nil, subtree(usage) { return }
        if isLeaf {
            let first = lower.map { keys.search($0).index } ?? 0
            let end = upper.map { keys.search($0).index } ?? count
            for index in stride(from: first, to: end, by: 1) { entry(entries[index], keys.range(of: index).count) }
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

internal import EtcdMessages
internal import Primitives

/// The requested sort order of a range, if it differs from key order.
struct RangeOrder: Sendable {
    var target: SortTarget
    var isDescending: Bool

    /// Returns nil if the request asks for key order. Unknown enum values also mean key order, as in etcd; only
    /// requests from the log can have them, because `RequestChecks` rejects them.
    init?(_ request: RangeRequest) {
        target = request.sortTarget
        isDescending = request.sortOrder == .descend
        let isKnown = (0...4).contains(target.rawValue) && (0...2).contains(request.sortOrder.rawValue)
        // Order NONE with another target than the key means ascending.
        guard isKnown, target != .key || isDescending else { return nil }
    }

    /// Returns whether `left` sorts before `right`. Equal candidates are sorted by key.
    func precedes(_ left: RangeCandidate, _ right: RangeCandidate) -> Bool {
        var order = 0
        if target == .value {
            order = RangeCandidate.compareValues(left, right)
        } else if left.number != right.number {
            order = left.number < right.number ? -1 : 1
        }
        if order == 0 { return left.ordinal < right.ordinal }
        return isDescending ? order > 0 : order < 0
    }
}

/// A key collected for a sorted range.
struct RangeCandidate: Sendable {
    var revision: Revision
    /// The position in key order.
    var ordinal: Int
    /// The number to sort by. Not used when sorting by value.
    var number: Int64
    /// The record and the position of the value in it. Set only when sorting by value.
    var record: Bytes = []
    var value = 0..<0

    /// Memory in bytes that an array and the allocator need in addition to the contents.
    private static let allocationByteCount = 48

    var memoryByteCount: Int {
        MemoryLayout<Self>.stride + (record.isEmpty ? 0 : record.count + Self.allocationByteCount)
    }

    static func compareValues(_ left: RangeCandidate, _ right: RangeCandidate) -> Int {
        unsafe left.record.withUnsafeBytes { one in
            unsafe right.record.withUnsafeBytes { other in
                unsafe compareBytes(
                    UnsafeRawBufferPointer(rebasing: one[left.value]),
                    UnsafeRawBufferPointer(rebasing: other[right.value]))
            }
        }
    }
}

/// Sorts concatenated keys by eight bytes at a time. Comparing two integers in an array is faster than reading two keys
/// at random positions in memory. Keys with equal chunks are then sorted by their next eight bytes.
enum KeySort {
    /// Eight bytes of a key as a big-endian integer. At the end of a key there may be fewer bytes; their number makes a
    /// key sort after its own prefixes.
    private struct Chunk: Comparable {
        var bytes: UInt64
        var count: UInt8
        /// The number of the key. It keeps equal keys in their original order.
        var key: Int

        static func < (left: Chunk, right: Chunk) -> Bool {
            if left.bytes != right.bytes { return left.bytes < right.bytes }
            if left.count != right.count { return left.count < right.count }
            return left.key < right.key
        }
    }

    /// Returns the numbers from 0 to `count - 1`, sorted by the keys with these numbers.
    ///
    /// - Parameter range: Returns the position in `keys` of the key with a number.
    static func sortedOrder(count: Int, keys: Bytes, range: (Int) -> Range<Int>) -> [Int] {
        var order = Array(0..<count)
        var open = [(range: 0..<count, offset: commonPrefix(count: count, keys: keys, range: range))]
        var chunks: [Chunk] = []
        // An explicit stack instead of recursion, because keys may have common prefixes of a million bytes.
        while let (part, offset) = open.popLast() {
            chunks.removeAll(keepingCapacity: true)
            for position in part { chunks.append(chunk(of: order[position], at: offset, keys, range(order[position]))) }
            chunks.sort()
            var start = 0
            for index in chunks.indices {
                order[part.lowerBound + index] = chunks[index].key
                let isLast = index + 1 == chunks.count
                guard
                    isLast || chunks[index + 1].bytes != chunks[index].bytes
                        || chunks[index + 1].count != chunks[index].count
                else { continue }
                if index > start, chunks[index].count == 8 {
                    let lower = part.lowerBound + start
                    open.append((lower..<part.lowerBound + index + 1, offset + 8))
                }
                start = index + 1
            }
        }
        return order
    }

    /// Returns the length in bytes of the common prefix of all keys.
    private static func commonPrefix(count: Int, keys: Bytes, range: (Int) -> Range<Int>) -> Int {
        guard count > 0 else { return 0 }
        let first = range(0)
        var length = first.count
        for key in 1..<max(count, 1) where length > 0 {
            let other = range(key)
            length = min(length, other.count)
            var same = 0
            while same < length, keys[first.lowerBound + same] == keys[other.lowerBound + same] { same += 1 }
            length = same
        }
        return length
    }

    private static func chunk(of key: Int, at offset: Int, _ keys: Bytes, _ range: Range<Int>) -> Chunk {
        let count = max(0, min(8, range.count - offset))
        var bytes: UInt64 = 0
        if count == 8 {
            bytes = unsafe keys.withUnsafeBytes {
                unsafe $0.loadUnaligned(fromByteOffset: range.lowerBound + offset, as: UInt64.self).bigEndian
            }
            return Chunk(bytes: bytes, count: 8, key: key)
        }
        for index in 0..<count { bytes |= UInt64(keys[range.lowerBound + offset + index]) << UInt64(56 - 8 * index) }
        return Chunk(bytes: bytes, count: UInt8(count), key: key)
    }
}

/// Sorts candidates that arrive in batches. Each batch is sorted on arrival, and the batches are merged as candidates
/// are taken, so that no single step sorts everything.
struct SortedRuns: Sendable {
    private struct Run: Sendable {
        var candidates: [RangeCandidate]
        var next = 0
        var head: RangeCandidate { candidates[next] }
    }

    /// Invariant: no run is empty. During merging, this is a binary heap ordered by the runs' heads.
    private var runs: [Run] = []
    private(set) var count = 0
    /// Memory in bytes of the remaining candidates and their records.
    private(set) var memoryByteCount = 0

    /// Adds a batch.
    ///
    /// - Precondition: `beginMerge` has not been called.
    mutating func add(_ batch: [RangeCandidate], order: RangeOrder) {
        guard !batch.isEmpty else { return }
        count += batch.count
        for candidate in batch { memoryByteCount += candidate.memoryByteCount }
        runs.append(Run(candidates: batch.sorted { order.precedes($0, $1) }))
    }

    /// Drops the candidates beyond a limit once they are the majority, so that each pays for one step of the merge.
    ///
    /// - Precondition: `beginMerge` has not been called.
    mutating func trim(to limit: Int, order: RangeOrder) {
        guard count / 2 > limit else { return }
        reached(.mvccCandidatesDropped)
        beginMerge(order: order)
        let kept = (0..<limit).compactMap { _ in take(order: order) }
        self = SortedRuns()
        add(kept, order: order)
    }

    /// Prepares for `take`.
    mutating func beginMerge(order: RangeOrder) {
        for index in (0..<runs.count / 2).reversed() { siftDown(index, order) }
    }

    /// Removes and returns the next candidate; nil at the end.
    mutating func take(order: RangeOrder) -> RangeCandidate? {
        guard !runs.isEmpty else { return nil }
        let next = runs[0].next
        let candidate = runs[0].candidates[next]
        count -= 1
        memoryByteCount -= candidate.memoryByteCount
        // Releases the record here, because the response holds a copy of it.
        runs[0].candidates[next].record = []
        runs[0].next += 1
        if runs[0].next == runs[0].candidates.count {
            runs.swapAt(0, runs.count - 1)
            runs.removeLast()
        }
        siftDown(0, order)
        return candidate
    }

    private mutating func siftDown(_ start: Int, _ order: RangeOrder) {
        var index = start
        while true {
            var least = index
            for child in [2 * index + 1, 2 * index + 2] where child < runs.count {
                if order.precedes(runs[child].head, runs[least].head) { least = child }
            }
            if least == index { return }
            runs.swapAt(index, least)
            index = least
        }
    }
}

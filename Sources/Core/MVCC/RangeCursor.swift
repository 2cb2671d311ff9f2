package import EtcdMessages
package import Primitives

/// A range read in progress. It advances in slices, and other events are handled between them. Later writes do not
/// change the response. A compaction past the revision ends the read with `Compacted`, unless it is pinned.
///
/// Noncopyable because it owns the response: with a second reference, each slice would copy the whole buffer.
package struct RangeCursor: ~Copyable, Sendable {
    enum Phase {
        /// Visits the keys in order and appends their records to the response.
        case streaming
        /// Collects the keys for sorting.
        case gathering
        /// Appends the collected records to the response in the requested order.
        case emitting
        case done
    }

    let request: RangeRequest
    /// The revision at which the range is read.
    package let revision: Int64
    /// The revision for the response header.
    package let headerRevision: Int64
    let upper: Bytes?
    /// The requested sort order; nil if it equals the key order.
    let order: RangeOrder?
    let hasFilter: Bool

    var phase: Phase
    /// The key at which the next slice continues; empty if the range is complete.
    var position: Bytes
    /// Number of keys in the range at the revision, regardless of limit and filters; nil if the read must count them.
    var totalCount: Int64?
    /// Number of visited keys that were live at the revision.
    var passedCount: Int64 = 0
    /// Number of visited keys that passed the filters.
    var matchedCount: Int64 = 0
    var emittedCount: Int64 = 0
    var candidates = SortedRuns()
    /// The response so far. It has lent records only in a pinned read.
    package internal(set) var body = SplicedBytes()

    init(_ request: RangeRequest, revision: Int64, headerRevision: Int64, totalCount: Int64?) {
        self.request = request
        self.revision = revision
        self.headerRevision = headerRevision
        self.totalCount = totalCount
        let range = KeyRange(request)
        upper = range.upper
        position = range.lower
        order = request.countOnly ? nil : RangeOrder(request)
        hasFilter = request.hasFilter
        phase = order == nil ? .streaming : .gathering
    }

    /// Returns the read so far, and starts again at the same revision.
    @discardableResult
    package mutating func take() -> RangeCursor {
        let fresh = RangeCursor(request, revision: revision, headerRevision: headerRevision, totalCount: totalCount)
        return exchange(&self, with: fresh)
    }

    /// Maximum number of keys to collect: one more than the limit, to find out whether there are more. Unlimited if
    /// there is no limit, or if the limit applies only after sorting or filtering.
    ///
    /// With order NONE, a sort by another target than the key sorts only the keys within the limit, unless there is a
    /// filter.
    var fetchCount: Int64 {
        guard request.limit > 0, hasDefaultOrder, !hasFilter else { return .max }
        return request.limit == .max ? .max : request.limit + 1
    }

    /// True if etcd treats the requested order as key order, and therefore applies the limit before sorting.
    private var hasDefaultOrder: Bool {
        request.sortOrder == .none || (request.sortOrder == .ascend && request.sortTarget == .key)
    }

    /// True if the response has as many records as the limit allows.
    var isFull: Bool { request.limit > 0 && emittedCount >= request.limit }

    /// Returns whether the revisions of a record pass the filters. A filter of 0 is not set.
    func admits(modRevision: Int64, createRevision: Int64) -> Bool {
        (request.maxModRevision == 0 || modRevision <= request.maxModRevision)
            && (request.minModRevision == 0 || modRevision >= request.minModRevision)
            && (request.maxCreateRevision == 0 || createRevision <= request.maxCreateRevision)
            && (request.minCreateRevision == 0 || createRevision >= request.minCreateRevision)
    }

    var hasCreateFilter: Bool { request.minCreateRevision != 0 || request.maxCreateRevision != 0 }

    /// Length in bytes of a record's tag and length, and of the usual fields after the last record.
    static let framingByteCount = 16

    /// Appends a stored record to the response, without its value if the request has `keys_only`.
    ///
    /// - Parameter keepsLease: True if a record without its value keeps its lease.
    /// - Returns: False if the record is malformed.
    mutating func append(_ record: RawSpan, keepsLease: Bool) -> Bool {
        emittedCount += 1
        guard request.keysOnly else {
            // Most responses have one record, and would otherwise grow three times.
            if body.copied.isEmpty { body.copied.reserveCapacity(record.byteCount + Self.framingByteCount) }
            body.copied.appendField(2, contentByteCount: record.byteCount)
            body.copied.append(contentsOf: record)
            return true
        }
        guard let fields = StoredKeyValue(record) else { return false }
        var (first, second) = (
            fields.valueField, keepsLease || request.sortTarget == .value ? 0..<0 : fields.leaseField
        )
        if second.lowerBound < first.lowerBound { swap(&first, &second) }
        body.copied.appendField(2, contentByteCount: record.byteCount - first.count - second.count)
        body.copied.append(contentsOf: record.extracting(..<first.lowerBound))
        body.copied.append(contentsOf: record.extracting(first.upperBound..<second.lowerBound))
        body.copied.append(contentsOf: record.extracting(second.upperBound...))
        return true
    }

    /// Appends a stored record that stays in its place until the response is sent.
    mutating func append(lent record: UnsafeRawBufferPointer) {
        emittedCount += 1
        body.copied.appendField(2, contentByteCount: record.count)
        unsafe body.append(lent: record)
    }

    /// Number of records in the complete response, unless filters remove some; nil if the keys are not counted yet.
    private var maxRecordCount: Int64? { totalCount.map { request.limit > 0 ? min(request.limit, $0) : $0 } }

    /// True if the response is known to have at least half of its records.
    package var isHalfDone: Bool { 2 * emittedCount >= maxRecordCount ?? .max }

    /// Memory in bytes of the complete response, estimated from the records so far.
    package var expectedMemoryByteCount: Int { extrapolated(memoryByteCount) ?? memoryByteCount }

    /// Scales a size of the records so far to all records; nil if their number is unknown, or if none or all are read.
    private func extrapolated(_ byteCount: Int) -> Int? {
        guard let maxRecordCount, emittedCount > 0, emittedCount < maxRecordCount else { return nil }
        return byteCount / Int(emittedCount) * Int(maxRecordCount)
    }

    /// Reserves memory for further slices. Growing the buffer in small steps would copy a response several times, and
    /// the copy of a long one would need memory outside its charge. It therefore consists of segments.
    package mutating func reserveRemainingBytes(for slice: RangeBudget) {
        let sliceByteCount = min(slice.byteCount, RangeBudget.slice.byteCount)
        let segmentByteCount = max(Self.slicesPerSegment * sliceByteCount, Self.minSegmentByteCount)
        // A slice may exceed its budget by one record.
        let neededByteCount = body.copied.count + 2 * sliceByteCount
        // The capacity must not end a segment: it depends on the allocator, and the segments determine the charge.
        guard neededByteCount < segmentByteCount else {
            reached(.mvccResponseSegmentBegan)
            return body.beginSegment(capacity: segmentByteCount)
        }
        guard neededByteCount >= body.copied.capacity, let expectedByteCount = extrapolated(body.copied.count) else {
            return
        }
        // Later records may be much shorter. `finish` then frees the unused memory.
        let byteCount = min(expectedByteCount + expectedByteCount / 8, body.copied.count * Self.maxGrowthFactor)
        body.copied.reserveCapacity(min(byteCount, segmentByteCount))
    }

    /// Maximum ratio of the reserved memory to the response so far.
    private static let maxGrowthFactor = 16
    /// A segment of the usual slices has 6 MiB.
    private static let slicesPerSegment = 24
    /// Each segment is also charged for its description.
    private static let minSegmentByteCount = 4096

    /// Completes the response: appends the fields after the records.
    mutating func finish() {
        let hasMore = !request.countOnly && request.limit > 0 && matchedCount > request.limit
        if hasMore { body.copied.appendField(3, varint: 1) }
        if keyCount != 0 { body.copied.appendField(4, varint: UInt64(bitPattern: keyCount)) }
        // A client can take any time to read the response, and only its length is charged.
        body.freeUnusedMemory()
        position = []
        phase = .done
    }

    /// The complete response.
    ///
    /// - Precondition: `isDone`.
    package var response: EncodedResponse {
        assertAlways(isDone, "only a completed range has a response")
        return EncodedResponse(revision: headerRevision, body: body.joined())
    }

    /// The response of a completed range with only its count.
    package var outline: EncodedResponse {
        var numbers = Bytes()
        numbers.appendField(4, varint: UInt64(bitPattern: keyCount))
        return EncodedResponse(revision: headerRevision, body: numbers)
    }

    package var isDone: Bool {
        if case .done = phase { true } else { false }
    }

    /// Number of keys in a completed range, regardless of limit and filters.
    package var keyCount: Int64 { totalCount ?? passedCount }
    /// Number of records added to the response so far.
    package var recordCount: Int64 { emittedCount }
    /// Length in bytes of the response part that `takeBody` has not returned yet.
    package var bodyByteCount: Int { body.count }

    /// Memory in bytes of the response so far, and of the keys that are collected for sorting.
    package var memoryByteCount: Int { body.memoryByteCount + candidates.memoryByteCount }

    /// Memory in bytes of the key at which the read continues. It is not a part of `memoryByteCount`.
    package var positionByteCount: Int { position.count }

    /// Removes and returns the response part added since the last call. It consists of encoded records and, once the
    /// range is complete, the fields after them. Used to send the response in chunks.
    package mutating func takeBody() -> Bytes {
        defer { body = SplicedBytes() }
        return body.joined()
    }
}

/// The maximum amount of work in one slice of a range read.
package struct RangeBudget: Sendable {
    /// Maximum number of bytes to add to the response. The last record may exceed it.
    package var byteCount: Int
    /// Maximum number of keys to visit in the index. A record that is read counts as `keysPerRecord` keys.
    package var keyCount: Int
    /// Maximum number of records to add to the response.
    package var recordCount = Int.max

    /// The cost of reading a record relative to visiting a key, as measured.
    package static let keysPerRecord = 8

    package init(byteCount: Int, keyCount: Int) {
        self.byteCount = byteCount
        self.keyCount = keyCount
    }

    /// The budget of one slice on the event loop: about 0.5 ms.
    package static let slice = RangeBudget(byteCount: 256 * 1024, keyCount: 8 * 1024)
    /// No limit: the range is read in one slice.
    package static let unbounded = RangeBudget(byteCount: .max, keyCount: .max)
}

/// The keys selected by a request's `key` and `range_end`.
struct KeyRange {
    var lower: Bytes
    /// The exclusive upper bound; nil if there is none.
    var upper: Bytes?

    /// - Parameter rangeEnd: Empty to select only `key`, `"\0"` to select all keys from `key` on.
    init(key: Bytes, rangeEnd: Bytes) {
        lower = key
        if rangeEnd.isEmpty {
            var next: Bytes = []
            next.reserveCapacity(key.count + 1)
            next += key
            next.append(0)
            upper = next
        } else {
            upper = rangeEnd == [0] ? nil : rangeEnd
        }
    }

    init(_ request: RangeRequest) {
        self.init(key: request.key, rangeEnd: request.rangeEnd)
    }
}

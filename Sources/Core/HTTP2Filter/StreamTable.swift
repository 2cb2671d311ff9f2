internal import Primitives

/// The open streams of a connection, by their identifiers.
///
/// ```
///   ids      1    9   11   13   15
///   values   a   nil   b    c    d       nil: the stream has ended
/// ```
/// Identifiers only increase (RFC 9113, section 5.1.1), so the table stays sorted. Recent identifiers are usually
/// consecutive and need no search. No choice of identifiers makes a lookup slower than a binary search. A dictionary
/// would need a keyed hash for this guarantee, about ten times per call.
struct StreamTable<Value> {
    /// Number of ended streams that can remain in addition to one for each open stream.
    private static var maxExtraCount: Int { 32 }

    /// Invariant: strictly ascending, with one element for each of `values`.
    private var ids: [UInt32] = []
    private var values: [Value?] = []
    private(set) var count = 0

    var isEmpty: Bool { count == 0 }
    /// Number of streams for which the table has memory.
    var capacity: Int { values.capacity }
    /// The open streams, in ascending order.
    var all: [(id: UInt32, value: Value)] { zip(ids, values).compactMap { id, value in value.map { (id, $0) } } }

    subscript(id: UInt32) -> Value? { position(of: id).flatMap { values[$0] } }

    /// Returns the index of an open stream, which is valid until the next removal.
    func index(of id: UInt32) -> Int? { position(of: id).flatMap { values[$0] == nil ? nil : $0 } }

    subscript(at index: Int) -> Value {
        get {
            guard let value = values[index] else { unreachable("an index refers to an open stream") }
            return value
        }
        _modify {
            guard values[index] != nil else { unreachable("an index refers to an open stream") }
            yield &values[index]!
        }
    }

    mutating func append(_ value: Value, id: UInt32) {
        assertAlways(id > ids.last ?? 0, "the identifiers of streams increase")
        ids.append(id)
        values.append(value)
        count += 1
    }

    /// Removes a stream in amortized constant time after its lookup. Returns nil if it is not open.
    @discardableResult
    mutating func remove(_ id: UInt32) -> Value? {
        guard let position = position(of: id), let value = values[position].take() else { return nil }
        count -= 1
        if ids.count > 2 * count + Self.maxExtraCount { compact() }
        return value
    }

    private func position(of id: UInt32) -> Int? {
        guard let last = ids.last, id <= last else { return nil }
        let expected = ids.count - 1 - Int(last - id) / 2
        if expected >= 0, ids[expected] == id { return expected }
        var low = 0
        var high = ids.count - 1
        while low < high {
            let middle = (low + high) / 2
            if ids[middle] < id { low = middle + 1 } else { high = middle }
        }
        return ids[low] == id ? low : nil
    }

    /// Frees the memory of ended streams.
    private mutating func compact() {
        var compacted = StreamTable()
        compacted.ids.reserveCapacity(ids.count)
        compacted.values.reserveCapacity(ids.count)
        for position in ids.indices {
            if let value = values[position] { compacted.append(value, id: ids[position]) }
        }
        self = compacted
    }
}

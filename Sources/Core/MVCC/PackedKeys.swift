internal import Primitives

/// Sorted keys, concatenated in one byte array. This needs no heap object per key, and a binary search stays in the CPU
/// cache.
///
/// ```
/// bytes:  a p p l e f i g p e a r
/// ends:             5     8       12
/// ```
struct PackedKeys: Sendable {
    private(set) var bytes: Bytes = []
    private var ends: [UInt32] = []

    init() {}

    /// Returns nil unless the keys are strictly ascending.
    ///
    /// - Precondition: The ends do not decrease, and the last one is the number of bytes.
    init?(bytes: Bytes, ends: [UInt32]) {
        self.bytes = bytes
        self.ends = ends
        let isSorted = unsafe bytes.withUnsafeBytes { [self] all in
            ends.indices.dropFirst().allSatisfy {
                unsafe compareBytes(.init(rebasing: all[range(of: $0 - 1)]), .init(rebasing: all[range(of: $0)])) < 0
            }
        }
        guard isSorted else { return nil }
    }

    var count: Int { ends.count }
    var byteCount: Int { bytes.count }

    @inline(__always)
    private func start(of index: Int) -> Int { index == 0 ? 0 : Int(ends[index - 1]) }

    /// Returns the position of a key in `bytes`.
    func range(of index: Int) -> Range<Int> { start(of: index)..<Int(ends[index]) }

    /// Returns a copy of the key at `index`.
    subscript(index: Int) -> Bytes {
        Bytes(bytes[start(of: index)..<Int(ends[index])])
    }

    /// Returns the index of the first key that does not sort before `key`, and whether it equals `key`.
    func search(_ key: Bytes) -> (index: Int, isFound: Bool) {
        unsafe bytes.withUnsafeBytes { all in
            unsafe key.withUnsafeBytes { wanted in
                var low = 0
                var high = ends.count
                while low < high {
                    let middle = (low + high) / 2
                    let here = unsafe UnsafeRawBufferPointer(rebasing: all[start(of: middle)..<Int(ends[middle])])
                    let order = unsafe compareBytes(here, wanted)
                    if order == 0 { return (middle, true) }
                    if order < 0 { low = middle + 1 } else { high = middle }
                }
                return (low, false)
            }
        }
    }

    /// Returns whether the key at `index` sorts after `key`; true if `index` is past the last key.
    func follows(_ key: Bytes, at index: Int) -> Bool {
        guard index < count else { return true }
        return unsafe bytes.withUnsafeBytes { all in
            unsafe key.withUnsafeBytes { unsafe compareBytes(.init(rebasing: all[range(of: index)]), $0) > 0 }
        }
    }

    /// Returns the number of keys that sort before `key` or equal it.
    func countUpTo(_ key: Bytes) -> Int {
        let (index, isFound) = search(key)
        return isFound ? index + 1 : index
    }

    /// Reserves memory for `count` keys. Their bytes are not included.
    mutating func reserve(_ count: Int) {
        ends.reserveCapacity(count)
    }

    mutating func insert(_ key: Bytes, at index: Int) {
        let position = start(of: index)
        bytes.insert(contentsOf: key, at: position)
        ends.insert(UInt32(position + key.count), at: index)
        for later in (index + 1)..<ends.count { ends[later] += UInt32(key.count) }
    }

    mutating func remove(at index: Int) {
        let position = start(of: index)
        let length = Int(ends[index]) - position
        bytes.removeSubrange(position..<position + length)
        ends.remove(at: index)
        for later in index..<ends.count { ends[later] -= UInt32(length) }
    }

    mutating func append(contentsOf other: PackedKeys) {
        let base = UInt32(bytes.count)
        bytes.append(contentsOf: other.bytes)
        ends.append(contentsOf: other.ends.lazy.map { $0 + base })
    }

    /// Removes the keys from `index` on and returns them. Neither part keeps spare capacity.
    mutating func split(at index: Int) -> PackedKeys {
        let position = start(of: index)
        var tail = PackedKeys()
        tail.bytes = Bytes(bytes[position...])
        tail.ends = ends[index...].map { $0 - UInt32(position) }
        bytes = Bytes(bytes[..<position])
        ends = Array(ends[..<index])
        return tail
    }
}

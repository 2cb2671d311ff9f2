internal import Primitives

/// The type of a page, as stored in its header (bbolt `internal/common/page.go`).
struct PageFlags: RawRepresentable, Equatable {
    var rawValue: UInt16

    static let branch = PageFlags(rawValue: 0x01)
    static let leaf = PageFlags(rawValue: 0x02)
    static let meta = PageFlags(rawValue: 0x04)
    static let freeList = PageFlags(rawValue: 0x10)
}

/// A branch or leaf page in the mapped file, or the leaf within the value of an inline bucket.
///
/// ```
///  0  page id u64      8  flags u16     10  count u16      12  overflow u32: number of continuation pages
/// 16  elements, 16 bytes each, then their keys and values in the same order
///     leaf:    flags u32 (1 = bucket)   pos u32   key size u32   value size u32
///     branch:  pos u32   key size u32   child's page id u64
/// ```
/// `pos` is the distance from the start of the element to its key. A value follows its key.
///
/// `PageSource` verifies each page before its first use, but the file can be damaged later. The accessors therefore
/// never read beyond the page: a key or value that exceeds it is empty.
@safe
struct Page {
    // This is the only type that reads the file through pointers. The pointer is valid as long as the page is pinned.
    let base: UnsafeRawPointer
    /// Size of all pages of the node, or of the inline leaf, in bytes.
    let byteCount: Int

    static let headerByteCount = 16
    static let elementByteCount = 16
    static let bucketFlag: UInt32 = 1
    /// Size of a bucket header in bytes. It contains the bucket's root page (0 if the bucket is inline) and its
    /// sequence.
    static let bucketHeaderByteCount = 16

    @inline(__always)
    init(base: UnsafeRawPointer, byteCount: Int) {
        unsafe self.base = base
        self.byteCount = byteCount
    }

    @inline(__always)
    func number16(at offset: Int) -> UInt16 {
        unsafe UInt16(littleEndian: base.loadUnaligned(fromByteOffset: offset, as: UInt16.self))
    }

    @inline(__always)
    func number32(at offset: Int) -> UInt32 {
        unsafe UInt32(littleEndian: base.loadUnaligned(fromByteOffset: offset, as: UInt32.self))
    }

    @inline(__always)
    func number64(at offset: Int) -> UInt64 {
        unsafe UInt64(littleEndian: base.loadUnaligned(fromByteOffset: offset, as: UInt64.self))
    }

    var id: UInt64 { number64(at: 0) }
    @inline(__always)
    var flags: PageFlags { PageFlags(rawValue: number16(at: 8)) }
    /// The count in the header.
    @inline(__always)
    var storedCount: Int { Int(number16(at: 10)) }
    /// Number of elements of a branch or leaf.
    @inline(__always)
    var count: Int { min(storedCount, max(0, byteCount &- Self.headerByteCount) / Self.elementByteCount) }
    @inline(__always)
    var overflow: Int { Int(number32(at: 12)) }
    @inline(__always)
    var isLeaf: Bool { flags == .leaf }

    /// Returns `count` bytes at an offset from the start of the page; none if they exceed the page.
    @inline(__always)
    func bytes(at offset: Int, count: Int) -> UnsafeRawBufferPointer {
        guard offset &+ count <= byteCount else { return unsafe UnsafeRawBufferPointer(start: base, count: 0) }
        return unsafe UnsafeRawBufferPointer(start: base + offset, count: count)
    }

    @inline(__always)
    private func elementOffset(_ index: Int) -> Int { Self.headerByteCount + index * Self.elementByteCount }

    // MARK: Leaf elements

    @inline(__always)
    func isBucket(_ index: Int) -> Bool { number32(at: elementOffset(index)) & Self.bucketFlag != 0 }

    @inline(__always)
    func leafKey(_ index: Int) -> UnsafeRawBufferPointer {
        let element = elementOffset(index)
        return unsafe bytes(at: element + Int(number32(at: element + 4)), count: Int(number32(at: element + 8)))
    }

    @inline(__always)
    func value(_ index: Int) -> UnsafeRawBufferPointer {
        let element = elementOffset(index)
        let offset = element + Int(number32(at: element + 4)) + Int(number32(at: element + 8))
        return unsafe bytes(at: offset, count: Int(number32(at: element + 12)))
    }

    // MARK: Branch elements

    @inline(__always)
    func branchKey(_ index: Int) -> UnsafeRawBufferPointer {
        let element = elementOffset(index)
        return unsafe bytes(at: element + Int(number32(at: element)), count: Int(number32(at: element + 4)))
    }

    @inline(__always)
    func child(_ index: Int) -> UInt64 { number64(at: elementOffset(index) + 8) }

    @inline(__always)
    func key(_ index: Int) -> UnsafeRawBufferPointer {
        unsafe isLeaf ? leafKey(index) : branchKey(index)
    }

    // MARK: Search

    /// Returns the index of the first leaf element whose key is at or after `key`, or `count` if there is none.
    @inline(__always)
    func leafIndex(atOrAfter key: UnsafeRawBufferPointer, from start: Int = 0) -> Int {
        var low = start
        var high = count
        while low < high {
            let middle = (low &+ high) / 2
            if unsafe compareBytes(leafKey(middle), key) < 0 { low = middle + 1 } else { high = middle }
        }
        return low
    }

    /// Returns the index of the branch's child that covers `key`: the last child whose key is at or before `key`, or
    /// else the first child.
    @inline(__always)
    func branchIndex(of key: UnsafeRawBufferPointer, from start: Int = 0) -> Int {
        var low = start + 1
        var high = count
        while low < high {
            let middle = (low &+ high) / 2
            if unsafe compareBytes(branchKey(middle), key) <= 0 { low = middle + 1 } else { high = middle }
        }
        return low - 1
    }

    /// Number of bytes in use: the header, the elements, their keys and values.
    var usedByteCount: Int {
        var used = Self.headerByteCount + count * Self.elementByteCount
        for index in 0..<count {
            used += unsafe isLeaf ? leafKey(index).count + value(index).count : branchKey(index).count
        }
        return used
    }
}

/// A page number. Page `n` begins at byte `n * page size` of the file. Pages 0 and 1 are the meta pages.
package struct PageID: Hashable, Sendable {
    package var rawValue: UInt64

    package init(_ value: UInt64) { rawValue = value }

    /// The free list page in a meta page if the file contains no free list.
    package static let notStored = PageID(.max)
    /// The first page that is not a meta page.
    package static let firstData = PageID(2)
}

/// Consecutive pages: the pages of one node, or a range of free pages.
struct PageRun: Equatable, Sendable {
    var first: UInt64
    var count: Int

    /// The page after the last one.
    var end: UInt64 { first + UInt64(count) }
}

/// Little-endian integers. All integers in the file have this byte order.
extension Array where Element == UInt8 {
    func number32(at offset: Int) -> UInt32 {
        (0..<4).reduce(0) { $0 | UInt32(self[offset + $1]) << UInt32(8 * $1) }
    }

    func number64(at offset: Int) -> UInt64 {
        UInt64(number32(at: offset)) | UInt64(number32(at: offset + 4)) << 32
    }

    mutating func append(number32 number: UInt32) {
        for byte in 0..<4 { append(UInt8(truncatingIfNeeded: number >> UInt32(8 * byte))) }
    }

    mutating func append(number64 number: UInt64) {
        for byte in 0..<8 { append(UInt8(truncatingIfNeeded: number >> UInt64(8 * byte))) }
    }

    /// Creates a page header.
    init(pageHeader id: PageID, flags: PageFlags, count: Int, overflow: Int) {
        self = []
        append(number64: id.rawValue)
        append(number32: UInt32(flags.rawValue) | UInt32(count) << 16)
        append(number32: UInt32(overflow))
    }
}

extension Page {
    /// Checks flags, counts, the bounds of keys and values, the order of keys, and inline buckets, so that later reads
    /// cannot access memory outside the page.
    ///
    /// - Returns: a description of the problem; nil if the page is valid.
    func problem() -> String? {
        guard count == storedCount else { return "\(storedCount) elements exceed its \(byteCount) bytes" }
        switch flags {
        case .leaf: return leafProblem(mayHoldBuckets: true)
        case .branch: return branchProblem()
        default: return "flags \(flags.rawValue) are not those of a branch or leaf"
        }
    }

    private func leafProblem(mayHoldBuckets: Bool) -> String? {
        let dataStart = Self.headerByteCount + count * Self.elementByteCount
        for index in 0..<count {
            let element = Self.headerByteCount + index * Self.elementByteCount
            let flags = number32(at: element)
            // The sum of four 32-bit numbers cannot overflow 64 bits.
            let keyStart = element + Int(number32(at: element + 4))
            let keyEnd = keyStart + Int(number32(at: element + 8))
            let valueEnd = keyEnd + Int(number32(at: element + 12))
            guard flags <= Self.bucketFlag else { return "element \(index) has flags \(flags)" }
            guard keyStart >= dataStart, valueEnd <= byteCount else { return "element \(index) exceeds the page" }
            guard keyEnd > keyStart else { return "element \(index) has no key" }
            if index > 0, unsafe compareBytes(leafKey(index - 1), leafKey(index)) >= 0 {
                return "keys \(index - 1) and \(index) are out of order"
            }
            if flags == Self.bucketFlag {
                guard mayHoldBuckets else { return "element \(index) is a bucket within an inline bucket" }
                if let problem = unsafe bucketProblem(value(index)) { return "bucket \(index): \(problem)" }
            }
        }
        return nil
    }

    private func bucketProblem(_ value: UnsafeRawBufferPointer) -> String? {
        guard value.count >= Self.bucketHeaderByteCount, let start = value.baseAddress else { return "has no header" }
        guard let leaf = unsafe BucketHeader(start, byteCount: value.count).inlineLeaf else { return nil }
        guard leaf.byteCount >= Self.headerByteCount, leaf.isLeaf, leaf.count == leaf.storedCount else {
            return "its inline page is not a leaf"
        }
        return leaf.leafProblem(mayHoldBuckets: false)
    }

    private func branchProblem() -> String? {
        guard count > 0 else { return "the branch has no children" }
        let dataStart = Self.headerByteCount + count * Self.elementByteCount
        for index in 0..<count {
            let element = Self.headerByteCount + index * Self.elementByteCount
            let keyStart = element + Int(number32(at: element))
            let keyEnd = keyStart + Int(number32(at: element + 4))
            guard keyStart >= dataStart, keyEnd <= byteCount else { return "element \(index) exceeds the page" }
            if index > 0, unsafe compareBytes(branchKey(index - 1), branchKey(index)) >= 0 {
                return "keys \(index - 1) and \(index) are out of order"
            }
        }
        return nil
    }
}

/// The value of a bucket in its parent leaf.
///
/// ```
/// 0  root page u64, 0 if the bucket is inline     8  sequence u64     16  if the bucket is inline: its only leaf
/// ```
@safe
struct BucketHeader {
    let rootPage: UInt64
    let sequence: UInt64
    /// The leaf of an inline bucket; nil for other buckets.
    let inlineLeaf: Page?

    /// - Parameter byteCount: at least `Page.bucketHeaderByteCount`.
    @inline(__always)
    init(_ start: UnsafeRawPointer, byteCount: Int) {
        let value = unsafe Page(base: start, byteCount: byteCount)
        rootPage = value.number64(at: 0)
        sequence = value.number64(at: 8)
        inlineLeaf =
            rootPage == 0
            ? unsafe Page(
                base: start + Page.bucketHeaderByteCount, byteCount: byteCount - Page.bucketHeaderByteCount) : nil
    }
}

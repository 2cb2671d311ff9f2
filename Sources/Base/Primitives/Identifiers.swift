// `@inlinable` is needed for `package` declarations throughout the project: without it, the optimizer cannot see them
// from other modules, and comparing two numbers would be a function call.

/// The term of a Raft log entry or leader; 0 before the first election (Raft thesis, section 3.3).
@usableFromInline package struct Term: RawRepresentable, Hashable, Comparable, Sendable, CustomStringConvertible {
    @usableFromInline package var rawValue: UInt64

    @inlinable package init(rawValue: UInt64) { self.rawValue = rawValue }
    @inlinable package init(_ value: UInt64) { self.rawValue = value }

    package static let zero = Term(0)
    @inlinable package static func < (left: Term, right: Term) -> Bool { left.rawValue < right.rawValue }
    @inlinable package var next: Term { Term(rawValue + 1) }
    @usableFromInline package var description: String { String(rawValue) }
}

/// The index of an entry in the Raft log. The first entry has index 1; 0 means none.
@usableFromInline package struct LogIndex: RawRepresentable, Hashable, Comparable, Sendable, CustomStringConvertible {
    @usableFromInline package var rawValue: UInt64

    @inlinable package init(rawValue: UInt64) { self.rawValue = rawValue }
    @inlinable package init(_ value: UInt64) { self.rawValue = value }

    package static let zero = LogIndex(0)
    @inlinable package static func < (left: LogIndex, right: LogIndex) -> Bool { left.rawValue < right.rawValue }
    @inlinable package var next: LogIndex { LogIndex(rawValue + 1) }
    @usableFromInline package var description: String { String(rawValue) }
}

/// The ID of a member; 0 means none. Displayed in lowercase hexadecimal without padding.
@usableFromInline package struct MemberID: RawRepresentable, Hashable, Comparable, Sendable, CustomStringConvertible {
    @usableFromInline package var rawValue: UInt64

    @inlinable package init(rawValue: UInt64) { self.rawValue = rawValue }
    @inlinable package init(_ value: UInt64) { self.rawValue = value }

    @inlinable package static var none: MemberID { MemberID(0) }
    @inlinable package static func < (left: MemberID, right: MemberID) -> Bool { left.rawValue < right.rawValue }
    @usableFromInline package var description: String { String(rawValue, radix: 16) }
}

/// The ID of a cluster. Displayed in lowercase hexadecimal without padding.
@usableFromInline package struct ClusterID: RawRepresentable, Hashable, Sendable, CustomStringConvertible {
    @usableFromInline package var rawValue: UInt64

    @inlinable package init(rawValue: UInt64) { self.rawValue = rawValue }
    @inlinable package init(_ value: UInt64) { self.rawValue = value }

    @usableFromInline package var description: String { String(rawValue, radix: 16) }
}

/// The ID of a lease: any 64-bit value, including negative ones, except 0, which means none.
@usableFromInline package struct LeaseID: RawRepresentable, Hashable, Comparable, Sendable, CustomStringConvertible {
    @usableFromInline package var rawValue: Int64

    @inlinable package init(rawValue: Int64) { self.rawValue = rawValue }
    @inlinable package init(_ value: Int64) { self.rawValue = value }

    package static let none = LeaseID(0)
    @inlinable package static func < (left: LeaseID, right: LeaseID) -> Bool { left.rawValue < right.rawValue }
    @usableFromInline package var description: String { String(rawValue, radix: 16) }
}

/// The revision of a change. `main` is the number of the transaction, `sub` the index of the change in it.
///
/// In the `key` bucket, a revision is encoded as a key with 17 bytes: `main` in 8 bytes, `_`, `sub` in 8 bytes. The
/// numbers are big-endian, so the byte order is the order of changes. A `t` follows if the record is a deletion (etcd
/// v3.6 `server/storage/mvcc/revision.go`).
package struct Revision: Hashable, Comparable, Sendable, CustomStringConvertible {
    package var main: Int64
    package var sub: Int64

    package init(main: Int64, sub: Int64) {
        self.main = main
        self.sub = sub
    }

    package static let zero = Revision(main: 0, sub: 0)

    package static func < (left: Revision, right: Revision) -> Bool {
        left.main != right.main ? left.main < right.main : left.sub < right.sub
    }

    package var description: String { "\(main)_\(sub)" }
}

extension Revision {
    /// Length in bytes of a put's bucket key.
    package static let keyByteCount = 17
    /// Length in bytes of a deletion's bucket key.
    package static let tombstoneKeyByteCount = 18

    private static let separator = UInt8(ascii: "_")
    private static let tombstoneMark = UInt8(ascii: "t")

    /// Returns the key of this revision's record in the `key` bucket.
    package func bucketKey(isTombstone: Bool = false) -> Bytes {
        // In Swift 6.3, `init(repeating:count:)` and `init(unsafeUninitializedCapacity:)` look up the array's type at
        // run time. Copying from the stack is faster.
        unsafe withUnsafeTemporaryAllocation(byteCount: Self.tombstoneKeyByteCount, alignment: 8) { buffer in
            unsafe buffer.storeBytes(of: main.bigEndian, as: Int64.self)
            unsafe buffer[8] = Self.separator
            unsafe buffer.storeBytes(of: sub.bigEndian, toByteOffset: 9, as: Int64.self)
            unsafe buffer[17] = Self.tombstoneMark
            let count = isTombstone ? Self.tombstoneKeyByteCount : Self.keyByteCount
            return unsafe Bytes(UnsafeRawBufferPointer(rebasing: buffer[..<count]))
        }
    }

    /// Parses a key of the `key` bucket; nil if it is not a revision.
    package static func parse(bucketKey: UnsafeRawBufferPointer) -> (revision: Revision, isTombstone: Bool)? {
        let isTombstone = bucketKey.count == tombstoneKeyByteCount
        guard isTombstone || bucketKey.count == keyByteCount, unsafe bucketKey[8] == separator else { return nil }
        if isTombstone, unsafe bucketKey[17] != tombstoneMark { return nil }
        let main = unsafe Int64(bigEndian: bucketKey.loadUnaligned(as: Int64.self))
        let sub = unsafe Int64(bigEndian: bucketKey.loadUnaligned(fromByteOffset: 9, as: Int64.self))
        return (Revision(main: main, sub: sub), isTombstone)
    }

    /// Parses a key of the `key` bucket; nil if it is not a revision.
    package static func parse(bucketKey: Bytes) -> (revision: Revision, isTombstone: Bool)? {
        unsafe bucketKey.withUnsafeBytes { unsafe parse(bucketKey: $0) }
    }
}

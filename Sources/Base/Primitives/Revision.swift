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

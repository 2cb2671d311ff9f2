package import Primitives

/// An immutable view of the store's contents: tables of changes, and the state of the file below them.
///
/// Long reads use a view on another thread. The pages of a view are not reused until it is released with
/// `Store.release(_:)`.
package struct StoreView: Sendable {
    /// The tables, newest first.
    var tables: [ChangeTable]
    let base: BoltView

    /// Returns the value stored under `key`; nil if there is none.
    package func value(_ bucket: Bucket, key: Bytes) throws(StoreError) -> Bytes? {
        if let change = tables.change(bucket, of: key) { return change }
        do {
            return try base.get(bucket: bucket.name, key: key)
        } catch {
            throw StoreError(error)
        }
    }

    /// Calls `visit` with the value stored under `key`, without copying the value.
    ///
    /// - Parameter visit: receives the value. The span is valid only during the call.
    /// - Returns: the result of `visit`, or nil if the key does not exist.
    @inline(__always)
    package func withValue<Result>(
        _ bucket: Bucket, key: Bytes, _ visit: (RawSpan) -> Result
    ) throws(StoreError) -> Result? {
        if let change = tables.change(bucket, of: key) {
            guard let value = change else { return nil }
            return unsafe visit(value.span.bytes)
        }
        do throws(BoltError) {
            return unsafe try base.withValue(bucket: bucket.name, key: key.span.bytes, visit)
        } catch {
            throw StoreError(error)
        }
    }

    /// Returns the big-endian number stored under `key`; 0 if there is none.
    package func number(_ bucket: Bucket, key: Bytes) throws(StoreError) -> UInt64 {
        guard let value = try value(bucket, key: key) else { return 0 }
        guard let number = UInt64(bigEndianBytes: value) else {
            throw .corrupt("\(key.text) in bucket \(bucket) has \(value.count) bytes, not 8")
        }
        return number
    }

    /// Visits the records of a bucket in key order until `visit` returns false. The spans are valid only during the
    /// call.
    ///
    /// - Parameters:
    ///   - lower: the first key to visit.
    ///   - upper: the upper bound (exclusive); nil is the end of the bucket.
    package func scan(
        _ bucket: Bucket, from lower: Bytes, to upper: Bytes?, _ visit: (RawSpan, RawSpan) -> Bool
    ) throws(StoreError) {
        var changes = ChangeMerger(tables.map { $0[bucket] }.filter { $0.count > 0 }, from: lower, to: upper)
        var continues = true

        // Visits the changes up to a key in the file. Returns true if a change replaces that key's record in the file.
        func visitChanges(before fileKey: RawSpan) -> Bool {
            while continues, let (key, value) = changes.peek() {
                let order = compare(key, fileKey)
                if order > 0 { return false }
                changes.advance()
                if let value { continues = unsafe visit(key.span.bytes, value.span.bytes) }
                if order == 0 { return true }
            }
            return false
        }

        do {
            try base.scan(bucket: bucket.name, from: lower, to: upper) { key, value in
                let isHidden = visitChanges(before: key)
                if continues && !isHidden { continues = visit(key, value) }
                return continues
            }
        } catch {
            throw StoreError(error)
        }
        while continues, let (key, value) = changes.peek() {
            changes.advance()
            if let value { continues = unsafe visit(key.span.bytes, value.span.bytes) }
        }
    }

    /// Returns the size in bytes of the file's leaves that a commit copies to delete records.
    ///
    /// - Parameter keys: strictly ascending.
    package func copyByteCount(_ bucket: Bucket, deleting keys: [Bytes]) throws(StoreError) -> Int {
        do {
            return try BucketReader(base, bucket: bucket.name).copyByteCount(deleting: keys)
        } catch {
            throw StoreError(error)
        }
    }

    /// Returns the last key in the file's leaf that contains `key`; `key` itself if the file lacks it.
    package func lastKey(_ bucket: Bucket, inLeafOf key: RawSpan) throws(StoreError) -> Bytes {
        do {
            return try BucketReader(base, bucket: bucket.name).lastKey(inLeafOf: key) ?? Bytes(copying: key)
        } catch {
            throw StoreError(error)
        }
    }

    private func compare(_ key: Bytes, _ other: RawSpan) -> Int {
        unsafe key.withUnsafeBytes { left in
            unsafe other.withUnsafeBytes { right in unsafe compareBytes(left, right) }
        }
    }
}

/// Reads single records from an immutable view of the `key` bucket. Only one thread at a time may use it.
package final class RecordReader {
    private(set) var view: StoreView
    private let reader: BucketReader
    /// The records from the tables that outlive them, by their keys.
    private var kept: [Bytes: Bytes] = [:]
    /// Total length of the kept records in bytes.
    package private(set) var keptByteCount = 0

    init(_ view: StoreView) {
        self.view = view
        reader = BucketReader(view.base, bucket: Bucket.key.name)
    }

    /// Calls `visit` with the record stored under `key`, without copying the record.
    ///
    /// - Returns: the result of `visit`, or nil if the key does not exist.
    package func withRecord<Result>(key: Bytes, _ visit: (RawSpan) -> Result) throws(StoreError) -> Result? {
        try view.tables.withRecord(key: key, reader, visit)
    }

    /// Estimated memory in bytes of the view's tables. After their commit, only views keep them.
    package var tableByteCount: Int { view.tables.reduce(0) { $0 + $1.byteCount } }

    /// Keeps the memory of a record valid until the reader is released, even after `releaseTables`.
    package func keepRecord(key: Bytes) {
        guard case let record?? = view.tables.change(.key, of: key) else { return }
        if kept.updateValue(record, forKey: key) == nil { keptByteCount += record.count }
    }

    /// Releases the tables, but not the pages of the file. No record may be read afterwards.
    package func releaseTables() { view.tables = [] }
}

/// The store's file in the state of one commit. It can be read as a separate file while writes continue. Clients save
/// it as a backup, and the leader sends it to members that need a snapshot.
///
/// Repeated reads return the same bytes, except for free pages. Other pages are not reused until the snapshot is
/// released with `Store.release(_:)`. The snapshot can be read on any thread.
package struct StoreSnapshot: Sendable {
    /// The records in the snapshot. They also define the index, the term and the configuration of the snapshot
    /// (ordering rule 11).
    package let view: StoreView
    private let copy: BoltCopy
    /// The etcd version of the schema, such as `3.6.0`; empty if the file contains none (etcd 3.5 and earlier).
    package let storageVersion: Bytes

    init(view: StoreView, copy: BoltCopy, storageVersion: Bytes?) {
        self.view = view
        self.copy = copy
        self.storageVersion = storageVersion ?? []
    }

    /// Size of the file in bytes, a multiple of the page size.
    package var byteCount: Int { copy.byteCount }

    /// Returns `count` bytes from `offset`, or fewer at the end of the file.
    ///
    /// - Throws: `.disk` if the file cannot be read, for example because the store has been closed.
    package func read(offset: Int, count: Int) throws(StoreError) -> Bytes {
        do throws(BoltError) {
            return try copy.read(offset: offset, count: count)
        } catch {
            throw StoreError(error)
        }
    }
}

/// The tables of a view, newest first. A method of the view would copy all of its fields for each record.
extension [ChangeTable] {
    /// Returns the newest change of a key in the tables: nil if the key did not change, `.some(nil)` if it was deleted.
    @inline(__always)
    func change(_ bucket: Bucket, of key: Bytes) -> Bytes?? {
        // Iterating over the tables themselves would retain and release each table.
        for index in indices {
            if let change = self[index].change(bucket, of: key) { return .some(change) }
        }
        return nil
    }

    /// Like `StoreView.withValue` for the `key` bucket, but faster for nearby keys.
    ///
    /// - Parameter reader: a reader of this bucket in the view's `base`.
    @inline(__always)
    func withRecord<Result>(
        key: Bytes, _ reader: BucketReader, _ visit: (RawSpan) -> Result
    ) throws(StoreError) -> Result? {
        if let change = change(.key, of: key) {
            guard let value = change else { return nil }
            return unsafe visit(value.span.bytes)
        }
        do throws(BoltError) {
            return unsafe try reader.withValue(key: key.span.bytes, visit)
        } catch {
            throw StoreError(error)
        }
    }
}

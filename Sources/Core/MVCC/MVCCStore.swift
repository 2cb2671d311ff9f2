internal import EtcdMessages
package import Primitives
package import Store

/// The multi-version key-value store: it stores each change of a key as a record under its revision. A record stays
/// readable until a compaction removes it.
///
/// The records are in the backend's `key` bucket, byte for byte as etcd stores them. The index from keys to revisions
/// is in memory; a start loads it from an `IndexFile`, or rebuilds it from the records.
///
/// Only the event loop uses this object. Only the applier writes, one log entry at a time. The result of a write
/// depends only on the request, the records and the existing leases, so that all members compute the same state.
package final class MVCCStore: RangeSource {
    let store: Store
    /// Settings for responses. They do not affect the stored data.
    package var settings: MVCCSettings
    var index = KeyIndex()
    package internal(set) var indexOrigin = IndexOrigin.rebuilt

    /// The main revision of the newest write; 1 before the first write.
    package internal(set) var currentRevision: Int64 = 1
    /// The revision of the newest compaction; -1 before the first compaction. Reads at lower revisions are rejected.
    package internal(set) var compactedRevision: Int64 = -1
    /// The unfinished compactions, oldest first.
    var compactions: [CompactionJob] = []
    var compactionHashes = CompactionHashes()
    package internal(set) var counts = MVCCCounts()
    /// The changes made by the last write, in order. The watch hub reads them.
    package internal(set) var lastChanges: [RecordChange] = []

    /// Opens a store. This reads all records once, unless `savedIndex` belongs to the state of its file.
    ///
    /// - Throws: `.store` if a record cannot be read or is malformed.
    package init(
        store: Store, settings: MVCCSettings = MVCCSettings(), savedIndex: consuming IndexFile? = nil,
        report: (RestoreProgress) -> Void = { _ in }
    ) throws(MVCCError) {
        self.store = store
        self.settings = settings
        try restore(savedIndex.take(), report)
    }

    /// Replaces `old` after a snapshot from the leader was installed. Keeps the counters and settings of `old`.
    ///
    /// - Precondition: The revision is not lower than that of `old`.
    package func replace(_ old: MVCCStore) {
        assertAlways(currentRevision >= old.currentRevision, "the revision never decreases")
        counts = old.counts
        settings = old.settings
        store.replace(old.store)
    }

    /// The greatest main revision at which a restored store may start. No cluster has enough writes to reach
    /// `KeyChange.greatestMain` from there.
    package static let greatestRestoredRevision: Int64 = 1 << 62

    /// Number of live keys.
    package var keyCount: Int { index.liveCount }

    func withValue<Result>(bucketKey: Bytes, _ visit: (RawSpan) -> Result) throws(StoreError) -> Result? {
        try store.withValue(.key, key: bucketKey, visit)
    }

    /// The next commit may overwrite a record of the current store.
    func lend(_ record: RawSpan, of change: KeyChange, to cursor: inout RangeCursor) -> Bool { false }

    /// Verifies the checksums of an indexed record again. Required before its contents are copied or decide a compare,
    /// because the resulting write has a valid checksum.
    func reverify(_ change: KeyChange) throws(MVCCError) {
        do throws(StoreError) {
            try store.reverify(.key, key: change.bucketKey)
        } catch {
            throw .store(error)
        }
    }

    /// Returns a copy of the stored bytes of an indexed record.
    func record(_ change: KeyChange) throws(MVCCError) -> Bytes {
        do throws(StoreError) {
            guard let record = try store.value(.key, key: change.bucketKey) else {
                throw .corrupt("the record of revision \(change.revision) is missing")
            }
            return record
        } catch {
            throw .store(error)
        }
    }

    /// Returns the field positions and numbers of a record.
    static func parse(_ record: Bytes) throws(MVCCError) -> StoredKeyValue {
        guard let fields = StoredKeyValue(record) else { throw .store(.corrupt("a record is not a KeyValue")) }
        return fields
    }
}

/// One change of a write transaction.
package struct RecordChange: Equatable, Sendable {
    package var revision: Revision
    package var isTombstone: Bool
    /// The stored record, an encoded `mvccpb.KeyValue`. The record of a deletion contains only the key.
    package var record: Bytes
}

/// Details of responses that depend on the reported etcd version.
package struct MVCCSettings: Sendable {
    /// True if a range with `keys_only` returns the leases of the keys. etcd 3.6 does so; 3.7 reads the keys from its
    /// index, which has no leases (etcd v3.7 `server/storage/mvcc/kvstore_txn.go`).
    package var keysOnlyIncludesLease = true
    /// True if a put in a transaction reports a missing lease before a missing key (etcd v3.7
    /// `server/etcdserver/txn/put.go`).
    package var checksLeaseBeforeKey = false

    package init() {}
}

/// Counters since startup, with the same rules as etcd's metrics (v3.6 `server/storage/mvcc/metrics_txn.go`): each
/// lookup in a range of keys counts as a range, including lookups for a compare or a previous value. A transaction
/// counts only if it has more than one operation.
package struct MVCCCounts: Equatable, Sendable {
    package internal(set) var rangeCount: UInt64 = 0
    package internal(set) var putCount: UInt64 = 0
    /// Requests to delete a key or a range.
    package internal(set) var deleteCount: UInt64 = 0
    package internal(set) var txnCount: UInt64 = 0
    /// Total length in bytes of the keys and values put.
    package internal(set) var putByteCount: UInt64 = 0
    /// Records removed by compactions.
    package internal(set) var compactedRecordCount: UInt64 = 0
    /// Finished compactions.
    package internal(set) var compactionCount: UInt64 = 0
    /// Total size of the leaves that commits may have to copy for the removals of compactions.
    package internal(set) var compactionCopyByteCount: UInt64 = 0

    private var operationCount: UInt64 { rangeCount &+ putCount &+ deleteCount }

    /// Starts a potential transaction. Pass the returned value to `endTransaction`, which counts a transaction if there
    /// was more than one operation in between.
    @inline(__always)
    func beginTransaction() -> UInt64 { operationCount }

    @inline(__always)
    mutating func endTransaction(begunAt start: UInt64) {
        if operationCount &- start > 1 { txnCount &+= 1 }
    }
}

/// The interface between the keys and the leases.
package protocol LeaseAttachments: AnyObject {
    func exists(_ id: LeaseID) -> Bool
    func isAttached(key: Bytes, to lease: LeaseID) -> Bool
    /// Attaches `key` to `lease`: the key is deleted when the lease expires or is revoked. Ignores a lease that does
    /// not exist, because a restored file may refer to one.
    func attach(key: Bytes, to lease: LeaseID)
    /// Detaches `key` from `lease`. The lease may no longer exist.
    func detach(key: Bytes, from lease: LeaseID)
}

/// The reason why a request failed.
package enum MVCCError: Error, Equatable, CustomStringConvertible {
    /// The request is invalid. The client receives this error.
    case etcd(EtcdError)
    /// The store's records cannot be read. The member must stop, because it cannot apply further log entries correctly.
    case store(StoreError)

    /// The error that the client receives. A failure of the store has code `Unknown`, like any untyped Go error in
    /// etcd.
    package var etcdError: EtcdError {
        switch self {
        case .etcd(let error): error
        case .store(let error): EtcdError(.unknown, error.description)
        }
    }

    package var description: String {
        switch self {
        case .etcd(let error): error.description
        case .store(let error): error.description
        }
    }
}

package import EtcdMessages
internal import Primitives
internal import Store

/// Checksums that members compare to detect corruption (etcd v3.6 `server/storage/mvcc/hash.go`).
extension MVCCStore {
    /// Starts a checksum of the records up to `revision`; 0 means the current revision.
    ///
    /// If a compaction at `revision` stored its checksum, the job returns that checksum, together with the previous
    /// compacted revision.
    ///
    /// - Throws: `FutureRev` or `Compacted`.
    package func beginHashKV(revision: Int64) throws(MVCCError) -> HashKVJob {
        if let known = compactionHashes.find(revision: revision) {
            return HashKVJob(known: hash(known), records: nil)
        }
        guard revision <= 0 || revision >= compactedRevision else { throw .etcd(.compacted) }
        guard revision <= currentRevision else { throw .etcd(.futureRev) }
        let known = KeyspaceHash(
            hash: 0, compactRevision: compactedRevision, hashRevision: revision == 0 ? currentRevision : revision,
            headerRevision: currentRevision)
        return HashKVJob(known: known, records: (store.view(), index))
    }

    /// Starts a checksum of all current records. Unlike `beginHashKV` with revision 0, it never returns the stored
    /// checksum of a compaction at revision 0; `beginHashKV` does so because etcd does.
    package func beginCurrentHashKV() -> HashKVJob {
        let known = KeyspaceHash(
            hash: 0, compactRevision: compactedRevision, hashRevision: currentRevision, headerRevision: currentRevision)
        return HashKVJob(known: known, records: (store.view(), index))
    }

    /// Returns the stored checksums of compactions after `revision`, newest first.
    package func hashes(after revision: Int64) -> [KeyspaceHash] {
        compactionHashes.hashes.reversed().filter { $0.revision > revision }.map(hash)
    }

    private func hash(_ known: CompactionHashes.Hash) -> KeyspaceHash {
        KeyspaceHash(
            hash: known.hash, compactRevision: known.compactRevision, hashRevision: known.revision,
            headerRevision: currentRevision)
    }

    /// CRC-32C of the records in `lastChanges`.
    package var lastChangesChecksum: UInt32 { lastChanges.reduce(into: CRC32C()) { $0.update($1.record) }.value }

    /// Starts a checksum of all buckets.
    package func beginHash() -> BackendHashJob {
        BackendHashJob(view: store.view(), headerRevision: currentRevision)
    }

    package func release(_ job: HashKVJob) {
        if let records = job.records { store.release(records.view) }
    }

    package func release(_ job: BackendHashJob) { store.release(job.view) }
}

/// A `HashKV` computation. It runs on a separate thread and uses a snapshot of the records and the index.
///
/// Pass the job to `MVCCStore.release` after `run`, to release the snapshot.
package struct HashKVJob: Sendable {
    /// The result without its hash; complete if a compaction already stored the hash.
    let known: KeyspaceHash
    /// The snapshot to read; nil if a compaction already stored the hash.
    let records: (view: StoreView, index: KeyIndex)?

    /// Reads the records and returns their hash.
    package func run() throws(MVCCError) -> KeyspaceHash {
        guard let (view, index) = records else { return known }
        let revision = known.hashRevision
        var result = known
        // A negative revision has no records.
        let end = Revision(main: max(revision, 0) + 1, sub: 0).bucketKey()
        let hashesAll = revision < 0 || !index.isAnyLive(at: revision)
        var hasher = RecordHasher(
            revision: revision, compactedRevision: known.compactRevision, hashesAll: hashesAll)
        try view.scanRecords(from: [], to: end) { (key, value) throws(StoreError) in
            let record = try BucketRecord(key: key, value: value)
            hasher.add(record, key: key, value: value) {
                index.find(record.name(in: value))?.live(at: revision)?.revision == record.revision
            }
            return true
        }
        result.hash = hasher.value
        return result
    }
}

/// A checksum of all buckets. It runs on a separate thread (etcd v3.6 `server/storage/backend/backend.go`).
///
/// Pass the job to `MVCCStore.release` after `run`, to release its snapshot of the store.
package struct BackendHashJob: Sendable {
    let view: StoreView
    /// The store's revision when the job was created.
    package let headerRevision: Int64

    /// Keys that may differ between members with equal data.
    private static let ignoredMetaKeys = [MetaKey.consistentIndex, MetaKey.term, MetaKey.storageVersion]

    /// Reads all buckets and returns their checksum.
    package func run() throws(MVCCError) -> UInt32 {
        var crc = CRC32C()
        do throws(StoreError) {
            for bucket in Bucket.allCases {
                crc.update(bucket.name)
                try view.scan(bucket, from: [], to: nil) { key, value in
                    if bucket == .meta, Self.ignoredMetaKeys.contains(Bytes(copying: key)) { return true }
                    unsafe key.withUnsafeBytes { unsafe crc.update($0) }
                    unsafe value.withUnsafeBytes { unsafe crc.update($0) }
                    return true
                }
            }
        } catch {
            throw .store(error)
        }
        return crc.value
    }
}

/// etcd's checksum of the records up to a revision (etcd v3.6 `server/storage/mvcc/hash.go`): the CRC-32C of the bucket
/// name, followed by the key and value of each record as stored.
///
/// It skips the records that a compaction removes. Members therefore compute the same checksum before and after a
/// compaction.
struct RecordHasher: Sendable {
    private var crc = CRC32C()
    private let revision: Int64
    private let compactedRevision: Int64
    /// True if a compaction at `revision` would keep no record. etcd then includes all records.
    private let hashesAll: Bool

    /// - Parameters:
    ///   - revision: The last revision to include.
    ///   - compactedRevision: The revision up to which removable records are skipped.
    init(revision: Int64, compactedRevision: Int64, hashesAll: Bool) {
        self.revision = revision
        self.compactedRevision = compactedRevision
        self.hashesAll = hashesAll
        crc.update(Bytes(text: "key"))
    }

    var value: UInt32 { crc.value }

    /// Adds a record, unless it must be skipped.
    ///
    /// - Parameter isKept: Returns whether a compaction at `revision` would keep the record. Called only if needed.
    mutating func add(_ record: BucketRecord, key: RawSpan, value: RawSpan, isKept: () -> Bool) {
        guard record.revision.main <= revision else { return }
        if record.revision.main <= compactedRevision {
            if !hashesAll, !isKept() { return }
            // etcd before 3.5.16 removed a deletion at the compacted revision. Skipping it here gives the same checksum
            // for all versions.
            if record.isTombstone, record.revision.main == compactedRevision { return }
        }
        unsafe key.withUnsafeBytes { unsafe crc.update($0) }
        unsafe value.withUnsafeBytes { unsafe crc.update($0) }
    }
}

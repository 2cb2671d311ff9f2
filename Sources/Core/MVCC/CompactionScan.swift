internal import Primitives
package import Store

/// Finds the next records that a compaction removes, on any thread.
package struct CompactionScan: Sendable {
    /// The view that must be released to the store afterwards.
    package let view: StoreView
    let index: KeyIndex
    let job: CompactionJob
    let maxRecordCount: Int
    let maxByteCount: Int

    /// - Throws: `.store` if a record cannot be read.
    package func run() throws(MVCCError) -> CompactionBatch {
        // At least one record is always kept: a change at the compaction's revision.
        var batch = CompactionBatch(
            hasher: job.hasher
                ?? RecordHasher(revision: job.revision, compactedRevision: job.previousRevision, hashesAll: false))
        var byteCount = 0
        let end = Revision(main: job.revision + 1, sub: 0).bucketKey()
        try view.scanRecords(from: job.recordPosition, to: end) { (key, value) throws(StoreError) in
            let record = try BucketRecord(key: key, value: value)
            let isKept =
                index.find(record.name(in: value))?.kept(compactingAt: job.revision)?.revision == record.revision
            batch.hasher.add(record, key: key, value: value) { isKept }
            if !isKept { batch.deletedKeys.append(Bytes(copying: key)) }
            batch.recordCount += 1
            byteCount += value.byteCount
            if batch.recordCount == maxRecordCount || byteCount >= maxByteCount {
                batch.next = Bytes(copying: key) + [0]
            }
            return batch.next == nil
        }
        return batch
    }
}

/// The result of a `CompactionScan`.
package struct CompactionBatch: Sendable {
    var hasher: RecordHasher
    /// The keys to remove from the `key` bucket.
    var deletedKeys: [Bytes] = []
    /// Number of records read.
    var recordCount = 0
    /// The key at which the next scan starts; nil after the last record.
    var next: Bytes?
}

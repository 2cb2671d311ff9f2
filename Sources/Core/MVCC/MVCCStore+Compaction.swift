package import EtcdMessages
internal import Primitives
package import Store

/// Compaction: removes the history up to a revision. The value that each key had at that revision stays readable (etcd
/// v3.6 `server/storage/mvcc/kvstore_compaction.go`).
extension MVCCStore {
    /// Schedules a compaction. Reads below `revision` are rejected immediately; `compactionStep` removes the records
    /// later.
    ///
    /// - Throws: `Compacted` or `FutureRev`.
    package func compact(to revision: Int64) throws(MVCCError) -> EncodedResponse {
        guard revision > compactedRevision else { throw .etcd(.compacted) }
        guard revision <= currentRevision else { throw .etcd(.futureRev) }
        let scheduled = try compactRevision(MetaKey.scheduledCompactRevision)
        let finished = try compactRevision(MetaKey.finishedCompactRevision)
        if !compactions.isEmpty { reached(.mvccCompactionQueued) }
        if revision == currentRevision { reached(.mvccCompactedAtCurrentRevision) }
        compactions.append(
            CompactionJob(revision: revision, previousRevision: compactedRevision, hashes: scheduled == finished))
        compactedRevision = revision
        store.put(.meta, key: MetaKey.scheduledCompactRevision, value: Revision(main: revision, sub: 0).bucketKey())
        return EncodedResponse(revision: currentRevision, body: [])
    }

    /// True if a compaction is unfinished; call `compactionStep` to continue it.
    package var hasPendingCompaction: Bool { !compactions.isEmpty }

    /// True if a compaction waits for an earlier one.
    package var hasCompactionBacklog: Bool { compactions.count > 1 }

    /// The progress of the oldest unfinished compaction; nil if there is none.
    package var compactionProgress: CompactionProgress? {
        guard let job = compactions.first else { return nil }
        let position = Revision.parse(bucketKey: Bytes(job.recordPosition.prefix(17)))?.revision.main
        return CompactionProgress(revision: job.revision, position: position ?? 0)
    }

    /// True if the next slice compacts the index, not the records.
    package var compactsIndexNext: Bool { compactions.first?.indexPosition != nil }

    /// Returns whether all compactions up to `revision` are finished.
    package func isCompacted(through revision: Int64) -> Bool {
        compactions.allSatisfy { $0.firstMergedRevision ?? $0.revision > revision }
    }

    /// Executes one slice of the oldest unfinished compaction: compacts some keys of the index, or removes some
    /// records. All records are read for the compaction's hash, so a slice also ends when it has read as many bytes as
    /// a slice of a range may add to a response, and the rest of that leaf.
    ///
    /// - Parameter budget: The maximum number of records to read.
    /// - Returns: The number of records read. A key of the index counts as a fraction of a record.
    /// - Throws: `.store` if a record cannot be read.
    @discardableResult
    package func compactionStep(budget: Int) throws(MVCCError) -> Int {
        assertAlways(budget > 0, "the budget is positive")
        guard !compactions.isEmpty else { return 0 }
        if compactions[0].indexPosition != nil { return compactIndex(budget: budget) }
        // The scan must no longer share the memory table when the records are removed.
        return remove(try readBatch(recordCount: budget))
    }

    /// Finishes the compactions up to a revision at once, for the offline tools. No scan may be in progress.
    ///
    /// - Parameter commitByteCount: The store is committed whenever the removals need more memory. Earlier changes do
    ///   not count, so that their removed records need not be written.
    package func finishCompactions(through revision: Int64 = .max, commitByteCount: Int) throws(MVCCError) {
        guard let last = compactions.lastIndex(where: { $0.revision <= revision }) else { return }
        // As after a restart, the last one does the work of all.
        compactions.removeFirst(last)
        var earlierByteCount = store.pendingByteCount
        while !isCompacted(through: revision) {
            try compactionStep(budget: 10_000)
            guard store.pendingByteCount - earlierByteCount > commitByteCount else { continue }
            earlierByteCount = 0
            do throws(BoltError) { try store.commitChanges() } catch { throw .store(StoreError(error)) }
        }
    }

    private func compactIndex(budget: Int) -> Int {
        // Visiting a key costs a fraction of reading a record.
        let keyBudget = min(budget, .max / RangeBudget.keysPerRecord) * RangeBudget.keysPerRecord
        var remainingKeyCount = keyBudget
        while remainingKeyCount > 0, let position = compactions[0].indexPosition {
            let (next, keyCount) = index.compactLeaf(at: position, main: compactions[0].revision)
            remainingKeyCount -= keyCount + 1
            compactions[0].indexPosition = next
        }
        return min(budget, (keyBudget - remainingKeyCount) / RangeBudget.keysPerRecord + 1)
    }

    private func readBatch(recordCount: Int) throws(MVCCError) -> CompactionBatch {
        let scan = beginCompactionScan(recordCount: recordCount, byteCount: RangeBudget.slice.byteCount)
        defer { store.release(scan.view) }
        return try scan.run()
    }

    /// True if the oldest unfinished compaction has read some of its records.
    package var hasCompactedRecords: Bool { compactions.first?.hasher != nil }

    /// Starts to read the next records of the oldest unfinished compaction, whose index is compacted. Its next step
    /// must be `remove`.
    package func beginCompactionScan(recordCount: Int, byteCount: Int) -> CompactionScan {
        CompactionScan(
            view: store.sharedView(), index: index, job: compactions[0], maxRecordCount: recordCount,
            maxByteCount: byteCount)
    }

    /// Removes the records that a scan has found. Returns the number of records that it has read.
    package func remove(_ batch: CompactionBatch) -> Int {
        store.delete(.key, keys: batch.deletedKeys, copyByteCount: batch.copyByteCount)
        counts.compactedRecordCount &+= UInt64(batch.deletedKeys.count)
        counts.compactionCopyByteCount &+= UInt64(batch.copyByteCount)
        if let next = batch.next {
            reached(.mvccCompactionInSlices)
            compactions[0].recordPosition = next
            compactions[0].hasher = batch.hasher
        } else {
            finish(compactions[0], hash: batch.hasher.value)
        }
        return batch.recordCount
    }

    /// Completes a compaction. The backend commits the finished revision together with the last removed records.
    private func finish(_ job: CompactionJob, hash: UInt32) {
        store.put(.meta, key: MetaKey.finishedCompactRevision, value: Revision(main: job.revision, sub: 0).bucketKey())
        if job.hashes {
            compactionHashes.store(
                CompactionHashes.Hash(revision: job.revision, compactRevision: job.previousRevision, hash: hash))
        }
        compactions.removeFirst()
        counts.compactionCount &+= 1
        // Merging the queued compactions saves scans. It loses no hash, because they store none.
        guard hasCompactionBacklog else { return }
        let firstRevision = compactions[0].revision
        compactions.removeFirst(compactions.count - 1)
        compactions[0].firstMergedRevision = firstRevision
    }
}

/// An unfinished compaction and its progress.
///
/// It first removes old changes from the index, leaf by leaf. It then reads the records and removes those that the
/// index no longer contains. Both can take long without affecting reads, because reads below the revision are rejected
/// from the start.
struct CompactionJob {
    let revision: Int64
    /// The previous compacted revision.
    let previousRevision: Int64
    /// True if the checksum of the records is stored for comparison. False if the previous compaction was unfinished:
    /// the records then differ from those of other members.
    let hashes: Bool
    /// The revision of the first compaction whose work this one has taken over; nil if there is none.
    var firstMergedRevision: Int64?

    /// The key at which the next slice continues in the index; nil if the index is compacted.
    var indexPosition: Bytes? = []
    /// The key in the `key` bucket at which the next slice continues.
    var recordPosition: Bytes = []
    /// The checksum so far; nil before the first records are read.
    var hasher: RecordHasher?
}

/// The progress of a compaction.
package struct CompactionProgress: Equatable, Sendable {
    /// The revision up to which history is removed.
    package var revision: Int64
    /// The revision of the next record to read; 0 while the index is being compacted.
    package var position: Int64
}

/// Checksums computed by the latest compactions, which members compare to detect corruption. They are only in memory
/// (etcd v3.6 `server/storage/mvcc/hash.go`).
struct CompactionHashes {
    struct Hash: Equatable {
        var revision: Int64
        /// The previous compacted revision.
        var compactRevision: Int64
        var hash: UInt32
    }

    private static let capacity = 10

    /// Invariant: ascending by revision.
    private(set) var hashes: [Hash] = []

    mutating func store(_ hash: Hash) {
        hashes.append(hash)
        if hashes.count > Self.capacity { hashes.removeFirst() }
    }

    func find(revision: Int64) -> Hash? {
        hashes.first { $0.revision == revision }
    }
}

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
        var lastKey: Bytes?
        let end = Revision(main: job.revision + 1, sub: 0).bucketKey()
        try view.scanRecords(from: job.recordPosition, to: end) { (key, value) throws(StoreError) in
            let record = try BucketRecord(key: key, value: value)
            let isKept =
                index.find(record.name(in: value))?.kept(compactingAt: job.revision)?.revision == record.revision
            batch.hasher.add(record, key: key, value: value) { isKept }
            if !isKept { batch.deletedKeys.append(Bytes(copying: key)) }
            batch.recordCount += 1
            byteCount += value.byteCount
            // etcd puts several large values into a leaf. Only a scan of all of them shows that it needs no copy.
            if byteCount >= maxByteCount, lastKey == nil { lastKey = try view.lastKey(.key, inLeafOf: key) }
            var isLast = batch.recordCount == maxRecordCount
            if let lastKey, !Bytes(copying: key).precedes(lastKey) { isLast = true }
            if isLast {
                batch.next = Bytes(copying: key) + [0]
            }
            return batch.next == nil
        }
        do throws(StoreError) {
            batch.copyByteCount = try view.copyByteCount(.key, deleting: batch.deletedKeys)
        } catch {
            throw .store(error)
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
    /// Total size of the leaves that a commit copies for the removals.
    var copyByteCount = 0
    /// The key at which the next scan starts; nil after the last record.
    var next: Bytes?
}

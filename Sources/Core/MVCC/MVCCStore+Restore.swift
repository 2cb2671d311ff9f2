internal import Environment
internal import EtcdMessages
package import Primitives
package import Store

extension MVCCStore {
    /// Loads or builds the index, and schedules an unfinished compaction again (etcd v3.6
    /// `server/storage/mvcc/kvstore.go`).
    ///
    /// - Parameter report: Called regularly with the progress.
    func restore(_ saved: consuming IndexFile?, _ report: (RestoreProgress) -> Void) throws(MVCCError) {
        let finished = try compactRevision(MetaKey.finishedCompactRevision)
        let scheduled = try compactRevision(MetaKey.scheduledCompactRevision)
        compactedRevision = finished ?? -1
        if let saved = saved.take() { try loadIndex(saved, report) }
        if indexOrigin == .rebuilt { try buildIndex(report) }
        // A compaction by etcd before 3.5.16 may have removed the newest records, because it did not keep a deletion at
        // the compacted revision.
        if !Canary.revisionBackAfterCompaction.isChosen {
            currentRevision = max(currentRevision, finished ?? 0, scheduled ?? 0)
        }
        if Canary.compactionForgotten.isChosen { return }
        if let scheduled, scheduled > 0, scheduled > compactedRevision {
            reached(.mvccCompactionContinued)
            compactions.append(
                CompactionJob(
                    revision: scheduled, previousRevision: compactedRevision, hashes: false))
            compactedRevision = scheduled
        }
    }

    func compactRevision(_ key: Bytes) throws(MVCCError) -> Int64? {
        do throws(StoreError) { return try store.compactRevision(key) } catch { throw .store(error) }
    }

    /// Number of records in the index, including earlier versions and deletions.
    package var recordCount: Int { index.root.usage.recordCount }

    /// Returns the current index for saving; nil during a compaction, while it differs from the records.
    package var indexFile: IndexFile? {
        hasPendingCompaction ? nil : IndexFile(index: index, compactedRevision: compactedRevision)
    }

    /// Uses a saved index, unless it is stale.
    ///
    /// If the database has changed, the compaction and the writes since then are applied to the index. The result is
    /// used only if the older records match it, because anything may have happened to the database.
    private func loadIndex(_ saved: consuming IndexFile, _ report: (RestoreProgress) -> Void) throws(MVCCError) {
        let savedRevision = saved.index.root.usage.lastRevision
        var loaded = exchange(&saved.index, with: KeyIndex())
        if saved.storeState == store.committedState || Canary.staleIndexTrusted.isChosen {
            reached(.mvccIndexLoaded)
            (index, indexOrigin, currentRevision) = (loaded, .loaded, max(1, savedRevision))
            return
        }
        var position: Bytes? = compactedRevision > saved.compactedRevision ? [] : nil
        while let next = position { position = loaded.compactLeaf(at: next, main: compactedRevision).next }
        var (expected, found) = (RecordDigest(), RecordDigest())
        var pastRevisions = expected.add(loaded).sorted(by: >)
        try scanChanges(report) { change, key, fields in
            if change.main <= savedRevision {
                let isPast = pastRevisions.last == change.revision
                if isPast { pastRevisions.removeLast() }
                found.add(change, key: key, numbers: isPast ? nil : (fields.createRevision, fields.version))
            } else if found == expected {
                loaded.append(
                    change, to: Bytes(copying: key), createRevision: fields.createRevision, version: fields.version)
            }
        }
        guard found == expected else { return reached(.mvccIndexRejected) }
        reached(.mvccIndexUpdated)
        (index, indexOrigin) = (loaded, .updated)
    }

    private func buildIndex(_ report: (RestoreProgress) -> Void) throws(MVCCError) {
        var builder = KeyIndexBuilder(batchByteCount: min(32 << 20, store.sizeInUseByteCount / 2))
        try scanChanges(report) { builder.add($0, key: $1, createRevision: $2.createRevision, version: $2.version) }
        index = builder.build()
    }

    /// Visits all records with their keys, and advances the current revision to the last one.
    private func scanChanges(
        _ report: (RestoreProgress) -> Void, _ visit: (KeyChange, RawSpan, StoredKeyValue) -> Void
    ) throws(MVCCError) {
        var progress = RestoreProgress(totalByteCount: store.sizeInUseByteCount)
        try store.scanRecords(from: [], to: nil) { (key, value) throws(StoreError) in
            let record = try BucketRecord(key: key, value: value)
            let revision = record.revision
            // etcd also ignores records before revision 1.
            guard revision.main >= 1 else { return true }
            visit(
                KeyChange(
                    revision, isTombstone: record.isTombstone, hasLease: record.fields.lease != 0,
                    byteCount: value.byteCount),
                value.extracting(record.fields.key), record.fields)
            currentRevision = max(currentRevision, revision.main)
            progress.recordCount += 1
            progress.byteCount += key.byteCount + value.byteCount
            if progress.recordCount % RestoreProgress.reportInterval == 0 { report(progress) }
            return true
        }
    }

    /// Attaches all keys to their leases, in key order. Called at startup, because the lease records do not contain the
    /// keys.
    package func attachLeases(to leases: some LeaseAttachments) throws(MVCCError) {
        try index.visit(from: [], to: nil) { (leaf, position) throws(MVCCError) in
            let newest = leaf.entries[position].newest
            if newest.hasLease, !newest.isTombstone {
                leases.attach(key: leaf.keys[position], to: LeaseID(try fields(newest).lease))
            }
            return true
        }
    }
}

extension Store {
    /// Returns a compaction revision from the `meta` bucket; nil if it was never set.
    package func compactRevision(_ key: Bytes) throws(StoreError) -> Int64? {
        guard let value = try value(.meta, key: key) else { return nil }
        guard let revision = Revision.parse(bucketKey: value)?.revision.main,
            (0...KeyChange.greatestMain).contains(revision)
        else { throw .corrupt("\(key.text) is not a revision") }
        return revision
    }
}

/// The progress of building the index at startup.
package struct RestoreProgress: Equatable, Sendable {
    /// Number of records read.
    package var recordCount = 0
    /// Total length in bytes of the keys and values read.
    package var byteCount = 0
    /// Used size of the backend file in bytes. It is slightly larger than the number of bytes to read.
    package var totalByteCount: Int

    /// Number of records between two progress reports.
    static let reportInterval = 10_000
}

/// The source of the index at startup.
package enum IndexOrigin: Sendable {
    /// The index file belonged to the state of the database.
    case loaded
    /// The index file belonged to an earlier state.
    case updated
    /// The index file was missing, damaged or stale.
    case rebuilt
}

/// An order-independent checksum of the indexed fields of records.
private struct RecordDigest: Equatable {
    private var sum: UInt64 = 0

    /// Adds all records of an index. Returns the revisions of the superseded records.
    mutating func add(_ index: KeyIndex) -> [Revision] {
        var pastRevisions: [Revision] = []
        index.visit(from: [], to: nil) { (leaf, position) throws(Never) in
            let (keys, entry) = (leaf.keys.bytes, leaf.entries[position])
            let key = unsafe keys.span.bytes.extracting(leaf.keys.range(of: position))
            for change in entry.past {
                add(change, key: key, numbers: nil)
                pastRevisions.append(change.revision)
            }
            add(entry.newest, key: key, numbers: (entry.createRevision, entry.version))
            return true
        }
        return pastRevisions
    }

    /// - Parameter numbers: Nil for a superseded record, whose numbers the index does not store.
    mutating func add(_ change: KeyChange, key: RawSpan, numbers: (createRevision: Int64, version: Int64)?) {
        var crc = CRC32C()
        unsafe key.withUnsafeBytes { unsafe crc.update($0) }
        var hash = Self.mixed(Self.mixed(UInt64(change.main)) ^ change.subAndMarks ^ UInt64(crc.value) << 32)
        if let numbers, !change.isTombstone {
            hash = Self.mixed(hash ^ UInt64(bitPattern: numbers.createRevision))
            hash = Self.mixed(hash ^ UInt64(bitPattern: numbers.version))
        }
        sum &+= hash
    }

    private static func mixed(_ number: UInt64) -> UInt64 {
        var mixer = SeededEntropy(seed: number)
        return mixer.next()
    }
}

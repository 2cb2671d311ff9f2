package import Environment
package import Primitives

/// Read and write access to etcd's ten buckets. The store consists of a memory table, immutable tables and the bolt
/// file.
///
/// Writes go to the memory table. `freeze` makes the memory table immutable and starts a new one. It is always called
/// between two log entries, so that the effects of an entry and its index are committed in the same transaction
/// (ordering rule 3). `beginCommit` returns a committer that writes the frozen tables to the file while reads and
/// writes continue. It includes only tables whose entries are durable in the log. The log provides durability: after a
/// crash, uncommitted entries are applied again.
///
/// Only the event loop uses this object; views may be used on other threads.
package final class Store {
    let file: BoltFile
    /// Replaced stores whose views are still in use.
    var predecessors: [Store] = []

    /// The current contents. Invariant: `tables` is never empty, its first element is the memory table, and only
    /// a `sharedView` shares the memory table.
    private var live: StoreView
    /// Reader of the `key` bucket, which is read most often, in the file state of `live`.
    private var keyReader: BucketReader
    /// The index of the newest entry in each frozen table. Invariant: one element for each frozen table in
    /// `live.tables`, newest first, in descending order (equal indexes are possible).
    private var frozenIndexes: [LogIndex] = []
    /// Index and term of the last applied entry: `consistent_index` and `term` in the `meta` bucket.
    package private(set) var appliedIndex: LogIndex
    package private(set) var appliedTerm: Term
    /// True if `appliedIndex` and `appliedTerm` are not in the memory table yet.
    private var isIndexPending = false
    /// Number of frozen tables, counted from the oldest, that the running commit writes; 0 if no commit is running.
    private var committingTableCount = 0
    /// Index of the last entry whose effects are in the file.
    package private(set) var committedIndex: LogIndex
    /// Total number of frozen tables, and the number of them that are committed to the file.
    package internal(set) var freezeCount = 0
    package internal(set) var committedFreezeCount = 0

    /// Opens the file. Creates it and any missing buckets.
    package static func open(
        disk: any Disk, path: String, settings: StoreSettings = StoreSettings()
    ) throws(StoreError) -> Store {
        let file: BoltFile
        do throws(BoltError) {
            file = try BoltFile.open(disk: disk, path: path, settings: settings.bolt)
        } catch {
            throw StoreError(error)
        }
        do throws(StoreError) {
            try makeMissingBuckets(in: file)
            return try Store(file: file)
        } catch {
            file.close()
            throw error
        }
    }

    /// Opens an existing file for reading. Changes nothing on the disk. Commits fail.
    package static func openReadOnly(disk: any Disk, path: String) throws(StoreError) -> Store {
        let file: BoltFile
        do throws(BoltError) {
            file = try BoltFile.openReadOnly(disk: disk, path: path)
        } catch {
            throw StoreError(error)
        }
        do throws(StoreError) {
            return try Store(file: file)
        } catch {
            file.close()
            throw error
        }
    }

    private static func makeMissingBuckets(in file: BoltFile) throws(StoreError) {
        do throws(BoltError) {
            let view = file.pin()
            defer { file.release(view) }
            let present = try view.bucketNames()
            let missing = Bucket.allCases.filter { !present.contains($0.name) }
            if missing.isEmpty { return }
            var committer = file.beginCommit(missing.map { BoltBucketChanges(bucket: $0.name, changes: []) })
            file.finish(try committer.run())
        } catch {
            throw StoreError(error)
        }
    }

    /// Reads an open file. Changes stay in memory until a commit.
    package init(file: BoltFile) throws(StoreError) {
        self.file = file
        live = StoreView(tables: [ChangeTable()], base: file.pin())
        keyReader = BucketReader(live.base, bucket: Bucket.key.name)
        appliedIndex = LogIndex(try live.number(.meta, key: MetaKey.consistentIndex))
        appliedTerm = Term(try live.number(.meta, key: MetaKey.term))
        committedIndex = appliedIndex
    }

    /// Closes the files of this store and of replaced stores, and releases their locks. Uncommitted changes remain in
    /// the log.
    package func close() {
        for predecessor in predecessors { predecessor.close() }
        file.close()
    }

    /// Releases the file's mapped pages from the process's resident memory. They stay in the system's page cache.
    package func releaseReadPages() {
        file.releaseReadPages()
    }

    // MARK: Writing

    package func put(_ bucket: Bucket, key: Bytes, value: Bytes) {
        live.tables[0].set(bucket, key, value)
    }

    package func delete(_ bucket: Bucket, key: Bytes) {
        live.tables[0].set(bucket, key, nil)
    }

    /// Deletes records that may be scattered over the file.
    ///
    /// - Parameter copyByteCount: the result of `StoreView.copyByteCount`. It counts as memory of the changes, because
    ///   a commit builds all its pages before it writes them.
    package func delete(_ bucket: Bucket, keys: [Bytes], copyByteCount: Int) {
        live.tables[0].delete(bucket, keys, copyByteCount: copyByteCount)
    }

    /// Number of changed keys since the last freeze.
    package var pendingChangeCount: Int { live.tables[0].count + (isIndexPending ? 1 : 0) }

    /// Estimated memory of the changes since the last freeze, in bytes.
    package var pendingByteCount: Int { live.tables[0].byteCount }

    /// Records that all effects of an entry have been written to the store.
    ///
    /// `freeze` adds the index and the term to the memory table, so they are committed in the same transaction as the
    /// effects (ordering rule 3). Until then only `appliedIndex` and `appliedTerm` contain them.
    package func recordApplied(index: LogIndex, term: Term) {
        assertAlways(index >= appliedIndex && term >= appliedTerm, "entries are applied in log order")
        appliedIndex = index
        appliedTerm = term
        isIndexPending = true
    }

    /// Replaces the term of the last applied entry with the term from the log.
    ///
    /// - Precondition: no entry has been applied since the store was opened.
    package func correctAppliedTerm(_ term: Term) {
        appliedTerm = term
        isIndexPending = true
    }

    // MARK: Reading

    /// Returns the value stored under `key`; nil if there is none.
    package func value(_ bucket: Bucket, key: Bytes) throws(StoreError) -> Bytes? {
        try live.value(bucket, key: key)
    }

    /// Verifies the checksums of a record in the file again. Required before its contents become part of a new record,
    /// which would have a valid checksum.
    package func reverify(_ bucket: Bucket, key: Bytes) throws(StoreError) {
        guard live.tables.change(bucket, of: key) == nil else { return }
        do throws(BoltError) {
            try live.base.reverify(bucket: bucket.name, key: key)
        } catch {
            throw StoreError(error)
        }
    }

    /// Calls `visit` with the value stored under `key`, without copying the value.
    ///
    /// - Returns: the result of `visit`, or nil if the key does not exist.
    @inline(__always)
    package func withValue<Result>(
        _ bucket: Bucket, key: Bytes, _ visit: (RawSpan) -> Result
    ) throws(StoreError) -> Result? {
        guard bucket == .key else { return try live.withValue(bucket, key: key, visit) }
        return try live.tables.withRecord(key: key, keyReader, visit)
    }

    /// Visits the records of a bucket in key order until `visit` returns false. The spans are valid only during the
    /// call.
    package func scan(
        _ bucket: Bucket, from lower: Bytes, to upper: Bytes?, _ visit: (RawSpan, RawSpan) -> Bool
    ) throws(StoreError) {
        try live.scan(bucket, from: lower, to: upper, visit)
    }

    /// Returns a view of the current contents for a reader on another thread. Freezes the memory table. Release the
    /// view with `release`.
    package func view() -> StoreView {
        freeze()
        return StoreView(tables: Array(live.tables.dropFirst()), base: file.pin())
    }

    /// Returns a view of the current contents, except for the applied index, for another thread. Release it with
    /// `release`.
    ///
    /// It shares the memory table, because a freeze for each reader would cause additional commits. The next write
    /// copies the table's list of chunks and one chunk.
    package func sharedView() -> StoreView { StoreView(tables: live.tables, base: file.pin()) }

    /// Returns a reader of the `key` bucket in a shared view. Release it with `release`.
    package func openRecordReader() -> RecordReader { RecordReader(sharedView()) }

    package func release(_ reader: RecordReader) { release(reader.view) }

    /// Returns a view of the last commit, without uncommitted changes. Snapshot records use it, because their index
    /// must match the file (ordering rule 11). Release the view with `release`.
    package func committedView() -> StoreView {
        StoreView(tables: [], base: file.pin())
    }

    package func release(_ view: StoreView) {
        owner(of: view).file.release(view.base)
    }

    /// Returns a snapshot of the last commit, which can be copied while writes continue. Release it with `release`.
    package func openSnapshot() throws(StoreError) -> StoreSnapshot {
        let view = committedView()
        do throws(StoreError) {
            let storageVersion = try view.value(.meta, key: MetaKey.storageVersion)
            return StoreSnapshot(view: view, copy: file.copy(of: view.base), storageVersion: storageVersion)
        } catch {
            release(view)
            throw error
        }
    }

    package func release(_ snapshot: StoreSnapshot) {
        release(snapshot.view)
    }

    // MARK: Committing

    /// Number of frozen tables that are not committed yet, including those of a running commit.
    package var frozenTableCount: Int { frozenIndexes.count }

    /// Number of changes in the frozen tables.
    package var frozenChangeCount: Int { live.tables.dropFirst().reduce(0) { $0 + $1.count } }

    /// Estimated memory of the frozen tables, in bytes.
    package var frozenByteCount: Int { live.tables.dropFirst().reduce(0) { $0 + $1.byteCount } }

    /// Commits all changes on the calling thread, and completes a defragmentation if one is in progress.
    ///
    /// - Precondition: The log has synced all applied entries.
    package func commitChanges() throws(BoltError) {
        freeze()
        while var committer = beginCommit(syncedIndex: appliedIndex, continuesDefragmentation: true) {
            finishCommit(try committer.run())
        }
    }

    /// Makes the memory table immutable and starts a new one.
    ///
    /// - Precondition: all effects of the last applied entry have been written.
    package func freeze() {
        if isIndexPending {
            if Canary.indexOutsideTransaction.isChosen { startTable() }
            put(.meta, key: MetaKey.consistentIndex, value: Bytes(bigEndian: appliedIndex.rawValue))
            put(.meta, key: MetaKey.term, value: Bytes(bigEndian: appliedTerm.rawValue))
            isIndexPending = false
        }
        startTable()
    }

    private func startTable() {
        guard live.tables[0].count > 0 else { return }
        live.tables.insert(ChangeTable(), at: 0)
        frozenIndexes.insert(appliedIndex, at: 0)
        freezeCount += 1
    }

    /// Starts a commit of all frozen tables whose entries are durable in the log. Returns nil if there is nothing to
    /// commit or a commit is already running.
    ///
    /// - Parameters:
    ///   - syncedIndex: index of the last committed entry that the local log has synced (ordering rule 3).
    ///   - isSliceDue: true to continue a running defragmentation even if there are no changes to write.
    package func beginCommit(syncedIndex: LogIndex, continuesDefragmentation: Bool = false) -> BoltCommitter? {
        guard !file.isCommitting else { return nil }
        var ready = frozenIndexes.count - (frozenIndexes.firstIndex { $0 <= syncedIndex } ?? frozenIndexes.count)
        if Canary.indexOutsideTransaction.isChosen { ready = min(ready, 1) }
        guard ready > 0 || (continuesDefragmentation && isDefragmenting) else { return nil }
        committingTableCount = ready
        let tables = live.tables.suffix(ready)
        return file.beginCommit(from: FrozenTables(tables: Array(tables)))
    }

    /// Completes a commit. Reads then use the new state of the file, and the committed tables are removed.
    package func finishCommit(_ outcome: BoltCommitter.Outcome) {
        file.finish(outcome)
        file.release(live.base)
        live = StoreView(tables: live.tables.dropLast(committingTableCount), base: file.pin())
        keyReader = BucketReader(live.base, bucket: Bucket.key.name)
        guard committingTableCount > 0 else { return }
        committedIndex = frozenIndexes[frozenIndexes.count - committingTableCount]
        committedFreezeCount += committingTableCount
        frozenIndexes.removeLast(committingTableCount)
        committingTableCount = 0
    }

    /// Identifies the contents of the file after the last commit; nil if that was a commit of etcd.
    package var committedState: Bytes? { file.stateID }

    /// True if a commit is running or has failed.
    package var isCommitting: Bool { file.isCommitting }

    // MARK: Defragmentation

    /// Starts a defragmentation. Each commit then moves some of the file's pages until little free space remains
    /// between them. Reads and writes continue. The call has no effect if a defragmentation is already in progress.
    package func beginDefragmentation() { file.beginDefragmentation() }

    package var isDefragmenting: Bool { file.defragmentationProgress != nil }

    /// Progress of the defragmentation; nil if none is in progress.
    package var defragmentationProgress: DefragmentationProgress? { file.defragmentationProgress }

    /// Verifies the file: every page is either referenced once or free, and all keys are sorted. Reads the whole file.
    package func check() throws(StoreError) {
        do {
            try file.check()
        } catch {
            throw StoreError(error)
        }
    }

    // MARK: Size

    /// The database size that etcd reports, in bytes: all pages below the high-water mark at the last commit. The file
    /// may be longer.
    package var sizeByteCount: Int { file.sizeByteCount }

    /// Number of pinned views of the file and of replaced files. It includes the store's own view.
    package var openViewCount: Int { predecessors.reduce(file.readerCount) { $0 + $1.file.readerCount } }

    /// Maximum size of the file in bytes: the address space reserved for it. It is smaller than the setting if the
    /// address space of the process is limited (`ulimit -v`).
    package var greatestByteCount: Int { file.greatestByteCount }

    /// Total size of the pages that are not free, in bytes, at the last commit.
    package var sizeInUseByteCount: Int { sizeByteCount - file.freePageCount * file.root.pageSizeByteCount }
}

/// Replacement of a store by the store from a snapshot that the leader sent.
///
/// ```
///   old file  <── existing views, until they are released ──┐
///   new file  <── all new views                             Store
/// ```
/// The old file keeps its pages, its mapping and its lock until its last view is released, even if it has been renamed.
/// Readers therefore do not notice the replacement.
extension Store {
    /// Replaces `old` with this store. Existing views of `old`, and requests that wait until a freeze of `old` is
    /// committed, then use this store.
    ///
    /// The file of this store contains all effects that were applied to the old store (ordering rule 7).
    ///
    /// - Precondition: no commit of `old` is running.
    package func replace(_ old: Store) {
        assertAlways(!old.isCommitting, "a store is replaced only while no commit is running")
        assertAlways(appliedIndex >= old.appliedIndex, "the applied index never decreases")
        freezeCount += old.freezeCount
        committedFreezeCount += old.freezeCount
        predecessors = old.predecessors + [old]
        old.predecessors = []
    }

    /// Updates the file's path after it was renamed, for error messages.
    package func wasRenamed(to path: String) { file.wasRenamed(to: path) }

    /// Removes and returns the replaced stores that have no views left. The caller must close them.
    package func takeUnreadPredecessors() -> [Store] {
        if predecessors.isEmpty { return [] }
        let unread = predecessors.filter { $0.openViewCount == 1 }
        if !unread.isEmpty { predecessors.removeAll { $0.openViewCount == 1 } }
        return unread
    }

    /// Returns the path of a store's checksum file; see `BoltFile.checksumsPath(of:)`.
    package static func checksumsPath(of path: String) -> String { BoltFile.checksumsPath(of: path) }

    func owner(of view: StoreView) -> Store {
        if file.owns(view.base) { return self }
        guard let owner = predecessors.first(where: { $0.file.owns(view.base) }) else {
            unreachable("a view is released to the store that created it")
        }
        return owner
    }
}

/// Settings of the store.
package struct StoreSettings: Sendable {
    package var bolt: BoltSettings

    package init(bolt: BoltSettings = BoltSettings()) {
        self.bolt = bolt
    }
}

internal import Environment
internal import Primitives

/// The disk operations of one transaction. The plan is computed from immutable inputs and does not write to the disk.
struct CommitPlan: Sendable {
    /// A disk operation.
    enum Effect: Sendable {
        /// Extends the file to this size in bytes. As in bbolt, the new pages use no disk space until they are written.
        case grow(Int)
        case writePages(Bytes, offset: Int)
        case writeChecksums(Bytes, offset: Int)
        case syncPages
        case syncChecksums
        case writeMeta(Bytes, offset: Int)
        case syncMeta
        /// Truncates the file to this size in bytes. No reachable state uses the pages after it.
        case truncate(Int)
    }

    /// The operations in their required order: a page is durable before another page refers to it.
    let effects: [Effect]
    let outcome: BoltCommitter.Outcome
}

/// The inputs of a transaction.
struct CommitInput: Sendable {
    /// The newest state of the file. It is pinned.
    let base: BoltView
    let source: any BoltChangeSource
    /// The free pages that the transaction may use.
    let free: PageRuns
    /// Additional free pages, in any order.
    let released: [PageRun]
    /// The last transaction in the file when it was opened.
    let openedTransaction: UInt64
    /// The pages of the free list in the file, if there is one. The transaction frees them, because Martlet does not
    /// store a free list.
    let storedFreeList: PageRun?
    /// Size of the file in bytes.
    let fileByteCount: Int
    let settings: BoltSettings
    /// The part of the defragmentation to execute in this transaction; nil if no defragmentation is in progress.
    let slice: RelocationSlice?
    /// Upper bound of the high-water marks of the other meta page and of all readers.
    let reachablePageCount: UInt64
}

/// Pages that a transaction no longer uses.
struct FreedRun: Sendable {
    let run: PageRun
    /// The transaction that wrote the pages, or the last transaction at the opening of the file if that is later.
    let birth: UInt64

    init(_ run: PageRun, birth: UInt64) {
        self.run = run
        self.birth = birth
    }
}

extension CommitPlan {
    /// Plans a transaction. Reads the pages that contain the changed records.
    init(_ input: CommitInput) throws(BoltError) {
        let pages = input.base.pages
        let old = input.base.root
        var free = input.free
        free.insert(input.released)
        var relocation = Self.relocation(input, free)
        let (withheld, usable) = free.split(by: relocation.result.window ?? 0..<0)
        var writer = PageWriter(
            allocator: PageAllocator(free: usable, highWaterMark: old.highWaterMark),
            pageSizeByteCount: old.pageSizeByteCount)
        if let run = input.storedFreeList { writer.freed.append(run) }
        let root = try Self.edit(input, &relocation, &writer)
        if input.slice != nil { writer.dropFreeEnd() }

        let pageSize = old.pageSizeByteCount
        let highWaterMark = writer.allocator.highWaterMark
        guard highWaterMark <= UInt64(pages.mapping.reservedByteCount / pageSize) else {
            throw .tooLarge(reservedByteCount: pages.mapping.reservedByteCount)
        }
        var meta = old
        meta.rootPage = PageID(root)
        meta.freeListPage = .notStored
        meta.highWaterMark = highWaterMark
        meta.transaction += 1
        if input.settings.keepsChecksums {
            meta.setDigest(ChecksumFile.digest(ChecksumFile.digest(of: old, pages.table), adding: writer.checksums))
        }

        // The new pages were free, so no other thread accesses their entries in the table.
        pages.table.grow(to: highWaterMark)
        let freed = writer.freed.map { FreedRun($0, birth: pages.table.birth(of: $0.first) + input.openedTransaction) }
        for write in writer.writes {
            pages.table.recordContinuation(write.firstPage..<write.end(pageSize))
        }
        for (page, checksum) in writer.checksums {
            pages.table.record(
                page, checksum: input.settings.keepsChecksums ? checksum : nil,
                birth: meta.transaction - input.openedTransaction)
        }
        let needed = Int(highWaterMark) * pageSize
        var fileByteCount = input.fileByteCount
        if needed > fileByteCount {
            // bbolt allocates one page more than necessary (v1.4 `tx.go`, `Commit`).
            let wanted = needed + pageSize + max(0, input.settings.growthByteCount)
            fileByteCount = min(wanted, pages.mapping.reservedByteCount)
        }
        var effects = Self.effects(writer, meta, input, growTo: fileByteCount, pages.table)
        if Canary.truncationBeforeMeta.isChosen, input.slice != nil {
            effects.insert(.truncate(needed), at: effects.count - 2)
        }
        if input.slice?.truncates == true {
            let end = Int(max(highWaterMark, old.highWaterMark, input.reachablePageCount)) * pageSize
            while fileByteCount > end {
                reached(.boltFileTruncated)
                fileByteCount = max(end, fileByteCount - Self.truncationByteCount)
                effects.append(.truncate(fileByteCount))
            }
        }
        self.effects = effects
        var remaining = writer.allocator.remaining
        remaining.insert(withheld.runs)
        outcome = BoltCommitter.Outcome(
            root: meta, freed: freed, remaining: remaining, fileByteCount: fileByteCount,
            relocation: input.slice == nil ? nil : relocation.result)
    }

    /// Maximum number of bytes removed by one truncation. Concurrent readers of the file wait for a truncation.
    private static let truncationByteCount = 16 << 20

    /// Creates the relocation for this transaction. Its cut is the size of the file without free pages, plus some space
    /// for concurrent changes. Pages move from above the cut to below it.
    private static func relocation(_ input: CommitInput, _ free: PageRuns) -> Relocation {
        let used = input.base.root.highWaterMark - UInt64(free.pageCount)
        let cut = used + used / 32
        let slice = input.slice ?? RelocationSlice(work: .settle)
        var window: Range<UInt64>?
        if case .evacuate(let known, let pageCount) = slice.work {
            window = known ?? free.richestStretch(pageCount: pageCount, below: cut)
        }
        return Relocation(
            slice, cut: cut, highWaterMark: input.base.root.highWaterMark, freePageCount: free.pageCount, window: window
        )
    }

    /// Changes the buckets and the tree above them.
    ///
    /// - Returns: the new root page.
    private static func edit(
        _ input: CommitInput, _ relocation: inout Relocation, _ writer: inout PageWriter
    ) throws(BoltError) -> UInt64 {
        let old = input.base.root
        // The leaves of this tree contain the inline buckets, which are copied before the tree itself is edited.
        try input.base.pages.reverifyTree(old.rootPage.rawValue, highWaterMark: old.highWaterMark)
        var rootChanges: [BoltChange] = []
        for bucket in try buckets(input) {
            assertAscending(bucket.changes)
            if let value = try edit(bucket, input, &relocation, &writer) {
                rootChanges.append(BoltChange(key: bucket.bucket, value: value))
            }
        }
        assertAscending(rootChanges)
        var editor = TreeEditor(
            pages: input.base.pages, highWaterMark: old.highWaterMark, changes: rootChanges, changesBuckets: true,
            fillPercent: 50)
        if rootChanges.isEmpty { return try editor.moveRoot(old.rootPage.rawValue, &relocation, &writer) }
        return try editor.editFileRoot(old.rootPage.rawValue, &writer)
    }

    /// Returns the buckets to change and the buckets that the defragmentation may reach, sorted.
    private static func buckets(_ input: CommitInput) throws(BoltError) -> [BoltBucketChanges] {
        let changes = input.source.sortedChanges()
        guard let slice = input.slice, slice.work != .settle else { return changes }
        let changed = Set(changes.map(\.bucket))
        let others = try input.base.bucketNames().filter { !$0.precedes(slice.bucket) && !changed.contains($0) }
        let all = changes + others.map { BoltBucketChanges(bucket: $0, changes: []) }
        return all.sorted { $0.bucket.precedes($1.bucket) }
    }

    /// Changes one bucket.
    ///
    /// - Returns: the bucket's new value in the root of the file; nil if the value does not change.
    private static func edit(
        _ bucket: BoltBucketChanges, _ input: CommitInput, _ relocation: inout Relocation, _ writer: inout PageWriter
    ) throws(BoltError) -> Bytes? {
        var tree: TreeRoot?
        var sequence: UInt64 = 0
        if let (leaf, index) = unsafe try input.base.leafElement(
            of: bucket.bucket.span.bytes, in: .page(input.base.root.rootPage.rawValue))
        {
            let value = unsafe leaf.value(index)
            guard leaf.isBucket(index), let start = value.baseAddress else {
                throw .corrupt("'\(bucket.bucket.text)' is a record, not a bucket")
            }
            let header = unsafe BucketHeader(start, byteCount: value.count)
            tree = header.inlineLeaf.map { .inline($0) } ?? .page(header.rootPage)
            sequence = header.sequence
        }
        var editor = TreeEditor(
            pages: input.base.pages, highWaterMark: input.base.root.highWaterMark, changes: bucket.changes,
            changesBuckets: false, fillPercent: bucket.fillPercent)
        // The defragmentation has already processed the buckets before the position of the slice.
        guard let slice = input.slice, slice.work != .settle, !bucket.bucket.precedes(slice.bucket) else {
            var nothing = Relocation(
                RelocationSlice(work: .settle), cut: .max, highWaterMark: 0, freePageCount: 0, window: nil)
            if tree != nil && bucket.changes.isEmpty { return nil }
            return try editor.editBucket(tree, sequence: sequence, from: [], &nothing, &writer)
        }
        relocation.bucket = bucket.bucket
        if relocation.isSpent { relocation.stop(at: []) }
        return try editor.editBucket(
            tree, sequence: sequence, from: bucket.bucket == slice.bucket ? slice.key : [], &relocation, &writer)
    }

    private static func assertAscending(_ changes: [BoltChange]) {
        for index in changes.indices {
            assertAlways(!changes[index].key.isEmpty, "keys are not empty")
            assertAlways(index == 0 || changes[index - 1].key.precedes(changes[index].key), "changes are sorted")
        }
    }

    private static func effects(
        _ writer: PageWriter, _ meta: BoltMeta, _ input: CommitInput, growTo fileByteCount: Int, _ table: PageTable
    ) -> [Effect] {
        let pageSize = meta.pageSizeByteCount
        var effects: [Effect] = []
        if fileByteCount > input.fileByteCount { effects.append(.grow(fileByteCount)) }
        for write in writer.writes {
            effects.append(.writePages(write.bytes, offset: Int(write.firstPage) * pageSize))
        }
        if input.settings.keepsChecksums {
            let pages = writer.checksums.map(\.page)
            for (bytes, offset) in ChecksumFile.writes(of: pages, meta: meta, after: input.base.root, table: table) {
                effects.append(.writeChecksums(bytes, offset: offset))
            }
        }
        effects.append(.syncPages)
        if input.settings.keepsChecksums { effects.append(.syncChecksums) }
        let metaPage = PageID(meta.transaction % 2)
        effects.append(.writeMeta(meta.page(id: metaPage), offset: Int(metaPage.rawValue) * pageSize))
        effects.append(.syncMeta)
        return effects
    }
}

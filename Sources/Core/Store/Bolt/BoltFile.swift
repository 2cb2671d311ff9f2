package import Environment
package import Primitives

/// A file in bbolt's format, open for reading and writing.
///
/// The object tracks the newest state, the free pages, the readers, and the pages that cannot be reused until a reader
/// finishes. Only the event loop uses this object; views and committers may be used on other threads. Only one commit
/// runs at a time.
package final class BoltFile {
    private let file: any DiskFile
    private let checksums: ChecksumFile?
    private let settings: BoltSettings
    private let pages: PageSource

    /// The newest durable state of the file.
    package private(set) var root: BoltMeta
    private var fileByteCount: Int
    private var storedFreeList: PageRun?
    /// Pages that no state in use refers to. A running commit allocates from them.
    private var free: PageRuns
    /// Additional free pages for the running commit, from `pending`; empty if no commit is running.
    private var released: [PageRun] = []
    /// Number of pages that the newest state does not use, including pages that readers of older states still need.
    package private(set) var freePageCount: Int
    /// Pages freed by each transaction, oldest first, which readers may still need.
    private var pending: [(transaction: UInt64, freed: [FreedRun])] = []
    private var pendingPageCount = 0
    /// The last transaction in the file when it was opened.
    private let openedTransaction: UInt64
    /// Number of readers of each state, oldest first.
    private var readers: [(transaction: UInt64, count: Int, highWaterMark: UInt64)] = []
    package private(set) var isCommitting = false
    /// Upper bound of the high-water mark in the older meta page.
    private var previousHighWaterMark: UInt64
    private var defragmentation: Defragmentation?

    init(
        file: any DiskFile, checksums: ChecksumFile?, settings: BoltSettings, pages: PageSource, root: BoltMeta,
        fileByteCount: Int, storedFreeList: PageRun?, free: PageRuns
    ) {
        self.file = file
        self.checksums = checksums
        self.settings = settings
        self.pages = pages
        self.root = root
        self.fileByteCount = fileByteCount
        self.storedFreeList = storedFreeList
        self.free = free
        freePageCount = free.pageCount + (storedFreeList?.count ?? 0)
        openedTransaction = root.transaction
        previousHighWaterMark = UInt64(fileByteCount / root.pageSizeByteCount)
    }

    /// Closes the file and releases its lock. Views and committers must not be used afterwards.
    package func close() {
        checksums?.file.close()
        file.close()
    }

    /// Updates the file's path after it was renamed, for error messages.
    package func wasRenamed(to path: String) {
        file.wasRenamed(to: path)
        checksums?.file.wasRenamed(to: ChecksumFile.path(for: path))
    }

    /// Identifies the newest state: its transaction ID, and the checksum of its meta page, which covers all pages
    /// (`ChecksumFile`). Nil if the meta page has no digest of the pages.
    package var stateID: Bytes? {
        root.hasDigest ? Bytes(bigEndian: root.transaction) + Bytes(bigEndian: root.checksum) : nil
    }

    /// Maximum size of the file while it is open, in bytes: the address space reserved for it.
    package var greatestByteCount: Int { pages.mapping.reservedByteCount }

    /// Total size of the pages below the high-water mark, in bytes. The file may be longer.
    package var sizeByteCount: Int { Int(root.highWaterMark) * root.pageSizeByteCount }

    // MARK: Reading

    /// Releases the mapped pages from the process's resident memory. Call this after an operation that read the whole
    /// file once.
    package func releaseReadPages() {
        file.releaseMappedPages()
    }

    /// Returns a view of the newest state. The pages of the view are not reused until it is released.
    package func pin() -> BoltView {
        if let last = readers.indices.last, readers[last].transaction == root.transaction {
            readers[last].count += 1
        } else {
            readers.append((root.transaction, 1, root.highWaterMark))
        }
        return BoltView(pages: pages, root: root)
    }

    /// Number of pinned views, excluding the view of a running commit.
    package var readerCount: Int { readers.reduce(isCommitting ? -1 : 0) { $0 + $1.count } }

    /// Releases a view.
    package func release(_ view: BoltView) {
        guard let index = readers.firstIndex(where: { $0.transaction == view.root.transaction }) else {
            unreachable("a view is released only once")
        }
        readers[index].count -= 1
        if readers[index].count == 0 { readers.remove(at: index) }
    }

    /// Returns true if the view belongs to this file and must be released here.
    package func owns(_ view: BoltView) -> Bool { view.pages === pages }

    /// Returns a copy of the file in the state of a view. The copy can be read as a separate file while the view is
    /// pinned.
    ///
    /// - Parameter view: a view of the newest state.
    package func copy(of view: BoltView) -> BoltCopy {
        assertAlways(
            owns(view) && view.root == root, "only the newest state can be walked without reading its free list")
        guard settings.keepsChecksums else { return BoltCopy(view, file: file, unused: nil) }
        // `free` may be large, so it is passed as it is. The second set contains the pages freed by the last commits
        // and the pages retained for readers.
        var others = PageRuns()
        others.insert(released + pending.flatMap { $0.freed.map(\.run) } + (storedFreeList.map { [$0] } ?? []))
        return BoltCopy(view, file: file, unused: [free, others])
    }

    // MARK: Defragmentation

    /// Starts a defragmentation. Each of the following commits executes a part of it until it is complete. The call has
    /// no effect if a defragmentation is already in progress.
    package func beginDefragmentation() {
        guard defragmentation == nil else { return }
        defragmentation = Defragmentation(root: root, inUsePageCount: inUsePageCount)
    }

    /// Progress of the defragmentation; nil if none is in progress.
    package var defragmentationProgress: DefragmentationProgress? {
        defragmentation.map {
            DefragmentationProgress(
                percent: $0.progressPercent, movedByteCount: $0.movedPageCount * root.pageSizeByteCount)
        }
    }

    private var inUsePageCount: Int { Int(root.highWaterMark) - freePageCount }

    // MARK: Writing

    /// Starts a commit of changes to any number of buckets, sorted by bucket. The committer allocates from the free
    /// pages.
    ///
    /// If the previous commit is unfinished or has failed, the returned committer fails with `.unfinishedCommit`: only
    /// one commit runs at a time, and no commit follows a failed one (ordering rule 5).
    package func beginCommit(_ changes: [BoltBucketChanges]) -> BoltCommitter {
        beginCommit(from: SortedChanges(changes: changes))
    }

    /// Starts a commit of changes that are not sorted yet. The committer sorts them.
    package func beginCommit(from source: any BoltChangeSource) -> BoltCommitter {
        let failure: BoltError? = isCommitting ? .unfinishedCommit : nil
        let base = failure == nil ? pin() : BoltView(pages: pages, root: root)
        if failure == nil { released = releasePending() }
        isCommitting = true
        let reachable = readers.reduce(previousHighWaterMark) { max($0, $1.highWaterMark) }
        let input = CommitInput(
            base: base, source: source, free: free, released: released, openedTransaction: openedTransaction,
            storedFreeList: storedFreeList, fileByteCount: fileByteCount, settings: settings,
            slice: defragmentation?.next, reachablePageCount: reachable)
        return BoltCommitter(input, file: file, checksums: checksums, failure: failure)
    }

    /// Completes a commit. `pin()` then returns views of the new state.
    package func finish(_ outcome: BoltCommitter.Outcome) {
        assertAlways(
            isCommitting && outcome.root.transaction == root.transaction + 1,
            "the outcome belongs to the running commit")
        release(BoltView(pages: pages, root: root))
        isCommitting = false
        previousHighWaterMark = root.highWaterMark
        root = outcome.root
        fileByteCount = outcome.fileByteCount
        storedFreeList = nil
        free = outcome.remaining
        released = []
        let heldPageCount = pendingPageCount
        pending.append((root.transaction, outcome.freed))
        pendingPageCount += outcome.freed.reduce(0) { $0 + $1.run.count }
        freePageCount = free.pageCount + pendingPageCount
        if let result = outcome.relocation {
            defragmentation?.record(
                result, root: root, inUsePageCount: inUsePageCount, heldPageCount: heldPageCount)
            if defragmentation?.isDone == true { defragmentation = nil }
        }
    }

    /// Removes and returns the pending pages that no reader can reach. The readers that need a page are those of the
    /// states from the transaction that wrote the page until the last one before the transaction that freed it.
    ///
    /// A long-running reader therefore retains only the pages of its own state, not all pages written and freed since.
    private func releasePending() -> [PageRun] {
        var released: [PageRun] = []
        var kept: [(transaction: UInt64, freed: [FreedRun])] = []
        for (transaction, freed) in pending {
            // Without an older reader, all pages of this transaction are free.
            guard let oldest = readers.first?.transaction, oldest < transaction, !Canary.readPagesReused.isChosen else {
                released += freed.map(\.run)
                continue
            }
            var needed: [FreedRun] = []
            for pages in freed {
                let states = pages.birth..<transaction
                if readers.contains(where: { states.contains($0.transaction) }) {
                    needed.append(pages)
                } else {
                    released.append(pages.run)
                }
            }
            if !needed.isEmpty { kept.append((transaction, needed)) }
        }
        pending = kept
        pendingPageCount -= released.reduce(0) { $0 + $1.count }
        return released
    }

    // MARK: Checking

    /// Verifies that every page of the newest state is referenced exactly once and matches the bounds in its parent,
    /// and that the remaining pages are exactly the free and pending pages. It reads every page.
    ///
    /// - Precondition: no commit is running.
    package func check() throws(BoltError) {
        assertAlways(!isCommitting, "the free pages are available only while no commit is running")
        var walk = TreeWalk(pages: pages, highWaterMark: root.highWaterMark, recordsChecksums: false)
        try walk.walk(root.rootPage)
        var accounted = free
        for (_, freed) in pending { accounted.insert(freed.map(\.run)) }
        if let storedFreeList {
            try checkStoredFreeList(storedFreeList, walk)
            accounted.insert([storedFreeList])
        }
        guard walk.unreached == accounted else {
            throw .corrupt("the unused pages differ from the free pages")
        }
    }

    /// Compares the free list in the file with the unused pages. The page numbers must be ascending and complete.
    ///
    /// ```
    /// header: count; if it is 0xFFFF, the first number after the header is the count      then page ids, u64 each
    /// ```
    private func checkStoredFreeList(_ run: PageRun, _ walk: TreeWalk) throws(BoltError) {
        let byteCount = run.count * root.pageSizeByteCount
        let page = unsafe Page(base: pages.mapping.base + Int(run.first) * root.pageSizeByteCount, byteCount: byteCount)
        var offset = Page.headerByteCount
        var count = UInt64(page.storedCount)
        if page.storedCount == Int(UInt16.max) {
            count = page.number64(at: offset)
            offset += 8
        }
        guard count <= UInt64((byteCount - offset) / 8) else {
            throw .corrupt("the free list is longer than its pages")
        }
        var listed: [PageRun] = []
        for index in 0..<Int(count) {
            let id = page.number64(at: offset + 8 * index)
            guard id >= PageID.firstData.rawValue, id < root.highWaterMark, !walk.isReached(id),
                id > listed.last?.first ?? 0
            else { throw .corrupt("page \(id) in the free list is in use or out of order") }
            listed.append(PageRun(first: id, count: 1))
        }
        listed.append(run)
        var accounted = PageRuns()
        accounted.insert(listed)
        guard accounted == walk.unreached else { throw .corrupt("the free list lacks free pages") }
    }
}

/// Settings of a file in bbolt's format.
package struct BoltSettings: Sendable {
    /// Page size of a new file, in bytes: a power of two from 1 KiB to 16 MiB. An existing file keeps its page size.
    package var pageSizeByteCount: Int
    /// Address space reserved for the file, in bytes. The file cannot exceed this size while it is open.
    package var reservedByteCount: Int
    /// True if the checksums of all pages are stored in a separate file, and pages are verified when they are first
    /// read.
    package var keepsChecksums: Bool
    /// Number of additional bytes by which the file is extended when it must grow (bbolt `DefaultAllocSize`).
    package var growthByteCount: Int

    package init(
        pageSizeByteCount: Int = 4096, reservedByteCount: Int = 1 << 40, keepsChecksums: Bool = true,
        growthByteCount: Int = 16 << 20
    ) {
        self.pageSizeByteCount = pageSizeByteCount
        self.reservedByteCount = reservedByteCount
        self.keepsChecksums = keepsChecksums
        self.growthByteCount = growthByteCount
    }
}

/// An error while reading or writing a file in bbolt's format.
package enum BoltError: Error, Equatable, Sendable, CustomStringConvertible {
    /// The file violates its format, or a page does not match its checksum. The text describes where.
    case corrupt(String)
    /// The file is already open in another process or elsewhere in this process.
    case locked(path: String)
    /// The file would exceed the address space reserved for it (`BoltSettings.reservedByteCount`).
    case tooLarge(reservedByteCount: Int)
    /// The previous commit is still in progress or has failed. After a failed commit, no further commit is possible.
    case unfinishedCommit
    case disk(DiskError)

    package var description: String {
        switch self {
        case .corrupt(let problem): "corrupt file: \(problem)"
        case .locked(let path): "\(path) is in use by another process"
        case .tooLarge(let byteCount): "the file would exceed the \(byteCount) bytes of address space reserved for it"
        case .unfinishedCommit: "an earlier commit is still running or has failed"
        case .disk(let error): error.description
        }
    }
}

extension BoltError {
    /// Returns the error for a page whose contents do not match its checksum.
    static func wrongChecksum(ofPage page: UInt64) -> BoltError {
        .corrupt("page \(page): checksum mismatch")
    }
}

/// Runs disk operations and converts their errors to `BoltError`.
func onDisk<Result>(_ body: () throws(DiskError) -> Result) throws(BoltError) -> Result {
    do throws(DiskError) {
        return try body()
    } catch {
        throw error.kind == .locked ? .locked(path: error.path) : .disk(error)
    }
}

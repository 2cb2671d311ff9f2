package import Environment
internal import Primitives

extension BoltFile {
    /// Opens and locks a file. Creates it if it does not exist or is empty.
    ///
    /// The newest valid meta page defines the state of the file (bbolt v1.4 `db.go`). All pages are then read once.
    /// This detects corruption before the server accepts requests, and finds the free pages, which Martlet does not
    /// store in the file.
    ///
    /// - Throws: `.locked` if the file is already open, `.corrupt` if it is damaged, truncated or not in bbolt's
    ///   format.
    package static func open(
        disk: any Disk, path: String, settings: BoltSettings = BoltSettings()
    ) throws(BoltError) -> BoltFile {
        try openOrClose(
            openLocked(disk: disk, path: path, settings: settings), disk: disk, path: path, settings: settings)
    }

    /// Opens and locks an existing file for reading. Changes nothing on the disk. Commits fail.
    package static func openReadOnly(disk: any Disk, path: String) throws(BoltError) -> BoltFile {
        let file = try onDisk { () throws(DiskError) in try locked(disk.open(path, .readOnly), .sharedFlock) }
        return try openOrClose(file, disk: disk, path: path, settings: BoltSettings(keepsChecksums: false))
    }

    /// Reads a locked file. Closes it after an error.
    private static func openOrClose(
        _ file: any DiskFile, disk: any Disk, path: String, settings: BoltSettings
    ) throws(BoltError) -> BoltFile {
        do throws(BoltError) {
            return try open(file, disk: disk, path: path, settings: settings)
        } catch {
            file.close()
            throw error
        }
    }

    private static func open(
        _ file: any DiskFile, disk: any Disk, path: String, settings: BoltSettings
    ) throws(BoltError) -> BoltFile {
        let fileByteCount = try onDisk { () throws(DiskError) in try file.byteCount() }
        let root = try newestMeta(of: file)
        guard root.highWaterMark > 2, root.highWaterMark <= UInt64(fileByteCount / root.pageSizeByteCount) else {
            throw .corrupt(
                "the file is truncated: \(root.highWaterMark) pages of \(root.pageSizeByteCount) bytes are in use, "
                    + "it has \(fileByteCount) bytes")
        }
        let mapping = try onDisk { () throws(DiskError) in
            try file.map(reservedByteCount: settings.reservedByteCount)
        }
        guard fileByteCount <= mapping.reservedByteCount else {
            throw .tooLarge(reservedByteCount: mapping.reservedByteCount)
        }
        let pages = PageSource(mapping: mapping, pageSizeByteCount: root.pageSizeByteCount)
        pages.table.grow(to: root.highWaterMark)
        var checksums: ChecksumFile?
        if settings.keepsChecksums {
            checksums = try ChecksumFile.open(disk: disk, path: path, meta: root, table: pages.table)
        }
        do throws(BoltError) {
            var walk = TreeWalk(
                pages: pages, highWaterMark: root.highWaterMark, recordsChecksums: settings.keepsChecksums)
            try walk.walk(root.rootPage)
            let storedFreeList = try storedFreeList(root, pages)
            if let storedFreeList { try walk.mark(storedFreeList) }
            if settings.keepsChecksums, checksums == nil || walk.hasRecordedChecksums {
                reached(.boltChecksumsRecomputed)
                checksums?.file.close()
                checksums = nil
                checksums = try ChecksumFile.make(disk: disk, path: path, meta: root, table: pages.table)
            }
            return BoltFile(
                file: file, checksums: checksums, settings: settings, pages: pages, root: root,
                fileByteCount: fileByteCount, storedFreeList: storedFreeList, free: walk.unreached)
        } catch {
            checksums?.file.close()
            throw error
        }
    }

    /// Returns the path of the checksum file. Rename it together with the data file; a missing checksum file is created
    /// again.
    package static func checksumsPath(of path: String) -> String { ChecksumFile.path(for: path) }

    // MARK: Creating

    private static func openLocked(
        disk: any Disk, path: String, settings: BoltSettings
    ) throws(BoltError) -> any DiskFile {
        try onDisk { () throws(DiskError) in
            let existing = try disk.exists(path) ? try locked(disk.open(path, .readWrite), .flock) : nil
            if let existing, try existing.byteCount() > 0 { return existing }
            defer { existing?.close() }
            do throws(DiskError) {
                return try createLocked(disk: disk, path: path, replacesFile: existing != nil, settings: settings)
            } catch {
                throw error.naming(path)
            }
        }
    }

    /// Locks an open file. Closes it after an error.
    private static func locked(_ file: any DiskFile, _ kind: DiskLock) throws(DiskError) -> any DiskFile {
        do throws(DiskError) {
            try file.lock(kind)
            return file
        } catch {
            file.close()
            throw error
        }
    }

    /// Creates a file under a temporary name and renames it once it is complete, so that a crash leaves no partial
    /// file.
    ///
    /// - Parameter replacesFile: True if the caller has locked an empty file at the path.
    private static func createLocked(
        disk: any Disk, path: String, replacesFile: Bool, settings: BoltSettings
    ) throws(DiskError) -> any DiskFile {
        let temporary = path + ".tmp"
        let file = try disk.createLocked(temporary, .flock)
        do throws(DiskError) {
            // Another process may have finished before this one had the lock.
            if !replacesFile, try disk.exists(path) {
                throw DiskError(.locked, operation: "open", path: path)
            }
            try file.write(newFile(pageSizeByteCount: settings.pageSizeByteCount), at: 0)
            try file.sync()
            try disk.rename(temporary, to: path)
            try disk.syncDirectory(parentDirectory(of: path))
        } catch {
            file.close()
            throw error
        }
        file.wasRenamed(to: path)
        return file
    }

    /// Returns the contents of a new file: two meta pages, an empty free list and an empty root (bbolt v1.4 `db.go`,
    /// `init`).
    static func newFile(pageSizeByteCount: Int) -> Bytes {
        assertAlways(BoltMeta.pageSizes.contains(pageSizeByteCount), "bbolt recognizes this page size")
        var bytes = Bytes()
        for transaction in UInt64(0)..<2 {
            let meta = BoltMeta(
                pageSizeByteCount: pageSizeByteCount, rootPage: PageID(3), rootSequence: 0, freeListPage: PageID(2),
                highWaterMark: 4, transaction: transaction)
            bytes += meta.page(id: PageID(transaction))
        }
        bytes += Bytes(pageHeader: PageID(2), flags: .freeList, count: 0, overflow: 0)
        bytes += Bytes(repeating: 0, count: 3 * pageSizeByteCount - bytes.count)
        bytes += Bytes(pageHeader: PageID(3), flags: .leaf, count: 0, overflow: 0)
        bytes += Bytes(repeating: 0, count: 4 * pageSizeByteCount - bytes.count)
        return bytes
    }

    // MARK: Meta pages

    /// Returns the newest valid meta.
    private static func newestMeta(of file: any DiskFile) throws(BoltError) -> BoltMeta {
        let metas = try metas(of: file)
        guard let newest = metas.compactMap({ $0 }).max(by: { $0.transaction < $1.transaction }) else {
            throw .corrupt("neither meta page is valid")
        }
        if metas.contains(nil) { reached(.boltOneMetaTorn) }
        guard newest.transaction < .max else { throw .corrupt("the transaction id has reached its maximum") }
        return newest
    }

    /// Returns the contents of the two meta pages; nil for an invalid one.
    static func metas(of file: any DiskFile) throws(BoltError) -> [BoltMeta?] {
        let first = try meta(of: file, at: 0)
        // The offset of meta page 1 is the page size, which is stored in meta page 0. If meta page 0 is invalid, all
        // possible page sizes are tried.
        let candidates = first.map { [$0.pageSizeByteCount] } ?? BoltMeta.pageSizes
        var second: BoltMeta?
        for pageSize in candidates where second == nil {
            second = try meta(of: file, at: pageSize)
            if second?.pageSizeByteCount != pageSize { second = nil }
        }
        return [first, second]
    }

    private static func meta(of file: any DiskFile, at offset: Int) throws(BoltError) -> BoltMeta? {
        let bytes = try onDisk { () throws(DiskError) in
            try file.read(at: offset + Page.headerByteCount, count: BoltMeta.byteCount)
        }
        return BoltMeta(bytes)
    }

    /// Returns the pages of the free list in the file; nil if the file contains none.
    static func storedFreeList(_ root: BoltMeta, _ pages: PageSource) throws(BoltError) -> PageRun? {
        if root.freeListPage == .notStored { return nil }
        let id = root.freeListPage.rawValue
        guard id >= PageID.firstData.rawValue, id < root.highWaterMark else {
            throw .corrupt("the free list's page \(id) is not between 2 and the high-water mark")
        }
        let offset = Int(id) * root.pageSizeByteCount
        let page = unsafe Page(base: pages.mapping.base + offset, byteCount: root.pageSizeByteCount)
        guard page.id == id, page.flags == .freeList, UInt64(page.overflow) < root.highWaterMark - id else {
            throw .corrupt("page \(id) is not a free list")
        }
        return PageRun(first: id, count: page.overflow + 1)
    }
}

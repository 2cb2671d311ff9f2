package import Environment
package import Primitives

/// Examines a file in bbolt's format without changing it. Unlike `BoltFile.open`, it continues after an error, so that
/// all errors can be reported and the undamaged records can be recovered.
///
/// The file is locked while the object exists, because a running server would change the pages.
package final class BoltInspection {
    /// The examined state of the file, for reading only. It contains no page that lies behind the end of the file.
    package let file: BoltFile
    /// The condition of the page checksums, which exist only if Martlet has written the file.
    package let checksums: Checksums
    /// Problems outside of the trees.
    package let headProblems: [BoltProblem]
    private let disk: any Disk
    private let source: any DiskFile
    private let pages: PageSource
    private let byteCount: Int
    private let meta: BoltMeta
    private let metas: [BoltMeta?]

    /// The condition of the page checksums.
    package enum Checksums: Equatable, Sendable {
        case verified
        case missing
        /// The checksums are damaged, or belong to another state of the file.
        case unusable
    }

    /// Number of bytes read at once before the file is mapped.
    private static let chunkByteCount = 1 << 20

    /// Opens and locks a file.
    ///
    /// - Throws: `.locked` if the file is in use, `.corrupt` if there is no valid meta page, `.disk` if a part of the
    ///   file cannot be read.
    package convenience init(disk: any Disk, path: String) throws(BoltError) {
        let file = try onDisk { () throws(DiskError) in try disk.open(path, .readOnly) }
        do throws(BoltError) {
            let byteCount = try Self.readThrough(file)
            let metas = try BoltFile.metas(of: file)
            guard let newest = metas.compactMap({ $0 }).max(by: { $0.transaction < $1.transaction }) else {
                throw .corrupt("neither meta page is valid")
            }
            try self.init(disk, file, byteCount: byteCount, newest, metas)
        } catch {
            file.close()
            throw error
        }
    }

    /// Returns the state before the last transaction, which is complete until the next transaction starts; nil if its
    /// meta page is invalid. It shares the open file and must not be closed.
    package func previous() throws(BoltError) -> BoltInspection? {
        guard let previous = metas.compactMap({ $0 }).min(by: { $0.transaction < $1.transaction }), previous != meta
        else { return nil }
        return try BoltInspection(disk, source, byteCount: byteCount, previous, metas)
    }

    private init(
        _ disk: any Disk, _ file: any DiskFile, byteCount: Int, _ meta: BoltMeta, _ metas: [BoltMeta?]
    ) throws(BoltError) {
        var problems: [BoltProblem] = []
        var root = meta
        root.highWaterMark = min(meta.highWaterMark, UInt64(byteCount / meta.pageSizeByteCount))
        if root.highWaterMark < meta.highWaterMark {
            problems.append(
                BoltProblem(
                    "the file is truncated: \(meta.highWaterMark) pages of \(meta.pageSizeByteCount) bytes are in "
                        + "use, it has \(byteCount) bytes"))
        }
        // The size is not zero, so there is at least a mapping of one page.
        let mapping = try onDisk { () throws(DiskError) in
            try file.map(reservedByteCount: (byteCount / meta.pageSizeByteCount + 1) * meta.pageSizeByteCount)
        }
        let pages = PageSource(mapping: mapping, pageSizeByteCount: meta.pageSizeByteCount)
        pages.table.grow(to: root.highWaterMark)
        let path = file.path
        let hasChecksums = try onDisk { () throws(DiskError) in
            try disk.exists(BoltFile.checksumsPath(of: path))
        }
        let known = try ChecksumFile.open(disk: disk, path: path, meta: meta, table: pages.table, .readOnly)
        known?.file.close()
        do throws(BoltError) {
            _ = try BoltFile.storedFreeList(root, pages)
        } catch {
            problems.append(BoltProblem(error.problem))
        }
        self.disk = disk
        self.metas = metas
        self.meta = meta
        self.byteCount = byteCount
        checksums = known != nil ? .verified : hasChecksums ? .unusable : .missing
        headProblems = problems
        source = file
        self.pages = pages
        self.file = BoltFile(
            file: file, checksums: nil, settings: BoltSettings(), pages: pages, root: root,
            fileByteCount: byteCount, storedFreeList: nil, free: PageRuns())
    }

    /// Numbers of the invalid meta pages: at most one.
    package var invalidMetaPages: [Int] { metas.indices.filter { metas[$0] == nil } }

    package func close() { file.close() }

    /// Locks the file and reads it once. Returns its length in bytes.
    ///
    /// A mapped page that the disk cannot read would terminate the process, so such a page is detected here.
    private static func readThrough(_ file: any DiskFile) throws(BoltError) -> Int {
        try onDisk { () throws(DiskError) in
            try file.lock(.sharedFlock)
            var offset = 0
            while true {
                let chunk = try file.read(at: offset, count: chunkByteCount)
                if chunk.isEmpty { return offset }
                offset += chunk.count
            }
        }
    }

    /// Visits all pages, and passes the readable records of the top-level buckets to `visit` in their order.
    ///
    /// A page whose only problem is its checksum is read nevertheless: most of its records are correct. It is reported
    /// by the first call only.
    ///
    /// - Parameter visit: Receives the bucket, the key and the value. The spans are valid only during the call.
    /// - Returns: The problems of the pages, at most `TreeSurvey.maxProblemCount`.
    package func survey(_ visit: (Bytes, RawSpan, RawSpan) -> Void) -> [BoltProblem] {
        var survey = TreeSurvey(pages: pages, highWaterMark: file.root.highWaterMark, file: source)
        survey.visitRoot(file.root.rootPage.rawValue, visit)
        source.releaseMappedPages()
        return survey.problems
    }
}

/// A problem of a file in bbolt's format.
package struct BoltProblem: Equatable, Sendable {
    package var text: String
    /// The number of the affected page; nil if the problem does not concern a single page.
    package var page: UInt64?
    /// The bucket that the page belongs to; nil for the list of buckets.
    package var bucket: Bytes?
    /// The first key that the page may contain, and the first key after it; nil if there is no bound.
    package var firstKey: Bytes?
    package var endKey: Bytes?
    /// True if the records of the page were read nevertheless.
    package var isReadable = false

    init(_ text: String) { self.text = text }
}

extension BoltError {
    /// The description without the prefix that says that the file is corrupt.
    var problem: String {
        if case .corrupt(let problem) = self { problem } else { description }
    }
}

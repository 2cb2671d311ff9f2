internal import Environment
internal import Primitives

/// The checksum file next to a file in bbolt's format. It detects faults that bbolt's format cannot detect: a flipped
/// bit in a value, or a lost write that left an older version of the page. The file is not part of bbolt's format, and
/// other programs ignore it. It is created again if it is missing or does not match the data file.
///
/// ```
/// blocks of 512 bytes, numbers little-endian
///
/// block 0      description of the file as text
/// block 1, 2   the states the checksums belong to: that of transaction t is in block 1 + t % 2
///                0  transaction u64     8  checksum of its meta page u64     16  page size u32    20  zeros
/// block 3...   checksums of pages 126 * (block - 3) and following, u32 each: CRC-32C of the node that begins at
///              the page; 0: none. Values of continuation pages have no meaning.
/// every block but the first ends with
///              504  its number u32       508  CRC-32C of bytes 0..<508 u32
/// ```
/// A commit writes and syncs the blocks of its pages and its state block before it writes the meta page. Pages that the
/// previous state needs are never overwritten, so until the meta page is written the blocks are valid for both states.
/// After a crash, the state block of the current state therefore still matches. A torn block fails its own checksum;
/// the checksums of its pages are then computed from the pages.
///
/// The checksum of its meta page identifies a state. Two histories of one file could have identical meta pages. The
/// sequence of the root bucket, which bbolt provides to applications and etcd does not use, therefore contains a digest
/// of all pages ever written: see `digest(_:adding:)`. A state that a real etcd has written cannot be identified
/// (`BoltMeta.hasDigest`), so its checksums are computed again.
final class ChecksumFile: Sendable {
    let file: any DiskFile

    static let blockByteCount = 512
    private static let checksumsInBlock = 126
    private static let firstBlock = 3
    private static let text: Bytes = {
        let lines =
            "Martlet: CRC-32C checksums of the pages of the bbolt file beside this one.\n"
            + "Format 1. It may be deleted while the server is stopped; the next start creates it again.\n"
        return Bytes(text: lines) + Bytes(repeating: UInt8(ascii: "\n"), count: blockByteCount - lines.utf8.count)
    }()

    private init(file: any DiskFile) {
        self.file = file
    }

    /// Returns the path of the checksum file.
    static func path(for path: String) -> String { path + ".checksums" }

    /// Returns the number of blocks with checksums that a state needs.
    private static func blockCount(of meta: BoltMeta) -> Int { Int(meta.highWaterMark / UInt64(checksumsInBlock)) + 1 }

    // MARK: Reading

    /// Reads the checksums of a state of the file into `table`.
    ///
    /// - Returns: nil if the file is missing or incomplete, or belongs to another state or user.
    static func open(
        disk: any Disk, path: String, meta: BoltMeta, table: PageTable, _ mode: DiskOpenMode = .readWrite
    ) throws(BoltError) -> ChecksumFile? {
        let ownPath = Self.path(for: path)
        guard meta.hasDigest, try onDisk({ () throws(DiskError) in try disk.exists(ownPath) }) else { return nil }
        let file: any DiskFile
        do throws(DiskError) {
            file = try disk.open(ownPath, mode)
        } catch {
            guard error.kind == .permissionDenied else { throw .disk(error) }
            // An offline command of root has created the file, and etcd would start. Readable checksums still apply.
            if mode != .readOnly { try open(disk: disk, path: path, meta: meta, table: table, .readOnly)?.file.close() }
            return nil
        }
        let head = try onDisk { () throws(DiskError) in try file.read(at: 0, count: firstBlock * blockByteCount) }
        let stateBlock = 1 + Int(meta.transaction % 2)
        guard head.count == firstBlock * blockByteCount, head[..<blockByteCount] == text[...],
            block(stateBlock, in: head, at: stateBlock) == stateBlockBytes(meta)
        else {
            file.close()
            return nil
        }
        guard try readBlocks(blockCount(of: meta), of: file, into: table) else {
            file.close()
            return nil
        }
        return ChecksumFile(file: file)
    }

    /// Returns true if all blocks were valid.
    private static func readBlocks(
        _ blockCount: Int, of file: any DiskFile, into table: PageTable
    ) throws(BoltError) -> Bool {
        let blocksInRead = 2048
        var areGood = true
        var index = 0
        while index < blockCount {
            let count = min(blocksInRead, blockCount - index)
            let offset = (firstBlock + index) * blockByteCount
            let bytes = try onDisk { () throws(DiskError) in try file.read(at: offset, count: count * blockByteCount) }
            for position in 0..<count {
                guard let block = block(firstBlock + index + position, in: bytes, at: position) else {
                    areGood = false
                    continue
                }
                let first = UInt64(index + position) * UInt64(checksumsInBlock)
                for entry in 0..<checksumsInBlock {
                    let checksum = block.number32(at: 4 * entry)
                    if checksum != 0 { table.setChecksum(checksum, of: first + UInt64(entry)) }
                }
            }
            index += count
        }
        return areGood
    }

    /// Returns a block; nil if it is truncated or damaged.
    private static func block(_ number: Int, in bytes: Bytes, at position: Int) -> Bytes? {
        let start = position * blockByteCount
        guard start + blockByteCount <= bytes.count else { return nil }
        let block = Bytes(bytes[start..<start + blockByteCount])
        guard block.number32(at: 504) == UInt32(number),
            block.number32(at: 508) == CRC32C.checksum(Bytes(block[..<508]))
        else { return nil }
        return block
    }

    // MARK: Writing

    /// Creates the file with the checksums in `table` for one state.
    static func make(disk: any Disk, path: String, meta: BoltMeta, table: PageTable) throws(BoltError) -> ChecksumFile {
        let target = Self.path(for: path)
        // A real etcd removes leftover files whose names begin with `db.tmp` (v3.6 `server/etcdserver/bootstrap.go`).
        let temporary = path + ".tmp.checksums"
        let blockCount = Self.blockCount(of: meta)
        let blocksInWrite = 2048
        return try onDisk { () throws(DiskError) in
            // A leftover can belong to another user.
            if try disk.exists(temporary) { try disk.remove(temporary) }
            let file = try disk.open(temporary, .createNew)
            var head = text
            for block in 1..<firstBlock {
                head += block == 1 + Int(meta.transaction % 2) ? stateBlockBytes(meta) : sealed([], number: block)
            }
            try file.write(head, at: 0)
            var index = 0
            while index < blockCount {
                let end = min(index + blocksInWrite, blockCount)
                try file.write(checksumBlocks(index..<end, table), at: (firstBlock + index) * blockByteCount)
                index = end
            }
            try file.sync()
            try disk.rename(temporary, to: target)
            file.wasRenamed(to: target)
            try disk.syncDirectory(parentDirectory(of: target))
            return ChecksumFile(file: file)
        }
    }

    /// Returns the writes that store the checksums of `pages` from `table`, and the state that they belong to.
    ///
    /// - Parameter old: the state before the transaction.
    static func writes(
        of pages: [UInt64], meta: BoltMeta, after old: BoltMeta, table: PageTable
    ) -> [(bytes: Bytes, offset: Int)] {
        var writes: [(bytes: Bytes, offset: Int)] = []
        var blocks = pages.map { Int($0 / UInt64(checksumsInBlock)) }
        // `open` requires all blocks up to that of the high-water mark, even if no node begins in them.
        blocks += stride(from: blockCount(of: old), to: blockCount(of: meta), by: 1)
        blocks.sort()
        var index = 0
        while index < blocks.count {
            let start = blocks[index]
            var end = start + 1
            while index < blocks.count, blocks[index] <= end {
                end = blocks[index] + 1
                index += 1
            }
            writes.append((checksumBlocks(start..<end, table), (firstBlock + start) * blockByteCount))
        }
        let stateBlock = 1 + Int(meta.transaction % 2)
        writes.append((stateBlockBytes(meta), stateBlock * blockByteCount))
        return writes
    }

    /// Returns the digest of a state. If another program has written the state, it is computed from `table`.
    static func digest(of meta: BoltMeta, _ table: PageTable) -> UInt64 {
        if meta.hasDigest { return meta.rootSequence }
        let pages = (0..<meta.highWaterMark).lazy.map { (page: $0, checksum: table.checksum(of: $0) ?? 0) }
        return digest(0, adding: pages)
    }

    /// Returns the digest after a transaction that wrote `pages`.
    static func digest(_ previous: UInt64, adding pages: some Sequence<(page: UInt64, checksum: UInt32)>) -> UInt64 {
        var digest = previous
        for (page, checksum) in pages {
            // One step of SplitMix64 per page, so that different sets or orders of pages are unlikely to have the same
            // digest.
            digest ^= page << 32 ^ UInt64(checksum)
            digest &+= 0x9e37_79b9_7f4a_7c15
            digest = (digest ^ (digest >> 30)) &* 0xbf58_476d_1ce4_e5b9
            digest = (digest ^ (digest >> 27)) &* 0x94d0_49bb_1331_11eb
            digest ^= digest >> 31
        }
        return digest
    }

    private static func checksumBlocks(_ blocks: Range<Int>, _ table: PageTable) -> Bytes {
        var bytes = Bytes()
        bytes.reserveCapacity(blocks.count * blockByteCount)
        for block in blocks {
            var checksums = Bytes()
            checksums.reserveCapacity(blockByteCount)
            let first = UInt64(block) * UInt64(checksumsInBlock)
            for entry in 0..<UInt64(checksumsInBlock) {
                checksums.append(number32: table.checksum(of: first + entry) ?? 0)
            }
            bytes += sealed(checksums, number: firstBlock + block)
        }
        return bytes
    }

    private static func stateBlockBytes(_ meta: BoltMeta) -> Bytes {
        var bytes = Bytes()
        bytes.append(number64: meta.transaction)
        bytes.append(number64: meta.checksum)
        bytes.append(number32: UInt32(meta.pageSizeByteCount))
        return sealed(bytes, number: 1 + Int(meta.transaction % 2))
    }

    /// Returns a block with its number and checksum appended.
    private static func sealed(_ contents: Bytes, number: Int) -> Bytes {
        var block = contents + Bytes(repeating: 0, count: 504 - contents.count)
        block.append(number32: UInt32(number))
        block.append(number32: CRC32C.checksum(block))
        return block
    }
}

/// Returns the parent directory of a file.
func parentDirectory(of path: String) -> String {
    guard let slash = path.utf8.lastIndex(of: UInt8(ascii: "/")) else { return "." }
    return slash == path.startIndex ? "/" : String(path[..<slash])
}

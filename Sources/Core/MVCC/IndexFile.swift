package import Environment
package import Primitives

/// A copy of the key index next to the database, which makes starts faster. Other programs ignore it, and it may be
/// deleted.
///
/// ```
/// file     block ... empty block
/// block    length u32, CRC-32C of all contents so far u32 (big-endian), contents
/// first    "Martlet key index 2\n", compacted revision, `storeState`
/// others   leaf ...
/// leaf     number of keys, length of each key, the keys, entry of each key
/// entry    create revision, version, number of earlier changes, all changes (oldest first)
/// change   main revision, sub revision with size and flags
/// ```
/// All numbers in the contents are varints.
package struct IndexFile: Sendable {
    var index: KeyIndex
    let compactedRevision: Int64
    /// A `Store.committedState` in which the database has exactly the records of the index; empty if none is known.
    package var storeState: Bytes = []

    private static let magic = Bytes(text: "Martlet key index 2\n")
    private static let blockByteCount = 1 << 20
    private static let headerByteCount = 8

    /// Returns the path of the file for a database.
    package static func path(of storePath: String) -> String { storePath + ".index" }

    // MARK: Writing

    /// Replaces the file, on any thread. After a crash, either the old or the new one exists.
    package func write(disk: any Disk, storePath: String) throws(DiskError) {
        // Martlet and etcd remove leftover files with this prefix.
        let temporary = storePath + ".tmp.index"
        let file = try disk.open(temporary, .create)
        defer { file.close() }
        do throws(DiskError) {
            try file.truncate(byteCount: 0)
            try write(to: file)
            try disk.rename(temporary, to: Self.path(of: storePath))
        } catch {
            try? disk.remove(temporary)
            throw error
        }
    }

    private func write(to file: any DiskFile) throws(DiskError) {
        var (block, offset, crc) = (Self.magic, 0, CRC32C())
        func flush() throws(DiskError) {
            crc.update(block)
            try file.write(Bytes(bigEndian: UInt64(block.count) << 32 | UInt64(crc.value)) + block, at: offset)
            // One large sync would delay those of the log.
            try file.sync()
            offset += Self.headerByteCount + block.count
            block.removeAll(keepingCapacity: true)
        }
        block.append(varint: UInt64(bitPattern: compactedRevision))
        block += storeState
        try flush()
        try index.visit(from: [], to: nil) { (leaf, position) throws(DiskError) in
            if position == 0 { Self.encode(leaf, to: &block) }
            if block.count >= Self.blockByteCount { try flush() }
            return true
        }
        if !block.isEmpty { try flush() }
        try flush()
    }

    private static func encode(_ leaf: IndexNode, to block: inout Bytes) {
        func encode(_ change: KeyChange) {
            block.append(varint: UInt64(change.main))
            block.append(varint: change.subAndMarks)
        }
        block.append(varint: UInt64(leaf.count))
        for position in 0..<leaf.count { block.append(varint: UInt64(leaf.keys.range(of: position).count)) }
        block += leaf.keys.bytes
        for entry in leaf.entries {
            block.append(varint: UInt64(bitPattern: entry.createRevision))
            block.append(varint: UInt64(bitPattern: entry.version))
            block.append(varint: UInt64(entry.past.count))
            for change in entry.past { encode(change) }
            encode(entry.newest)
        }
    }

    // MARK: Reading

    /// Reads the file of a database; nil if it is missing, unreadable or damaged.
    package static func read(disk: any Disk, storePath: String) -> IndexFile? {
        guard let file = try? disk.open(path(of: storePath), .readOnly) else { return nil }
        defer { file.close() }
        var (offset, crc) = (0, CRC32C())
        func nextBlock() -> Bytes? {
            guard let header = try? UInt64(bigEndianBytes: file.read(at: offset, count: headerByteCount)),
                let block = try? file.read(at: offset + headerByteCount, count: Int(header >> 32))
            else { return nil }
            offset += headerByteCount + block.count
            crc.update(block)
            return header == UInt64(block.count) << 32 | UInt64(crc.value) ? block : nil
        }
        guard let first = nextBlock(), first.starts(with: magic) else { return nil }
        var head = BlockDecoder(block: first, position: magic.count)
        guard let compacted = head.number() else { return nil }
        var loader = KeyIndexLoader()
        while let block = nextBlock() {
            if block.isEmpty {
                return IndexFile(
                    index: loader.finish(), compactedRevision: Int64(bitPattern: compacted),
                    storeState: Bytes(first[head.position...]))
            }
            var decoder = BlockDecoder(block: block, position: 0)
            while decoder.position < block.count {
                guard let leaf = decoder.leaf(), loader.append(leaf) else { return nil }
            }
        }
        return nil
    }
}

/// Decodes the contents of a block. All functions return nil for malformed data.
private struct BlockDecoder {
    let block: Bytes
    var position: Int

    mutating func leaf() -> IndexNode? {
        guard let count = count(), (1...IndexNode.leafCapacity).contains(count), let keys = keys(count: count) else {
            return nil
        }
        let leaf = IndexNode()
        leaf.keys = keys
        leaf.entries.reserveCapacity(count)
        for index in 0..<count {
            guard let entry = entry() else { return nil }
            leaf.stableSince = max(leaf.stableSince, entry.newest.main)
            leaf.usage.add(entry, keyByteCount: keys.range(of: index).count)
            leaf.entries.append(entry)
        }
        return leaf
    }

    private mutating func keys(count: Int) -> PackedKeys? {
        var ends: [UInt32] = []
        ends.reserveCapacity(count)
        var byteCount = 0
        for _ in 0..<count {
            guard let length = self.count(), byteCount + length <= block.count - position else { return nil }
            byteCount += length
            ends.append(UInt32(byteCount))
        }
        defer { position += byteCount }
        return PackedKeys(bytes: Bytes(block[position..<position + byteCount]), ends: ends)
    }

    private mutating func entry() -> IndexEntry? {
        guard let created = number().map(Int64.init(bitPattern:)), let version = number().map(Int64.init(bitPattern:)),
            let pastCount = count(), let oldest = change()
        else { return nil }
        var entry = IndexEntry(restoring: oldest, createRevision: created, version: version)
        for _ in 0..<pastCount {
            guard let next = change(), next.main >= entry.newest.main else { return nil }
            entry.append(next, createRevision: created, version: version)
        }
        return entry
    }

    private mutating func change() -> KeyChange? {
        guard let main = number(), main <= KeyChange.greatestMain, let rest = number() else { return nil }
        return KeyChange(main: Int64(main), subAndMarks: rest)
    }

    /// Decodes a number that cannot exceed the length of the block.
    private mutating func count() -> Int? {
        guard let number = number(), number <= block.count else { return nil }
        return Int(number)
    }

    @inline(__always)
    mutating func number() -> UInt64? {
        var next = position
        defer { position = next }
        return block.varint(at: &next)
    }
}

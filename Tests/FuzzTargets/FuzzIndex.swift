import EtcdMessages
import MVCC
import Primitives
import SimulatedPlatform
import Store

private let path = "/db"

private final class NoLeases: LeaseAttachments {
    func exists(_ id: LeaseID) -> Bool { true }
    func isAttached(key: Bytes, to lease: LeaseID) -> Bool { false }
    func attach(key: Bytes, to lease: LeaseID) {}
    func detach(key: Bytes, from lease: LeaseID) {}
}

/// A database whose index has several leaves, earlier changes and deletions, and the contents of the blocks of its
/// index file.
private let valid: (database: Bytes, blocks: [Bytes]) = {
    let disk = SimulatedDisk()
    do {
        let store = try Store.open(disk: disk, path: path)
        defer { store.close() }
        let mvcc = try MVCCStore(store: store)
        for number in 0..<100 { try write(mvcc, key: [UInt8(1 + number % 80)], deletes: number % 9 == 8) }
        store.freeze()
        guard var committer = store.beginCommit(syncedIndex: store.appliedIndex) else {
            unreachable("there are changes")
        }
        store.finishCommit(try committer.run())
        try mvcc.indexFile?.write(disk: disk, storePath: path)
    } catch {
        unreachable("a new store: \(error)")
    }
    var (rest, blocks) = (disk.contents(of: IndexFile.path(of: path)) ?? [], [Bytes]())
    while let header = UInt64(bigEndianBytes: Bytes(rest.prefix(8))) {
        blocks.append(Bytes(rest[8..<8 + Int(header >> 32)]))
        rest.removeFirst(8 + Int(header >> 32))
    }
    return (disk.writtenContents(of: path)?.bytes ?? [], blocks)
}()

/// Opens a store with a changed index file, and then reads, writes and compacts all keys.
///
/// Most inputs have valid checksums, because the fuzzer would not find them. Such a file may cause errors, but no
/// crash.
func fuzzIndex(_ choices: Choices, _ traffic: Traffic) {
    let disk = SimulatedDisk()
    disk.place(valid.database, at: path)
    guard let store = try? Store.open(disk: disk, path: path) else { unreachable("the database is valid") }
    defer { store.close() }
    let (isTrusted, hasValidChecksums, isChanged) = (choices.oneIn(2), !choices.oneIn(8), !choices.isEmpty)
    var blocks = valid.blocks
    // With the state of the database, the index is used without a comparison with the records.
    if isTrusted { blocks[0] += store.committedState ?? [] }
    while hasValidChecksums, !choices.isEmpty { choices.edit(&blocks[choices.pick([1, 1, 1, 1, 1, 1, 0, 2])]) }
    var (file, crc) = (Bytes(), CRC32C())
    for block in blocks {
        crc.update(block)
        file += Bytes(bigEndian: UInt64(block.count) << 32 | UInt64(crc.value)) + block
    }
    while !choices.isEmpty { choices.edit(&file) }
    traffic.byteCount += file.count
    disk.place(file, at: IndexFile.path(of: path))
    do {
        let mvcc = try MVCCStore(store: store, savedIndex: IndexFile.read(disk: disk, storePath: path))
        assertAlways(isChanged || mvcc.indexOrigin != .rebuilt, "the valid file is used")
        try use(mvcc)
    } catch {
        assertAlways(isChanged && isTrusted && hasValidChecksums, "a damaged index is rebuilt: \(error)")
    }
}

private func write(_ mvcc: MVCCStore, key: Bytes, deletes: Bool) throws(MVCCError) {
    var (put, deletion) = (PutRequest(), DeleteRangeRequest())
    (put.key, put.value, put.lease, deletion.key) = (key, [7], Int64(key[0] % 2), key)
    _ = try mvcc.put(put, leases: NoLeases())
    if deletes { _ = try mvcc.deleteRange(deletion, leases: NoLeases()) }
}

private func use(_ mvcc: MVCCStore) throws(MVCCError) {
    try mvcc.attachLeases(to: NoLeases())
    var (all, deletion) = (RangeRequest(), DeleteRangeRequest())
    (all.key, all.rangeEnd, deletion.key, deletion.rangeEnd) = ([0], [0], [0], [0])
    for revision in [0, mvcc.currentRevision / 2] {
        all.revision = revision
        var cursor = try mvcc.openRange(all)
        while !cursor.isDone { _ = try mvcc.step(&cursor, budget: .slice) }
    }
    for key: UInt8 in [1, 9, 40, 80, 200] { try write(mvcc, key: [key], deletes: key == 40) }
    _ = try mvcc.deleteRange(deletion, leases: NoLeases())
    _ = try mvcc.compact(to: mvcc.currentRevision)
    while mvcc.hasPendingCompaction { try mvcc.compactionStep(budget: 1000) }
}

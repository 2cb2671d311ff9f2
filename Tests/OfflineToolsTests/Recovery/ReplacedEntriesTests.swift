import Apply
import Environment
import EtcdMessages
import Node
import OfflineTools
import Primitives
import RaftStorage
import SimulatedPlatform
import Store
import Testing

/// A snapshot from the leader replaces uncommitted entries, which stay in the log's file. If the snapshot's database is
/// lost, neither a start nor a repair may apply them.
@Suite struct ReplacedEntriesTests {
    /// The number of uncommitted entries. The snapshot is at the position of the third one.
    private static let entryCounts: [UInt64] = [2, 3, 4]
    private let disk: SimulatedDisk

    init() throws {
        let member = try SampleMember()
        try member.put("committed", [1])
        try member.wait(milliseconds: 100)
        disk = SampleMember.stoppedDisk(member.disk)
    }

    /// Appends uncommitted entries. Returns the state before them.
    private func appendUncommitted(entryCount: UInt64) throws -> (state: HardState, writer: WALWriter) {
        let contents = try WALReader.readToAppend(disk: disk, directory: "/data/member/wal")
        let writer = try WALWriter.open(continuing: contents, disk: disk)
        var entry = try #require(contents.entries.last)
        var state = contents.hardState
        state.commit = entry.index
        for _ in 0..<entryCount {
            entry.index += 1
            try writer.append(state: state, entries: [entry])
        }
        return (state, writer)
    }

    /// Appends uncommitted entries, and then the records of an installation. Returns the commit index before them.
    ///
    /// - Parameter isStateFirst: Whether the state precedes the snapshot's record, as etcd can write them.
    @discardableResult
    private func replace(entryCount: UInt64, isStateFirst: Bool = false) throws -> UInt64 {
        let (before, writer) = try appendUncommitted(entryCount: entryCount)
        defer { writer.close() }
        var (record, state) = (WALSnapshot(), before)
        (record.index, record.term) = (before.commit + 3, before.term + 1)
        if !isStateFirst { try writer.saveSnapshot(record) }
        (state.commit, state.term) = (record.index, record.term)
        try writer.append(state: state, entries: [])
        if isStateFirst { try writer.saveSnapshot(record) }
        return before.commit
    }

    /// The opposite loss: the database is current, but the log has lost the records that replaced its last entries.
    @Test func aLaterDatabaseIsNotCombinedWithReplacedEntries() throws {
        let later = try SampleMember(disk: SampleMember.stoppedDisk(disk))
        try later.put("in the next term", [2])
        try later.wait(milliseconds: 100)
        for path in ["/data/member/snap/db", "/data/member/snap/db.checksums"] {
            disk.lose(path)
            disk.place(try #require(later.disk.contents(of: path)), at: path)
        }
        let (state, writer) = try appendUncommitted(entryCount: 10)
        writer.close()
        let error = #expect(throws: NodeError.self) { _ = try SampleMember(disk: SampleMember.stoppedDisk(disk)) }
        #expect(error?.description.contains("the log has lost its end") == true)

        let check = try DirectoryCheck(disk: disk, files: MemberFiles(dataDirectory: "/data"))
        defer { check.close() }
        #expect(check.report.errorCount == 1)
        #expect(try DirectoryRepair(of: check, to: "/repaired").run().text.contains("entries may be lost"))
        let start = try WALReader.validSnapshots(disk: disk, directory: "/repaired/member/wal").last
        #expect(start?.term == state.term + 1)
        #expect(try WALReader.read(disk: disk, directory: "/repaired/member/wal", from: start).entries == [])
    }

    /// etcd 3.4 restores a snapshot of etcd 3.5 with the term of the old cluster, and never updates it.
    @Test func theTermInADatabaseOfEtcd34ProvesNothing() throws {
        let (state, writer) = try appendUncommitted(entryCount: 2)
        writer.close()
        let store = try Store.open(disk: disk, path: "/data/member/snap/db")
        store.put(.meta, key: MetaKey.consistentIndex, value: Bytes(bigEndian: state.commit + 1))
        store.put(.meta, key: MetaKey.term, value: Bytes(bigEndian: state.term + 5))
        store.put(.cluster, key: Cluster.versionKey, value: Bytes(text: "3.4.0"))
        try store.commitChanges()
        store.close()
        #expect(throws: Never.self) { _ = try SampleMember(disk: SampleMember.stoppedDisk(disk)) }

        let check = try DirectoryCheck(disk: disk, files: MemberFiles(dataDirectory: "/data"))
        defer { check.close() }
        #expect(check.report.errorCount == 0)
        _ = try DirectoryRepair(of: check, to: "/repaired").run()
        let log = try WALReader.read(disk: disk, directory: "/repaired/member/wal")
        #expect(log.hardState.term == state.term && log.lastIndex == LogIndex(state.commit + 2))
    }

    @Test(arguments: entryCounts, [false, true])
    func aMemberWithoutTheSnapshotDoesNotStart(entryCount: UInt64, hasOlderDatabase: Bool) throws {
        try replace(entryCount: entryCount)
        if !hasOlderDatabase { disk.lose("/data/member/snap/db") }
        let error = try #require(throws: NodeError.self) { _ = try SampleMember(disk: disk) }
        #expect("\(error)".contains("the database lacks the leader's snapshot"))
    }

    /// A failed start leaves an empty database, which does not show whether there are other members.
    @Test func theRepairAfterAFailedStartWarnsOfMissingEntries() throws {
        let commit = try replace(entryCount: 4)
        disk.lose("/data/member/snap/db")
        #expect(throws: NodeError.self) { _ = try SampleMember(disk: disk) }
        let check = try DirectoryCheck(disk: disk, files: MemberFiles(dataDirectory: "/data"))
        defer { check.close() }
        #expect(try DirectoryRepair(of: check, to: "/repaired").run().text.contains("may lack entries"))
        #expect(try WALReader.read(disk: disk, directory: "/repaired/member/wal").lastIndex == LogIndex(commit))
    }

    @Test(arguments: entryCounts) func theLogDoesNotReplaceALostDatabase(entryCount: UInt64) throws {
        try replace(entryCount: entryCount)
        disk.lose("/data/member/snap/db")
        let check = try DirectoryCheck(disk: disk, files: MemberFiles(dataDirectory: "/data"))
        defer { check.close() }
        let reason = "there is no usable database, and the log does not contain all entries"
        #expect(throws: RecoveryError.nothingToRecover(reason)) {
            try DirectoryRepair(of: check, to: "/repaired").run()
        }
    }

    @Test(arguments: entryCounts, [false, true])
    func theRepairOfAnOlderDatabaseKeepsNoReplacedEntry(entryCount: UInt64, isStateFirst: Bool) throws {
        let commit = try replace(entryCount: entryCount, isStateFirst: isStateFirst)
        let check = try DirectoryCheck(disk: disk, files: MemberFiles(dataDirectory: "/data"))
        defer { check.close() }
        #expect(check.report.errorCount == 1)
        #expect(try DirectoryRepair(of: check, to: "/repaired").run().text.contains("entries may be lost"))
        let log = try WALReader.read(disk: disk, directory: "/repaired/member/wal")
        #expect(log.hardState.commit == commit && log.lastIndex == LogIndex(commit))
    }
}

import EtcdMessages
import Node
import Primitives
import RaftStorage
import SimulatedPlatform
import Store

@testable import OfflineTools

/// The data directory of a single member after a restore of `SampleSnapshot`. Its log contains one entry.
struct RestoredDirectory {
    static let databasePath = "/data/member/snap/db"
    static let logDirectory = "/data/member/wal"

    let disk: SimulatedDisk
    let snapshots: SnapshotDirectory
    let snapshotName = SnapshotName(term: Term(1), index: LogIndex(1))

    init() throws {
        disk = try SampleSnapshot.disk()
        snapshots = SnapshotDirectory(disk: disk, path: "/data/member/snap")
        let member = InitialMember(name: "default", peerURLs: ["http://a:2380"])
        try SnapshotRestore(snapshotPath: SampleSnapshot.path, dataDirectory: "/data", members: [member]).run(on: disk)
    }

    func changeDatabase(_ change: (Store) throws -> Void) throws {
        let store = try Store.open(disk: disk, path: Self.databasePath)
        defer { store.close() }
        try change(store)
        try store.commitChanges()
    }

    /// Creates a key at the next revision.
    func addKey(value: Bytes = [], lease: Int64 = 0) throws {
        let revision = SampleSnapshot.revision + 1
        var record = KeyValue()
        (record.key, record.value, record.lease) = (Bytes(text: "added"), value, lease)
        (record.createRevision, record.modRevision, record.version) = (revision, revision, 1)
        try changeDatabase { $0.put(.key, key: Revision(main: revision, sub: 0).bucketKey(), value: record.encoded()) }
    }

    func changeLog(_ change: (WALWriter) throws -> Void) throws {
        let contents = try WALReader.readToAppend(disk: disk, directory: Self.logDirectory)
        let writer = try WALWriter.open(continuing: contents, disk: disk)
        defer { writer.close() }
        try change(writer)
        try writer.sync()
    }

    /// Appends empty entries of term 1.
    func appendEntries(_ indexes: ClosedRange<UInt64>) throws {
        let entries = indexes.map { index in
            var entry = RaftEntry()
            (entry.index, entry.term) = (index, 1)
            return entry
        }
        try changeLog { try $0.append(state: nil, entries: entries) }
    }

    func findings() throws -> [Finding] { try DirectoryCheckTests.check(disk).findings }

    /// Writes the repaired directory to `/repaired`.
    func repair() throws -> CheckReport {
        let check = try DirectoryCheck(disk: disk, files: MemberFiles(dataDirectory: "/data"))
        defer { check.close() }
        return try DirectoryRepair(of: check, to: "/repaired").run()
    }
}

import Environment
import EtcdMessages
import Node
import OfflineTools
import Primitives
import RaftStorage
import SimulatedPlatform
import Store
import Testing

/// Repairs of a damaged database beside a log that begins with the first entry of its cluster.
@Suite struct RepairFromLogTests {
    private static let value = Bytes(text: "the damaged value")
    private let path = RestoredDirectory.databasePath

    /// Writes a value, stops the member, and flips a bit of this value in the database.
    private func damagedDisk(of member: SampleMember) throws -> SimulatedDisk {
        try member.put("last", Self.value)
        try member.wait(milliseconds: 100)
        let disk = SampleMember.stoppedDisk(member.disk)
        disk.flipBit(0, at: try #require(disk.contents(of: path)?.firstRange(of: Self.value)).lowerBound, of: path)
        return disk
    }

    /// Replaces the data directory by the result of its repair.
    @discardableResult
    private func repair(_ disk: SimulatedDisk, walDirectory: String? = nil) throws -> CheckReport {
        let files = MemberFiles(dataDirectory: "/data", walDirectory: walDirectory)
        let check = try DirectoryCheck(disk: disk, files: files)
        defer { check.close() }
        try #require(check.report.errorCount > 0)
        let report = try DirectoryRepair(of: check, to: "/repaired").run()
        try disk.removeTree("/data")
        try disk.rename("/repaired", to: "/data")
        return report
    }

    private func log(on disk: SimulatedDisk) throws -> WALContents {
        let start = try WALReader.validSnapshots(disk: disk, directory: RestoredDirectory.logDirectory).last
        return try WALReader.read(disk: disk, directory: RestoredDirectory.logDirectory, from: start)
    }

    /// The largest value causes a commit during the replay.
    @Test(arguments: [nil, 1, 16 << 20]) func theLogReplacesTheDatabase(otherByteCount: Int?) throws {
        var settings = NodeSettings(dataDirectory: "/data")
        settings.maxRequestByteCount = 32 << 20
        let member = try SampleMember(settings: settings)
        if let otherByteCount { try member.put("other", Bytes(repeating: 1, count: otherByteCount)) }
        let disk = try damagedDisk(of: member)
        try repair(disk)
        #expect(try BackendFile(disk: disk, path: path).status().keyCount == 0)
        #expect(disk.names(in: "/data/member/snap") == ["db", "db.checksums"])
        #expect(try SampleMember(disk: disk).state() == member.state())
    }

    /// `--force-new-cluster` would drop the last write. The second repair uses the older state of the database.
    @Test(arguments: [40, 250]) func appliedEntriesStayCommitted(count: Int) throws {
        let member = try SampleMember()
        try member.fill(seed: 3, count: count)
        let disk = try damagedDisk(of: member)
        let old = try log(on: disk)
        try #require(old.hardState.commit < old.lastIndex.rawValue)
        try repair(disk)
        #expect(try log(on: disk).hardState.commit == old.lastIndex.rawValue)
    }

    /// etcd creates such a log if it finds a restored database without one.
    @Test func aLogThatBeganBesideExistingKeysDoesNotReplaceThem() throws {
        let first = try SampleMember()
        try first.wait(milliseconds: 100)
        first.close()
        let store = try Store.open(disk: first.disk, path: path)
        for revision in 2...9 as ClosedRange<Int64> {
            var record = KeyValue()
            record.key = Bytes(text: "restored \(revision)")
            (record.createRevision, record.modRevision, record.version) = (revision, revision, 1)
            store.put(.key, key: Revision(main: revision, sub: 0).bucketKey(), value: record.encoded())
        }
        try store.commitChanges()
        store.close()
        let member = try SampleMember(disk: first.disk)
        let disk = try damagedDisk(of: member)
        try repair(disk)
        #expect(try SampleMember(disk: disk).state() == member.state())
    }

    @Test func aLogThatBeganBesideEnabledAuthenticationDoesNotReplaceIt() throws {
        let member = try SampleMember()
        try member.wait(milliseconds: 100)
        member.close()
        let key = Bytes(text: "authEnabled")
        let store = try Store.open(disk: member.disk, path: path)
        store.put(.auth, key: key, value: [1])
        try store.commitChanges()
        store.put(.key, key: [1], value: [])
        try store.commitChanges()
        store.close()
        try repair(member.disk)
        #expect(try Store.open(disk: member.disk, path: path).value(.auth, key: key) == [1])
    }

    @Test func aNewWALDirectoryDoesNotHideTheRepairedLog() throws {
        var settings = SampleMember.settings
        settings.walDirectory = "/log"
        let member = try SampleMember(settings: settings)
        let disk = try damagedDisk(of: member)
        #expect(try repair(disk, walDirectory: "/log").text.contains("without --wal-dir"))
        try disk.removeTree("/log")
        let error = #expect(throws: NodeError.self) { _ = try SampleMember(disk: disk, settings: settings) }
        #expect(error?.description.contains("but one in /data/member/wal") == true)
        try disk.rename(RestoredDirectory.logDirectory, to: "/log")
        #expect(try SampleMember(disk: disk, settings: settings).state() == member.state())
    }
}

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
    private func damagedDisk(of member: SampleMember, keepsOlderState: Bool = true) throws -> SimulatedDisk {
        try member.put("last", Self.value)
        try member.wait(milliseconds: 100)
        let disk = SampleMember.stoppedDisk(member.disk)
        disk.flipBit(0, at: try #require(disk.contents(of: path)?.firstRange(of: Self.value)).lowerBound, of: path)
        if !keepsOlderState { try loseOlderState(on: disk) }
        return disk
    }

    /// Returns the numbers of the two meta pages with their root pages, the older one first.
    private func metas(on disk: SimulatedDisk) throws -> [(page: Int, root: Int)] {
        let bytes = try #require(disk.contents(of: path))
        func number(at offset: Int) -> Int { bytes[offset..<offset + 8].reversed().reduce(0) { $0 << 8 | Int($1) } }
        let pages = number(at: 64) < number(at: 4096 + 64) ? [0, 1] : [1, 0]
        return pages.map { ($0, number(at: $0 * 4096 + 32)) }
    }

    private func lose(page: Int, on disk: SimulatedDisk) {
        disk.replace(with: Bytes(repeating: 0, count: 4096), at: page * 4096, of: path)
    }

    private func loseOlderState(on disk: SimulatedDisk) throws { lose(page: try metas(on: disk)[0].page, on: disk) }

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
        let disk = try damagedDisk(of: member, keepsOlderState: false)
        try repair(disk)
        #expect(try BackendFile(disk: disk, path: path).status().keyCount == 0)
        #expect(disk.names(in: "/data/member/snap") == ["db", "db.checksums"])
        #expect(try SampleMember(disk: disk).state() == member.state())
    }

    /// The empty store fits, but the commit of the large value does not.
    @Test func aReplayThatFillsTheDiskFailsAndFreesItsSpace() throws {
        var settings = NodeSettings(dataDirectory: "/data")
        settings.maxRequestByteCount = 32 << 20
        let member = try SampleMember(settings: settings)
        try member.put("other", Bytes(repeating: 1, count: 24 << 20))
        let disk = try damagedDisk(of: member, keepsOlderState: false)
        let usedByteCount = disk.usedByteCount
        disk.capacityByteCount = usedByteCount + 20 << 20
        let error = #expect(throws: RecoveryError.self) { try repair(disk) }
        #expect(error?.description.contains("replay/db") == true)
        #expect(disk.usedByteCount == usedByteCount)
    }

    @Test func aReplayNeedsNoSpaceForCompactedRevisions() throws {
        var settings = NodeSettings(dataDirectory: "/data")
        (settings.commitByteCount, settings.snapshotByteCount) = (1 << 20, .max)
        settings.logSettings.segmentByteCount = 1 << 20
        let member = try SampleMember(settings: settings)
        var compaction = CompactionRequest()
        for revision in Int64(2)...41 {
            try member.put("key", Bytes(repeating: 1, count: 1 << 20))
            compaction.revision = revision
            try member.propose(.compaction, compaction)
            try member.wait(milliseconds: 100)
        }
        let disk = try damagedDisk(of: member, keepsOlderState: false)
        var replayByteCount = 0
        let usedByteCount = disk.usedByteCount
        disk.beforeOperation = { [unowned disk] _, _ in
            if disk.names(in: "/repaired/restore.tmp/member/snap").contains("replay") {
                replayByteCount = max(replayByteCount, disk.usedByteCount - usedByteCount)
            }
        }
        try repair(disk)
        // The file grows in steps of 16 MiB, and all revisions have 40 MiB.
        #expect((1..<30 << 20).contains(replayByteCount))
        // The second start commits nothing during its replay.
        for tableCount in [8, 64] {
            settings.maxFrozenTableCount = tableCount
            let repaired = try SampleMember(disk: SampleMember.stoppedDisk(disk), settings: settings)
            try repaired.wait(milliseconds: 100)
            #expect(try #require(repaired.disk.contents(of: path)).count < 30 << 20)
            #expect(try repaired.state() == member.state())
        }
    }

    /// `--force-new-cluster` would drop the last write. The second repair uses the older state of the database.
    @Test(arguments: [40, 250]) func appliedEntriesStayCommitted(count: Int) throws {
        let member = try SampleMember()
        try member.fill(seed: 3, count: count)
        let disk = try damagedDisk(of: member, keepsOlderState: count > 40)
        let old = try log(on: disk)
        try #require(old.hardState.commit < old.lastIndex.rawValue)
        try repair(disk)
        #expect(try log(on: disk).hardState.commit == old.lastIndex.rawValue)
    }

    /// Returns a member with eight keys that its log does not produce, after a number of keys that it does.
    private func memberWithUnloggedKeys(after count: Int64 = 0, valueByteCount: Int = 0) throws -> SampleMember {
        let first = try SampleMember()
        for number in 0..<count { try first.put("key \(number)", [1]) }
        try first.wait(milliseconds: 100)
        first.close()
        let store = try Store.open(disk: first.disk, path: path)
        for revision in count + 2...count + 9 {
            var record = KeyValue()
            (record.key, record.value) = (Bytes(text: "other \(revision)"), Bytes(repeating: 1, count: valueByteCount))
            (record.createRevision, record.modRevision, record.version) = (revision, revision, 1)
            store.put(.key, key: Revision(main: revision, sub: 0).bucketKey(), value: record.encoded())
        }
        try store.commitChanges()
        store.close()
        return try SampleMember(disk: first.disk)
    }

    /// In the first case, etcd has created the log beside a restored database. In the second, an older version has
    /// executed a request that is now rejected.
    @Test(arguments: [(0, 0), (20, 2000)])
    func aLogThatLacksKeysDoesNotReplaceThem(count: Int64, valueByteCount: Int) throws {
        let member = try memberWithUnloggedKeys(after: count, valueByteCount: valueByteCount)
        let disk = try damagedDisk(of: member, keepsOlderState: false)
        try repair(disk)
        #expect(try SampleMember(disk: disk).state().revision == member.state().revision)
    }

    /// One of the last transactions is followed by a snapshot record.
    @Test func theOlderStateReplacesALostRootPage() throws {
        let member = try memberWithUnloggedKeys()
        for number in 0..<90 {
            try member.put("key \(number)", [1])
            try member.wait(milliseconds: 100)
            let disk = SampleMember.stoppedDisk(member.disk)
            lose(page: try metas(on: disk)[1].root, on: disk)
            try repair(disk)
            try #require(try SampleMember(disk: disk).state() == member.state(), "put \(number)")
        }
    }

    @Test func anOlderStateWithAFlippedBitIsBetterThanALostRootPage() throws {
        let member = try memberWithUnloggedKeys()
        try member.put("old", Self.value + Bytes(repeating: 1, count: 5000))
        for number in 0..<60 {
            try member.put("key \(number)", Bytes(repeating: 1, count: 500))
            try member.wait(milliseconds: 100)
        }
        let disk = SampleMember.stoppedDisk(member.disk)
        for range in disk.contents(of: path)?.ranges(of: Self.value) ?? [] {
            disk.flipBit(0, at: range.lowerBound, of: path)
        }
        lose(page: try metas(on: disk)[1].root, on: disk)
        #expect(try repair(disk).text.contains("ERROR member/snap/db: records may be lost or wrong"))
        #expect(try SampleMember(disk: disk).state().revision == member.state().revision)
    }

    @Test func aRepairThatMayHaveDisabledAuthenticationReportsAnError() throws {
        let directory = try RestoredDirectory()
        let (disk, key) = (directory.disk, Bytes(text: "authEnabled"))
        try directory.changeDatabase { $0.put(.auth, key: key, value: [1]) }
        for range in disk.contents(of: path)?.ranges(of: key) ?? [] {
            disk.flipBit(0, at: range.upperBound - 1, of: path)
        }
        try loseOlderState(on: disk)
        #expect(try repair(disk).findings.contains { $0.severity == .error && $0.problem.contains("authentication") })
    }

    @Test func aLostSectorOfARepairedLogIsNoTornWrite() throws {
        let member = try SampleMember()
        for number in 0..<20 { try member.put("key \(number)", Bytes(repeating: 1, count: 200)) }
        let disk = try damagedDisk(of: member, keepsOlderState: false)
        try repair(disk)
        let segment = "\(RestoredDirectory.logDirectory)/\(disk.names(in: RestoredDirectory.logDirectory)[0])"
        disk.replace(with: Bytes(repeating: 0, count: 512), at: 1024, of: segment)
        #expect(try DirectoryCheckTests.check(disk).text.contains("followed by later records"))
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
        try loseOlderState(on: member.disk)
        try repair(member.disk)
        #expect(try Store.open(disk: member.disk, path: path).value(.auth, key: key) == [1])
    }

    @Test func aNewWALDirectoryDoesNotHideTheRepairedLog() throws {
        var settings = SampleMember.settings
        settings.walDirectory = "/log"
        let member = try SampleMember(settings: settings)
        let disk = try damagedDisk(of: member, keepsOlderState: false)
        #expect(try repair(disk, walDirectory: "/log").text.contains("without --wal-dir"))
        try disk.removeTree("/log")
        let error = #expect(throws: NodeError.self) { _ = try SampleMember(disk: disk, settings: settings) }
        #expect(error?.description.contains("but one in /data/member/wal") == true)
        try disk.rename(RestoredDirectory.logDirectory, to: "/log")
        #expect(try SampleMember(disk: disk, settings: settings).state() == member.state())
    }
}

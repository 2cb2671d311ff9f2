import Environment
import EtcdMessages
import Node
import OfflineTools
import Primitives
import RaftStorage
import SimulatedPlatform
import Store
import Testing

/// Starts with a log that is missing, or that no member writes.
@Suite struct UnusualLogTests {
    /// The disk with the log is not mounted yet.
    @Test func aStartWithoutTheLogKeepsAReceivedDatabase() throws {
        let disk = try RestoredDirectory().disk
        let received = "/data/member/snap/\(SnapshotName.database(index: LogIndex(9)))"
        disk.place([1], at: received)
        try disk.removeTree(RestoredDirectory.logDirectory)
        #expect(throws: NodeError.self) { _ = try SampleMember(disk: disk) }
        #expect(try disk.exists(received))
    }

    /// The log has recorded this snapshot, and then lost its last segment.
    @Test func aStartKeepsAReceivedDatabaseWhoseSnapFileExists() throws {
        let disk = try RestoredDirectory().disk
        let indexes = [LogIndex(8), LogIndex(9), LogIndex(10)]
        let names = indexes.map { SnapshotName.database(index: $0) }
        let snapshots = indexes.prefix(2).map { SnapshotName(term: Term(2), index: $0).description }
        let copy = names[2] + ".bak"
        for name in names + [copy] + snapshots {
            disk.place([1], at: "/data/member/snap/\(name)")
        }
        let findings = try DirectoryCheckTests.check(disk).findings
        let keptPaths: [String] = names.prefix(2).map { "member/snap/\($0)" }
        #expect(findings.filter { $0.recovery.contains("keeps") }.map(\.file) == keptPaths)
        try SampleMember(disk: disk).close()
        #expect(disk.names(in: "/data/member/snap").filter { $0.contains(".snap.db") } == [names[0], names[1], copy])
    }

    @Test func aStartBesideAnotherDatabaseDoesNotWriteToTheLog() throws {
        let directory = try RestoredDirectory()
        try directory.changeDatabase { $0.recordApplied(index: LogIndex(9), term: Term(1)) }
        let truncationCount = directory.disk.count(of: .truncate)
        #expect(throws: NodeError.self) { _ = try SampleMember(disk: directory.disk) }
        #expect(directory.disk.count(of: .truncate) == truncationCount)
    }

    @Test func aLogWithoutAMemberIDIsRejected() throws {
        let disk = SimulatedDisk()
        try WALWriter.create(disk: disk, directory: RestoredDirectory.logDirectory, metadata: WALMetadata()).close()
        let error = #expect(throws: NodeError.self) { _ = try SampleMember(disk: disk) }
        #expect(error?.description.hasSuffix("the log has no member ID") == true)
        #expect(try DirectoryCheckTests.check(disk).text.contains("the log has no member ID"))
    }

    @Test func forcedChangesFollowTheTermOfTheSnapshot() throws {
        let disk = try SampleSnapshot.disk()
        let members = ["default", "other"].map { InitialMember(name: $0, peerURLs: ["http://\($0):2380"]) }
        try SnapshotRestore(snapshotPath: SampleSnapshot.path, dataDirectory: "/data", members: members).run(on: disk)
        let directory = RestoredDirectory.logDirectory
        var record = try #require(try WALReader.validSnapshots(disk: disk, directory: directory).last)
        let old = try WALReader.read(disk: disk, directory: directory, from: record)
        try disk.removeTree(directory)
        let writer = try WALWriter.create(disk: disk, directory: directory, metadata: old.metadata)
        try writer.append(state: old.hardState, entries: [])
        record.term = 9
        try writer.saveSnapshot(record)
        writer.close()
        var settings = SampleMember.settings
        settings.forcesNewCluster = true
        #expect(try SampleMember(disk: disk, settings: settings).state().members.count == 1)
    }
}

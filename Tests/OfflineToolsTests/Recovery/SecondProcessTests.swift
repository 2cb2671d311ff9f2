import Environment
import EtcdMessages
import Node
import OfflineTools
import Primitives
import RaftStorage
import SimulatedPlatform
import Store
import Testing

/// Two processes that use the same directories.
@Suite struct SecondProcessTests {
    /// Runs a process, and a second one before one of its disk operations. Repeats this for each operation.
    ///
    /// - Parameter check: Receives the result of the only process that may succeed.
    private func race<Result>(
        on original: SimulatedDisk, _ process: @escaping (SimulatedDisk) throws -> Result,
        check: (Result, SimulatedDisk) throws -> Void
    ) throws {
        for delay in 1... {
            let disk = SampleMember.stoppedDisk(original)
            let position = disk.operationCount + delay
            var results: [Result?] = []
            disk.beforeOperation = { [unowned disk] number, _ in
                guard number == position else { return }
                let second = try? process(disk)
                results.append(second)
            }
            let first = try? process(disk)
            disk.beforeOperation = nil
            if results.isEmpty { return #expect(delay > 10) }
            let successes = (results + [first]).compactMap(\.self)
            try #require(successes.count == 1, "operation \(delay)")
            try check(successes[0], disk)
        }
    }

    /// Fails if the member writes to files that have lost their names.
    private func checkWritesAreKept(by member: SampleMember, _ disk: SimulatedDisk) throws {
        try member.put("key", [1])
        try member.wait(milliseconds: 100)
        let stopped = SampleMember.stoppedDisk(disk)
        let saved = try BackendFile(disk: stopped, path: RestoredDirectory.databasePath).status()
        try #require(try saved.revision == member.state().revision)
        try #require(try SampleMember(disk: stopped, settings: member.settings).state() == member.state())
    }

    @Test(arguments: [false, true]) func oneOfTwoFirstStartsSucceeds(hasEmptyDatabase: Bool) throws {
        let disk = SimulatedDisk()
        if hasEmptyDatabase { disk.place([], at: RestoredDirectory.databasePath) }
        try race(on: disk, { try SampleMember(disk: $0) }, check: checkWritesAreKept)
    }

    @Test func oneOfTwoStartsCreatesTheSeparateLogOfARestoredMember() throws {
        var settings = SampleMember.settings
        settings.walDirectory = "/log"
        settings.clusterStart = .newCluster([InitialMember(name: "default", peerURLs: ["http://a:2380"])])
        func start(_ disk: SimulatedDisk) throws -> SampleMember {
            if try !Node.hasLog(disk: disk, settings: settings) {
                _ = try SnapshotRestore.createSeparateLog(for: settings, on: disk)
            }
            return try SampleMember(disk: disk, settings: settings)
        }
        try race(on: RestoredDirectory().disk, start, check: checkWritesAreKept)
    }

    /// Members with the same `--wal-dir` do not exclude each other by their databases.
    @Test func oneOfTwoMembersCreatesASharedLog() throws {
        try race(on: SimulatedDisk()) { disk in
            try WALWriter.create(
                disk: disk, directory: "/log", metadata: WALMetadata(), settings: SampleMember.settings.logSettings)
        } check: { writer, disk in
            var state = HardState()
            state.term = 7
            try writer.append(state: state, entries: [])
            try #require(try WALReader.read(disk: disk, directory: "/log", from: nil).hardState == state)
        }
    }

    @Test func rejectedStartsDoNotAffectARunningMember() throws {
        let member = try SampleMember()
        var isStarting = false
        member.disk.beforeOperation = { [unowned disk = member.disk] _, _ in
            if isStarting { return }
            isStarting = true
            #expect(throws: NodeError.self) { _ = try SampleMember(disk: disk) }
            isStarting = false
        }
        try member.fill(seed: 1, count: 100)
        #expect(member.disk.names(in: "/data/member/snap").contains { $0.hasSuffix(".snap") })
        try checkWritesAreKept(by: member, member.disk)
    }

    @Test func aStartReplacesTheChecksumsOfAnotherUser() throws {
        let directory = try RestoredDirectory()
        try directory.addKey()
        let path = RestoredDirectory.databasePath + ".checksums"
        directory.disk.beforeOperation = { [unowned disk = directory.disk] _, _ in
            disk.inject(.fail(.permissionDenied), atNext: .open, under: path)
        }
        let member = try SampleMember(disk: directory.disk)
        #expect(!member.disk.takeTriggeredFaults().isEmpty)
        try checkWritesAreKept(by: member, member.disk)
    }

    @Test func aStartReplacesTheUnfinishedChecksumsOfAnotherUser() throws {
        let directory = try RestoredDirectory()
        try directory.addKey()
        let (disk, path) = (directory.disk, RestoredDirectory.databasePath + ".tmp.checksums")
        try disk.rename(RestoredDirectory.databasePath + ".checksums", to: path)
        let leftover = try disk.open(path, .readOnly)
        let member = try SampleMember(disk: disk)
        let contents = try leftover.read(at: 0, count: leftover.byteCount())
        try checkWritesAreKept(by: member, disk)
        #expect(try leftover.read(at: 0, count: contents.count) == contents, "the leftover is not reused")
    }

    @Test func aStartUsesChecksumsThatItCanOnlyRead() throws {
        let directory = try RestoredDirectory()
        let (disk, path, value) = (directory.disk, RestoredDirectory.databasePath, Bytes(text: "the damaged value"))
        try directory.addKey(value: value)
        disk.flipBit(0, at: try #require(disk.contents(of: path)?.firstRange(of: value)).lowerBound, of: path)
        disk.inject(.fail(.permissionDenied), atNext: .open, under: path + ".checksums")
        let error = #expect(throws: NodeError.self) { _ = try SampleMember(disk: disk) }
        #expect(error?.description.contains("checksum mismatch") == true)
    }

    @Test func readersExcludeOnlyWriters() throws {
        let directory = try RestoredDirectory()
        let file = BackendFile(disk: directory.disk, path: RestoredDirectory.databasePath)
        let check = try DirectoryCheck(disk: directory.disk, files: MemberFiles(dataDirectory: "/data"))
        defer { check.close() }
        #expect(try file.status().revision == SampleSnapshot.revision && directory.findings() == [])
        #expect(throws: OfflineError.self) { try file.defragment() }
        #expect(throws: NodeError.self) { _ = try SampleMember(disk: directory.disk) }
    }
}

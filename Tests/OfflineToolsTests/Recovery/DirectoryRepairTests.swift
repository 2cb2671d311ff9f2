import Environment
import EtcdMessages
import Node
import OfflineTools
import Primitives
import RaftStorage
import SimulatedPlatform
import Store
import Testing

@Suite struct DirectoryRepairTests {
    private let disk: SimulatedDisk
    private let state: SampleMember.State

    init() throws {
        let member = try SampleMember()
        try member.fill(seed: 3, count: 250)
        for number in 0..<5 { try member.put("last \(number)", [1]) }
        disk = SampleMember.stoppedDisk(member.disk)
        state = try member.state()
    }

    /// Repairs the directory, and returns the repaired one as the data directory of another disk.
    private func repaired(_ other: SimulatedDisk? = nil, losesEntries: Bool = false) throws -> SimulatedDisk {
        let disk = other ?? disk
        let check = try DirectoryCheck(disk: disk, files: MemberFiles(dataDirectory: "/data"))
        defer { check.close() }
        let report = try DirectoryRepair(of: check, to: "/repaired").run()
        let problems = report.findings.filter { $0.severity == .error }.map(\.problem)
        #expect(problems == (losesEntries ? ["acknowledged entries may be lost"] : []), "\(report.text)")
        let result = SampleMember.stoppedDisk(disk)
        try result.removeTree("/data")
        try result.rename("/repaired", to: "/data")
        return SampleMember.stoppedDisk(result)
    }

    private func file(_ directory: String, suffix: String) -> String {
        "/data/member/\(directory)/" + (disk.names(in: "/data/member/\(directory)").last { $0.hasSuffix(suffix) } ?? "")
    }

    @Test func aSoundDirectoryIsCopiedCompletely() throws {
        let member = try SampleMember(disk: try repaired())
        #expect(try member.state() == state)
        try member.put("later", [])
        member.close()
        #expect(try SampleMember(disk: member.disk).state().revision == state.revision + 1)
    }

    private func loseIndex(on disk: SimulatedDisk) throws {
        let store = try Store.open(disk: disk, path: "/data/member/snap/db")
        store.delete(.meta, key: MetaKey.consistentIndex)
        try store.commitChanges()
        store.close()
        let check = try DirectoryCheck(disk: disk, files: MemberFiles(dataDirectory: "/data"))
        #expect(check.report.errorCount > 0)
        check.close()
    }

    @Test func aDatabaseThatHasLostItsIndexIsRecoveredFromItsOlderState() throws {
        try loseIndex(on: disk)
        #expect(try SampleMember(disk: try repaired()).state() == state)
    }

    @Test func aCompleteLogIsNotAppliedTwiceToADatabaseThatHasLostItsIndex() throws {
        let member = try SampleMember()
        try member.put("key", [1])
        try member.wait(milliseconds: 100)
        let disk = SampleMember.stoppedDisk(member.disk)
        try loseIndex(on: disk)
        #expect(throws: NodeError.self) { _ = try SampleMember(disk: SampleMember.stoppedDisk(disk)) }
        #expect(try SampleMember(disk: try repaired(disk)).state() == member.state())
    }

    @Test func theDamagedDirectoryStaysUnchanged() throws {
        let before = disk.names(in: "/data/member/wal").map { disk.contents(of: "/data/member/wal/\($0)") }
        let database = disk.contents(of: "/data/member/snap/db")
        _ = try repaired()
        #expect(disk.names(in: "/data/member/wal").map { disk.contents(of: "/data/member/wal/\($0)") } == before)
        #expect(disk.contents(of: "/data/member/snap/db") == database)
    }

    @Test func theDatabaseSurvivesADamagedLog() throws {
        disk.replace(with: Bytes(repeating: 7, count: 4096), at: 64, of: file("wal", suffix: ".wal"))
        #expect(throws: NodeError.self) { try SampleMember(disk: SampleMember.stoppedDisk(disk)) }
        let member = try SampleMember(disk: try repaired(losesEntries: true))
        // The last five changes were only in the log.
        #expect(try member.state().revision >= state.revision - 5)
        #expect(try member.state().members == state.members && member.state().leases == state.leases)
    }

    @Test func theDatabaseSurvivesALostLogSegment() throws {
        disk.lose(file("wal", suffix: ".wal"))
        #expect(try SampleMember(disk: try repaired(losesEntries: true)).state().revision >= state.revision - 5)
    }

    /// Returns a stopped member with all its segments, and their paths.
    private func unpurgedLog(snapshotEntryCount: Int) throws -> (disk: SimulatedDisk, segments: [String]) {
        var settings = SampleMember.settings
        (settings.maxWALCount, settings.snapshotEntryCount) = (100, .init(snapshotEntryCount))
        let member = try SampleMember(settings: settings)
        try member.fill(seed: 3, count: 250)
        let segments = member.disk.names(in: "/data/member/wal").filter { $0.hasSuffix(".wal") }
        try #require(segments.count > 3)
        return (SampleMember.stoppedDisk(member.disk), segments.map { "/data/member/wal/\($0)" })
    }

    @Test(arguments: [false, true]) func aMissingSegmentIsAnErrorIfAStartNeedsIt(isNeeded: Bool) throws {
        let (disk, segments) = try unpurgedLog(snapshotEntryCount: isNeeded ? 1000 : 40)
        disk.lose(segments[1])
        #expect(((try? SampleMember(disk: SampleMember.stoppedDisk(disk))) == nil) == isNeeded)
        #expect(try DirectoryCheckTests.check(disk).errorCount == (isNeeded ? 1 : 0))
        _ = try repaired(disk, losesEntries: isNeeded)
    }

    @Test(arguments: [false, true], [0, 8192])
    func aBlankOldestSegmentIsAnErrorIfAStartNeedsIt(isNeeded: Bool, byteCount: Int) throws {
        let (disk, segments) = try unpurgedLog(snapshotEntryCount: isNeeded ? 1000 : 40)
        let state = try SampleMember(disk: SampleMember.stoppedDisk(disk)).state()
        disk.lose(segments[0])
        disk.place(Bytes(repeating: 0, count: byteCount), at: segments[0])
        #expect((try? SampleMember(disk: SampleMember.stoppedDisk(disk)).state()) == (isNeeded ? nil : state))
        let report = try DirectoryCheckTests.check(disk)
        #expect(report.errorCount == (isNeeded ? 1 : 0))
        #expect(report.findings.contains { segments[0].hasSuffix($0.file) })
        _ = try repaired(disk, losesEntries: isNeeded)
    }

    @Test(arguments: [".bak", ".broken", "~"]) func aRenamedLastSegmentIsReported(suffix: String) throws {
        let (disk, segments) = try unpurgedLog(snapshotEntryCount: 1000)
        disk.lose("/data/member/snap/db")
        let last = try #require(segments.last)
        let bytes = try #require(disk.contents(of: last))
        disk.place(bytes, at: last + suffix)
        #expect(try DirectoryCheckTests.check(disk).text.contains("all entries"), "a copy is harmless")
        disk.lose(last)
        let text = try DirectoryCheckTests.check(disk).text
        #expect(text.contains("\(suffix): the file may be the renamed last segment") && !text.contains("all entries"))
        _ = try repaired(disk, losesEntries: true)
    }

    @Test func aFullLastSegmentShowsThatTheNextMayBeLost() throws {
        var settings = NodeSettings(dataDirectory: "/data")
        settings.maxRequestByteCount = 64 << 20
        let member = try SampleMember(settings: settings)
        try member.put("large", Bytes(repeating: 1, count: settings.logSettings.segmentByteCount))
        try member.put("last", [1])
        let disk = SampleMember.stoppedDisk(member.disk)
        let segments = disk.names(in: "/data/member/wal").filter { $0.hasSuffix(".wal") }
        try #require(segments.count == 2)
        for name in ["wal/\(segments[1])"] + disk.names(in: "/data/member/snap").map({ "snap/\($0)" }) {
            disk.lose("/data/member/\(name)")
        }
        #expect(try DirectoryCheckTests.check(disk).text.contains("the last segment is full"))
        _ = try repaired(disk, losesEntries: true)
    }

    @Test func aLaterSnapFileShowsThatTheLogHasLostItsEnd() throws {
        let (disk, segments) = try unpurgedLog(snapshotEntryCount: 40)
        for path in segments[2...] + ["/data/member/snap/db"] { disk.lose(path) }
        #expect(try !DirectoryCheckTests.check(disk).text.contains("all entries"))
        _ = try repaired(disk, losesEntries: true)
    }

    /// The member may never have acknowledged these entries, but its cluster has committed them.
    @Test(arguments: [
        "\(SnapshotName(term: Term(2), index: LogIndex(1000)))", SnapshotName.database(index: LogIndex(1000)),
    ])
    func aLaterSnapshotShowsMissingEntriesInASoundDirectory(name: String) throws {
        disk.place([1], at: "/data/member/snap/\(name)")
        let report = try DirectoryCheckTests.check(disk)
        #expect(report.errorCount == 0 && report.text.contains("the log ends before the newest snapshot"))
        _ = try repaired(losesEntries: true)
    }

    @Test func aMisnamedSegmentThatHidesLaterOnesIsAnError() throws {
        let (disk, segments) = try unpurgedLog(snapshotEntryCount: 1000)
        let copy = try #require(disk.contents(of: segments[0]))
        disk.place(copy, at: "/data/member/wal/0000000000000099-0000000000000000.wal")
        disk.lose("/data/member/snap/db")
        #expect(try DirectoryCheckTests.check(disk).text.contains("move the segments after the gap away"))
        #expect(throws: RecoveryError.self) { _ = try repaired(disk) }
    }

    /// The copy has the sequence number of the last segment, the next one, or one after a gap.
    @Test(arguments: [false, true], 0...2 as ClosedRange<UInt64>)
    func noCopyOfASegmentCausesAnUnreportedLoss(hasDatabase: Bool, distance: UInt64) throws {
        let (original, segments) = try unpurgedLog(snapshotEntryCount: hasDatabase ? 40 : 1000)
        let lastIndex = try WALReader.read(disk: original, directory: "/data/member/wal").lastIndex
        let names = original.names(in: "/data/member/wal").compactMap { SegmentName($0) }
        for source in [0, names.count - 2] {
            for index in [.zero, names[names.count - 2].firstIndex, lastIndex] {
                let disk = SampleMember.stoppedDisk(original)
                let name = SegmentName(sequence: UInt64(names.count - 1) + distance, firstIndex: index)
                disk.place(try #require(disk.contents(of: segments[source])), at: "/data/member/wal/\(name)")
                if !hasDatabase { disk.lose("/data/member/snap/db") }
                let check = try DirectoryCheck(disk: disk, files: MemberFiles(dataDirectory: "/data"))
                defer { check.close() }
                guard (try? DirectoryRepair(of: check, to: "/new").run())?.errorCount == 0 else { continue }
                let start = try WALReader.validSnapshots(disk: disk, directory: "/new/member/wal").last
                let log = try WALReader.read(disk: disk, directory: "/new/member/wal", from: start)
                #expect(log.lastIndex == lastIndex, "segment \(source) as \(name)")
            }
        }
    }

    @Test func aDatabaseWithoutALogMustBeRestored() throws {
        try disk.removeTree("/data/member/wal")
        let error = #expect(throws: RecoveryError.self) { _ = try repaired() }
        #expect(error?.description.contains("snapshot restore") == true)
    }

    @Test func aLostSnapFileIsWrittenAgain() throws {
        for name in disk.names(in: "/data/member/snap") where name.hasSuffix(".snap") {
            disk.lose("/data/member/snap/\(name)")
        }
        #expect(try DirectoryCheckTests.check(disk).errorCount == 1)
        #expect(try SampleMember(disk: try repaired()).state() == state)
    }

    @Test func theOtherRecordsSurviveADamagedPage() throws {
        let bytes = try #require(disk.contents(of: "/data/member/snap/db"))
        // The page with the value of a key is found by its contents.
        let offset = try #require(bytes.firstIndex(ofRun: Bytes(text: "leased ")))
        disk.flipBit(0, at: offset, of: "/data/member/snap/db")
        #expect(try DirectoryCheckTests.check(disk).findings.contains { $0.position.contains("bucket key") })
        #expect(try SampleMember(disk: try repaired()).state().revision == state.revision)
    }

    /// A member would start with a part of the keys, or with none.
    @Test(arguments: [CrashPolicy.keepAll, .loseAllUnsynced, .random(survivalPercent: 50)])
    func anInterruptedRepairLeavesAllDataOrPreventsAStart(policy: CrashPolicy) throws {
        let check = try DirectoryCheck(disk: disk, files: MemberFiles(dataDirectory: "/data"))
        defer { check.close() }
        var entropy = SeededEntropy(seed: 1)
        var clones: [SimulatedDisk] = []
        disk.beforeOperation = { [unowned disk] _, _ in clones.append(disk.crashClone(policy, entropy: &entropy)) }
        _ = try DirectoryRepair(of: check, to: "/repaired").run()
        disk.beforeOperation = nil
        let begun = clones.drop { $0.names(in: "/repaired").isEmpty }
        try #require(begun.count > 20 && begun.last?.names(in: "/repaired") == ["member"])
        for clone in begun where !clone.names(in: "/repaired").isEmpty {
            try clone.removeTree("/data")
            try clone.rename("/repaired", to: "/data")
            if try clone.exists("/data/member") {
                try #require(try SampleMember(disk: clone).state() == state)
            } else {
                #expect(throws: OfflineError.self) {
                    try SnapshotRestore.checkNoneIsUnfinished(for: NodeSettings(dataDirectory: "/data"), on: clone)
                }
            }
        }
    }

    /// The other members would accept the changes from this one, and remove themselves.
    @Test(arguments: [false, true]) func theChangesOfAnInterruptedForceAreDroppedUnlessApplied(isApplied: Bool) throws {
        let start = try WALReader.validSnapshots(disk: disk, directory: "/data/member/wal").last
        let contents = try WALReader.readToAppend(disk: disk, directory: "/data/member/wal", from: start)
        let writer = try WALWriter.open(continuing: contents, disk: disk)
        for number in 1...2 as ClosedRange<UInt64> {
            var (change, entry) = (ConfChange(), RaftEntry())
            (change.type, change.nodeID) = (.removeNode, number)
            (entry.index, entry.term) = (contents.lastIndex.rawValue + number, contents.hardState.term + 1)
            (entry.type, entry.data) = (.confChange, change.encoded())
            try writer.append(state: nil, entries: [entry])
        }
        writer.close()
        if isApplied {
            let store = try Store.open(disk: disk, path: "/data/member/snap/db")
            defer { store.close() }
            store.put(.meta, key: MetaKey.consistentIndex, value: Bytes(bigEndian: contents.lastIndex.next.rawValue))
            try store.commitChanges()
        }
        let report = try DirectoryCheckTests.check(disk)
        #expect(report.errorCount == 1 && report.text.contains("--force-new-cluster was interrupted"))
        let log = try WALReader.read(disk: try repaired(), directory: "/data/member/wal", from: start)
        #expect(log.entries.count == contents.entries.count + (isApplied ? 2 : 0))
    }

    /// The later entries of the log would be applied to the keys of the other cluster.
    @Test(arguments: [5, 45]) func theDatabaseOfAnotherClusterIsRejected(keyCount: Int) throws {
        var settings = SampleMember.settings
        settings.clusterToken = "other"
        let (own, other) = (try SampleMember(), try SampleMember(settings: settings))
        for member in [own, other] {
            for number in 0..<keyCount {
                try member.put("key \(number)", [1])
                try member.wait(milliseconds: 100)
            }
        }
        try own.put("later", [1])
        let disk = SampleMember.stoppedDisk(own.disk)
        for path in ["/data/member/snap/db", "/data/member/snap/db.checksums"] {
            disk.lose(path)
            disk.place(try #require(other.disk.contents(of: path)), at: path)
        }
        let problem = "the database and the log belong to different clusters; use 'snapshot restore' for a backup"
        let error = #expect(throws: NodeError.self) { _ = try SampleMember(disk: SampleMember.stoppedDisk(disk)) }
        #expect(error?.description.hasSuffix(problem) == true)
        #expect(
            try DirectoryCheckTests.check(disk).findings.contains { $0.severity == .error && $0.problem == problem })
        #expect(throws: RecoveryError.nothingToRecover(problem)) { _ = try repaired(disk) }
    }

    @Test(arguments: ["/data", "/data/new", "/other"])
    func anUnusableTargetIsRejected(target: String) throws {
        disk.place([1], at: "/other/file")
        let check = try DirectoryCheck(disk: disk, files: MemberFiles(dataDirectory: "/data"))
        defer { check.close() }
        #expect(throws: RecoveryError.unusableTarget(target)) { try DirectoryRepair(of: check, to: target) }
    }

    /// A new member's log still contains all entries, so nothing is lost with the database.
    @Test func aYoungLogReplacesTheDatabase() throws {
        let member = try SampleMember()
        for number in 0..<10 { try member.put("key \(number)", [1]) }
        try member.wait(milliseconds: 100)
        let disk = SampleMember.stoppedDisk(member.disk)
        disk.replace(with: Bytes(repeating: 0, count: 8192), at: 0, of: "/data/member/snap/db")
        let check = try DirectoryCheck(disk: disk, files: MemberFiles(dataDirectory: "/data"))
        #expect(check.report.findings.contains { $0.recovery.contains("all entries") }, "\(check.report.text)")
        _ = try DirectoryRepair(of: check, to: "/repaired").run()
        check.close()
        try disk.removeTree("/data")
        try disk.rename("/repaired", to: "/data")
        #expect(try SampleMember(disk: SampleMember.stoppedDisk(disk)).state() == member.state())
    }
}

extension Bytes {
    fileprivate func firstIndex(ofRun run: Bytes) -> Int? {
        indices.first { $0 + run.count <= count && self[$0] == run[0] && self[$0..<$0 + run.count].elementsEqual(run) }
    }
}

import Environment
import Node
import OfflineTools
import Primitives
import RaftStorage
import SimulatedPlatform
import Store
import Testing

/// Checks and repairs during which the disk fails.
@Suite struct FailingDiskTests {
    /// The part of a directory without which a repair loses data.
    enum Source: CaseIterable {
        case wholeLog
        case endOfPurgedLog
        case receivedDatabase
    }

    private let files = MemberFiles(dataDirectory: "/data")
    private let path = RestoredDirectory.databasePath

    private func disk(needing source: Source) throws -> SimulatedDisk {
        switch source {
        case .wholeLog, .endOfPurgedLog:
            let member = try SampleMember()
            if source == .endOfPurgedLog { try member.fill(seed: 3, count: 250) }
            try member.put("only in the log", [1])
            let disk = SampleMember.stoppedDisk(member.disk)
            let isWhole = disk.names(in: RestoredDirectory.logDirectory).contains { $0.hasPrefix("0000000000000000-") }
            try #require(isWhole == (source == .wholeLog))
            if isWhole { disk.lose(path) }
            return disk
        case .receivedDatabase:
            let directory = try RestoredDirectory()
            try directory.disk.rename(path, to: "/data/member/snap/\(SnapshotName.database(index: LogIndex(1)))")
            try directory.changeDatabase { _ in }
            return directory.disk
        }
    }

    private func segments(on disk: SimulatedDisk) -> [String] {
        let directory = RestoredDirectory.logDirectory
        return disk.names(in: directory).filter { $0.hasSuffix(".wal") }.map { "\(directory)/\($0)" }
    }

    private func repair(_ disk: SimulatedDisk) throws -> CheckReport {
        let check = try DirectoryCheck(disk: disk, files: files)
        defer { check.close() }
        return try DirectoryRepair(of: check, to: "/repaired").run()
    }

    /// Each call fails once. The repair must name this error, or have all data.
    @Test(arguments: Source.allCases) func noFailedCallLosesDataSilently(source: Source) throws {
        let original = try disk(needing: source)
        let expected = try SampleMember(disk: SampleMember.stoppedDisk(original)).state()
        let text = "\(DiskError.Kind.inputOutput)"
        for number in 1... {
            let disk = SampleMember.stoppedDisk(original)
            disk.inject(.fail(.inputOutput), at: disk.operationCount + number)
            let result = Result { try repair(disk) }
            let isLast = disk.hasFaults
            disk.removeFaults()
            switch result {
            case .failure(let error): #expect("\(error)".contains(text), "call \(number)")
            case .success(let report) where report.errorCount > 0: #expect(report.text.contains(text), "call \(number)")
            case .success:
                try disk.removeTree("/data")
                try disk.rename("/repaired", to: "/data")
                #expect(try SampleMember(disk: disk).state() == expected, "call \(number)")
            }
            if isLast { return }
        }
    }

    /// 117 is `EUCLEAN`, with which ext4 and XFS report a damaged inode.
    @Test(arguments: [DiskError.Kind.inputOutput, .permissionDenied, .other(117)])
    func aRepairWithoutAnUnreadableSegmentHasAnError(kind: DiskError.Kind) throws {
        let disk = try disk(needing: .endOfPurgedLog)
        let segment = try #require(segments(on: disk).first)
        disk.beforeOperation = { [unowned disk] _, _ in disk.inject(.fail(kind), atNext: .open, under: segment) }
        let errors = try repair(disk).findings.filter { $0.severity == .error }
        #expect(errors.map(\.problem) == ["open failed: \(kind)", "acknowledged entries may be lost"])
        #expect(errors.first?.file == segment)
    }

    @Test(arguments: [Source.wholeLog, .endOfPurgedLog]) func aLogThatChangesAfterItsCheckIsAnError(source: Source)
        throws
    {
        let disk = try disk(needing: source)
        let check = try DirectoryCheck(disk: disk, files: files)
        defer { check.close() }
        let segment = try #require(segments(on: disk).last)
        let key = try #require(disk.contents(of: segment)?.firstRange(of: Bytes(text: "only in the log")))
        try disk.open(segment, .readWrite).truncate(byteCount: key.lowerBound)
        let error = #expect(throws: RecoveryError.self) { try DirectoryRepair(of: check, to: "/repaired").run() }
        #expect(error?.description.contains("two reads of the log differ") == true)
    }

    /// A link to a volume that is not mounted has this effect.
    @Test(arguments: [false, true]) func aDirectoryIsOnlyLostIfItsParentLacksIt(isLost: Bool) throws {
        let (disk, directory) = (try disk(needing: .wholeLog), "/data/member/snap")
        if isLost { try disk.removeTree(directory) }
        disk.beforeOperation = { [unowned disk] _, _ in disk.inject(.fail(.notFound), atNext: .list, under: directory) }
        #expect(try repair(disk).findings.filter { $0.severity == .error }.map(\.file) == (isLost ? [] : [directory]))
    }

    @Test func aFailedReadDoesNotHideAFullTarget() throws {
        let disk = try disk(needing: .endOfPurgedLog)
        disk.inject(.fail(.permissionDenied), atNext: .open, under: path + ".checksums")
        disk.inject(.fail(.noSpace), atNext: .write, under: "/repaired")
        let text = try #require(throws: RecoveryError.self) { try repair(disk) }.description
        #expect(text.contains("permission denied") && text.contains("no space left"))
    }

    /// The lost part of the log may have recorded the installation of this file.
    @Test(arguments: [1, 1000]) func aLaterReceivedDatabaseBesideALostSectorIsAnError(index: UInt64) throws {
        let disk = try disk(needing: .endOfPurgedLog)
        let received = "/data/member/snap/\(SnapshotName.database(index: LogIndex(index)))"
        disk.place([1], at: received)
        let findings = try DirectoryCheckTests.check(disk).findings
        #expect(findings.count { $0.recovery == "the next start removes it" } == 1)
        #expect(findings.map(\.severity) == (index > 1 ? [.warning, .warning] : [.warning]))
        disk.replace(with: Bytes(repeating: 0, count: 512), at: 1024, of: try #require(segments(on: disk).first))
        #expect(try repair(disk).findings.contains { $0.severity == .error && $0.file == received } == (index > 1))
    }
}

import Environment
import MVCC
import Node
import OfflineTools
import Primitives
import SimulatedPlatform
import Testing

/// Backups on a disk of their own, which can fail.
@Suite struct BackupTests {
    private let disk = SimulatedDisk()

    private func member(on disk: SimulatedDisk = SimulatedDisk()) throws -> TestMember {
        var settings = TestMember.settings
        settings.backups = BackupSettings(directory: "/backups")
        settings.backups?.snapshotIntervalSeconds = 30
        settings.backups?.retentionSeconds = 1
        return try TestMember.ready(disk: disk, settings: settings)
    }

    private func writer(_ disk: SimulatedDisk) -> BackupWriter {
        disk.placeDirectory("/backups")
        return BackupWriter(disk: disk, directory: "/backups")
    }

    /// Writes a new key in each of some intervals, so that revision r has r - 1 keys.
    private func run(_ member: TestMember, _ writer: BackupWriter, intervals: Int) {
        for _ in 0..<intervals {
            member.put("key \(member.node.mvcc.currentRevision)")
            member.settle()
            member.advance(milliseconds: 10_000)
            member.settle()
            while let job = member.backupJobs.popLast() {
                member.complete(job.run(writer))
                member.settle()
            }
        }
    }

    private func restore(_ target: BackupRestore.Target, _ disk: SimulatedDisk) throws -> Int64 {
        let result = try BackupRestore(directory: "/backups", to: target, on: disk).drill(in: "/drill")
        #expect(result.keyCount == result.revision - 1)
        return result.revision
    }

    @Test func oldSeriesAreRemovedAndAllOtherRevisionsCanBeRestored() throws {
        run(try member(), writer(disk), intervals: 12)
        #expect(try BackupSeries.all(in: "/backups", disk).map(\.manifests.first?.revision) == [8, 11])
        for revision in Int64(8)...13 { #expect(try restore(.revision(revision), disk) == revision) }
        #expect(try restore(.time(unixNanoseconds: 1_700_000_075_000_000_000), disk) == 9)
        for revision: Int64 in [7, 14] { #expect(throws: (any Error).self) { try restore(.revision(revision), disk) } }
    }

    @Test(arguments: [true, false]) func aRestartContinuesOnlyItsOwnHistory(isSame: Bool) throws {
        let first = try member()
        run(first, writer(disk), intervals: 2)
        let second = isSame ? first : try member()
        while second.node.mvcc.currentRevision < 5 {
            second.put("other \(second.node.mvcc.currentRevision)")
            second.commit()
        }
        run(try member(on: second.crashed()), writer(disk), intervals: 1)
        #expect(try BackupSeries.all(in: "/backups", disk).count == (isSame ? 1 : 2))
        #expect(try restore(.latest, disk) == 6)
    }

    @Test func aSnapshotFromTheLeaderStartsANewSeries() throws {
        let (member, writer) = (try member(), writer(disk))
        run(member, writer, intervals: 2)
        member.put("unsaved")
        member.settle()
        member.receive(try TestSnapshot(ahead: member) { $0.put("missed") })
        member.settle()
        try #require(member.installed.count == 1)
        member.node.start()
        run(member, writer, intervals: 1)
        #expect(try BackupSeries.all(in: "/backups", disk).map(\.manifests.first?.revision) == [2, 6])
        #expect(try restore(.latest, disk) == 6)
    }

    @Test func errorsAndPowerFailuresLoseNothingThatWasReportedAsSaved() throws {
        run(try member(), writer(disk), intervals: 8)
        for number in stride(from: 1, to: disk.operationCount, by: 3) {
            let (member, disk) = (try member(), SimulatedDisk())
            let isCrash = number % 2 == 0
            disk.inject(isCrash ? .crash : .fail(.inputOutput), at: number)
            run(member, writer(disk), intervals: 9)
            let saved = try #require(member.node.backups).savedRevision
            #expect(member.stops.isEmpty && (isCrash || saved == 10))
            var entropy = SeededEntropy(seed: UInt64(number))
            let after = disk.crashClone(.random(survivalPercent: 50), entropy: &entropy)
            if saved > 0 { #expect(try restore(.latest, after) >= saved, "operation \(number)") }
        }
    }

    @Test func aShutdownSavesTheRemainingEntries() throws {
        let (member, writer) = (try member(), writer(disk))
        run(member, writer, intervals: 2)
        member.put("last")
        member.settle()
        let backups = try #require(member.node.backups)
        backups.finish()
        member.pump()
        #expect(!backups.isFinished)
        member.complete(member.backupJobs.removeFirst().run(writer))
        #expect(backups.isFinished && NodeStatus(of: member.node).backups?.savedRevision == 4)
        #expect(try restore(.latest, disk) == 4)
    }

    @Test func aSnapshotHasTheRevisionOfTheCommitThatContainsIt() throws {
        let (member, writer) = (try member(), writer(disk))
        member.advance(milliseconds: 10_000)
        member.put("before")
        member.runLog()
        member.advance(milliseconds: 100)
        #expect(member.commitJob != nil)
        // The writer requests a snapshot while this commit runs, and a later freeze joins the next commit.
        member.complete(member.backupJobs.removeFirst().run(writer))
        member.put("later")
        member.runLog()
        member.node.backend.freeze()
        member.settle()
        member.complete(member.backupJobs.removeFirst().run(writer))
        #expect(try BackupSeries.all(in: "/backups", disk).map(\.manifests.first?.revision) == [3])
        #expect(try restore(.latest, disk) == 3)
    }
}

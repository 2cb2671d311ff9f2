import EtcdMessages
import MVCC
import Node
import Primitives
import SimulatedPlatform
import Store
import Testing
import Watch

/// Damage to the backend's file while the member runs. A page is verified when it is first read after its commit.
@Suite struct DamagedStoreTests {
    /// Returns a member whose keys fill many pages that it has not read yet.
    private func member(_ change: (inout NodeSettings) -> Void = { _ in }) throws -> TestMember {
        var settings = TestMember.settings
        change(&settings)
        let member = try TestMember.ready(settings: settings)
        for number in 100..<150 { member.put("key \(number)", Bytes(repeating: 1, count: 1000)) }
        member.commit()
        return member
    }

    /// Changes the ID in the header of each page after the meta pages.
    private func damage(_ member: TestMember) {
        for offset in stride(from: 2 * 4096, to: member.node.store.sizeByteCount, by: 4096) {
            member.disk.flipBit(0, at: offset, of: "/data/member/snap/db")
        }
    }

    /// Completes the commit in progress, and damages its pages before the member can read them.
    private func damageCommit(of member: TestMember) throws {
        guard var job = member.commitJob.take() else { throw TestProblem("no commit is in progress") }
        member.node.complete(job.run())
        damage(member)
        member.pump()
    }

    private func expectStop(of member: TestMember, sourceLocation: SourceLocation = #_sourceLocation) {
        #expect(member.stops.map { "\($0)".contains("in its header") } == [true], sourceLocation: sourceLocation)
    }

    private func expectFailure(of token: RequestToken, _ member: TestMember) {
        #expect { try member.reply(to: token)?.get() } throws: { "\($0)".contains("in its header") }
        #expect(member.node.store.openViewCount == 1 && member.node.responses.usedByteCount == 0)
    }

    /// Opening the file verifies all checksums. Later damage is noticed if it breaks the structure, as it does in the
    /// number of a bucket's root page, which follows the bucket's name.
    @Test func aStartReportsDamageBeforeAndAfterTheVerification() throws {
        let (member, path) = (try member(), "/data/member/snap/db")
        let names = try #require(member.disk.contents(of: path)).ranges(of: Bytes(text: "meta"))
        var reasons: [String] = []
        for number in 1... {
            let disk = member.crashed()
            disk.beforeOperation = { [unowned disk] current, _ in
                for name in names where current == number { disk.flipBit(0, at: name.upperBound + 3, of: path) }
            }
            do {
                try Node.open(disk: disk, settings: TestMember.settings, monotonicNanoseconds: 0, unixNanoseconds: 0)
                    .node.close()
            } catch {
                reasons.append("\(error)")
            }
            if disk.operationCount < number { break }
        }
        #expect(
            reasons.first?.contains("checksum") == true && reasons.last?.contains("\(1 << 24)") == true, "\(reasons)")
    }

    @Test func aRangeFailsInItsJobAndReleasesItsView() throws {
        let member = try member { $0.rangeSlice.keyCount = 1 }
        var request = RangeRequest()
        (request.key, request.rangeEnd) = ([0], [0])
        let token = member.token()
        member.node.reads.range(request, token)
        member.pump()
        try #require(member.readJobs.map(\.isShort) == [true])
        damage(member)
        member.settle()
        expectFailure(of: token, member)
    }

    @Test func aHashFailsAndReleasesItsView() throws {
        let member = try member()
        let token = member.hashKV()
        try #require(member.readJobs.map(\.isShort) == [false])
        damage(member)
        member.settle()
        expectFailure(of: token, member)
    }

    @Test func aCompactionStopsTheMember() throws {
        let member = try member()
        var request = CompactionRequest()
        request.revision = member.node.mvcc.currentRevision
        _ = member.propose(Proposal(.compaction, request))
        member.runLog()
        damage(member)
        for _ in 0..<10 where member.stops.isEmpty {
            if member.readJobs.isEmpty { member.advance(milliseconds: 10) } else { member.runReader() }
        }
        expectStop(of: member)
    }

    /// The watch must not skip the events that it cannot read.
    @Test func aWatchOfPastEventsStopsTheMember() throws {
        let member = try member { $0.watches.logEventCount = 1 }
        damage(member)
        _ = watch(member, "key", to: "l", from: 2)
        expectStop(of: member)
    }

    @Test func aWatchOfPreviousValuesStopsTheMember() throws {
        let member = try member { $0.watches.logEventCount = 1 }
        for _ in 0..<2 { member.put("key 100") }
        member.settle()
        var request = WatchCreateRequest()
        (request.key, request.startRevision, request.prevKv) = (Bytes(text: "key 100"), 52, true)
        let stream = member.token()
        member.node.watches.open(stream)
        member.node.watches.create(request, on: stream)
        member.pump()
        damage(member)
        while let message = member.node.watches.nextMessage(stream) {
            #expect(try WatchResponse(decoding: message.body).events.isEmpty)
        }
        member.pump()
        expectStop(of: member)
    }

    @Test func aNewEventWithoutItsPreviousValueStopsTheMember() throws {
        let member = try member()
        var request = WatchCreateRequest()
        (request.key, request.prevKv) = (Bytes(text: "key 120"), true)
        let stream = member.token()
        member.node.watches.open(stream)
        member.node.watches.create(request, on: stream)
        damage(member)
        member.put("key 120")
        member.settle()
        expectStop(of: member)
    }

    /// A start from the record would use the members in it. The long name gives them their own page.
    @Test func theLogReceivesNoSnapshotRecord() throws {
        let member = try member { ($0.snapshotEntryCount, $0.name) = (60, String(repeating: "n", count: 3000)) }
        for _ in 0..<20 { member.put("last") }
        while !member.logJobs.isEmpty { member.runLog() }
        member.advance(milliseconds: 100)
        var job = try #require(member.commitJob)
        let result = job.run()
        damage(member)
        member.complete(result)
        expectStop(of: member)
        #expect(member.logJobs.isEmpty && member.node.store.openViewCount == 1)
    }

    @Test func aClientReceivesNoSnapshot() throws {
        let member = try member()
        member.put("last")
        member.settle()
        member.node.clientSnapshots.open(member.token())
        member.pump()
        try damageCommit(of: member)
        expectStop(of: member)
        #expect(member.snapshots.isEmpty && member.node.store.openViewCount == 1)
    }

    @Test func aBackupReceivesNoSnapshot() throws {
        let member = try member { $0.backups = BackupSettings(directory: "/backups") }
        let disk = SimulatedDisk()
        disk.placeDirectory("/backups")
        member.advance(milliseconds: 10_000)
        member.put("last")
        member.runLog()
        // The writer has no series yet, so it requests a snapshot.
        member.complete(member.backupJobs.removeFirst().run(BackupWriter(disk: disk, directory: "/backups")))
        member.pump()
        try damageCommit(of: member)
        expectStop(of: member)
        #expect(member.backupJobs.isEmpty && member.node.store.openViewCount == 1)
    }
}

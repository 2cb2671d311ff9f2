import EtcdMessages
import MVCC
import Node
import Primitives
import Store
import Testing
import Watch

/// Compactions and watches that read records in jobs.
@Suite struct ReadJobTests {
    /// Returns a member whose key `k(r % 10)` was written at each revision r from 2 to 301.
    private func member(_ change: (inout NodeSettings) -> Void) throws -> TestMember {
        var settings = TestMember.settings
        change(&settings)
        let member = try TestMember.ready(settings: settings)
        for revision in 2...301 { member.put("k\(revision % 10)") }
        member.commit()
        return member
    }

    @Test func aCompactionInJobsHasTheSameResult() throws {
        let hashes = try [10, 1000].map { sliceCount in
            let member = try member { $0.compactionSliceCount = sliceCount }
            var hasJobs = false
            member.onEffect = { if case .read(.compaction) = $0 { hasJobs = true } }
            _ = member.compact(291)
            for _ in 0..<5 { member.commit() }
            #expect(hasJobs == (sliceCount == 10) && member.node.store.openViewCount == 1)
            #expect(try member.node.store.recordCount(.key) == 20)
            return member.node.mvcc.hashes(after: 0).map(\.hash)
        }
        #expect(hashes[0] == hashes[1] && hashes[0].count == 1)
    }

    /// A member that catches up applies the compactions of hours in a few rounds. No time passes here.
    @Test(arguments: [false, true]) func queuedCompactionsKeepPaceWithTheEntries(hasJob: Bool) throws {
        let member = try member { $0.compactionSliceCount = 10 }
        _ = member.compact(291)
        if hasJob { member.runLog() }
        for _ in 0..<10 where hasJob && member.readJobs.isEmpty { member.pump() }
        try #require(member.readJobs.count == (hasJob ? 1 : 0))
        for revision in 302...2000 {
            member.put("k\(revision % 10)")
            if revision % 20 == 0 { _ = member.compact(Int64(revision)) }
        }
        while member.node.mvcc.currentRevision < 2000 { member.runLog() }
        #expect(try member.node.store.recordCount(.key) < 100)
        for _ in 0..<5 { member.commit() }
        #expect(try member.node.store.recordCount(.key) == 10 && member.node.store.openViewCount == 1)
    }

    /// A commit copies each page from which it removes a record, and only later commits reuse the old pages.
    @Test(arguments: [1000, 4000]) func aCompactionWaitsForASlowDisk(recordCount: Int) throws {
        let member = try member {
            ($0.commitByteCount, $0.compactionBatchCount, $0.compactionPauseNanoseconds) = (400_000, 50, 0)
        }
        for number in 0..<recordCount {
            member.put(number % 4 == 0 ? "replaced" : "kept\(number)", Bytes(repeating: 1, count: 500))
            if number % 100 == 99 { member.commit() }
        }
        let mvcc = member.node.mvcc
        let request = member.compact(mvcc.currentRevision, physical: true)
        member.runLog()
        for _ in 0..<200 { member.pump() }
        #expect((291..<350).contains(mvcc.counts.compactedRecordCount))
        #expect(member.node.nanosecondsToNextWork(max: 1) == 1)
        // No time passes, so the compaction itself must start the commits.
        for _ in 0..<200 {
            member.settle()
            member.pump()
        }
        #expect(member.hasResponse(request) && mvcc.counts.compactedRecordCount == 289 + recordCount / 4)
    }

    /// Each leaf has a record to remove and a much longer one to copy. No commit ends while the entries arrive.
    @Test(arguments: [false, true]) func queuedCompactionsCopyFewPagesInOneCommit(restarts: Bool) throws {
        var settings = TestMember.settings
        (settings.commitByteCount, settings.compactionSliceCount) = (50_000, 10)
        var member = try TestMember.ready(settings: settings)
        for number in 0..<600 {
            member.put("kept\(number)", Bytes(repeating: 1, count: 3000))
            member.put("replaced")
            if number % 10 == 9 { member.commit() }
        }
        let byteCount = member.node.store.sizeByteCount
        for revision in [Int64(1200), 1201] { _ = member.compact(revision) }
        // The commit index is written with the next entry.
        for count in [400, 1] {
            for _ in 0..<count { member.put("next") }
            while !member.logJobs.isEmpty { member.runLog() }
        }
        if restarts { member = try TestMember(disk: member.crashed(), settings: settings) }
        for _ in 0..<20 { member.commit() }
        let growth = member.node.store.sizeByteCount - byteCount
        #expect(member.node.mvcc.isCompacted(through: 1200) && member.node.mvcc.currentRevision == 1602)
        #expect(growth < 1_000_000, "the leaves have 2.4 MB")
    }

    /// One commit for all removals would copy most pages of the file.
    @Test func aStartDoesNotFinishQueuedCompactionsAtOnce() throws {
        let member = try member { _ in }
        for revision in [Int64(290), 291] { _ = member.compact(revision) }
        // The commit index is written with the next entry.
        for _ in 0..<2 {
            member.put("next")
            while !member.logJobs.isEmpty { member.runLog() }
        }
        let opened = try Node.open(
            disk: member.crashed(), settings: TestMember.settings, monotonicNanoseconds: 0, unixNanoseconds: 0)
        #expect(opened.node.mvcc.hasCompactionBacklog)
    }

    private func watch(_ key: String, from revision: Int64, _ member: TestMember) -> RequestToken {
        var request = WatchCreateRequest()
        (request.key, request.startRevision) = (Bytes(text: key), revision)
        let stream = member.token()
        member.node.watches.open(stream)
        member.node.watches.create(request, on: stream)
        member.pump()
        return stream
    }

    @Test func aJobDoesNotAdvanceWatchersOfOtherKeys() throws {
        let member = try member { $0.watches.sliceRecordCount = 20 }
        let first = watch("k1", from: 2, member)
        try #require(member.readJobs.count == 1)
        let second = watch("k2", from: 50, member)
        member.put("k1")
        var revisions: [RequestToken: [Int64]] = [:]
        for _ in 0..<20 {
            member.settle()
            member.pump()
            for stream in [first, second] {
                while let message = member.node.watches.nextMessage(stream) {
                    revisions[stream, default: []] += try WatchResponse(decoding: message.body).events.compactMap(
                        \.kv?.modRevision)
                }
            }
        }
        #expect(revisions[first] == Array(stride(from: 11, through: 301, by: 10)) + [302])
        #expect(revisions[second] == Array(stride(from: 52, through: 301, by: 10)))
        #expect(member.node.watches.counters.slowWatcherCount == 0 && member.node.store.openViewCount == 1)
    }
}

import Apply
import EtcdMessages
import MVCC
import Node
import Primitives
import SimulatedPlatform
import Store
import Testing

/// Work that takes several iterations of the loop: compactions, hashes, and the publication at the start.
@Suite struct LongWorkTests {
    // MARK: Compaction

    private func memberWithVersions(_ settings: NodeSettings = TestMember.settings) throws -> TestMember {
        let member = try TestMember.ready(settings: settings)
        for number in 1...60 { member.put("key \(number % 3)") }
        member.commit()
        return member
    }

    @Test func noPauseFollowsTheLastBatchOfACompaction() throws {
        var settings = TestMember.settings
        settings.compactionPauseNanoseconds = 3_600_000_000_000
        let member = try memberWithVersions(settings)
        for revision: Int64 in [20, 40] {
            let token = member.compact(revision, physical: true)
            for _ in 0..<50 where !member.hasResponse(token) { member.commit() }
            #expect(member.hasResponse(token))
        }
    }

    /// An operator repeats a compaction after a timeout, and defragments as soon as it returns.
    @Test func aRepeatedPhysicalCompactionWaitsForTheFirst() throws {
        var settings = TestMember.settings
        settings.compactionBatchCount = 10
        let member = try memberWithVersions(settings)
        let tokens = [50, 50, 500].map { member.compact($0, physical: true) }
        while !member.logJobs.isEmpty { member.runLog() }
        #expect(!member.hasResponse(tokens[1]) && member.reply(to: tokens[2]) == .failure(.futureRev))
        member.node.cancel(tokens[0])
        for _ in 0..<100 where !member.hasResponse(tokens[1]) {
            member.advance(milliseconds: 10)
            member.settle()
        }
        #expect(member.reply(to: tokens[1]) == .failure(.compacted) && !member.hasResponse(tokens[0]))
        #expect(try TestMember.withStore(on: member.crashed()) { try $0.recordCount(.key) } == 14)
    }

    @Test func aPhysicalCompactionCompletesAfterItsCommit() throws {
        var settings = TestMember.settings
        settings.compactionBatchCount = 10
        let member = try memberWithVersions(settings)
        let token = member.compact(50, physical: true)
        var recordsAtResponse: Int?
        var steps = 0
        while !member.hasResponse(token), steps < 1000 {
            steps += 1
            recordsAtResponse = try TestMember.withStore(on: member.crashed()) { try $0.recordCount(.key) }
            if !member.logJobs.isEmpty {
                member.runLog()
            } else if !member.stepStore() || steps % 7 != 0 {
                continue
            } else {
                member.advance(milliseconds: 10)
            }
        }
        #expect(try #require(member.reply(to: token)).get().revision == 61)
        // The backend had all records before the last commit, and only the remaining ones after it.
        #expect(try #require(recordsAtResponse) >= 14)
        let left = try TestMember.withStore(on: member.crashed()) { try $0.recordCount(.key) }
        #expect(left == 14, "the newest version of each of three keys, and the eleven after")
    }

    @Test func aLogicalCompactionCompletesImmediately() throws {
        let member = try memberWithVersions()
        let token = member.compact(50)
        member.runLog()
        #expect(try #require(member.reply(to: token)).get().revision == 61)
        #expect(try TestMember.withStore(on: member.crashed()) { try $0.recordCount(.key) } == 60)
        let early = member.range("key 1")
        #expect(try member.rangeResponse(to: early).count == 1)
    }

    @Test func compactionRunsInSlicesWithPauses() throws {
        var settings = TestMember.settings
        settings.compactionBatchCount = 10
        let member = try memberWithVersions(settings)
        _ = member.compact(60)
        member.runLog()
        var slices = 0
        while member.node.mvcc.hasPendingCompaction, slices < 100 {
            #expect(member.node.nanosecondsToNextWork(max: 1_000_000_000) <= 10_000_000)
            member.advance(milliseconds: 10)
            slices += 1
        }
        #expect(slices >= 5)
    }

    // MARK: Shutdown

    @Test func aRequestedCommitDoesNotWaitForTheInterval() throws {
        let member = try TestMember.ready()
        member.commit()
        member.put("last")
        member.settle()
        // The commit interval has not passed, so no commit is scheduled.
        #expect(member.commitJob == nil && member.node.store.committedIndex < member.node.store.appliedIndex)
        let freezeCount = member.node.backend.freeze()
        #expect(!member.node.backend.isCommitted(freezeCount: freezeCount))
        member.pump()
        member.settle()
        #expect(member.node.backend.isCommitted(freezeCount: freezeCount))
        #expect(member.node.store.committedIndex == member.node.store.appliedIndex)
        #expect(try TestMember.withStore(on: member.crashed()) { try $0.recordCount(.key) } == 1)
    }

    // MARK: Hashes

    @Test func aHashCoversTheStateAtTheRequest() throws {
        let member = try memberWithVersions()
        let first = member.hashKV()
        let second = member.hashKV(61)
        member.put("key 1")
        member.settle()
        let responses = try [first, second].map { try #require(member.reply(to: $0)).get() }
        #expect(try HashKVResponse(decoding: responses[0].body).hashRevision == 61)
        #expect(
            try HashKVResponse(decoding: responses[0].body).hash == HashKVResponse(decoding: responses[1].body).hash)
    }

    @Test(arguments: [(Int64(1000), EtcdError.futureRev), (3, .compacted)])
    func hashesAtInvalidRevisionsAreRejected(revision: Int64, error: EtcdError) throws {
        let member = try memberWithVersions()
        _ = member.compact(50)
        member.settle()
        #expect(member.reply(to: member.hashKV(revision)) == .failure(error))
        #expect(member.readJobs.isEmpty)
    }

    @Test func longReadsReleaseTheirPages() throws {
        func sizeAfterRounds(withHashes: Bool) throws -> Int {
            let member = try TestMember.ready()
            for round in 1...60 {
                member.put("key \(round % 5)", Bytes(repeating: UInt8(round), count: 2000))
                if withHashes {
                    _ = member.hashKV()
                    let token = member.token()
                    member.node.hashes.hash(token)
                    member.pump()
                    _ = member.hashKV()
                }
                member.commit()
                #expect(member.node.store.frozenTableCount == 0)
            }
            return member.node.store.sizeByteCount
        }
        let plain = try sizeAfterRounds(withHashes: false)
        let hashed = try sizeAfterRounds(withHashes: true)
        #expect(hashed <= plain + plain / 10)
    }

    // MARK: Publication

    @Test func aMemberPublishesItselfAndIsReadyOnce() throws {
        var settings = TestMember.settings
        settings.name = "heron"
        settings.clientURLs = ["http://10.0.0.1:2379", "http://10.0.0.1:4001"]
        let member = try TestMember(settings: settings)
        while member.readyCount == 0, !member.logJobs.isEmpty {
            let known = member.node.applier.cluster.member(member.node.memberID)
            #expect(known?.clientURLs.isEmpty == true)
            member.runLog()
        }
        let known = try #require(member.node.applier.cluster.member(member.node.memberID))
        #expect(known.name == Bytes(text: "heron"))
        #expect(known.clientURLs == settings.clientURLs.map { Bytes(text: $0) })
        #expect(member.node.applier.cluster.version == EtcdVersion(major: 3, minor: 6))
        member.put("a")
        member.commit()
        #expect(member.readyCount == 1)

        settings.clientURLs = ["http://10.0.0.2:2379"]
        let again = try TestMember.ready(disk: member.crashed(), settings: settings)
        #expect(
            again.node.applier.cluster.member(again.node.memberID)?.clientURLs == [Bytes(text: "http://10.0.0.2:2379")])
        again.commit()
        #expect(again.readyCount == 1)
    }
}

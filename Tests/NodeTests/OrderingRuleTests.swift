import Apply
import Environment
import EtcdMessages
import MVCC
import Node
import Primitives
import Raft
import RaftStorage
import SimulatedPlatform
import Store
import Testing

/// The ordering rules of docs/architecture.md in a cluster with one member.
@Suite struct OrderingRuleTests {
    // MARK: Rule 2: responses to clients wait until a quorum has synced

    @Test func aWriteIsAcknowledgedOnlyAfterItsSync() throws {
        let member = try TestMember.ready()
        let token = member.put("a")
        member.advance(milliseconds: 50)
        #expect(!member.hasResponse(token), "nothing is written")
        guard case .batch(let batch) = member.logJobs.removeFirst() else { throw TestProblem("no batch") }
        try member.write(batch)
        member.advance(milliseconds: 50)
        #expect(!member.hasResponse(token), "nothing is reported")
        member.node.complete(.logWritten(through: batch.lastIndex, LogTiming()))
        member.pump()
        #expect(try #require(member.reply(to: token)).get().revision == 2)
    }

    @Test func acknowledgedWritesSurviveAnImmediateCrash() throws {
        let member = try TestMember.ready()
        var checked = 0
        member.onEffect = { effect in
            guard case .respond = effect else { return }
            checked += 1
            let survivor = try? TestMember.lastLogIndex(on: member.crashed())
            #expect(survivor == member.node.state.raft.log.appliedIndex.rawValue)
        }
        for number in 1...20 {
            member.put("key \(number)")
            member.runLog()
        }
        #expect(checked == 20)
        member.onEffect = nil
    }

    @Test func readsDoNotReturnUnsyncedWrites() throws {
        let member = try TestMember.ready()
        member.put("a")
        let early = [member.range("a"), member.range("a", serializable: true)]
        #expect(try early.map { try member.rangeResponse(to: $0).count } == [0, 0])
        member.runLog()
        let late = [member.range("a"), member.range("a", serializable: true)]
        #expect(try late.map { try member.rangeResponse(to: $0).count } == [1, 1])
    }

    @Test func aLinearizableReadWaitsForTheFirstCommitOfItsTerm() throws {
        let first = try TestMember.ready()
        first.put("a")
        first.settle()
        // The log does not record that the put was committed, so it is committed again in the new term.
        let member = try TestMember(disk: first.crashed(.loseAllUnsynced))
        let linearizable = member.range("a")
        while case .batch? = member.logJobs.first, !member.hasResponse(linearizable) {
            #expect(
                member.node.state.raft.log.term(at: member.node.state.raft.log.appliedIndex)
                    != member.node.state.raft.term)
            member.runLog()
        }
        #expect(
            member.node.state.raft.log.term(at: member.node.state.raft.log.appliedIndex) == member.node.state.raft.term)
        #expect(try member.rangeResponse(to: linearizable).count == 1)
    }

    // MARK: Rule 3: the backend contains an index with its effects, and is never ahead of the log

    @Test func theBackendContainsOnlySyncedEntries() throws {
        var settings = TestMember.settings
        settings.commitChangeCount = 1
        let member = try TestMember.ready(settings: settings)
        member.settle()
        var commits = 0
        member.onEffect = { effect in
            guard case .commit = effect else { return }
            commits += 1
            let durable = try? TestMember.lastLogIndex(on: member.crashed())
            #expect(member.node.store.appliedIndex.rawValue <= durable ?? 0)
        }
        for number in 1...30 {
            member.put("key \(number)")
            // While a batch is written, other entries wait that are not in the log yet.
            member.put("more \(number)")
            if !member.logJobs.isEmpty { member.runLog() }
            if number % 3 == 0 { member.runStore() }
        }
        member.settle()
        #expect(commits >= 10)
        member.onEffect = nil
    }

    /// Each entry creates one record, so the number of records shows which entries the backend contains.
    @Test(arguments: [CrashPolicy.loseAllUnsynced, .keepAll, .torn, .random(survivalPercent: 50)])
    func theBackendCommitsAnIndexTogetherWithItsEffects(policy: CrashPolicy) throws {
        var settings = TestMember.settings
        settings.commitChangeCount = 7
        let member = try TestMember.ready(settings: settings)
        member.commit()
        let base = member.node.store.committedIndex.rawValue
        var indexes: Set<UInt64> = []
        func check() throws {
            try TestMember.withStore(on: member.crashed(policy)) { store in
                let index = store.appliedIndex.rawValue
                let count = try store.recordCount(.key)
                #expect(base + UInt64(count) == index)
                indexes.insert(index)
            }
        }
        for number in 1...40 {
            member.put("key \(number)")
            member.runLog()
            try check()
            if number % 5 == 0 {
                while !member.stepStore() { try check() }
                try check()
            }
        }
        #expect(indexes.count > 3)
    }

    @Test func rejectedEntriesAdvanceTheIndexToo() throws {
        let member = try TestMember.ready()
        member.commit()
        var revoke = LeaseRevokeRequest()
        revoke.id = 77
        let rejected: [(request: () -> RequestToken, error: EtcdError?)] = [
            ({ member.put("a", lease: 12345) }, .leaseNotFound), ({ member.compact(1000) }, .futureRev),
            ({ member.propose(Proposal(.leaseRevoke, revoke)) }, .leaseNotFound),
            // Its request ID cannot be decoded, so no client gets a response.
            ({ member.propose(Proposal(.put, payload: [0xff])) }, nil),
        ]
        for (request, error) in rejected {
            let before = member.node.store.committedIndex
            let token = request()
            member.commit()
            #expect(member.reply(to: token) == error.map { .failure($0) })
            let inFile = try TestMember.withStore(on: member.crashed()) { $0.appliedIndex }
            #expect(inFile == before.next)
        }
    }

    // MARK: Rule 4: applying an entry depends only on the log and the stored state

    @Test func applyingALogIsDeterministic() throws {
        let member = try TestMember.ready()
        for number in 1...50 { member.put("key \(number % 7)", Bytes(text: "\(number)")) }
        let grant = {
            var request = LeaseGrantRequest()
            request.id = 9
            request.ttl = 100
            return request
        }()
        _ = member.propose(Proposal(.leaseGrant, grant))
        member.put("leased", lease: 9)
        member.put("refused", lease: 10)
        _ = member.compact(20)
        _ = member.propose(Proposal(.put, payload: [0x0a, 0xff]))
        member.settle()
        // The second member has no clients and another time, and applies the whole log: nothing was committed to the
        // backend since the start.
        let clock = SimulatedClock(monotonicNanoseconds: 5_000_000_000, unixNanoseconds: 1)
        let again = try TestMember(disk: member.crashed(.keepAll), clock: clock)
        again.settle()
        for serverMember in [member, again] { serverMember.advance(milliseconds: 20) }
        let hashes = try [member, again].map { member in
            let token = member.hashKV(50)
            member.runReader()
            return try #require(member.reply(to: token)).get()
        }
        #expect(hashes[0] == hashes[1])
        #expect(again.node.applier.leases.leaseIDs == [LeaseID(9)])
        #expect(again.node.applier.leases.lease(LeaseID(9))?.sortedKeys == [Bytes(text: "leased")])
        #expect(again.node.mvcc.compactedRevision == 20)
    }

    // MARK: Rule 5: no responses and no retries after a failure

    enum Failure: CaseIterable {
        case writeOfTheLog, syncOfTheLog, commitOfTheStore
    }

    @Test(arguments: Failure.allCases)
    func aStoppedMemberHasNoFurtherEffects(failure: Failure) throws {
        let member = try TestMember.ready()
        let unsynced = member.put("a")
        switch failure {
        case .writeOfTheLog: member.disk.inject(.fail(.noSpace), atNext: .write)
        case .syncOfTheLog: member.disk.inject(.fail(.inputOutput), atNext: .sync)
        case .commitOfTheStore:
            member.advance(milliseconds: 100)
            #expect(member.commitJob != nil)
            member.disk.inject(.fail(.inputOutput), atNext: .write)
            member.runStore()
        }
        // The log thread may still report jobs that it finished before the shutdown.
        if !member.logJobs.isEmpty { member.runLog() }
        #expect(member.stops.count == 1)
        let later = [
            member.put("b"), member.range("a"), member.range("a", serializable: true), member.hashKV(),
            member.compact(1, physical: true),
        ]
        member.node.reads.memberList(isLinearizable: false, member.token())
        member.node.hashes.hash(member.token())
        member.node.complete(.failed(.inconsistent("a second failure")))
        member.advance(milliseconds: 8000)
        #expect(!member.hasResponse(unsynced))
        #expect(later.allSatisfy { !member.hasResponse($0) } && member.replies.isEmpty)
        #expect(member.stops.count == 1)
        #expect(member.logJobs.isEmpty && member.readJobs.isEmpty && member.commitJob == nil)
    }

    @Test func aCommitCompletedAfterTheStopStartsNothing() throws {
        var settings = TestMember.settings
        settings.snapshotEntryCount = 1
        let member = try TestMember.ready(settings: settings)
        member.put("a")
        member.runLog()
        member.advance(milliseconds: 100)
        #expect(member.commitJob != nil)
        member.node.complete(.failed(.inconsistent("for this test")))
        member.pump()
        member.runStore()
        #expect(member.logJobs.isEmpty && member.stops.count == 1)
    }
}

/// An error that ends a test.
struct TestProblem: Error {
    var text: String

    init(_ text: String) { self.text = text }
}

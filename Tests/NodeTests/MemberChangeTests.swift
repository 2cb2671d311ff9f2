import Apply
import Environment
import EtcdMessages
import Primitives
import Raft
import SimulatedPlatform
import Store
import Testing

@testable import Node

/// Membership changes in a cluster with one voter.
@Suite struct MemberChangeTests {
    private let urls = [Bytes(text: "http://127.0.0.1:1")]

    private func add(_ member: TestMember, _ urls: [String], isLearner: Bool = true) -> RequestToken {
        let token = member.token()
        member.node.members.add(peerURLs: urls.map { Bytes(text: $0) }, isLearner: isLearner, token)
        member.pump()
        return token
    }

    private func change(_ member: TestMember, _ body: (Node, RequestToken) -> Void) -> RequestToken {
        let token = member.token()
        body(member.node, token)
        member.pump()
        return token
    }

    private func rejection(_ member: TestMember, _ token: RequestToken) -> EtcdError? {
        if case .failure(let error) = member.reply(to: token) { error } else { nil }
    }

    private func members(_ member: TestMember) -> [[String]] {
        member.node.applier.cluster.members.filter { $0.id != member.node.memberID }.map { $0.peerURLs.map(\.text) }
    }

    /// Adds a learner. Returns the response to the client.
    private func learner(_ member: TestMember, _ url: String = "http://127.0.0.1:1") throws -> MemberAddResponse {
        let token = add(member, [url])
        member.settle()
        return try MemberAddResponse(decoding: #require(try member.reply(to: token)?.get()).body)
    }

    @Test func anUpdateStoresNoWhiteSpaceAroundItsURLs() throws {
        let member = try TestMember.ready()
        let id = try MemberID(#require(learner(member).member).id)
        let texts = ["HTTP://c:1\u{a0}", " http://b:1"]
        _ = change(member) { $0.members.update(id, peerURLs: texts.map { Bytes(text: $0) }, $1) }
        member.settle()
        #expect(members(member) == [["HTTP://c:1", "http://b:1"]])
    }

    @Test func aRemovedLearnerCannotBeAddedAgain() throws {
        let member = try TestMember.ready()
        let added = try learner(member)
        let id = try MemberID(#require(added.member).id)
        #expect(added.member?.isLearner == true && added.member?.peerURLs == urls && added.member?.name == [])
        #expect(Set(added.members.map(\.id)) == [id.rawValue, member.node.memberID.rawValue])
        #expect(member.node.state.raft.configuration.learners == [id.rawValue])
        #expect(member.node.state.raft.configuration.voters == [member.node.memberID.rawValue])

        let update = change(member) { $0.members.update(id, peerURLs: [Bytes(text: "http://b:1")], $1) }
        member.settle()
        let updated = try #require(try member.reply(to: update)?.get())
        #expect(updated.revision == 0)
        #expect(
            try MemberListResponse(decoding: updated.body).members.first { $0.id == id.rawValue }?.isLearner == true)
        #expect(members(member) == [["http://b:1"]])

        let put = member.put("a")
        member.settle()
        #expect(member.hasResponse(put), "a learner does not count for the quorum")
        let remove = change(member) { $0.members.remove(id, $1) }
        member.settle()
        let left = try MemberListResponse(decoding: #require(try member.reply(to: remove)?.get()).body)
        #expect(left.members.map(\.id) == [member.node.memberID.rawValue])
        #expect(member.node.state.raft.configuration.learners.isEmpty)
        // Within the same second, the same URLs result in the same ID, which cannot be used again after its removal.
        #expect(rejection(member, add(member, [urls[0].text])) == .memberNotFound)
        member.advance(milliseconds: 1000)
        member.settle()
        #expect(try learner(member).member?.id != id.rawValue)
    }

    @Test func rejectedChangesAreNotLogged() throws {
        let member = try TestMember.ready()
        let id = try MemberID(#require(try learner(member).member).id)
        let own = member.node.memberID
        let log = member.node.state.raft.log.lastIndex
        let stranger = MemberID(77)
        let ownURL = try #require(member.node.applier.cluster.member(own)?.peerURLs[0])
        let expected: [(RequestToken, EtcdError)] = [
            (add(member, []), .memberBadURLs), (add(member, ["x"]), .memberBadURLs),
            (add(member, [urls[0].text]), .memberExist),
            (add(member, [ownURL.text, "http://c:1"]), .peerURLExist),
            (add(member, ["http://c:1"]), .tooManyLearners),
            (add(member, [ownURL.text], isLearner: false), .peerURLExist),
            (change(member) { $0.members.remove(stranger, $1) }, .memberNotFound),
            (change(member) { $0.members.remove(.none, $1) }, .memberNotFound),
            (change(member) { $0.members.remove(own, $1) }, .memberNotEnoughStarted),
            (change(member) { $0.members.update(stranger, peerURLs: [], $1) }, .memberNotFound),
            (change(member) { $0.members.update(id, peerURLs: [ownURL], $1) }, .peerURLExist),
            (change(member) { $0.members.update(id, peerURLs: [Bytes(text: "zz")], $1) }, .memberBadURLs),
            (change(member) { $0.members.promote(stranger, $1) }, .memberNotFound),
            (change(member) { $0.members.promote(own, $1) }, .memberNotLearner),
            (change(member) { $0.members.promote(id, $1) }, .learnerNotReady),
            (change(member) { $0.leadership.move(to: id, $1) }, .badLeaderTransferee),
            (change(member) { $0.leadership.move(to: stranger, $1) }, .badLeaderTransferee),
        ]
        for (number, (token, error)) in expected.enumerated() {
            #expect(rejection(member, token) == error, "case \(number)")
        }
        #expect(member.node.state.raft.log.lastIndex == log)
        let moved = change(member) { $0.leadership.move(to: own, $1) }
        #expect(try member.reply(to: moved)?.get() == .withoutHeader)
    }

    @Test func theLastVoterCannotBeRemoved() throws {
        var settings = TestMember.settings
        settings.isReconfigurationStrict = false
        let member = try TestMember.ready(settings: settings)
        let token = change(member) { $0.members.remove($0.memberID, $1) }
        #expect(rejection(member, token) == .memberNotEnoughStarted)
    }

    @Test func aMemberMayHaveAnyPeerURLs() throws {
        let member = try TestMember.ready()
        let token = change(member) { $0.members.update($0.memberID, peerURLs: [Bytes(text: "bad")], $1) }
        member.settle()
        #expect(try member.reply(to: token)?.get() != nil)
        let again = try TestMember.ready(disk: member.crashed())
        #expect(again.node.applier.cluster.members.map(\.peerURLs) == [[Bytes(text: "bad")]])
    }

    @Test func theNumberOfLearnersIsConfigurable() throws {
        var settings = TestMember.settings
        settings.maxLearnerCount = 3
        let member = try TestMember.ready(settings: settings)
        for port in 1...3 { _ = try learner(member, "http://a:\(port)") }
        #expect(rejection(member, add(member, ["http://a:4"])) == .tooManyLearners)
        #expect(member.node.state.raft.configuration.learners.count == 3)
    }

    @Test func changesAreAppliedOneByOne() throws {
        let member = try TestMember.ready()
        let first = add(member, ["http://a:1"])
        let second = add(member, ["http://a:2"])
        let third = change(member) { $0.members.update($0.memberID, peerURLs: [Bytes(text: "http://o:1")], $1) }
        #expect(!member.hasResponse(first) && !member.hasResponse(second))
        member.settle()
        #expect(rejection(member, first) == nil && member.hasResponse(first))
        #expect(
            rejection(member, second) == .tooManyLearners, "the second change is checked after the first is applied")
        #expect(rejection(member, third) == nil && member.hasResponse(third))
        #expect(member.node.applier.cluster.member(member.node.memberID)?.peerURLs == [Bytes(text: "http://o:1")])
    }

    @Test func aChangeThatIsNotLoggedInTimeTimesOut() throws {
        let member = try TestMember.ready()
        let first = add(member, ["http://a:1"])
        let second = change(member) { $0.members.remove(MemberID(7), $1) }
        member.advance(milliseconds: 7000)
        #expect(rejection(member, first) == .timeout && rejection(member, second) == .timeout)
        let third = change(member) { $0.members.remove(MemberID(7), $1) }
        #expect(!member.hasResponse(third), "the first change may still be committed")
        member.settle()
        #expect(rejection(member, third) == .memberNotFound)
        #expect(members(member) == [["http://a:1"]], "the change is applied although its request has timed out")
    }

    @Test func pendingChangesAreLimited() throws {
        let member = try TestMember.ready()
        _ = add(member, ["http://a:1"])
        var tokens: [RequestToken] = []
        for _ in 0...1000 { tokens.append(change(member) { $0.members.remove(MemberID(7), $1) }) }
        #expect(rejection(member, try #require(tokens.last)) == .tooManyRequests)
        member.settle()
        #expect(tokens.dropLast().allSatisfy { rejection(member, $0) == .memberNotFound })
    }

    @Test(arguments: [CrashPolicy.loseAllUnsynced, .keepAll, .torn, .random(survivalPercent: 50)])
    func changesSurviveACrashAtAnyStep(policy: CrashPolicy) throws {
        let disk = SimulatedDisk()
        let member = try TestMember.ready(disk: disk)
        var entropy = SeededEntropy(seed: 5)
        var clones: [(disk: SimulatedDisk, atLeast: Int, atMost: Int)] = []
        var acknowledged = 0
        disk.beforeOperation = { [unowned disk] _, _ in
            clones.append((disk.crashClone(policy, entropy: &entropy), acknowledged, acknowledged + 1))
        }
        let id = try MemberID(#require(try learner(member).member).id)
        acknowledged = 1
        _ = change(member) { $0.members.update(id, peerURLs: [Bytes(text: "http://b:1")], $1) }
        member.settle()
        acknowledged = 2
        member.commit()
        _ = change(member) { $0.members.remove(id, $1) }
        member.settle()
        acknowledged = 3
        member.commit()
        disk.beforeOperation = nil
        let states = [[], [["http://127.0.0.1:1"]], [["http://b:1"]], []]
        #expect(clones.count > 10)
        for clone in clones {
            let recovered = try TestMember.ready(disk: clone.disk)
            let allowed = states[clone.atLeast...min(clone.atMost, 3)]
            #expect(allowed.contains(members(recovered)))
            #expect(recovered.node.state.raft.configuration == recovered.node.applier.cluster.confState)
            let put = recovered.put("a")
            recovered.settle()
            #expect(recovered.hasResponse(put))
            recovered.close()
        }
    }

    @Test func aLoggedChangeIsAppliedAtTheNextStart() throws {
        let member = try TestMember.ready()
        _ = add(member, ["http://a:1"])
        // The entry is written, but the process crashes before the node is notified.
        guard case .batch(let batch) = try #require(member.logJobs.first) else {
            Issue.record("the entry is not written")
            return
        }
        try member.write(batch)
        let again = try TestMember(disk: member.crashed())
        #expect(members(again) == [])
        let early = change(again) { $0.members.remove(MemberID(7), $1) }
        #expect(!again.hasResponse(early))
        again.settle()
        #expect(members(again) == [["http://a:1"]])
        #expect(rejection(again, early) == .memberNotFound)
        #expect(again.node.state.raft.configuration.learners.count == 1)
    }

    @Test func theLimitOfLearnersIsThatOfTheProposer() throws {
        var settings = TestCluster.settings
        settings.maxLearnerCount = 3
        settings.isReconfigurationStrict = false
        let cluster = try TestCluster.ready(settings: settings)
        let id = try cluster.followers()[0].node.memberID
        cluster.crash(id)
        cluster.ownSettings[id] = TestCluster.settings
        try cluster.start(id)
        for port in 1...4 { _ = add(try cluster.theLeader(), ["http://a:\(port)"]) }
        cluster.advance(milliseconds: 1000)
        #expect(cluster.members.values.map(\.node.state.raft.configuration.learners.count) == [3, 3, 3])
    }

    /// The member has rejected an addition that the others have applied, and could use too small a quorum.
    @Test func theStartOfAnUnknownMemberStopsThisOne() throws {
        let member = try TestMember.ready()
        var request = ClusterMemberAttrSetRequest()
        request.memberID = 7
        request.memberAttributes = MembershipAttributes()
        _ = member.propose(Proposal(.clusterMemberAttrSet, request))
        member.settle()
        #expect("\(member.stops)".contains("--max-learners"))
        let restarted = try TestMember(disk: member.crashed())
        restarted.settle()
        #expect(restarted.stops.count == 1 && restarted.readyCount == 0)
    }

    /// etcd's entries contain no limit, and its members can have a higher one.
    @Test(arguments: [false, true], [false, true])
    func aRejectedLearnerIsAcceptedOnceItStarts(isRestarted: Bool, isPromoted: Bool) throws {
        var member = try TestMember.ready()
        func append(_ change: MemberChange) throws {
            _ = try member.node.state.raft.propose(type: .confChange, data: change.confChange.encoded())
            member.pump()
            member.commit()
        }
        for id in [UInt64(7), 8, 9] {
            try append(
                .add(ClusterMember(id: MemberID(id), peerURLs: [Bytes(text: "http://a:\(id)")], isLearner: true)))
        }
        if isPromoted { try append(.promote(MemberID(8))) }
        if isRestarted { member = try TestMember.ready(disk: member.crashed()) }
        #expect(member.node.state.raft.configuration.learners == [7])
        var request = ClusterMemberAttrSetRequest()
        request.memberID = 8
        request.memberAttributes = MembershipAttributes()
        _ = member.propose(Proposal(.clusterMemberAttrSet, request))
        member.settle()
        if isPromoted { return #expect(member.stops.count == 1, "the member has missed a voter") }
        member.commit()
        for member in [member, try TestMember.ready(disk: member.crashed())] {
            #expect(member.node.state.raft.configuration.learners == [7, 8] && member.stops.isEmpty)
        }
    }

    /// The last snapshot record is between the rejected addition and the learner's start, so the log lacks the learner.
    @Test func aLateLearnerSurvivesACrashBeforeTheNextSnapshotRecord() throws {
        var member = try TestMember.ready()
        for id in [UInt64(7), 8] {
            let learner = ClusterMember(id: MemberID(id), peerURLs: [Bytes(text: "http://a:\(id)")], isLearner: true)
            _ = try member.node.state.raft.propose(
                type: .confChange, data: MemberChange.add(learner).confChange.encoded())
            member.pump()
            member.commit()
        }
        let record = try SnapshotRecordJob(
            view: member.node.store.committedView(),
            hardState: member.node.state.log.hardState(committing: member.node.store.committedIndex),
            settings: member.node.settings)
        member.logJobs.append(.snapshotRecord(record))
        member.settle()
        var request = ClusterMemberAttrSetRequest()
        request.memberID = 8
        request.memberAttributes = MembershipAttributes()
        _ = member.propose(Proposal(.clusterMemberAttrSet, request))
        member.runLog()
        member.advance(milliseconds: 100)
        member.runStore()
        try #require(member.node.store.committedIndex == member.node.appliedIndex && !member.logJobs.isEmpty)
        for _ in 0..<2 {
            member = try TestMember.ready(disk: member.crashed())
            #expect(member.node.state.raft.configuration.learners == [7, 8] && member.stops.isEmpty)
            #expect(member.node.applier.cluster.members.count == 3)
        }
    }
}

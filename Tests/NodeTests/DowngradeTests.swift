import Apply
import EtcdMessages
import MVCC
import Node
import Primitives
import Raft
import SimulatedPlatform
import Store
import Testing

/// Versions of the cluster and the storage schema, and downgrades.
@Suite struct DowngradeTests {
    private func request(
        _ member: TestMember, _ action: DowngradeAction, _ version: String = ""
    ) throws -> Result<DowngradeResponse, EtcdError> {
        var request = DowngradeRequest()
        request.action = action
        request.version = Bytes(text: version)
        let token = member.token()
        member.node.versions.downgrade(request, token)
        member.pump()
        member.settle()
        switch try #require(member.reply(to: token)) {
        case .success(let reply): return .success(try DowngradeResponse(decoding: reply.body))
        case .failure(let error): return .failure(error)
        }
    }

    private func response(_ version: String) -> Result<DowngradeResponse, EtcdError> {
        var response = DowngradeResponse()
        response.version = Bytes(text: version)
        return .success(response)
    }

    /// Advances the time until the leader has checked the versions.
    private func wait(_ member: TestMember) {
        for _ in 0..<45 {
            member.advance(milliseconds: 100)
            member.settle()
        }
    }

    @Test func requestsHaveEtcdsResponses() throws {
        let member = try TestMember.ready()
        #expect(try request(member, .validate, "3.5") == response("3.6"))
        #expect(try request(member, .validate, "3.4.0") == .failure(.invalidDowngradeTargetVersion))
        #expect(try request(member, .validate, "v3.5") == .failure(.wrongDowngradeVersionFormat))
        #expect(try request(member, .enable, "zz") == .failure(.wrongDowngradeVersionFormat))
        #expect(try request(member, .enable, "3.6.0") == .failure(.invalidDowngradeTargetVersion))
        #expect(try request(member, .cancel, "whatever") == response("3.6"))
        #expect(try request(member, DowngradeAction(rawValue: 9), "3.5") == .failure(.unknownMethod))
        #expect(try request(member, .enable, "3.5.7") == response("3.6"))
        #expect(member.node.applier.cluster.downgrade.targetVersion == Bytes(text: "3.5.0"))
        #expect(try request(member, .validate, "3.5") == .failure(.downgradeInProcess))
        #expect(try request(member, .enable, "3.5") == .failure(.downgradeInProcess))
        #expect(try request(member, .cancel) == response("3.6"))
        #expect(member.node.applier.cluster.downgrade == .none)
    }

    @Test func aDowngradeLowersClusterAndSchemaVersions() throws {
        let member = try TestMember.ready()
        member.put("a")
        _ = try request(member, .enable, "3.5")
        #expect(member.node.applier.cluster.version == .etcd36, "the leader has not checked the versions yet")
        wait(member)
        let cluster = member.node.applier.cluster
        #expect(cluster.version == .etcd35 && cluster.schemaVersion == .etcd35)
        member.commit()
        let disk = member.crashed()
        try TestMember.withStore(on: disk) { store in
            let schema = try store.value(.meta, key: MetaKey.storageVersion)
            let version = try store.value(.cluster, key: Cluster.versionKey)
            #expect(schema == nil && version == Bytes(text: "3.5.0"))
        }
        // After the snapshot from which an older etcd starts.
        #expect(try disk.list("/data/member/snap").contains { $0.hasSuffix(".snap") })

        let again = try TestMember.ready(disk: disk)
        wait(again)
        #expect(again.node.applier.cluster.version == .etcd35, "a restart does not end the downgrade")
        #expect(try request(again, .validate, "3.4") == .failure(.downgradeInProcess))
        #expect(try request(again, .cancel) == response("3.5"))
        wait(again)
        #expect(again.node.applier.cluster.version == .etcd36 && again.node.applier.cluster.storageVersion == .etcd36)
    }

    @Test func theSchemaIsLoweredAfterTheSnapshotRecord() throws {
        let member = try TestMember.ready()
        _ = try request(member, .enable, "3.5")
        member.advance(milliseconds: 4000)
        while member.node.applier.cluster.version == .etcd36 { member.runLog() }
        #expect(member.node.applier.cluster.storageVersion == .etcd36)
        member.onEffect = { effect in
            if case .log(.snapshotRecord) = effect { #expect(member.node.applier.cluster.storageVersion == .etcd36) }
        }
        wait(member)
        #expect(member.node.applier.cluster.storageVersion == nil)
    }

    /// Returns a member that has applied the entry with the lower cluster version, but nothing after it.
    private func lowered(_ settings: NodeSettings = TestMember.settings) throws -> TestMember {
        let member = try TestMember.ready(settings: settings)
        member.commit()
        _ = try request(member, .enable, "3.5")
        member.advance(milliseconds: 4000)
        while member.node.applier.cluster.version == .etcd36 { member.runLog() }
        return member
    }

    /// A lower schema version allows an older etcd to open the data directory. The snapshot must exist first, because
    /// the older etcd cannot read all earlier entries.
    @Test func theSchemaIsNotLoweredBeforeTheSnapshotRecord() throws {
        let member = try lowered()
        member.advance(milliseconds: 100)
        while member.commitJob != nil { member.runStore() }
        // The member crashes after the commit to the backend and before the snapshot record.
        let again = try TestMember(disk: member.crashed())
        #expect(again.node.applier.cluster.version == .etcd35)
        var isSaved = false
        again.onEffect = { effect in
            if case .log(.snapshotRecord) = effect {
                isSaved = true
                #expect(again.node.applier.cluster.storageVersion == .etcd36)
            }
        }
        wait(again)
        #expect(again.node.applier.cluster.storageVersion == nil && isSaved)
    }

    @Test func aRequiredSnapshotFollowsTheOneInProgress() throws {
        var settings = TestMember.settings
        settings.snapshotEntryCount = 5
        let member = try lowered(settings)
        // A snapshot of earlier entries is being saved.
        var isWritingRecord = false
        member.onEffect = { if case .log(.snapshotRecord) = $0 { isWritingRecord = true } }
        if member.commitJob == nil { member.advance(milliseconds: 100) }
        member.runStore()
        try #require(isWritingRecord)
        try #require(member.node.store.committedIndex < member.node.state.raft.log.appliedIndex)
        member.advance(milliseconds: 100)
        while member.commitJob != nil { member.runStore() }
        #expect(member.node.store.committedIndex == member.node.state.raft.log.appliedIndex)
        // Only the pending jobs are executed; there are no new entries.
        member.settle()
        #expect(member.node.applier.cluster.storageVersion == nil)
    }

    @Test func aMemberStopsAtANewerClusterVersion() throws {
        let member = try TestMember.ready()
        let revision = member.node.mvcc.currentRevision
        member.put("first")
        var request = ClusterVersionSetRequest()
        request.ver = Bytes(text: "3.8.0")
        _ = member.propose(Proposal(.clusterVersionSet, request))
        let late = member.put("late")
        member.settle()
        #expect(member.stops.count == 1)
        #expect(!member.hasResponse(late) && member.node.mvcc.currentRevision <= revision + 1)
    }

    @Test func aDowngradeWaitsForAnUnreachableLearner() throws {
        let member = try TestMember.ready()
        let token = member.token()
        member.node.members.add(peerURLs: [Bytes(text: "http://a:1")], isLearner: true, token)
        member.pump()
        member.settle()
        _ = try request(member, .enable, "3.5")
        wait(member)
        #expect(member.node.applier.cluster.version == .etcd36, "the learner's version is unknown")
        let again = try TestMember.ready(disk: member.crashed())
        #expect(again.node.applier.cluster.members.count == 2)
    }

    @Test func authStatusReturnsTheAuthRevision() throws {
        let member = try TestMember.ready()
        let token = member.token()
        member.node.users.read(.authStatus, token)
        member.pump()
        let reply = try #require(try member.reply(to: token)?.get())
        let status = try AuthStatusResponse(decoding: reply.body)
        #expect(reply.revision == 1 && !status.enabled && status.authRevision == 1)
    }

    @Test func aDowngradeEndsWhenAllMembersHaveTheTargetVersion() throws {
        let member = try TestMember.ready()
        _ = try request(member, .enable, "3.5")
        wait(member)
        wait(member)
        #expect(member.node.applier.cluster.downgrade.isEnabled)
        var settings = TestMember.settings
        settings.etcdVersion = .etcd35
        let older = try TestMember.ready(disk: member.crashed(), settings: settings)
        wait(older)
        #expect(!older.node.applier.cluster.downgrade.isEnabled && older.node.applier.cluster.version == .etcd35)
    }
}

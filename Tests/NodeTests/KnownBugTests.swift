import Apply
import Auth
import EtcdMessages
import MVCC
import Node
import Primitives
import SimulatedPlatform
import Store
import Testing

/// Regression tests for etcd's known bugs that no other test covers, by issue number (docs/internals/known-bugs.md).
@Suite struct KnownBugTests {
    /// 20271: a defragmentation and a snapshot from the leader modified the backend at the same time.
    @Test func aSnapshotIsInstalledDuringADefragmentation() throws {
        let member = try TestMember.ready()
        for number in 0..<60 {
            member.put("key \(number % 6)", Bytes(repeating: UInt8(number), count: 9000))
            if number % 10 == 9 { member.commit() }
        }
        let compaction = member.compact(member.node.mvcc.currentRevision, physical: true)
        for _ in 0..<50 where !member.hasResponse(compaction) { member.commit() }
        let snapshot = try TestSnapshot(ahead: member) { future in
            for number in 0..<20 { future.put("later \(number)", Bytes(repeating: 7, count: 900)) }
            future.settle()
        }
        let defragmentation = member.token()
        member.node.defragmentation.run(defragmentation)
        member.pump()
        member.stepStore()
        #expect(member.commitJob != nil && member.node.store.isDefragmenting)
        member.receive(snapshot)
        while !member.preparations.isEmpty { member.runInstaller() }
        while !member.logJobs.isEmpty { member.runLog() }
        #expect(member.node.mvcc.currentRevision < snapshot.revision, "the installation waits for the slice")
        for _ in 0..<500 where !member.hasResponse(defragmentation) {
            member.settle()
            member.advance(milliseconds: 5)
        }
        _ = try #require(member.reply(to: defragmentation)).get()
        member.settle()
        #expect(member.stops.isEmpty && member.installed == [snapshot.index])
        #expect(try member.hashNow().hash == snapshot.hash)
        try member.node.store.check()
        let again = try TestMember(disk: member.crashed(), isStarted: false)
        #expect(again.node.mvcc.currentRevision == snapshot.revision)
        again.close()
        member.close()
    }

    /// 14571: after installing a snapshot, a member did not know the users and rejected requests that the others
    /// applied.
    @Test func permissionsAreUpdatedByASnapshot() throws {
        let member = try TestMember.ready()
        member.put("a")
        member.commit()
        let auth = member.node.applier.auth
        #expect(!auth.isEnabled)
        let snapshot = try TestSnapshot(ahead: member) { future in
            do {
                try Self.addUsers(to: future.node.applier.auth)
                try future.node.applier.auth.enable()
            } catch {
                Issue.record(error)
            }
            for number in 0..<20 { future.put("later \(number)") }
            future.settle()
        }
        member.receive(snapshot)
        member.settle()
        #expect(member.stops.isEmpty)
        let restored = member.node.applier.auth
        #expect(restored.isEnabled && restored.userNames == [Bytes(text: "alice"), Bytes(text: "root")])
        var put = PutRequest()
        func rejection(_ user: String, _ key: String) -> EtcdError? {
            put.key = Bytes(text: key)
            var header = RequestHeader()
            header.username = Bytes(text: user)
            header.authRevision = restored.revision
            do throws(EtcdError) {
                try restored.check(
                    .operation(.put(put)), at: .execution, Credentials(header), leases: member.node.applier.leases)
                return nil
            } catch {
                return error
            }
        }
        #expect(rejection("alice", "a") == nil && rejection("root", "b") == nil)
        #expect(rejection("alice", "b") == .permissionDenied && rejection("bob", "a") == .permissionDenied)
        member.close()
    }

    /// Adds the user root, and the user alice with read and write access to the key `a`.
    static func addUsers(to auth: AuthStore) throws {
        func user(_ name: String) -> AuthUserAddRequest {
            var request = AuthUserAddRequest()
            request.name = Bytes(text: name)
            request.hashedPassword = Bytes(text: "aGFzaA==")
            return request
        }
        func grant(_ name: String, _ role: String) throws {
            var request = AuthUserGrantRoleRequest()
            request.user = Bytes(text: name)
            request.role = Bytes(text: role)
            try auth.grantRole(request)
        }
        for name in ["root", "alice"] { try auth.addUser(user(name)) }
        for name in ["root", "reader"] { try auth.addRole(Bytes(text: name)) }
        var permission = AuthRoleGrantPermissionRequest()
        permission.name = Bytes(text: "reader")
        var granted = AuthPermission()
        granted.permType = .readWrite
        granted.key = Bytes(text: "a")
        permission.perm = granted
        try auth.grantPermission(permission)
        try grant("root", "root")
        try grant("alice", "reader")
    }

    /// 13491, 17132: each new leader reset the remaining TTL of a lease, so it could live forever.
    @Test func checkpointsLimitALeaseAcrossLeaderChanges() throws {
        var settings = TestCluster.settings
        settings.checkpointsLeases = true
        settings.leaseCheckpointIntervalNanoseconds = 10_000_000_000
        let cluster = try TestCluster.ready(settings: settings)
        defer { cluster.close() }
        try cluster.grant(7, ttl: 60, at: try cluster.theLeader())
        var greatest: Int64 = 60
        for _ in 1...3 {
            cluster.advance(milliseconds: 11_000)
            let old = try cluster.theLeader().node.memberID
            cluster.crash(old)
            let new = try cluster.elect()
            try cluster.start(old)
            cluster.settle()
            // The checkpoints are 10 s apart. A new leader extends the lease by the election timeout.
            greatest -= 9
            let left = try cluster.timeToLive(7, at: new).ttl
            #expect(left > 0 && left <= greatest, "\(left)")
        }
        // The remaining TTL, the election timeout, and the time to revoke the lease.
        cluster.advance(milliseconds: 1000 * (Int(greatest) + 3))
        #expect(cluster.up.allSatisfy { $0.node.applier.leases.leaseIDs.isEmpty })
    }

    /// 18667: only the member with the waiting client executed the ranges of a transaction, so only this member
    /// rejected the transaction if a range failed.
    @Test func aTransactionHasTheSameEffectOnAllMembers() throws {
        let cluster = try TestCluster.ready()
        defer { cluster.close() }
        let pendingRequests = try cluster.followers()[0]
        for number in 0..<5 { pendingRequests.put("key", [UInt8(number)]) }
        cluster.settle()
        let compaction = pendingRequests.compact(4)
        cluster.settle()
        _ = try #require(pendingRequests.reply(to: compaction)).get()
        let revision = pendingRequests.node.mvcc.currentRevision
        var put = PutRequest()
        put.key = Bytes(text: "other")
        var range = RangeRequest()
        range.key = Bytes(text: "key")
        range.revision = 2
        var txn = TxnRequest()
        txn.success = [.put(put), .range(range)].map { (request: RequestOp.Request) in
            var operation = RequestOp()
            operation.request = request
            return operation
        }
        let token = pendingRequests.propose(Proposal(.txn, txn))
        cluster.settle()
        #expect(pendingRequests.reply(to: token) == .failure(.compacted))
        #expect(cluster.up.allSatisfy { $0.node.mvcc.currentRevision == revision })
        try cluster.expectSameKeys()
    }
}

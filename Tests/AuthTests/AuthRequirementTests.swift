import Auth
import Environment
import EtcdMessages
import Primitives
import Testing

/// Permissions that requests require before the proposal and during their execution (etcd v3.6).
@Suite struct AuthRequirementTests {
    private func read(_ key: Bytes, _ rangeEnd: Bytes = []) -> AuthRequirement {
        .access(key: key, rangeEnd: rangeEnd, right: .read)
    }

    private func write(_ key: Bytes, _ rangeEnd: Bytes = []) -> AuthRequirement {
        .access(key: key, rangeEnd: rangeEnd, right: .write)
    }

    private func expect(
        _ operation: RaftOperation, execution: PermittedSenders, proposal: PermittedSenders = .anyone([]),
        sourceLocation: SourceLocation = #_sourceLocation
    ) {
        let request = AuthorizedRequest.operation(operation)
        #expect(request.permittedSenders(at: .execution) == execution, sourceLocation: sourceLocation)
        #expect(request.permittedSenders(at: .proposal) == proposal, sourceLocation: sourceLocation)
    }

    @Test func requestsRequirePermissionsForTheirKeys() {
        var range = RangeRequest()
        range.key = [1]
        range.rangeEnd = [2]
        expect(.range(range), execution: .users([read([1], [2])]))
        var put = PutRequest()
        put.key = [3]
        expect(.put(put), execution: .users([write([3])]))
        put.prevKv = true
        put.lease = -5
        expect(.put(put), execution: .users([write([3]), .leaseKeys(LeaseID(-5), right: .write), read([3])]))
        var delete = DeleteRangeRequest()
        delete.key = [4]
        delete.rangeEnd = [0]
        expect(.deleteRange(delete), execution: .users([write([4], [0])]))
        delete.prevKv = true
        expect(.deleteRange(delete), execution: .users([write([4], [0]), read([4], [0])]))
        expect(.compaction(CompactionRequest()), execution: .anyone([]), proposal: .users([.administrator]))
    }

    @Test func transactionsRequirePermissionsForBothBranches() {
        func op(_ request: RequestOp.Request?) -> RequestOp {
            var op = RequestOp()
            op.request = request
            return op
        }
        var compare = Compare()
        compare.key = [1]
        compare.rangeEnd = [2]
        var put = PutRequest()
        put.key = [3]
        put.prevKv = true
        put.lease = 8
        var nested = TxnRequest()
        nested.compare = [compare]
        nested.failure = [op(.put(put))]
        var range = RangeRequest()
        range.key = [4]
        var txn = TxnRequest()
        txn.success = [op(nil), op(.txn(nested))]
        txn.failure = [op(.range(range)), op(.deleteRange(DeleteRangeRequest()))]
        expect(
            .txn(txn),
            execution: .users([
                read([1], [2]), write([3]), .leaseKeys(LeaseID(8), right: .write), read([3]), read([4]), write([]),
            ]))
        expect(.txn(TxnRequest()), execution: .anyone([]))
    }

    @Test func aTransactionChecksEachLeaseOnce() {
        var txn = TxnRequest()
        txn.success = [8, 9, 8].map { (lease: Int64) in
            var (put, operation) = (PutRequest(), RequestOp())
            (put.key, put.lease) = ([3], lease)
            operation.request = .put(put)
            return operation
        }
        let leases = [8, 9].map { AuthRequirement.leaseKeys(LeaseID($0), right: .write) }
        expect(.txn(txn), execution: .users([write([3]), leases[0], write([3]), leases[1], write([3])]))
    }

    @Test func leaseAndAlarmPermissions() {
        expect(.leaseGrant(LeaseGrantRequest()), execution: .anyone([]), proposal: .users([]))
        var revoke = LeaseRevokeRequest()
        revoke.id = 9
        let keys = AuthRequirement.leaseKeys(LeaseID(9), right: .write)
        expect(.leaseRevoke(revoke), execution: .anyone([keys]), proposal: .users([]))
        var alarm = AlarmRequest()
        expect(.alarm(alarm), execution: .anyone([]), proposal: .users([]))
        alarm.action = .activate
        expect(.alarm(alarm), execution: .anyone([]), proposal: .users([.administrator]))
    }

    @Test func onlyRootManagesUsersAndRoles() {
        var userGet = AuthUserGetRequest()
        userGet.name = [1]
        expect(.authUserGet(userGet), execution: .users([.administratorOrUser([1])]))
        var roleGet = AuthRoleGetRequest()
        roleGet.role = [2]
        expect(.authRoleGet(roleGet), execution: .users([.administratorOrRole([2])]))
        expect(.authenticate(InternalAuthenticateRequest()), execution: .anyone([]), proposal: .users([.administrator]))
        for operation in [
            .authEnable, .authDisable, .authStatus, .authUserList, .authRoleList,
            .authUserDelete(AuthUserDeleteRequest()),
            .authUserGrantRole(AuthUserGrantRoleRequest()), .authUserRevokeRole(AuthUserRevokeRoleRequest()),
            .authRoleAdd(AuthRoleAddRequest()), .authRoleDelete(AuthRoleDeleteRequest()),
            .authRoleGrantPermission(AuthRoleGrantPermissionRequest()),
            .authRoleRevokePermission(AuthRoleRevokePermissionRequest()),
        ] as [RaftOperation] {
            expect(operation, execution: .users([.administrator]))
        }
        // Their passwords are hashed before the proposal.
        for operation in [
            .authUserAdd(AuthUserAddRequest()), .authUserChangePassword(AuthUserChangePasswordRequest()),
        ] as [RaftOperation] {
            expect(operation, execution: .users([.administrator]), proposal: .users([.administrator]))
        }
    }

    @Test func permissionsOfRequestsOutsideTheLog() {
        func needs(_ request: AuthorizedRequest) -> PermittedSenders { request.permittedSenders(at: .execution) }
        var range = RangeRequest()
        range.key = [1]
        range.rangeEnd = [2]
        #expect(needs(.rangeStream(range)) == .users([read([1], [2])]))
        #expect(needs(.watch(key: [1], rangeEnd: [0])) == .users([read([1], [0])]))
        #expect(needs(.watch(key: [], rangeEnd: [])) == .users([read([0])]))
        #expect(needs(.leaseKeepAlive(LeaseID(3))) == .users([.leaseKeys(LeaseID(3), right: .write)]))
        var timeToLive = LeaseTimeToLiveRequest()
        timeToLive.id = 3
        #expect(needs(.leaseTimeToLive(timeToLive)) == .users([]))
        timeToLive.keys = true
        #expect(needs(.leaseTimeToLive(timeToLive)) == .users([.leaseKeys(LeaseID(3), right: .read)]))
        #expect(needs(.leaseList([LeaseID(3)])) == .users([.leaseKeys(LeaseID(3), right: .read)]))
        for request in [.memberList, .status] as [AuthorizedRequest] { #expect(needs(request) == .users([])) }
        for request in [
            .memberChange, .defragment, .hash, .hashKV, .snapshot, .moveLeader, .downgrade,
        ] as [AuthorizedRequest] {
            #expect(needs(request) == .users([.administrator]))
        }
    }

    @Test func credentialsAreValidated() throws {
        let fixture = try AuthFixture()
        try fixture.addUser("u")
        try fixture.auth.addRole(Bytes(text: "r"))
        try fixture.grant("r", .readWrite, [1])
        try fixture.grantRole("u", "r")
        var put = PutRequest()
        put.key = [1]
        let own = AuthorizedRequest.operation(.put(put))
        put.key = [2]
        let other = AuthorizedRequest.operation(.put(put))
        // While authentication is disabled, no permissions are required.
        #expect(fixture.rejection(other, .none) == nil && fixture.rejection(.snapshot, .none) == nil)
        try fixture.enable()
        let old = fixture.now("u")
        let oldRoot = fixture.now("root")
        #expect(fixture.rejection(own, old) == nil)
        try fixture.addUser("v")
        #expect(fixture.rejection(own, old) == .authOldRevision && fixture.rejection(own, oldRoot) == .authOldRevision)
        #expect(fixture.rejection(own, .none) == .userEmpty)
        #expect(fixture.rejection(own, fixture.now("nobody")) == .permissionDenied)
        #expect(
            fixture.rejection(own, fixture.now("u")) == nil
                && fixture.rejection(other, fixture.now("u")) == .permissionDenied)
        #expect(fixture.rejection(other, fixture.now("root")) == nil)
        #expect(fixture.rejection(.snapshot, .none) == .userEmpty)
        #expect(fixture.rejection(.snapshot, fixture.now("nobody")) == .userNotFound)
        #expect(fixture.rejection(.snapshot, fixture.now("u")) == .permissionDenied)
        // Requests that only an administrator may send do not check the revision.
        #expect(fixture.rejection(.snapshot, oldRoot) == nil)
        #expect(fixture.rejection(.status, .none) == .userEmpty && fixture.rejection(.status, old) == nil)

        var userGet = AuthUserGetRequest()
        userGet.name = Bytes(text: "u")
        #expect(fixture.rejection(.operation(.authUserGet(userGet)), old) == nil)
        #expect(fixture.rejection(.operation(.authUserGet(userGet)), fixture.now("v")) == .permissionDenied)
        var roleGet = AuthRoleGetRequest()
        roleGet.role = Bytes(text: "r")
        #expect(fixture.rejection(.operation(.authRoleGet(roleGet)), old) == nil)
        #expect(fixture.rejection(.operation(.authRoleGet(roleGet)), fixture.now("v")) == .permissionDenied)
        #expect(fixture.rejection(.operation(.authRoleGet(roleGet)), oldRoot) == nil)
    }

    @Test func leasesRequirePermissionsForTheirKeys() throws {
        let fixture = try AuthFixture()
        try fixture.addUser("u")
        try fixture.auth.addRole(Bytes(text: "r"))
        try fixture.grant("r", .write, [1])
        try fixture.grantRole("u", "r")
        try fixture.enable()
        fixture.leases.keys = [LeaseID(1): [[1]], LeaseID(2): [[1], [2]]]
        var put = PutRequest()
        put.key = [1]
        for (id, rejection) in [(0, nil), (1, nil), (2, .permissionDenied), (3, nil)] as [(Int64, EtcdError?)] {
            put.lease = id
            #expect(fixture.rejection(.operation(.put(put)), fixture.now("u")) == rejection)
            var revoke = LeaseRevokeRequest()
            revoke.id = id
            #expect(fixture.rejection(.operation(.leaseRevoke(revoke)), fixture.now("u")) == rejection)
            #expect(fixture.rejection(.operation(.leaseRevoke(revoke)), fixture.now("root")) == nil)
            #expect(fixture.rejection(.leaseKeepAlive(LeaseID(id)), fixture.now("u")) == rejection)
        }
        #expect(fixture.rejection(.leaseList([LeaseID(1)]), fixture.now("u")) == .permissionDenied)
        #expect(fixture.rejection(.leaseList([]), fixture.now("u")) == nil)
        // A request needs a user even if there are no keys to check.
        for request in [.leaseKeepAlive(LeaseID(1)), .leaseKeepAlive(LeaseID(3)), .leaseList([])] as [AuthorizedRequest]
        {
            #expect(fixture.rejection(request, .none) == .userEmpty)
        }
    }

    @Test func aLeaseIsPermittedIfEachOfItsKeysIs() throws {
        var entropy = SeededEntropy(seed: 1)
        func key() -> Bytes {
            [UInt8(1 + Int(entropy.next() % 6))] + Bytes(repeating: 0, count: Int(entropy.next() % 3))
        }
        var permittedCount = 0
        for _ in 0..<50 {
            let fixture = try AuthFixture()
            try fixture.addUser("u")
            try fixture.auth.addRole(Bytes(text: "r"))
            try fixture.grantRole("u", "r")
            try fixture.enable()
            // An empty range is rejected.
            for _ in 0..<5 {
                try? fixture.grant("r", .write, key(), [[], [], [0], key(), key()][Int(entropy.next() % 5)])
            }
            for _ in 0..<40 {
                let keys = (0..<3).map { _ in key() }
                fixture.leases.keys[LeaseID(1)] = keys
                let expected = keys.compactMap { key in
                    var put = PutRequest()
                    put.key = key
                    return fixture.rejection(.operation(.put(put)), fixture.now("u"))
                }
                #expect(fixture.rejection(.leaseKeepAlive(LeaseID(1)), fixture.now("u")) == expected.first)
                if expected.isEmpty { permittedCount += 1 }
            }
        }
        #expect((200...1800).contains(permittedCount))
    }
}

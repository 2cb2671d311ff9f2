import ClientAPI
import EtcdMessages
import GRPCCore
import Node
import Primitives
import Raft
import Store
import Testing

/// Calls of every method.
@Suite struct MethodTests {
    /// The unary methods of etcd's main services.
    private static let paths = [
        "KV/Range", "KV/Put", "KV/DeleteRange", "KV/Txn", "KV/Compact", "Lease/LeaseGrant", "Lease/LeaseRevoke",
        "Lease/LeaseTimeToLive", "Lease/LeaseLeases", "Cluster/MemberAdd", "Cluster/MemberRemove",
        "Cluster/MemberUpdate", "Cluster/MemberList",
        "Cluster/MemberPromote", "Maintenance/Alarm", "Maintenance/Status", "Maintenance/Hash", "Maintenance/HashKV",
        "Maintenance/MoveLeader", "Maintenance/Downgrade", "Maintenance/Defragment", "Auth/AuthStatus",
        "Auth/AuthEnable", "Auth/AuthDisable", "Auth/Authenticate", "Auth/UserAdd", "Auth/UserGet", "Auth/UserList",
        "Auth/UserDelete", "Auth/UserChangePassword", "Auth/UserGrantRole", "Auth/UserRevokeRole", "Auth/RoleAdd",
        "Auth/RoleGet", "Auth/RoleList", "Auth/RoleDelete", "Auth/RoleGrantPermission", "Auth/RoleRevokePermission",
    ]

    /// The methods of the other services. Each is called on a new server, because with an empty name, a
    /// lock and a campaign would block each other.
    private static let otherPaths = [
        "/v3lockpb.Lock/Lock", "/v3lockpb.Lock/Unlock", "/v3electionpb.Election/Campaign",
        "/v3electionpb.Election/Proclaim", "/v3electionpb.Election/Leader", "/v3electionpb.Election/Resign",
        "/martletpb.Statistics/Prefixes",
    ]

    /// The errors for an empty request; methods without an entry succeed.
    private static let emptyRequestErrors: [String: EtcdError] = [
        "KV/Range": .emptyKey, "KV/Put": .emptyKey, "KV/DeleteRange": .emptyKey,
        "Lease/LeaseRevoke": .leaseNotFound, "Cluster/MemberAdd": .memberBadURLs,
        "Cluster/MemberRemove": .memberNotFound,
        "Cluster/MemberUpdate": .memberNotFound, "Cluster/MemberPromote": .memberNotFound,
        "Maintenance/MoveLeader": .badLeaderTransferee, "Maintenance/Downgrade": .wrongDowngradeVersionFormat,
        "Auth/AuthEnable": .rootUserNotExist, "Auth/Authenticate": .authNotEnabled, "Auth/UserAdd": .userEmpty,
        "Auth/UserGet": .userNotFound, "Auth/UserDelete": .userNotFound, "Auth/UserChangePassword": .userNotFound,
        "Auth/UserGrantRole": .userNotFound, "Auth/UserRevokeRole": .userNotFound, "Auth/RoleAdd": .roleEmpty,
        "Auth/RoleGet": .roleNotFound, "Auth/RoleDelete": .roleNotFound,
        "Auth/RoleGrantPermission": .permissionNotGiven, "Auth/RoleRevokePermission": .roleNotFound,
        "/v3lockpb.Lock/Unlock": EtcdError(.unknown, "etcdserver: key is not provided"),
        "/v3electionpb.Election/Proclaim": EtcdError(.unknown, "\"leader\" field must be provided"),
        "/v3electionpb.Election/Leader": EtcdError(.unknown, "election: no leader"),
        "/v3electionpb.Election/Resign": EtcdError(.unknown, "\"leader\" field must be provided"),
    ]

    @Test func everyMethodRespondsToAnEmptyRequest() throws {
        let unary = EtcdMethod.registrations.filter { $0.kind == .unary }
        #expect(Set(unary.map(\.path)) == Set(Self.paths.map { "/etcdserverpb.\($0)" } + Self.otherPaths))
        for paths in [Self.paths] + Self.otherPaths.map({ [$0] }) {
            try TestMember.with(.gRPC) { member in
                for path in paths {
                    switch try member.call(path) {
                    case .success: #expect(Self.emptyRequestErrors[path] == nil, "\(path)")
                    case .failure(let error): #expect(error == Self.emptyRequestErrors[path], "\(path)")
                    }
                }
            }
        }
    }

    @Test func everyMethodRejectsAMalformedMessage() throws {
        try TestMember.with { member in
            let before = member.node.state.raft.log.lastIndex
            for path in Self.paths + Self.otherPaths {
                guard case .failure(let error) = try member.call(path, [0xff]) else {
                    Issue.record("\(path) accepted a malformed message")
                    continue
                }
                #expect(error == EtcdError(.internal, "grpc: error unmarshalling request: unexpected EOF"), "\(path)")
            }
            #expect(member.node.state.raft.log.lastIndex == before)
        }
    }

    @Test func unknownMethodsAreUnimplemented() throws {
        try TestMember.with(.gRPC) { member in
            let calls = [
                ("KV/Rang", "unknown method Rang for service etcdserverpb.KV"),
                ("Nest/Egg", "unknown service etcdserverpb.Nest"),
            ]
            for (path, text) in calls {
                let result = try member.call(path)
                #expect(result == .failure(EtcdError(.unimplemented, text)))
            }
        }
    }

    @Test func headersHaveTheRevisionExceptForMembers() throws {
        try TestMember.with { member in
            try member.put("a")
            var range = RangeRequest()
            range.key = [1]
            var delete = DeleteRangeRequest()
            delete.key = [1]
            let headers: [(String, ResponseHeader?)] = [
                ("range", try member.call("KV/Range", range, as: RangeResponse.self).header),
                ("delete", try member.call("KV/DeleteRange", delete, as: DeleteRangeResponse.self).header),
                ("txn", try member.call("KV/Txn", TxnRequest(), as: TxnResponse.self).header),
                (
                    "leases",
                    try member.call("Lease/LeaseLeases", LeaseLeasesRequest(), as: LeaseLeasesResponse.self).header
                ),
                ("alarm", try member.call("Maintenance/Alarm", AlarmRequest(), as: AlarmResponse.self).header),
                ("status", try member.call("Maintenance/Status", StatusRequest(), as: StatusResponse.self).header),
                ("hash", try member.call("Maintenance/Hash", HashRequest(), as: HashResponse.self).header),
                ("hashKV", try member.call("Maintenance/HashKV", HashKVRequest(), as: HashKVResponse.self).header),
            ]
            for (name, header) in headers {
                let header = try #require(header)
                #expect(header.clusterID == member.node.clusterID.rawValue && header.clusterID != 0, "\(name)")
                #expect(header.memberID == member.node.memberID.rawValue && header.memberID != 0, "\(name)")
                #expect(header.raftTerm == member.node.state.raft.term.rawValue && header.raftTerm == 2, "\(name)")
                #expect(header.revision == 2, "\(name)")
            }
            let members = try member.call("Cluster/MemberList", MemberListRequest(), as: MemberListResponse.self)
            #expect(members.header?.revision == 0 && members.header?.raftTerm == 2)
        }
    }

    @Test(arguments: [false, true])
    func membersAreListed(isLinearizable: Bool) throws {
        try TestMember.with { member in
            var request = MemberListRequest()
            request.linearizable = isLinearizable
            let response = try member.call("Cluster/MemberList", request, as: MemberListResponse.self)
            #expect(response.members.map(\.id) == [member.node.memberID.rawValue])
            #expect(response.members.map(\.name) == [Bytes(text: "default")])
            #expect(response.members.first?.clientURLs == [Bytes(text: "http://localhost:2379")])
            #expect(response.members.first?.peerURLs == [Bytes(text: "http://localhost:2380")])
        }
    }

    @Test func statusDescribesTheMember() throws {
        try TestMember.with { member in
            for number in 1...5 { try member.put("key \(number)", "value") }
            member.advance(seconds: 1)
            for _ in 0..<5 { member.turn() }
            let status = try member.call("Maintenance/Status", StatusRequest(), as: StatusResponse.self)
            #expect(status.version == Bytes(text: "3.6.14") && status.storageVersion == Bytes(text: "3.6.0"))
            #expect(status.leader == member.node.memberID.rawValue && !status.isLearner)
            #expect(status.raftTerm == 2 && status.raftIndex == member.node.state.raft.log.committedIndex.rawValue)
            #expect(status.raftAppliedIndex == status.raftIndex && status.raftIndex >= 8)
            #expect(status.dbSize == Int64(member.node.store.sizeByteCount) && status.dbSize > 0)
            #expect(status.dbSizeInUse > 0 && status.dbSizeInUse <= status.dbSize)
            #expect(status.dbSizeQuota == TestMember.quotaByteCount)
            #expect(status.errors.isEmpty && status.downgradeInfo?.enabled == false)
        }
    }

    @Test func alarmsAreListedInTheStatus() throws {
        try TestMember.with { member in
            var request = AlarmRequest()
            request.action = .activate
            request.alarm = .noSpace
            request.memberID = member.node.memberID.rawValue
            let response = try member.call("Maintenance/Alarm", request, as: AlarmResponse.self)
            #expect(response.alarms.map(\.alarm) == [.noSpace])
            let status = try member.call("Maintenance/Status", StatusRequest(), as: StatusResponse.self)
            #expect(status.errors == [Bytes(text: "memberID:\(member.node.memberID.rawValue) alarm:NOSPACE ")])
            var put = PutRequest()
            put.key = [1]
            #expect(try member.error("KV/Put", put) == .noSpace)
            request.action = .deactivate
            _ = try member.call("Maintenance/Alarm", request, as: AlarmResponse.self)
            try member.put("a")
        }
    }

    @Test func leasesAreGrantedListedAndRevoked() throws {
        try TestMember.with { member in
            var grant = LeaseGrantRequest()
            grant.ttl = 60
            let generated = try member.call("Lease/LeaseGrant", grant, as: LeaseGrantResponse.self)
            #expect(generated.id > 0 && generated.ttl == 60)
            grant.id = 77
            #expect(try member.call("Lease/LeaseGrant", grant, as: LeaseGrantResponse.self).id == 77)
            #expect(try member.error("Lease/LeaseGrant", grant) == .leaseExist)
            let leases = try member.call("Lease/LeaseLeases", LeaseLeasesRequest(), as: LeaseLeasesResponse.self)
            #expect(Set(leases.leases.map(\.id)) == [77, generated.id])
            var put = PutRequest()
            put.key = Bytes(text: "leased")
            put.lease = 77
            _ = try member.call("KV/Put", put, as: PutResponse.self)
            #expect(try member.get("leased")?.lease == 77)
            var revoke = LeaseRevokeRequest()
            revoke.id = 77
            _ = try member.call("Lease/LeaseRevoke", revoke, as: LeaseRevokeResponse.self)
            #expect(try member.get("leased") == nil)
        }
    }
}

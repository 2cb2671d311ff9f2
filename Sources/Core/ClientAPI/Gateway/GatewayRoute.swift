internal import EtcdMessages
package import Primitives

/// A method of the client API with the JSON formats of its messages.
package struct GatewayRoute: Sendable {
    package let path: String
    package let method: MethodIndex
    package let kind: GRPCMethod.Kind
    package let request: MessageFormats.ID
    package let response: MessageFormats.ID
}

/// The paths of the JSON gateway (etcd v3.6 `api/etcdserverpb/gw/rpc.pb.gw.go`,
/// `server/etcdserver/api/v3lock/v3lockpb/gw`, `server/etcdserver/api/v3election/v3electionpb/gw`).
package struct GatewayRoutes: Sendable {
    package private(set) var formats = MessageFormats()
    private var routes: [String: GatewayRoute] = [:]
    private var paths: [MethodIndex: String] = [:]

    subscript(path: String) -> GatewayRoute? { routes[path] }
    /// Returns one of the routes of a method; nil if it has none.
    package subscript(method: MethodIndex) -> GatewayRoute? { paths[method].flatMap { routes[$0] } }

    private mutating func add(
        _ path: String, _ method: EtcdMethod, _ request: MessageSchema, _ response: MessageSchema
    ) {
        paths[MethodIndex(method.rawValue)] = "/v3/" + path
        routes["/v3/" + path] = GatewayRoute(
            path: "/v3/" + path, method: MethodIndex(method.rawValue), kind: method.kind, request: formats.add(request),
            response: formats.add(response))
    }

    init() {
        addKeys()
        addLeases()
        addCluster()
        addMaintenance()
        addUsers()
        addRoles()
        addLocks()
    }

    private mutating func addKeys() {
        add("kv/range", .range, RangeRequest.schema, RangeResponse.schema)
        add("kv/put", .put, PutRequest.schema, PutResponse.schema)
        add("kv/deleterange", .deleteRange, DeleteRangeRequest.schema, DeleteRangeResponse.schema)
        add("kv/txn", .txn, TxnRequest.schema, TxnResponse.schema)
        add("kv/compaction", .compact, CompactionRequest.schema, CompactionResponse.schema)
        add("martlet/prefixes", .prefixes, PrefixesRequest.schema, PrefixesResponse.schema)
        add("watch", .watch, WatchRequest.schema, WatchResponse.schema)
    }

    private mutating func addLeases() {
        add("lease/grant", .leaseGrant, LeaseGrantRequest.schema, LeaseGrantResponse.schema)
        add("lease/keepalive", .leaseKeepAlive, LeaseKeepAliveRequest.schema, LeaseKeepAliveResponse.schema)
        for prefix in ["lease", "kv/lease"] {
            add("\(prefix)/revoke", .leaseRevoke, LeaseRevokeRequest.schema, LeaseRevokeResponse.schema)
            add("\(prefix)/timetolive", .leaseTimeToLive, LeaseTimeToLiveRequest.schema, LeaseTimeToLiveResponse.schema)
            add("\(prefix)/leases", .leaseLeases, LeaseLeasesRequest.schema, LeaseLeasesResponse.schema)
        }
    }

    private mutating func addCluster() {
        add("cluster/member/add", .memberAdd, MemberAddRequest.schema, MemberAddResponse.schema)
        add("cluster/member/remove", .memberRemove, MemberRemoveRequest.schema, MemberRemoveResponse.schema)
        add("cluster/member/update", .memberUpdate, MemberUpdateRequest.schema, MemberUpdateResponse.schema)
        add("cluster/member/list", .memberList, MemberListRequest.schema, MemberListResponse.schema)
        add("cluster/member/promote", .memberPromote, MemberPromoteRequest.schema, MemberPromoteResponse.schema)
    }

    private mutating func addMaintenance() {
        add("maintenance/alarm", .alarm, AlarmRequest.schema, AlarmResponse.schema)
        add("maintenance/status", .status, StatusRequest.schema, StatusResponse.schema)
        add("maintenance/defragment", .defragment, DefragmentRequest.schema, DefragmentResponse.schema)
        add("maintenance/hash", .hash, HashRequest.schema, HashResponse.schema)
        add("maintenance/hashkv", .hashKV, HashKVRequest.schema, HashKVResponse.schema)
        add("maintenance/snapshot", .snapshot, SnapshotRequest.schema, SnapshotResponse.schema)
        add("maintenance/transfer-leadership", .moveLeader, MoveLeaderRequest.schema, MoveLeaderResponse.schema)
        add("maintenance/downgrade", .downgrade, DowngradeRequest.schema, DowngradeResponse.schema)
    }

    private mutating func addUsers() {
        add("auth/enable", .authEnable, AuthEnableRequest.schema, AuthEnableResponse.schema)
        add("auth/disable", .authDisable, AuthDisableRequest.schema, AuthDisableResponse.schema)
        add("auth/status", .authStatus, AuthStatusRequest.schema, AuthStatusResponse.schema)
        add("auth/authenticate", .authenticate, AuthenticateRequest.schema, AuthenticateResponse.schema)
        add("auth/user/add", .userAdd, AuthUserAddRequest.schema, AuthUserAddResponse.schema)
        add("auth/user/get", .userGet, AuthUserGetRequest.schema, AuthUserGetResponse.schema)
        add("auth/user/list", .userList, AuthUserListRequest.schema, AuthUserListResponse.schema)
        add("auth/user/delete", .userDelete, AuthUserDeleteRequest.schema, AuthUserDeleteResponse.schema)
        add(
            "auth/user/changepw", .userChangePassword, AuthUserChangePasswordRequest.schema,
            AuthUserChangePasswordResponse.schema)
        add("auth/user/grant", .userGrantRole, AuthUserGrantRoleRequest.schema, AuthUserGrantRoleResponse.schema)
        add("auth/user/revoke", .userRevokeRole, AuthUserRevokeRoleRequest.schema, AuthUserRevokeRoleResponse.schema)
    }

    private mutating func addRoles() {
        add("auth/role/add", .roleAdd, AuthRoleAddRequest.schema, AuthRoleAddResponse.schema)
        add("auth/role/get", .roleGet, AuthRoleGetRequest.schema, AuthRoleGetResponse.schema)
        add("auth/role/list", .roleList, AuthRoleListRequest.schema, AuthRoleListResponse.schema)
        add("auth/role/delete", .roleDelete, AuthRoleDeleteRequest.schema, AuthRoleDeleteResponse.schema)
        add(
            "auth/role/grant", .roleGrantPermission, AuthRoleGrantPermissionRequest.schema,
            AuthRoleGrantPermissionResponse.schema)
        add(
            "auth/role/revoke", .roleRevokePermission, AuthRoleRevokePermissionRequest.schema,
            AuthRoleRevokePermissionResponse.schema)
    }

    private mutating func addLocks() {
        add("lock/lock", .lock, LockRequest.schema, LockResponse.schema)
        add("lock/unlock", .unlock, UnlockRequest.schema, UnlockResponse.schema)
        add("election/campaign", .campaign, CampaignRequest.schema, CampaignResponse.schema)
        add("election/proclaim", .proclaim, ProclaimRequest.schema, ProclaimResponse.schema)
        add("election/leader", .leader, LeaderRequest.schema, LeaderResponse.schema)
        add("election/observe", .observe, LeaderRequest.schema, LeaderResponse.schema)
        add("election/resign", .resign, ResignRequest.schema, ResignResponse.schema)
    }
}

import ClientAPI
import EtcdMessages

extension EtcdMethod {
    /// The type of the request, and the method's path in the JSON gateway. RangeStream has no path.
    var request: (type: any EtcdMessage.Type, path: String) {
        switch self {
        case .rangeStream: (RangeRequest.self, "/v3/kv/rangestream")
        case .range: (RangeRequest.self, "/v3/kv/range")
        case .put: (PutRequest.self, "/v3/kv/put")
        case .deleteRange: (DeleteRangeRequest.self, "/v3/kv/deleterange")
        case .txn: (TxnRequest.self, "/v3/kv/txn")
        case .compact: (CompactionRequest.self, "/v3/kv/compaction")
        case .prefixes: (PrefixesRequest.self, "/v3/martlet/prefixes")
        case .watch: (WatchRequest.self, "/v3/watch")
        case .leaseGrant: (LeaseGrantRequest.self, "/v3/lease/grant")
        case .leaseKeepAlive: (LeaseKeepAliveRequest.self, "/v3/lease/keepalive")
        case .leaseRevoke: (LeaseRevokeRequest.self, "/v3/lease/revoke")
        case .leaseTimeToLive: (LeaseTimeToLiveRequest.self, "/v3/lease/timetolive")
        case .leaseLeases: (LeaseLeasesRequest.self, "/v3/lease/leases")
        case .memberAdd: (MemberAddRequest.self, "/v3/cluster/member/add")
        case .memberRemove: (MemberRemoveRequest.self, "/v3/cluster/member/remove")
        case .memberUpdate: (MemberUpdateRequest.self, "/v3/cluster/member/update")
        case .memberList: (MemberListRequest.self, "/v3/cluster/member/list")
        case .memberPromote: (MemberPromoteRequest.self, "/v3/cluster/member/promote")
        case .alarm: (AlarmRequest.self, "/v3/maintenance/alarm")
        case .status: (StatusRequest.self, "/v3/maintenance/status")
        case .defragment: (DefragmentRequest.self, "/v3/maintenance/defragment")
        case .hash: (HashRequest.self, "/v3/maintenance/hash")
        case .hashKV: (HashKVRequest.self, "/v3/maintenance/hashkv")
        case .snapshot: (SnapshotRequest.self, "/v3/maintenance/snapshot")
        case .moveLeader: (MoveLeaderRequest.self, "/v3/maintenance/transfer-leadership")
        case .downgrade: (DowngradeRequest.self, "/v3/maintenance/downgrade")
        case .authEnable: (AuthEnableRequest.self, "/v3/auth/enable")
        case .authDisable: (AuthDisableRequest.self, "/v3/auth/disable")
        case .authStatus: (AuthStatusRequest.self, "/v3/auth/status")
        case .authenticate: (AuthenticateRequest.self, "/v3/auth/authenticate")
        case .userAdd: (AuthUserAddRequest.self, "/v3/auth/user/add")
        case .userGet: (AuthUserGetRequest.self, "/v3/auth/user/get")
        case .userList: (AuthUserListRequest.self, "/v3/auth/user/list")
        case .userDelete: (AuthUserDeleteRequest.self, "/v3/auth/user/delete")
        case .userChangePassword: (AuthUserChangePasswordRequest.self, "/v3/auth/user/changepw")
        case .userGrantRole: (AuthUserGrantRoleRequest.self, "/v3/auth/user/grant")
        case .userRevokeRole: (AuthUserRevokeRoleRequest.self, "/v3/auth/user/revoke")
        case .roleAdd: (AuthRoleAddRequest.self, "/v3/auth/role/add")
        case .roleGet: (AuthRoleGetRequest.self, "/v3/auth/role/get")
        case .roleList: (AuthRoleListRequest.self, "/v3/auth/role/list")
        case .roleDelete: (AuthRoleDeleteRequest.self, "/v3/auth/role/delete")
        case .roleGrantPermission: (AuthRoleGrantPermissionRequest.self, "/v3/auth/role/grant")
        case .roleRevokePermission: (AuthRoleRevokePermissionRequest.self, "/v3/auth/role/revoke")
        case .lock: (LockRequest.self, "/v3/lock/lock")
        case .unlock: (UnlockRequest.self, "/v3/lock/unlock")
        case .campaign: (CampaignRequest.self, "/v3/election/campaign")
        case .proclaim: (ProclaimRequest.self, "/v3/election/proclaim")
        case .leader: (LeaderRequest.self, "/v3/election/leader")
        case .observe: (LeaderRequest.self, "/v3/election/observe")
        case .resign: (ResignRequest.self, "/v3/election/resign")
        }
    }

    /// Chooses a method. Streams and locks have the most state, and writes cause their events, so these are more
    /// frequent.
    init(_ choices: Choices) {
        let frequent: [Self] = [
            .range, .put, .txn, .watch, .watch, .leaseKeepAlive, .leaseGrant, .lock, .campaign, .observe, .rangeStream,
        ]
        self = choices.pick(choices.oneIn(2) ? Self.allCases : frequent)
    }
}

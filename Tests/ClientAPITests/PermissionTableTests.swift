import Apply
import EtcdMessages
import GRPCCore
import Node
import Primitives
import Raft
import Testing

@testable import ClientAPI

/// Checks who may call each method while authentication is enabled.
///
/// The test fails if a method has no row in the table.
@Suite struct PermissionTableTests {
    private enum Identity: CaseIterable {
        case noToken, invalidToken
        /// A user with permissions for other keys only.
        case stranger
        /// A user who may read the keys.
        case reader
        /// A user who may read and write the keys.
        case owner
        case root
    }

    /// The identities whose calls are accepted.
    private enum Rule {
        case everyone
        /// Everyone, except senders of an invalid token.
        case anonymous
        /// Every user.
        case anyUser
        /// Users who may read the keys of the request.
        case read
        /// Users who may write the keys of the request.
        case write
        /// The user owner, and root.
        case owner
        case root

        func rejection(of identity: Identity) -> EtcdError? {
            switch (self, identity) {
            case (.everyone, _), (_, .root): nil
            case (_, .invalidToken): .invalidAuthToken
            case (.anonymous, _): nil
            case (_, .noToken): .userEmpty
            case (.anyUser, _), (.read, .reader), (.read, .owner), (.write, .owner), (.owner, .owner): nil
            default: .permissionDenied
            }
        }
    }

    private struct Row {
        let path: String
        let rule: Rule
        let request: Bytes

        init<Request: EtcdMessage>(
            _ path: String, _ rule: Rule, _ type: Request.Type, _ change: (inout Request) -> Void = { _ in }
        ) {
            self.path = path.hasPrefix("/") ? path : "/etcdserverpb.\(path)"
            self.rule = rule
            var request = Request()
            change(&request)
            self.request = request.encoded()
        }
    }

    private static let key = Bytes(text: "key")

    private static var kvRows: [Row] {
        var put = PutRequest()
        put.key = key
        var operation = RequestOp()
        operation.request = .put(put)
        var inner = TxnRequest()
        inner.failure = [operation]
        operation.request = .txn(inner)
        var comparison = Compare()
        comparison.key = key
        return [
            Row("KV/Range", .read, RangeRequest.self) { $0.key = key },
            Row("KV/Range", .read, RangeRequest.self) {
                $0.key = key
                $0.serializable = true
            },
            Row("KV/Range", .root, RangeRequest.self) {
                $0.key = key
                $0.rangeEnd = [0]
            },
            Row("KV/RangeStream", .read, RangeRequest.self) { $0.key = key },
            Row("KV/Put", .write, PutRequest.self) { $0.key = key },
            Row("KV/DeleteRange", .write, DeleteRangeRequest.self) { $0.key = key },
            Row("KV/Txn", .write, TxnRequest.self) { $0.success = [operation] },
            Row("KV/Txn", .read, TxnRequest.self) { $0.compare = [comparison] },
            Row("KV/Txn", .anonymous, TxnRequest.self),
            Row("KV/Compact", .root, CompactionRequest.self),
            Row("Watch/Watch", .read, WatchRequest.self) {
                var create = WatchCreateRequest()
                create.key = key
                $0.requestUnion = .create(create)
            },
            Row("Lease/LeaseGrant", .anyUser, LeaseGrantRequest.self) { $0.ttl = 10 },
            Row("Lease/LeaseRevoke", .write, LeaseRevokeRequest.self) { $0.id = 1 },
            Row("Lease/LeaseKeepAlive", .write, LeaseKeepAliveRequest.self) { $0.id = 1 },
            Row("Lease/LeaseKeepAlive", .anyUser, LeaseKeepAliveRequest.self) { $0.id = 2 },
            Row("Lease/LeaseKeepAlive", .anyUser, LeaseKeepAliveRequest.self) { $0.id = 99 },
            Row("Lease/LeaseRevoke", .anyUser, LeaseRevokeRequest.self) { $0.id = 99 },
            Row("Lease/LeaseTimeToLive", .anyUser, LeaseTimeToLiveRequest.self) { $0.id = 1 },
            Row("Lease/LeaseTimeToLive", .read, LeaseTimeToLiveRequest.self) {
                $0.id = 1
                $0.keys = true
            },
            Row("Lease/LeaseLeases", .read, LeaseLeasesRequest.self),
        ]
    }

    private static var clusterRows: [Row] {
        [
            Row("Cluster/MemberAdd", .root, MemberAddRequest.self) {
                $0.peerURLs = [Bytes(text: "http://127.0.0.1:1")]
            },
            Row("Cluster/MemberRemove", .root, MemberRemoveRequest.self),
            Row("Cluster/MemberUpdate", .root, MemberUpdateRequest.self),
            Row("Cluster/MemberList", .anyUser, MemberListRequest.self),
            Row("Cluster/MemberPromote", .root, MemberPromoteRequest.self),
            Row("Maintenance/Alarm", .anyUser, AlarmRequest.self),
            Row("Maintenance/Alarm", .root, AlarmRequest.self) { $0.action = .deactivate },
            Row("Maintenance/Status", .anyUser, StatusRequest.self),
            Row("Maintenance/Defragment", .root, DefragmentRequest.self),
            Row("Maintenance/Hash", .root, HashRequest.self),
            Row("Maintenance/HashKV", .root, HashKVRequest.self),
            Row("/martletpb.Statistics/Prefixes", .read, PrefixesRequest.self) { $0.prefix = Bytes(text: "k") },
            Row("/martletpb.Statistics/Prefixes", .root, PrefixesRequest.self),
            Row("Maintenance/Snapshot", .root, SnapshotRequest.self),
            Row("Maintenance/MoveLeader", .root, MoveLeaderRequest.self),
            Row("Maintenance/Downgrade", .root, DowngradeRequest.self),
        ]
    }

    private static var authRows: [Row] {
        let owner = Bytes(text: "owner")
        return [
            Row("Auth/AuthEnable", .root, AuthEnableRequest.self),
            Row("Auth/AuthDisable", .root, AuthDisableRequest.self),
            Row("Auth/AuthStatus", .root, AuthStatusRequest.self),
            Row("Auth/Authenticate", .everyone, AuthenticateRequest.self),
            Row("Auth/UserAdd", .root, AuthUserAddRequest.self) { $0.name = Bytes(text: "new") },
            Row("Auth/UserGet", .owner, AuthUserGetRequest.self) { $0.name = owner },
            Row("Auth/UserList", .root, AuthUserListRequest.self),
            Row("Auth/UserDelete", .root, AuthUserDeleteRequest.self) { $0.name = owner },
            Row("Auth/UserChangePassword", .root, AuthUserChangePasswordRequest.self) { $0.name = owner },
            Row("Auth/UserGrantRole", .root, AuthUserGrantRoleRequest.self) { $0.user = owner },
            Row("Auth/UserRevokeRole", .root, AuthUserRevokeRoleRequest.self) { $0.name = owner },
            Row("Auth/RoleAdd", .root, AuthRoleAddRequest.self),
            Row("Auth/RoleGet", .owner, AuthRoleGetRequest.self) { $0.role = owner },
            Row("Auth/RoleList", .root, AuthRoleListRequest.self),
            Row("Auth/RoleDelete", .root, AuthRoleDeleteRequest.self) { $0.role = owner },
            Row("Auth/RoleGrantPermission", .root, AuthRoleGrantPermissionRequest.self),
            Row("Auth/RoleRevokePermission", .root, AuthRoleRevokePermissionRequest.self),
        ]
    }

    private static var lockRows: [Row] {
        var leader = LeaderKey()
        leader.key = Bytes(text: "k/1")
        leader.lease = 2
        return [
            Row("/v3lockpb.Lock/Lock", .write, LockRequest.self) { $0.name = Bytes(text: "k") },
            Row("/v3lockpb.Lock/Lock", .write, LockRequest.self) {
                $0.name = Bytes(text: "k")
                $0.lease = 2
            },
            Row("/v3lockpb.Lock/Unlock", .write, UnlockRequest.self) { $0.key = key },
            Row("/v3electionpb.Election/Campaign", .write, CampaignRequest.self) { $0.name = Bytes(text: "k") },
            Row("/v3electionpb.Election/Proclaim", .write, ProclaimRequest.self) { $0.leader = leader },
            Row("/v3electionpb.Election/Leader", .read, LeaderRequest.self) { $0.name = Bytes(text: "k") },
            Row("/v3electionpb.Election/Observe", .read, LeaderRequest.self) { $0.name = Bytes(text: "k") },
            Row("/v3electionpb.Election/Resign", .write, ResignRequest.self) { $0.leader = leader },
        ]
    }

    private static let rows = kvRows + clusterRows + authRows + lockRows

    @Test func theTableCoversEveryMethod() {
        #expect(Set(Self.rows.map(\.path)) == Set(EtcdMethod.registrations.map(\.path)))
    }

    @Test(arguments: rows.indices) func permissionsMatchTheTable(index: Int) throws {
        let row = Self.rows[index]
        try TestMember.with { member in
            for lease: Int64 in 1...2 { try member.grant(lease) }
            var put = PutRequest()
            put.key = Self.key
            put.lease = 1
            try member.call("KV/Put", put, as: PutResponse.self)
            try member.enableAuthentication()
            var metadata: [Identity: [GRPCMetadataEntry]] = [.invalidToken: [GRPCMetadataEntry("token", "x.1")]]
            for identity in [Identity.stranger, .reader, .owner, .root] {
                metadata[identity] = try member.metadata(of: "\(identity)")
            }
            for identity in Identity.allCases {
                let entries = member.node.state.raft.log.lastIndex
                let leases = member.node.applier.leases.leaseIDs
                let rejection = try permissionError(member, row, metadata[identity] ?? [])
                if identity == .noToken { #expect(member.node.applier.leases.leaseIDs == leases, "\(row.path)") }
                #expect(rejection == row.rule.rejection(of: identity), "\(row.path) \(identity)")
                if identity == .noToken, row.rule != .everyone, row.path.contains("Maintenance") {
                    #expect(member.node.state.raft.log.lastIndex == entries, "nothing is proposed")
                }
            }
        }
    }

    /// Calls a method, and returns the permission error in its status or its first response; nil if there is none.
    /// A call that waits has passed all checks.
    private func permissionError(
        _ member: TestMember, _ row: Row, _ metadata: [GRPCMetadataEntry]
    ) throws -> EtcdError? {
        let kind = EtcdMethod.registrations.first { $0.path == row.path }?.kind
        let call: CallID
        switch kind {
        case .unary: call = member.client.startUnary(row.path, message: row.request, metadata: metadata)
        case .serverStream:
            call = member.client.startServerStream(row.path, message: row.request, metadata: metadata)
        default:
            call = member.client.openStream(row.path, metadata: metadata)
            member.client.send(call, message: row.request)
        }
        member.runUntilIdle()
        var text = member.statuses[call]?.error.message ?? ""
        if row.path.hasSuffix("/Watch"), let message = member.takeMessages(of: call).first {
            text = try WatchResponse(decoding: message).cancelReason.text
        }
        member.client.cancel(call)
        member.runUntilIdle()
        let errors: [EtcdError] = [.userEmpty, .permissionDenied, .invalidAuthToken, .authOldRevision]
        return errors.first { text.hasSuffix($0.message) }
    }
}

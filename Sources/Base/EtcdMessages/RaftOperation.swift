package import Primitives

/// The operation in a log entry: the request that an `InternalRaftRequest` contains.
///
/// It is indirect, because a write passes through several queues and checks, which would each copy all its fields.
package indirect enum RaftOperation: Equatable, Sendable {
    case clusterVersionSet(ClusterVersionSetRequest)
    case clusterMemberAttrSet(ClusterMemberAttrSetRequest)
    case downgradeInfoSet(DowngradeInfoSetRequest)
    case downgradeVersionTest(DowngradeVersionTestRequest)
    case range(RangeRequest)
    case put(PutRequest)
    case deleteRange(DeleteRangeRequest)
    case txn(TxnRequest)
    case compaction(CompactionRequest)
    case leaseGrant(LeaseGrantRequest)
    case leaseRevoke(LeaseRevokeRequest)
    case leaseCheckpoint(LeaseCheckpointRequest)
    case alarm(AlarmRequest)
    case authenticate(InternalAuthenticateRequest)
    case authEnable
    case authDisable
    case authStatus
    case authUserAdd(AuthUserAddRequest)
    case authUserDelete(AuthUserDeleteRequest)
    case authUserChangePassword(AuthUserChangePasswordRequest)
    case authUserGrantRole(AuthUserGrantRoleRequest)
    case authUserGet(AuthUserGetRequest)
    case authUserRevokeRole(AuthUserRevokeRoleRequest)
    case authRoleAdd(AuthRoleAddRequest)
    case authRoleGrantPermission(AuthRoleGrantPermissionRequest)
    case authRoleGet(AuthRoleGetRequest)
    case authRoleRevokePermission(AuthRoleRevokePermissionRequest)
    case authRoleDelete(AuthRoleDeleteRequest)
    case authUserList
    case authRoleList
}

extension RaftOperation {
    /// True if a field of the type `string` in a client's change is not UTF-8. etcd 3.7 cannot decode such a message.
    package var hasInvalidText: Bool {
        let texts: [Bytes] =
            switch self {
            case .authUserAdd(let request): [request.name, request.hashedPassword]
            case .authUserChangePassword(let request): [request.name, request.hashedPassword]
            case .authUserDelete(let request): [request.name]
            case .authUserGrantRole(let request): [request.user, request.role]
            case .authUserRevokeRole(let request): [request.name, request.role]
            case .authRoleAdd(let request): [request.name]
            case .authRoleDelete(let request): [request.role]
            case .authRoleGrantPermission(let request): [request.name]
            case .authRoleRevokePermission(let request): [request.role]
            default: []
            }
        return texts.contains { String(validating: $0, as: UTF8.self) == nil }
    }
}

extension InternalRaftRequest {
    /// The requested operation; nil if there is none. No member writes several requests into one entry. If there are
    /// several, the first in the order of `RaftOperation`'s cases counts (etcd v3.6
    /// `server/etcdserver/apply/uber_applier.go`, `dispatch`).
    package var operation: RaftOperation? {
        leading ?? keyOperation ?? leaseOperation ?? userOperation ?? roleOperation
    }

    /// Operations that take precedence over all others and are always applied.
    private var leading: RaftOperation? {
        if let clusterVersionSet { return .clusterVersionSet(clusterVersionSet) }
        if let clusterMemberAttrSet { return .clusterMemberAttrSet(clusterMemberAttrSet) }
        if let downgradeInfoSet { return .downgradeInfoSet(downgradeInfoSet) }
        if let downgradeVersionTest { return .downgradeVersionTest(downgradeVersionTest) }
        return nil
    }

    private var keyOperation: RaftOperation? {
        if let range { return .range(range) }
        if let put { return .put(put) }
        if let deleteRange { return .deleteRange(deleteRange) }
        if let txn { return .txn(txn) }
        if let compaction { return .compaction(compaction) }
        return nil
    }

    private var leaseOperation: RaftOperation? {
        if let leaseGrant { return .leaseGrant(leaseGrant) }
        if let leaseRevoke { return .leaseRevoke(leaseRevoke) }
        if let leaseCheckpoint { return .leaseCheckpoint(leaseCheckpoint) }
        if let alarm { return .alarm(alarm) }
        return nil
    }

    private var userOperation: RaftOperation? {
        if let authenticate { return .authenticate(authenticate) }
        if authEnable != nil { return .authEnable }
        if authDisable != nil { return .authDisable }
        if authStatus != nil { return .authStatus }
        if let authUserAdd { return .authUserAdd(authUserAdd) }
        if let authUserDelete { return .authUserDelete(authUserDelete) }
        if let authUserChangePassword { return .authUserChangePassword(authUserChangePassword) }
        if let authUserGrantRole { return .authUserGrantRole(authUserGrantRole) }
        if let authUserGet { return .authUserGet(authUserGet) }
        if let authUserRevokeRole { return .authUserRevokeRole(authUserRevokeRole) }
        return nil
    }

    private var roleOperation: RaftOperation? {
        if let authRoleAdd { return .authRoleAdd(authRoleAdd) }
        if let authRoleGrantPermission { return .authRoleGrantPermission(authRoleGrantPermission) }
        if let authRoleGet { return .authRoleGet(authRoleGet) }
        if let authRoleRevokePermission { return .authRoleRevokePermission(authRoleRevokePermission) }
        if let authRoleDelete { return .authRoleDelete(authRoleDelete) }
        if authUserList != nil { return .authUserList }
        if authRoleList != nil { return .authRoleList }
        return nil
    }
}

/// Encodes requests as log entries.
///
/// An entry is an `InternalRaftRequest` with two fields: a header and the request. As in etcd, the fields are in the
/// order of their numbers:
///
/// ```
/// request with field 3 to 11    | tag | length | request | 0xA2 0x06 | length | header |
/// request with field 1000...    | 0xA2 0x06 | length | header | tag | length | request |
/// ```
package enum ProposalEncoder {
    /// Field number of the header.
    private static let headerField = 100

    /// Returns the data of an entry.
    ///
    /// - Parameters:
    ///   - field: Field number of the request type in `InternalRaftRequest`.
    ///   - payload: The encoded request.
    package static func entry(field: Int, payload: RawSpan, header: RequestHeader) -> Bytes {
        let byteCount =
            ProtoSize.field(field, contentByteCount: payload.byteCount)
            + ProtoSize.field(headerField, message: header)
        return BackwardWriter.write(byteCount: byteCount) { writer in
            if field < headerField {
                writer.field(headerField, message: header)
                writer.field(field, content: payload)
            } else {
                writer.field(field, content: payload)
                writer.field(headerField, message: header)
            }
        }
    }

    /// Returns the data of an entry.
    package static func entry(field: Int, payload: Bytes, header: RequestHeader) -> Bytes {
        unsafe entry(field: field, payload: payload.span.bytes, header: header)
    }
}

extension RaftEntry {
    /// True if the entry is a membership change that no leader has appended: it stems from the founding of a cluster or
    /// from `--force-new-cluster` (etcd v3.6 `server/etcdserver/bootstrap.go`, `createConfigChangeEnts`). Only these
    /// changes have no ID.
    package var isForcedChange: Bool {
        guard type == .confChange, let change = try? ConfChange(decoding: data ?? []) else { return false }
        return change.id == 0 && [.addNode, .removeNode].contains(change.type)
    }
}

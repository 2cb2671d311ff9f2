internal import Auth
package import EtcdMessages
internal import MVCC
package import Primitives

/// The result of applying an entry.
package struct ApplyOutcome: Sendable {
    /// The ID of the request that the proposer waits for; 0 if the entry has none.
    package var requestID: UInt64
    /// The type of the request; nil if the entry contains no valid request.
    package var operation: AppliedOperation?
    /// The response to the proposer, encoded without its header. For a configuration change, it is a
    /// `MemberListResponse` with revision 0.
    package var result: Result<EncodedResponse, EtcdError>
    /// Raft's new configuration, if the entry changed it.
    package var confState: ConfState?
    /// Revision of a compaction that must be finished before the response is sent (`MVCCStore.isCompacted(through:)`);
    /// nil if there is none.
    package var physicalCompaction: Int64?
    /// True if a snapshot must be created immediately: after the late addition of a learner, or a downgrade of the
    /// cluster version (etcd v3.6 `server/etcdserver/apply/backend.go`, `ClusterVersionSet`).
    package var forcesSnapshot = false

    /// The change to leases, for the leader's `LeaseClock`.
    package var leaseChange: LeaseChange?

    /// The request, if it is about users or roles and succeeded.
    package var userChange: UserChange?

    /// True if the request succeeded. Like etcd, this includes compactions of an already compacted revision (etcd v3.6
    /// `server/etcdserver/apply/uber_applier.go`).
    package var succeeded: Bool {
        switch result {
        case .success: true
        case .failure(let error): error == .compacted
        }
    }

    /// Returns the reason why an entry with this outcome was skipped, although other members may have executed it; nil
    /// if it was not.
    package func reasonForSkipping(_ entry: RaftEntry) -> EtcdError? {
        if entry.type == .normal, operation == nil, case .failure(let error) = result { error } else { nil }
    }

    init(requestID: UInt64 = 0, result: Result<EncodedResponse, EtcdError> = .success(.empty)) {
        self.requestID = requestID
        self.result = result
    }
}

/// The type of an applied request, for metrics. `name` is the name in etcd's metrics (etcd v3.6
/// `server/etcdserver/apply/uber_applier.go`, `dispatch`).
package enum AppliedOperation: Int, CaseIterable, Sendable {
    case clusterVersionSet, clusterMemberAttrSet, downgradeInfoSet, downgradeVersionTest
    case range, put, deleteRange, txn, compaction
    case leaseGrant, leaseRevoke, leaseCheckpoint
    case alarm
    case authenticate, authEnable, authDisable, authStatus
    case authUserAdd, authUserDelete, authUserChangePassword, authUserGrantRole, authUserGet, authUserRevokeRole
    case authRoleAdd, authRoleGrantPermission, authRoleGet, authRoleRevokePermission, authRoleDelete
    case authUserList, authRoleList
    /// A request of the v2 API.
    case oldPut

    package var name: String {
        if self == .oldPut { return "PUT" }
        let name = String(describing: self)
        return name.prefix(1).uppercased() + name.dropFirst()
    }

    /// The version of the request's API, as in etcd's metrics.
    package var apiVersion: String { self == .oldPut ? "v2" : "v3" }

    init(_ operation: RaftOperation) {
        switch operation {
        case .clusterVersionSet: self = .clusterVersionSet
        case .clusterMemberAttrSet: self = .clusterMemberAttrSet
        case .downgradeInfoSet: self = .downgradeInfoSet
        case .downgradeVersionTest: self = .downgradeVersionTest
        case .range: self = .range
        case .put: self = .put
        case .deleteRange: self = .deleteRange
        case .txn: self = .txn
        case .compaction: self = .compaction
        case .leaseGrant: self = .leaseGrant
        case .leaseRevoke: self = .leaseRevoke
        case .leaseCheckpoint: self = .leaseCheckpoint
        case .alarm: self = .alarm
        case .authenticate: self = .authenticate
        case .authEnable: self = .authEnable
        case .authDisable: self = .authDisable
        case .authStatus: self = .authStatus
        case .authUserAdd: self = .authUserAdd
        case .authUserDelete: self = .authUserDelete
        case .authUserChangePassword: self = .authUserChangePassword
        case .authUserGrantRole: self = .authUserGrantRole
        case .authUserGet: self = .authUserGet
        case .authUserRevokeRole: self = .authUserRevokeRole
        case .authRoleAdd: self = .authRoleAdd
        case .authRoleGrantPermission: self = .authRoleGrantPermission
        case .authRoleGet: self = .authRoleGet
        case .authRoleRevokePermission: self = .authRoleRevokePermission
        case .authRoleDelete: self = .authRoleDelete
        case .authUserList: self = .authUserList
        case .authRoleList: self = .authRoleList
        }
    }
}

/// A change to leases. `index` is the index of a lease in `Lessor`.
package enum LeaseChange: Equatable, Sendable {
    case granted(index: Int)
    /// The lease was removed, and its index may be reused.
    case removed(LeaseID, index: Int)
    /// The remaining times to live of these leases were stored. Some of the leases may not exist.
    case checkpointed([LeaseID])
}

/// A successful request about users or roles, for the log of the process.
package struct UserChange: Equatable, Sendable {
    /// The request. It can contain the hash of a password, which must not be logged.
    package var operation: RaftOperation
    /// The roles of the user in the request, before and after it.
    package var oldRoles: [Bytes]
    package var newRoles: [Bytes]
    /// Whether authentication was enabled before the request.
    package var wasEnabled: Bool

    /// Returns the name of the user that a request changes; nil if it changes none.
    static func user(in operation: RaftOperation) -> Bytes? {
        switch operation {
        case .authUserDelete(let request): request.name
        case .authUserChangePassword(let request): request.name
        case .authUserGrantRole(let request): request.user
        case .authUserRevokeRole(let request): request.name
        default: nil
        }
    }
}

extension AuthStore {
    /// Executes a request about users and roles, and records it in `change`.
    func execute(_ operation: RaftOperation, index: LogIndex, _ change: inout UserChange?) throws(EtcdError) -> Bytes {
        let name = UserChange.user(in: operation)
        let oldRoles = name.flatMap { user($0)?.roles } ?? []
        let wasEnabled = isEnabled
        let response = try execute(operation, index: index)
        change = UserChange(
            operation: operation, oldRoles: oldRoles, newRoles: name.flatMap { user($0)?.roles } ?? [],
            wasEnabled: wasEnabled)
        return response
    }
}

package import EtcdMessages
package import Primitives

/// The kind of access to keys.
package enum AccessRight: Equatable, Sendable {
    case read
    case write
}

/// A condition that the sender of a request must meet.
package enum AuthRequirement: Equatable, Sendable {
    /// A permission for all keys of a range. The range is given as in a request: an empty end selects one key, `\0` all
    /// keys from `key` on.
    case access(key: Bytes, rangeEnd: Bytes, right: AccessRight)
    /// A permission for all keys attached to a lease.
    case leaseKeys(LeaseID, right: AccessRight)
    /// The role `root`.
    case administrator
    /// The role `root`, or this user.
    case administratorOrUser(Bytes)
    /// The role `root`, or this role.
    case administratorOrRole(Bytes)
}

/// The senders that may make a request. A list of requirements can be empty, and a lease can have no keys, so the
/// requirements never decide whether a sender must be authenticated.
package enum PermittedSenders: Equatable, Sendable {
    /// Authenticated senders that meet the requirements.
    case users([AuthRequirement])
    /// All senders that meet the requirements, including anonymous ones.
    case anyone([AuthRequirement])

    package var requirements: [AuthRequirement] {
        switch self {
        case .users(let requirements), .anyone(let requirements): requirements
        }
    }
}

/// A request and its properties that affect the permission check.
package enum AuthorizedRequest: Equatable, Sendable {
    /// A request that is executed through the log, or a read with the same representation.
    case operation(RaftOperation)
    case rangeStream(RangeRequest)
    /// The key and range end as the client sent them, before an empty key is replaced by `\0`.
    case watch(key: Bytes, rangeEnd: Bytes)
    case leaseKeepAlive(LeaseID)
    case leaseTimeToLive(LeaseTimeToLiveRequest)
    /// The leases in the response.
    case leaseList([LeaseID])
    /// AuthStatus since etcd 3.7, which no longer reserves it for administrators.
    case publicAuthStatus
    /// A message that may be expensive to decode, before its own check.
    case largeMessage
    case memberList
    /// Adds, removes, updates or promotes a member.
    case memberChange
    case status
    case defragment
    case hash
    case hashKV
    case snapshot
    case moveLeader
    case downgrade
}

/// The time of a permission check.
package enum AuthCheckpoint: Equatable, Sendable {
    /// Before the member that received the request proposes it. Only a few requests are restricted then. For all
    /// others, an alarm's error takes precedence, and the permissions at execution time count.
    case proposal
    /// At execution: on every member when the log entry is applied, or on one member for a read.
    case execution
}

/// The single definition of the permissions that a request needs (ordering rule 10 in `docs/architecture.md`). It uses
/// the request as it will be executed, including nested operations. The requirements are checked in order, and the
/// first failure determines the error (etcd v3.6 `server/etcdserver/apply/auth.go`, `txn/txn.go`, `v3rpc`).
extension AuthorizedRequest {
    package func permittedSenders(at checkpoint: AuthCheckpoint) -> PermittedSenders {
        switch self {
        case .operation(let operation):
            checkpoint == .proposal ? operation.sendersAtProposal : operation.sendersAtExecution
        case .rangeStream(let range): .users([.read(range.key, range.rangeEnd)])
        case .watch(let key, let rangeEnd): .users([.read(key.isEmpty ? [0] : key, rangeEnd)])
        case .leaseKeepAlive(let id): .users([.leaseKeys(id, right: .write)])
        case .leaseTimeToLive(let request): .users(request.keys ? [.leaseKeys(LeaseID(request.id), right: .read)] : [])
        case .leaseList(let ids): .users(ids.map { .leaseKeys($0, right: .read) })
        case .publicAuthStatus: .anyone([])
        case .largeMessage, .memberList, .status: .users([])
        case .memberChange, .defragment, .hash, .hashKV, .snapshot, .moveLeader, .downgrade: .users([.administrator])
        }
    }
}

extension RaftOperation {
    fileprivate var sendersAtProposal: PermittedSenders {
        switch self {
        case .compaction: .users([.administrator])
        // Checked before the password is hashed.
        case .authUserAdd, .authUserChangePassword: .users([.administrator])
        case .leaseGrant, .leaseRevoke: .users([])
        case .alarm(let alarm): .users(alarm.action == .get ? [] : [.administrator])
        // Checked at their execution.
        case .range, .put, .deleteRange, .txn, .authEnable, .authDisable, .authStatus, .authUserGet, .authUserDelete,
            .authUserGrantRole, .authUserRevokeRole, .authUserList, .authRoleAdd, .authRoleGet,
            .authRoleGrantPermission, .authRoleRevokePermission, .authRoleDelete, .authRoleList:
            .anyone([])
        // Only members create these entries.
        case .authenticate, .leaseCheckpoint, .clusterVersionSet, .clusterMemberAttrSet, .downgradeInfoSet,
            .downgradeVersionTest:
            .users([.administrator])
        }
    }

    /// These rules are part of applying an entry, and must equal etcd's (`docs/internals/apply-rules.md`).
    fileprivate var sendersAtExecution: PermittedSenders {
        switch self {
        case .range(let range): return .users([.read(range.key, range.rangeEnd)])
        case .put(let put): return .users(put.requirements)
        case .deleteRange(let delete): return .users(delete.requirements)
        case .txn(let txn):
            // etcd executes a transaction without keys for every client. Its response contains only the revision.
            let requirements = txn.requirements
            return requirements.isEmpty ? .anyone([]) : .users(requirements)
        case .authUserGet(let get): return .users([.administratorOrUser(get.name)])
        case .authRoleGet(let get): return .users([.administratorOrRole(get.role)])
        case .authEnable, .authDisable, .authStatus, .authUserAdd, .authUserDelete, .authUserChangePassword,
            .authUserGrantRole, .authUserRevokeRole, .authUserList, .authRoleAdd, .authRoleGrantPermission,
            .authRoleRevokePermission, .authRoleDelete, .authRoleList:
            return .users([.administrator])
        // The remaining requests are checked before their proposal. Their entries have no user if authentication was
        // still disabled then, or if a member created them.
        case .leaseRevoke(let revoke): return .anyone([.leaseKeys(LeaseID(revoke.id), right: .write)])
        case .compaction, .leaseGrant, .alarm, .authenticate, .leaseCheckpoint, .clusterVersionSet,
            .clusterMemberAttrSet, .downgradeInfoSet, .downgradeVersionTest:
            return .anyone([])
        }
    }
}

extension AuthRequirement {
    fileprivate static func read(_ key: Bytes, _ rangeEnd: Bytes) -> AuthRequirement {
        .access(key: key, rangeEnd: rangeEnd, right: .read)
    }
}

extension PutRequest {
    fileprivate var requirements: [AuthRequirement] {
        var needed = [AuthRequirement.access(key: key, rangeEnd: [], right: .write)]
        // Without this, a user could attach the key to a lease, and deleting the lease would delete keys that the user
        // must not write.
        if lease != 0 { needed.append(.leaseKeys(LeaseID(lease), right: .write)) }
        if prevKv { needed.append(.read(key, [])) }
        return needed
    }
}

extension DeleteRangeRequest {
    fileprivate var requirements: [AuthRequirement] {
        let write = AuthRequirement.access(key: key, rangeEnd: rangeEnd, right: .write)
        return prevKv ? [write, .read(key, rangeEnd)] : [write]
    }
}

extension TxnRequest {
    /// The requirements of both branches, regardless of which one will be executed.
    fileprivate var requirements: [AuthRequirement] {
        var needed: [AuthRequirement] = []
        collect(into: &needed)
        // The check of a lease takes time for each of its keys. All these requirements have the same right.
        var leases: Set<LeaseID> = []
        return needed.filter { if case .leaseKeys(let id, _) = $0 { leases.insert(id).inserted } else { true } }
    }

    private func collect(into needed: inout [AuthRequirement]) {
        for comparison in compare { needed.append(.read(comparison.key, comparison.rangeEnd)) }
        for operation in success + failure {
            switch operation.request {
            case .range(let range): needed.append(.read(range.key, range.rangeEnd))
            case .put(let put): needed += put.requirements
            case .deleteRange(let delete): needed += delete.requirements
            case .txn(let txn): txn.collect(into: &needed)
            case nil: break
            }
        }
    }
}

/// The user that sent a request, and the auth revision at which the user was authenticated.
package struct Credentials: Equatable, Sendable {
    /// The user name; empty if the request is not authenticated, or if its sender has only a certificate without a
    /// name.
    package var username: Bytes
    /// The auth revision; 0 if the request is not authenticated.
    package var authRevision: UInt64

    package init(username: Bytes, authRevision: UInt64) {
        self.username = username
        self.authRevision = authRevision
    }

    package static let none = Credentials(username: [], authRevision: 0)

    /// The credentials in the header of a log entry. Entries of etcd before 3.0 have no header.
    package init(_ header: RequestHeader?) {
        self.init(username: header?.username ?? [], authRevision: header?.authRevision ?? 0)
    }
}

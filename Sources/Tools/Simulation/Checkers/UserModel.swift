internal import Auth
internal import EtcdMessages
internal import Primitives
internal import SimulatedPlatform

/// The users, roles and permissions after an entry of the log, and the requests that they permit (etcd v3.6
/// `server/auth/store.go`).
///
/// It implements the specification independently of `AuthStore`, for the requests that `UserClients` sends: a role has
/// at most one permission for each key.
struct UserModel {
    private struct User {
        /// Hash of the password; nil if the user has none.
        var hash: Bytes?
        var roles: Set<Bytes> = []
    }

    private(set) var isEnabled = false
    /// The auth revision: 1 and the number of changes.
    private(set) var revision: UInt64 = 1
    private var users: [Bytes: User] = [:]
    /// The permissions of each role, by their first key.
    private var roles: [Bytes: [Bytes: AuthPermission]] = [:]

    // MARK: Changes

    /// Applies a request if it concerns users or roles. A rejected one changes nothing.
    mutating func apply(_ operation: RaftOperation) throws(EtcdError) {
        let isChange =
            switch operation {
            case .authEnable: try enable()
            case .authDisable: isEnabled
            case .authUserAdd, .authUserDelete, .authUserChangePassword, .authUserGrantRole, .authUserRevokeRole:
                try changeUser(operation)
            case .authRoleAdd, .authRoleDelete, .authRoleGrantPermission, .authRoleRevokePermission:
                try changeRole(operation)
            default: false
            }
        if case .authDisable = operation { isEnabled = false }
        if isChange { revision += 1 }
    }

    /// Returns false, because enabling authentication does not change the auth revision.
    private mutating func enable() throws(EtcdError) -> Bool {
        guard !isEnabled else { return false }
        guard let root = users[AuthStore.root] else { throw .rootUserNotExist }
        guard root.roles.contains(AuthStore.root) else { throw .rootRoleNotExist }
        isEnabled = true
        return false
    }

    /// Returns whether the request changed anything.
    private mutating func changeUser(_ operation: RaftOperation) throws(EtcdError) -> Bool {
        let root = AuthStore.root
        switch operation {
        case .authUserAdd(let request):
            guard users[request.name] == nil else { throw .userAlreadyExist }
            users[request.name] = User(
                hash: request.options?.noPassword == true ? nil : Base64.decode(request.hashedPassword))
        case .authUserDelete(let request):
            if isEnabled, request.name == root { throw .invalidAuthMgmt }
            guard users.removeValue(forKey: request.name) != nil else { throw .userNotFound }
        case .authUserChangePassword(let request):
            guard let user = users[request.name] else { throw .userNotFound }
            if user.hash != nil { users[request.name]?.hash = Base64.decode(request.hashedPassword) }
        case .authUserGrantRole(let request):
            guard users[request.user] != nil else { throw .userNotFound }
            guard request.role == root || roles[request.role] != nil else { throw .roleNotFound }
            return users[request.user]?.roles.insert(request.role).inserted == true
        case .authUserRevokeRole(let request):
            if isEnabled, request.name == root, request.role == root { throw .invalidAuthMgmt }
            guard users[request.name] != nil else { throw .userNotFound }
            guard users[request.name]?.roles.remove(request.role) != nil else { throw .roleNotGranted }
        default: unreachable("other requests do not change users")
        }
        return true
    }

    private mutating func changeRole(_ operation: RaftOperation) throws(EtcdError) -> Bool {
        switch operation {
        case .authRoleAdd(let request):
            guard roles[request.name] == nil else { throw .roleAlreadyExist }
            roles[request.name] = [:]
        case .authRoleDelete(let request):
            guard roles.removeValue(forKey: request.role) != nil else { throw .roleNotFound }
            for name in users.keys { users[name]?.roles.remove(request.role) }
        case .authRoleGrantPermission(let request):
            guard roles[request.name] != nil else { throw .roleNotFound }
            if let permission = request.perm { roles[request.name]?[permission.key] = permission }
        case .authRoleRevokePermission(let request):
            guard roles[request.role] != nil else { throw .roleNotFound }
            guard roles[request.role]?.removeValue(forKey: request.key) != nil else { throw .permissionNotGranted }
        default: unreachable("other requests do not change roles")
        }
        return true
    }

    // MARK: Reading

    var userNames: [Bytes] { users.keys.sorted { $0.precedes($1) } }

    var roleNames: [Bytes] { roles.keys.sorted { $0.precedes($1) } }

    /// Returns the roles of a user in the order in which members list them; nil if there is no such user.
    func roles(of user: Bytes) -> [Bytes]? { users[user]?.roles.sorted { $0.precedes($1) } }

    /// Returns the permissions of a role in the order in which members list them; nil if there is no such role.
    func permissions(of role: Bytes) -> [AuthPermission]? { roles[role]?.values.sorted { $0.key.precedes($1.key) } }

    func hasPassword(_ user: Bytes) -> Bool { users[user]?.hash != nil }

    func isPassword(_ password: Bytes, of user: Bytes) -> Bool {
        users[user]?.hash.map { SimulatedPasswordHasher().matches(password, hash: $0) } == true
    }

    // MARK: Permissions

    /// Returns whether a user may do everything.
    func isAdministrator(_ user: Bytes?) -> Bool {
        user.flatMap { users[$0]?.roles.contains(AuthStore.root) } == true
    }

    /// Returns whether a user has the permissions for all accesses to keys.
    func permits(_ accesses: [KeyAccess], to user: Bytes?) -> Bool {
        guard isEnabled, !isAdministrator(user) else { return true }
        guard let user = user.flatMap({ users[$0] }) else { return accesses.isEmpty }
        return accesses.allSatisfy { permits($0, to: user) }
    }

    private func permits(_ access: KeyAccess, to user: User) -> Bool {
        let right = access.isWrite ? PermissionType.write : .read
        let granted = user.roles.flatMap { roles[$0]?.values.map { $0 } ?? [] }
            .filter { $0.permType == .readWrite || $0.permType == right }
            .map { KeyAccess($0.key, $0.rangeEnd, isWrite: access.isWrite) }
        // Proceeds from permission to permission until the whole range is covered.
        var next = access.key
        while access.end.map({ next.precedes($0) }) ?? true {
            guard let range = granted.first(where: { $0.contains(next) }) else { return false }
            guard let end = range.end else { return true }
            next = end
        }
        return true
    }

    /// Returns whether an entry of the log is permitted.
    ///
    /// - Parameter keys: The keys and leases before the entry.
    func permits(_ request: InternalRaftRequest, _ keys: KeyValueModel) -> Bool {
        guard isEnabled, let operation = request.operation else { return true }
        let user = request.header?.username
        if operation.concernsUsers { return isAdministrator(user) }
        let needed = operation.keyAccesses
        var accesses = needed.keys
        if !isAdministrator(user), !needed.leases.isEmpty {
            accesses += keys.records([0], [0], at: keys.revision).filter { needed.leases.contains($0.lease) }
                .map { KeyAccess($0.key, [], isWrite: true) }
        }
        // The permissions may have changed since the request was proposed.
        return accesses.isEmpty || (request.header?.authRevision ?? 0 >= revision && permits(accesses, to: user))
    }
}

/// An access to a range of keys.
struct KeyAccess: Equatable {
    var key: Bytes
    /// The first key after the range; nil if it has no end.
    var end: Bytes?
    var isWrite: Bool

    /// - Parameter rangeEnd: The end in a request: empty for a single key, `\0` for all keys from `key` on.
    init(_ key: Bytes, _ rangeEnd: Bytes, isWrite: Bool) {
        self.key = key
        end = rangeEnd.isEmpty ? key + [0] : rangeEnd == [0] ? nil : rangeEnd
        self.isWrite = isWrite
    }

    func contains(_ other: Bytes) -> Bool { !other.precedes(key) && end.map { other.precedes($0) } ?? true }
}

extension RaftOperation {
    /// The accesses to keys, and the leases whose keys must be writable.
    var keyAccesses: (keys: [KeyAccess], leases: [Int64]) {
        switch self {
        case .range(let range): return ([KeyAccess(range.key, range.rangeEnd, isWrite: false)], [])
        case .put(let put):
            let write = KeyAccess(put.key, [], isWrite: true)
            return (
                put.prevKv ? [write, KeyAccess(put.key, [], isWrite: false)] : [write],
                put.lease == 0 ? [] : [put.lease]
            )
        case .deleteRange(let delete):
            let write = KeyAccess(delete.key, delete.rangeEnd, isWrite: true)
            return (delete.prevKv ? [write, KeyAccess(delete.key, delete.rangeEnd, isWrite: false)] : [write], [])
        case .txn(let txn):
            var all = (keys: txn.compare.map { KeyAccess($0.key, $0.rangeEnd, isWrite: false) }, leases: [Int64]())
            for operation in txn.success + txn.failure {
                guard let nested = operation.request?.operation.keyAccesses else { continue }
                all.keys += nested.keys
                all.leases += nested.leases
            }
            return all
        case .leaseRevoke(let revoke): return ([], [revoke.id])
        default: return ([], [])
        }
    }

    /// True for requests about users and roles, which only administrators may send.
    var concernsUsers: Bool {
        switch self {
        case .authEnable, .authDisable, .authUserAdd, .authUserDelete, .authUserChangePassword, .authUserGrantRole,
            .authUserRevokeRole, .authRoleAdd, .authRoleDelete, .authRoleGrantPermission, .authRoleRevokePermission:
            true
        default: false
        }
    }
}

extension RequestOp.Request {
    fileprivate var operation: RaftOperation {
        switch self {
        case .range(let request): .range(request)
        case .put(let request): .put(request)
        case .deleteRange(let request): .deleteRange(request)
        case .txn(let request): .txn(request)
        }
    }
}

/// The responses to requests about users and roles.
extension UserModel {
    /// Returns whether this result is the expected one for a request of a user.
    func allows(_ result: Result<Bytes, EtcdError>, to request: UserRequest, from user: Bytes?) -> Bool {
        do throws(EtcdError) {
            guard let body = try response(to: request, from: user) else {
                if case .success = result { return true } else { return false }
            }
            return result == .success(body)
        } catch {
            return result == .failure(error)
        }
    }

    /// Returns the encoded response without its header; nil if it is random.
    private func response(to request: UserRequest, from user: Bytes?) throws(EtcdError) -> Bytes? {
        switch request {
        case .authenticate(let request):
            guard isEnabled else { throw .authNotEnabled }
            guard roles(of: request.name) == nil || hasPassword(request.name) else { throw .noPasswordUser }
            guard isPassword(request.password, of: request.name) else { throw .authFailed }
            return nil
        case .operation(let operation):
            try checkSender(user, of: operation)
            var next = self
            try next.apply(operation)
            return try body(operation)
        }
    }

    private func checkSender(_ user: Bytes?, of operation: RaftOperation) throws(EtcdError) {
        guard isEnabled, !isAdministrator(user) else { return }
        guard let user else { throw .userEmpty }
        switch operation {
        case .authUserGet(let request) where request.name == user: return
        case .authRoleGet(let request) where roles(of: user)?.contains(request.role) == true: return
        default: throw roles(of: user) == nil ? .userNotFound : .permissionDenied
        }
    }

    private func body(_ operation: RaftOperation) throws(EtcdError) -> Bytes {
        switch operation {
        case .authStatus:
            var response = AuthStatusResponse()
            (response.enabled, response.authRevision) = (isEnabled, revision)
            return response.encoded()
        case .authUserGet(let request):
            guard let roles = roles(of: request.name) else { throw .userNotFound }
            var response = AuthUserGetResponse()
            response.roles = roles
            return response.encoded()
        case .authRoleGet(let request):
            guard let permissions = permissions(of: request.role) else { throw .roleNotFound }
            var response = AuthRoleGetResponse()
            response.perm = permissions
            return response.encoded()
        case .authUserList:
            var response = AuthUserListResponse()
            response.users = userNames
            return response.encoded()
        case .authRoleList:
            var response = AuthRoleListResponse()
            response.roles = roleNames
            return response.encoded()
        default: return []
        }
    }
}

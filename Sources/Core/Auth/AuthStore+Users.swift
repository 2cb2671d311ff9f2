package import EtcdMessages
package import Primitives

/// Changes to users, and enabling or disabling authentication. A rejected change has no effect.
extension AuthStore {
    /// Enables authentication. Requests then need permissions.
    ///
    /// - Throws: `RootUserNotExist` or `RootRoleNotExist`.
    package func enable() throws(EtcdError) {
        guard !isEnabled else { return }
        guard let root = user(Self.root) else { throw .rootUserNotExist }
        guard root.roles.contains(Self.root) else { throw .rootRoleNotExist }
        setEnabled(true)
    }

    /// Disables authentication and deletes all tokens.
    package func disable() {
        guard isEnabled else { return }
        setEnabled(false)
        bumpRevision()
        tokens.removeAll()
    }

    /// Authenticates a user. The proposing member has already checked the password.
    ///
    /// - Returns: The user's new token; empty if the log entry contains none, because the cluster uses signed tokens.
    package func authenticate(_ request: InternalAuthenticateRequest, index: LogIndex) throws(EtcdError) -> Bytes {
        guard isEnabled else { throw .authNotEnabled }
        guard let user = user(request.name), user.options?.noPassword != true else { throw .authFailed }
        guard !request.simpleToken.isEmpty else { return [] }
        return tokens.assign(prefix: request.simpleToken, index: index, to: user.name)
    }

    package func addUser(_ request: AuthUserAddRequest) throws(EtcdError) {
        guard !request.name.isEmpty else { throw .userEmpty }
        guard user(request.name) == nil else { throw .userAlreadyExist }
        try Self.checkLength(ofName: request.name, of: "user")
        var user = AuthUser()
        user.name = request.name
        user.options = request.options ?? UserAddOptions()
        if user.options?.noPassword != true {
            user.password = try storedPassword(request.password, hashed: request.hashedPassword)
        }
        put(user)
        bumpRevision()
    }

    package func deleteUser(_ name: Bytes) throws(EtcdError) {
        if isEnabled && name == Self.root { throw .invalidAuthMgmt }
        guard user(name) != nil else { throw .userNotFound }
        removeUser(name)
        bumpRevision()
        tokens.removeAll(of: name)
    }

    package func changePassword(_ request: AuthUserChangePasswordRequest) throws(EtcdError) {
        guard var user = user(request.name) else { throw .userNotFound }
        user.password =
            user.options?.noPassword == true
            ? [] : try storedPassword(request.password, hashed: request.hashedPassword)
        put(user)
        bumpRevision()
        tokens.removeAll(of: user.name)
    }

    /// Returns the password hash to store: the bcrypt hash, which the proposing member computed and encoded in Base64.
    ///
    /// etcd before 3.5 proposed the plain password, and each member hashed it with its own salt. Such an entry is
    /// rejected, because the members' data would differ.
    private func storedPassword(_ password: Bytes, hashed: Bytes) throws(EtcdError) -> Bytes {
        guard password.isEmpty || !hashed.isEmpty else { throw .malformedEntry("a password without a hash") }
        guard let hash = Base64.decode(hashed) else { throw .noPasswordUser }
        return hash
    }

    package func grantRole(_ request: AuthUserGrantRoleRequest) throws(EtcdError) {
        guard var user = user(request.user) else { throw .userNotFound }
        guard request.role == Self.root || role(request.role) != nil else { throw .roleNotFound }
        guard !user.roles.contains(request.role) else { return }
        user.roles.append(request.role)
        user.roles.sort { $0.precedes($1) }
        put(user)
        bumpRevision()
    }

    package func revokeRole(_ request: AuthUserRevokeRoleRequest) throws(EtcdError) {
        if isEnabled && request.name == Self.root && request.role == Self.root { throw .invalidAuthMgmt }
        guard var user = user(request.name) else { throw .userNotFound }
        guard user.roles.contains(request.role) else { throw .roleNotGranted }
        user.roles.removeAll { $0 == request.role }
        put(user)
        bumpRevision()
    }
}

extension EtcdError {
    /// etcd defines no status code for this error, so clients receive `Unknown` (etcd v3.6 `server/auth/store.go`).
    package static let noPasswordUser = EtcdError(
        .unknown, "auth: authentication failed, password was given for no password user")
}

/// Changes to roles. Each successful change increments the auth revision; a rejected one changes nothing.
extension AuthStore {
    package func addRole(_ name: Bytes) throws(EtcdError) {
        guard !name.isEmpty else { throw .roleEmpty }
        guard role(name) == nil else { throw .roleAlreadyExist }
        try Self.checkLength(ofName: name, of: "role")
        var role = AuthRole()
        role.name = name
        put(role)
        bumpRevision()
    }

    /// Deletes a role and revokes it from all users.
    package func deleteRole(_ name: Bytes) throws(EtcdError) {
        if isEnabled && name == Self.root { throw .invalidAuthMgmt }
        guard role(name) != nil else { throw .roleNotFound }
        removeRole(name)
        for userName in userNames {
            guard var user = user(userName), user.roles.contains(name) else { continue }
            user.roles.removeAll { $0 == name }
            put(user)
        }
        bumpRevision()
    }

    /// Grants a permission to a role.
    ///
    /// The range is compared only with the first permission for the same key. A role with several permissions for one
    /// key can therefore get a duplicate. All members must do the same as etcd.
    package func grantPermission(_ request: AuthRoleGrantPermissionRequest) throws(EtcdError) {
        guard let permission = request.perm else { throw .permissionNotGiven }
        guard Self.isValidRange(permission) else { throw .invalidAuthMgmt }
        guard var role = role(request.name) else { throw .roleNotFound }
        let position = role.keyPermission.firstIndex { !$0.key.precedes(permission.key) } ?? role.keyPermission.count
        if position < role.keyPermission.count, role.keyPermission[position].key == permission.key,
            role.keyPermission[position].rangeEnd == permission.rangeEnd
        {
            role.keyPermission[position].permType = permission.permType
        } else {
            // Inserts the permission after those with the same key. etcd's sort does the same for up to 12 permissions;
            // with more, their order depends on Go's algorithm (`docs/internals/apply-rules.md`, "Limits").
            let end = role.keyPermission.firstIndex { permission.key.precedes($0.key) }
            role.keyPermission.insert(permission, at: end ?? role.keyPermission.count)
        }
        put(role)
        bumpRevision()
    }

    /// Returns whether a permission covers at least one key.
    package static func isValidRange(_ permission: AuthPermission) -> Bool {
        guard !permission.key.isEmpty else { return false }
        return permission.rangeEnd.isEmpty || permission.rangeEnd == [0]
            || permission.key.precedes(permission.rangeEnd)
    }

    package func revokePermission(_ request: AuthRoleRevokePermissionRequest) throws(EtcdError) {
        guard var role = role(request.role) else { throw .roleNotFound }
        let count = role.keyPermission.count
        role.keyPermission.removeAll { $0.key == request.key && $0.rangeEnd == request.rangeEnd }
        guard role.keyPermission.count < count else { throw .permissionNotGranted }
        put(role)
        bumpRevision()
    }
}

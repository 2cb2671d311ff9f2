package import EtcdMessages
package import Primitives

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

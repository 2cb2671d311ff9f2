internal import Apply
internal import EtcdMessages
internal import Logging
internal import Primitives

/// Logs changes to users and roles with etcd's messages and fields (etcd v3.6 `server/auth/store.go`). Unlike etcd's,
/// the lines contain no tokens.
struct UserLog {
    let logger: Logger

    func write(_ change: UserChange) {
        switch change.operation {
        case .authEnable:
            logger.info(
                change.wasEnabled
                    ? "authentication is already enabled; ignored auth enable request" : "enabled authentication")
        case .authDisable: if change.wasEnabled { logger.info("disabled authentication") }
        case .authenticate(let request):
            logger.debug("authenticated a user", metadata: ["user-name": text(request.name)])
        case .authRoleAdd(let request): logger.info("created a role", metadata: ["role-name": text(request.name)])
        case .authRoleDelete(let request): logger.info("deleted a role", metadata: ["role-name": text(request.role)])
        case .authRoleGrantPermission(let request):
            logger.info(
                "granted/updated a permission to a user",
                metadata: [
                    "user-name": text(request.name), "permission-name": "\(Self.name(request.perm?.permType ?? .read))",
                ])
        case .authRoleRevokePermission(let request):
            logger.info(
                "revoked a permission on range",
                metadata: [
                    "role-name": text(request.role), "key": text(request.key), "range-end": text(request.rangeEnd),
                ])
        default: writeUser(change)
        }
    }

    private func writeUser(_ change: UserChange) {
        switch change.operation {
        case .authUserAdd(let request): logger.info("added a user", metadata: ["user-name": text(request.name)])
        case .authUserDelete(let request):
            logger.info(
                "deleted a user", metadata: ["user-name": text(request.name), "user-roles": list(change.oldRoles)])
        case .authUserChangePassword(let request):
            logger.info(
                "changed a password of a user",
                metadata: ["user-name": text(request.name), "user-roles": list(change.oldRoles)])
        case .authUserGrantRole(let request):
            let isIgnored = change.oldRoles == change.newRoles
            logger.log(
                level: isIgnored ? .warning : .info,
                isIgnored ? "ignored grant role request to a user" : "granted a role to a user",
                metadata: [
                    "user-name": text(request.user), "user-roles": list(change.newRoles),
                    isIgnored ? "duplicate-role-name" : "added-role-name": text(request.role),
                ])
        case .authUserRevokeRole(let request):
            logger.info(
                "revoked a role from a user",
                metadata: [
                    "user-name": text(request.name), "old-user-roles": list(change.oldRoles),
                    "new-user-roles": list(change.newRoles), "revoked-role-name": text(request.role),
                ])
        default: break
        }
    }

    private static func name(_ type: PermissionType) -> String {
        switch type {
        case .read: "READ"
        case .write: "WRITE"
        case .readWrite: "READWRITE"
        default: ""
        }
    }

    private func text(_ name: Bytes) -> Logger.Metadata.Value { "\(name.text)" }

    private func list(_ names: [Bytes]) -> Logger.Metadata.Value { .array(names.map(text)) }
}

internal import Apply
internal import Auth
internal import EtcdMessages
internal import Node
internal import Primitives

/// The Auth service (etcd v3.6 `server/etcdserver/api/v3rpc/auth.go`).
extension EtcdServices {
    /// Decodes a request, and passes it to the node. Names and permissions are validated when the log entry is applied.
    func dispatchUsers(_ method: EtcdMethod, _ message: RawSpan, _ token: RequestToken) throws(EtcdError) {
        if [.authenticate, .userAdd, .userChangePassword].contains(method) {
            guard try admit(method, message, token) else { return }
        }
        let sender = sender(token)
        switch method {
        case .authEnable: try propose(.authEnable, message, token) { (_: AuthEnableRequest) in .authEnable }
        case .authDisable: try propose(.authDisable, message, token) { (_: AuthDisableRequest) in .authDisable }
        case .authStatus:
            _ = try decode(AuthStatusRequest.self, message)
            node.users.read(.authStatus, from: sender, token)
        case .authenticate: node.users.authenticate(try decode(AuthenticateRequest.self, message), token)
        case .userAdd:
            let request = try decode(AuthUserAddRequest.self, message)
            try checkTexts(of: .authUserAdd(request))
            node.users.add(request, from: sender, token)
        case .userGet:
            node.users.read(.authUserGet(try decode(AuthUserGetRequest.self, message)), from: sender, token)
        case .userList:
            _ = try decode(AuthUserListRequest.self, message)
            node.users.read(.authUserList, from: sender, token)
        case .userDelete: try propose(.authUserDelete, message, token, RaftOperation.authUserDelete)
        case .userChangePassword:
            let request = try decode(AuthUserChangePasswordRequest.self, message)
            try checkTexts(of: .authUserChangePassword(request))
            node.users.changePassword(request, from: sender, token)
        case .userGrantRole: try propose(.authUserGrantRole, message, token, RaftOperation.authUserGrantRole)
        case .userRevokeRole: try propose(.authUserRevokeRole, message, token, RaftOperation.authUserRevokeRole)
        case .roleAdd: try propose(.authRoleAdd, message, token, RaftOperation.authRoleAdd)
        case .roleGet:
            node.users.read(.authRoleGet(try decode(AuthRoleGetRequest.self, message)), from: sender, token)
        case .roleList:
            _ = try decode(AuthRoleListRequest.self, message)
            node.users.read(.authRoleList, from: sender, token)
        case .roleDelete: try propose(.authRoleDelete, message, token, RaftOperation.authRoleDelete)
        case .roleGrantPermission:
            try propose(.authRoleGrantPermission, message, token, RaftOperation.authRoleGrantPermission)
        case .roleRevokePermission:
            try propose(.authRoleRevokePermission, message, token, RaftOperation.authRoleRevokePermission)
        default: unreachable("the method belongs to another service")
        }
    }

    private func propose<Request: EtcdMessage>(
        _ field: Proposal.Field, _ message: RawSpan, _ token: RequestToken, _ operation: (Request) -> RaftOperation
    ) throws(EtcdError) {
        let request = try decode(Request.self, message)
        try checkTexts(of: operation(request))
        propose(operation(request), as: Proposal(field, request), token)
    }

    /// Rejects texts that would crash an etcd member: a name that is too long, and a string that is not UTF-8 if this
    /// member reports version 3.7. Earlier versions accept such a string.
    private func checkTexts(of operation: RaftOperation) throws(EtcdError) {
        if case .authUserAdd(let user) = operation { try AuthStore.checkLength(ofName: user.name, of: "user") }
        if case .authRoleAdd(let role) = operation { try AuthStore.checkLength(ofName: role.name, of: "role") }
        if node.etcdVersion >= .etcd37, operation.hasInvalidText {
            throw Self.malformed("string field contains invalid UTF-8")
        }
    }
}

internal import Auth
internal import ClientAPI
internal import Environment
internal import EtcdMessages
internal import Primitives
internal import SimulatedPlatform

/// Administrators, who change users, roles and permissions, and the tokens of all clients.
struct UserClients {
    /// A call without a response.
    struct Call {
        let number: CallNumber
        let host: Int
        let request: UserRequest
        let sender: CallSender
        let start: UserHistory.Start
    }

    /// Maximum number of requests other than Authenticate.
    private let requestCount: Int
    private var entropy: SeededEntropy
    private var sentCount = 0
    private var calls: [Call] = []
    /// The latest token of each user.
    private var tokens: [Bytes: Bytes] = [:]
    /// Number of successful changes.
    private(set) var changeCount = 0
    /// Number of created tokens.
    private(set) var tokenCount = 0
    /// Number of requests of any client that were rejected because of their sender.
    private(set) var denialCount = 0

    /// Maximum number of calls that wait for a response.
    private static let maxCallCount = 4
    private static let names = [AuthStore.root, Bytes(text: "user-1"), Bytes(text: "user-2")]
    private static let roles = [Bytes(text: "role-1"), Bytes(text: "role-2"), Bytes(text: "role-3")]
    private static let passwords = [Bytes(text: "secret-1"), Bytes(text: "secret-2")]
    /// The ranges for which permissions are granted. Their first keys differ, as `UserModel` requires.
    private static let ranges: [(key: Bytes, rangeEnd: Bytes)] = [
        ([0], [0]), (Bytes(text: "key-0"), Bytes(text: "key-2")), (Bytes(text: "key-1"), []),
        (Bytes(text: "key-2"), Bytes(text: "key-4")), (Bytes(text: "key-3"), [0]),
    ]

    init(requestCount: Int, entropy: SeededEntropy) {
        self.requestCount = requestCount
        self.entropy = entropy
    }

    /// True if a client waits for a response.
    var isWaiting: Bool { !calls.isEmpty }

    // MARK: Senders

    /// Returns the identity of a client that sends other requests. Half of them have the certificate of an
    /// administrator, the others share the tokens of the users.
    func sender(ofClient client: Int) -> CallSender {
        requestCount == 0 || client % 2 == 0 ? .administrator : sender(Self.names[client / 2 % Self.names.count])
    }

    /// Returns a client with the latest token of a user; an anonymous client if there is none.
    func sender(_ user: Bytes) -> CallSender { tokens[user].map { .token($0, user: user) } ?? .anonymous }

    /// Discards the token of a user.
    mutating func forgetToken(of user: Bytes) { tokens[user] = nil }

    /// Records that a request was rejected because of its sender. An invalid or outdated token is not used again.
    mutating func denied(_ sender: CallSender, _ error: EtcdError) {
        denialCount += 1
        guard error == .invalidAuthToken || error == .authOldRevision, let user = sender.user else { return }
        if tokens[user] == sender.token { tokens[user] = nil }
    }

    // MARK: Requests

    /// Returns the next request; nil if there is none now.
    mutating func next(_ users: UserModel) -> (request: UserRequest, sender: CallSender)? {
        guard calls.count < Self.maxCallCount else { return nil }
        if users.isEnabled, let name = Self.names.first(where: { tokens[$0] == nil && users.hasPassword($0) }),
            entropy.below(4) > 0
        {
            let isGuess = entropy.below(5) == 0
            return (authentication(of: name, isGuess ? nil : users), .anonymous)
        }
        guard sentCount < requestCount else { return nil }
        sentCount += 1
        let operation = operation(users)
        switch entropy.below(10) {
        case 0: return (.operation(operation), .anonymous)
        case 1, 2: return (.operation(operation), sender(name()))
        default: return (.operation(operation), .administrator)
        }
    }

    /// Returns a request for a token.
    ///
    /// - Parameter users: Contain the correct password; nil to guess it.
    mutating func authentication(of name: Bytes, _ users: UserModel?) -> UserRequest {
        var request = AuthenticateRequest()
        request.name = name
        request.password = Self.passwords.first { users?.isPassword($0, of: name) == true } ?? password()
        return .authenticate(request)
    }

    private mutating func name() -> Bytes { Self.names[entropy.below(Self.names.count)] }

    private mutating func password() -> Bytes { Self.passwords[entropy.below(Self.passwords.count)] }

    private mutating func operation(_ users: UserModel) -> RaftOperation {
        let root = AuthStore.root
        // Most requests find authentication enabled.
        if !users.isEnabled, entropy.below(2) == 0 {
            if users.roles(of: root) == nil { return add(root) }
            return users.isAdministrator(root) ? .authEnable : grant(root, to: root)
        }
        let (user, role) = (name(), Self.roles[entropy.below(Self.roles.count)])
        switch entropy.below(24) {
        case 0...3: return users.roles(of: user) == nil ? add(user) : change(user)
        case 4...7: return grant(entropy.below(6) == 0 ? root : role, to: user)
        case 8...10: return .authRoleAdd(AuthRoleAddRequest(role))
        case 11...18: return changePermission(of: role)
        case 19: return .authRoleDelete(AuthRoleDeleteRequest(role))
        case 20: return entropy.below(2) == 0 ? .authDisable : .authEnable
        default: return read(user, role)
        }
    }

    private mutating func add(_ user: Bytes) -> RaftOperation {
        var request = AuthUserAddRequest()
        request.name = user
        var options = UserAddOptions()
        options.noPassword = entropy.below(8) == 0
        request.options = options
        if !options.noPassword { request.password = password() }
        return .authUserAdd(request)
    }

    private mutating func change(_ user: Bytes) -> RaftOperation {
        guard entropy.below(3) > 0 else {
            var request = AuthUserDeleteRequest()
            request.name = user
            return .authUserDelete(request)
        }
        var request = AuthUserChangePasswordRequest()
        (request.name, request.password) = (user, password())
        return .authUserChangePassword(request)
    }

    private mutating func grant(_ role: Bytes, to user: Bytes) -> RaftOperation {
        guard role == AuthStore.root || entropy.below(4) > 0 else {
            var request = AuthUserRevokeRoleRequest()
            (request.name, request.role) = (user, entropy.below(2) == 0 ? AuthStore.root : role)
            return .authUserRevokeRole(request)
        }
        var request = AuthUserGrantRoleRequest()
        (request.user, request.role) = (user, role)
        return .authUserGrantRole(request)
    }

    private mutating func changePermission(of role: Bytes) -> RaftOperation {
        let range = Self.ranges[entropy.below(Self.ranges.count)]
        guard entropy.below(4) > 0 else {
            var request = AuthRoleRevokePermissionRequest()
            (request.role, request.key, request.rangeEnd) = (role, range.key, range.rangeEnd)
            return .authRoleRevokePermission(request)
        }
        var permission = AuthPermission()
        (permission.key, permission.rangeEnd) = range
        permission.permType = [.read, .write, .readWrite, .readWrite][entropy.below(4)]
        var request = AuthRoleGrantPermissionRequest()
        (request.name, request.perm) = (role, permission)
        return .authRoleGrantPermission(request)
    }

    private mutating func read(_ user: Bytes, _ role: Bytes) -> RaftOperation {
        switch entropy.below(5) {
        case 0: return .authStatus
        case 1: return .authUserList
        case 2: return .authRoleList
        case 3:
            var request = AuthUserGetRequest()
            request.name = user
            return .authUserGet(request)
        default:
            var request = AuthRoleGetRequest()
            request.role = role
            return .authRoleGet(request)
        }
    }

    // MARK: Calls

    mutating func started(_ call: Call) { calls.append(call) }

    func isAwaited(_ number: CallNumber) -> Bool { calls.contains { $0.number == number } }

    mutating func gaveUp(_ number: CallNumber) { calls.removeAll { $0.number == number } }

    /// Records that a member is gone, with all its connections.
    mutating func disconnected(from host: Int) { calls.removeAll { $0.host == host } }

    /// Removes a call that received this result, and returns it.
    mutating func completed(_ number: CallNumber, _ result: Result<EncodedResponse, EtcdError>) -> Call? {
        guard let position = calls.firstIndex(where: { $0.number == number }) else { return nil }
        let call = calls.remove(at: position)
        switch (call.request, result) {
        case (.authenticate(let request), .success(let response)):
            tokens[request.name] = try? AuthenticateResponse(decoding: response.body).token
            tokenCount += 1
        case (.operation(let operation), .success): if operation.concernsUsers { changeCount += 1 }
        case (_, .failure(let error)): if ClusterHistory.isDenial(error) { denied(call.sender, error) }
        }
        return call
    }
}

extension AuthRoleAddRequest {
    fileprivate init(_ name: Bytes) {
        self.init()
        self.name = name
    }
}

extension AuthRoleDeleteRequest {
    fileprivate init(_ role: Bytes) {
        self.init()
        self.role = role
    }
}

/// A request about users and roles.
enum UserRequest {
    case authenticate(AuthenticateRequest)
    case operation(RaftOperation)

    /// The method and the message of the client's call.
    var call: (method: EtcdMethod, message: any EtcdMessage) {
        switch self {
        case .authenticate(let request): (.authenticate, request)
        case .operation(.authEnable): (.authEnable, AuthEnableRequest())
        case .operation(.authDisable): (.authDisable, AuthDisableRequest())
        case .operation(.authStatus): (.authStatus, AuthStatusRequest())
        case .operation(.authUserAdd(let request)): (.userAdd, request)
        case .operation(.authUserDelete(let request)): (.userDelete, request)
        case .operation(.authUserChangePassword(let request)): (.userChangePassword, request)
        case .operation(.authUserGrantRole(let request)): (.userGrantRole, request)
        case .operation(.authUserRevokeRole(let request)): (.userRevokeRole, request)
        case .operation(.authUserGet(let request)): (.userGet, request)
        case .operation(.authUserList): (.userList, AuthUserListRequest())
        case .operation(.authRoleAdd(let request)): (.roleAdd, request)
        case .operation(.authRoleDelete(let request)): (.roleDelete, request)
        case .operation(.authRoleGrantPermission(let request)): (.roleGrantPermission, request)
        case .operation(.authRoleRevokePermission(let request)): (.roleRevokePermission, request)
        case .operation(.authRoleGet(let request)): (.roleGet, request)
        case .operation(.authRoleList): (.roleList, AuthRoleListRequest())
        case .operation: unreachable("the operation does not concern users")
        }
    }
}

package import EtcdMessages
package import Primitives
package import Store

/// Users, roles, permissions and the state of authentication: the buckets `auth`, `authUsers` and `authRoles` with a
/// copy in memory (etcd v3.6 `server/auth/store.go`).
package final class AuthStore {
    private let store: Store
    /// True if authentication is enabled and requests need permissions.
    package private(set) var isEnabled = false
    /// The auth revision: the number of changes to users and roles. Never 0.
    package private(set) var revision: UInt64
    private(set) var users: [Bytes: AuthUser] = [:]
    private(set) var roles: [Bytes: AuthRole] = [:]
    package var tokens: SimpleTokens
    /// The signed tokens; nil if the member uses simple tokens.
    package internal(set) var signedTokens: SignedTokens?
    /// Returns the order that decides about empty ranges, which depends on the current cluster version.
    package var intervalOrder: () -> IntervalOrder = { .start }
    /// Cache of the combined permissions by user name. Every change clears it.
    private var permissions: [Bytes: UserPermissions] = [:]

    /// Name of the user and of the role with all permissions.
    package static let root = Bytes(text: "root")
    /// Key in the `auth` bucket. Its value is one byte, 0 or 1.
    package static let enabledKey = Bytes(text: "authEnabled")
    /// Key in the `auth` bucket. Its value has 8 bytes, big-endian.
    package static let revisionKey = Bytes(text: "authRevision")
    /// etcd's default of `--auth-token-ttl`.
    package static let defaultTokenLifetimeNanoseconds: UInt64 = 300_000_000_000
    /// Maximum length of a name in bytes: the maximum length of a key in bbolt.
    private static let maxNameByteCount = 32768

    /// - Parameters:
    ///   - tokenLifetimeNanoseconds: Time after which an unused simple token expires.
    ///   - tokenSigner: Signs tokens; nil if the member uses simple tokens.
    package init(
        store: Store, tokenLifetimeNanoseconds: UInt64 = AuthStore.defaultTokenLifetimeNanoseconds,
        tokenSigner: TokenSigner? = nil
    ) throws(StoreError) {
        self.store = store
        signedTokens = tokenSigner.map { SignedTokens(signer: $0) }
        tokens = SimpleTokens(lifetimeNanoseconds: tokenLifetimeNanoseconds)
        isEnabled = try store.value(.auth, key: Self.enabledKey) == [1]
        revision = 0
        if let record = try store.value(.auth, key: Self.revisionKey) {
            guard let number = UInt64(bigEndianBytes: record) else {
                throw .corrupt("\(Self.revisionKey.text) has \(record.count) bytes, not 8")
            }
            revision = number
        }
        for record in try Self.records(store, .authUsers) {
            guard let user = try? AuthUser(decoding: record.value), user.name == record.key else {
                throw .corrupt("the record of user \(record.key.text) is malformed")
            }
            users[user.name] = user
        }
        for record in try Self.records(store, .authRoles) {
            guard let role = try? AuthRole(decoding: record.value), role.name == record.key else {
                throw .corrupt("the record of role \(record.key.text) is malformed")
            }
            roles[role.name] = role
        }
        if revision == 0 { bumpRevision() }
    }

    private static func records(
        _ store: Store, _ bucket: Bucket
    ) throws(StoreError) -> [(key: Bytes, value: Bytes)] {
        var records: [(key: Bytes, value: Bytes)] = []
        try store.scan(bucket, from: [], to: nil) { key, value in
            records.append((Bytes(copying: key), Bytes(copying: value)))
            return true
        }
        return records
    }

    // MARK: Writing

    func setEnabled(_ enabled: Bool) {
        isEnabled = enabled
        store.put(.auth, key: Self.enabledKey, value: [enabled ? 1 : 0])
        permissions = [:]
    }

    /// Increments the auth revision. Must be called after each change.
    func bumpRevision() {
        // Wraps, so that a revision from a damaged store cannot cause a trap.
        revision &+= 1
        store.put(.auth, key: Self.revisionKey, value: Bytes(bigEndian: revision))
        if Canary.permissionsOutdated.isChosen { return }
        permissions = [:]
    }

    func put(_ user: AuthUser) {
        users[user.name] = user
        store.put(.authUsers, key: user.name, value: user.encoded())
    }

    func removeUser(_ name: Bytes) {
        users[name] = nil
        store.delete(.authUsers, key: name)
    }

    func put(_ role: AuthRole) {
        roles[role.name] = role
        store.put(.authRoles, key: role.name, value: role.encoded())
    }

    func removeRole(_ name: Bytes) {
        roles[name] = nil
        store.delete(.authRoles, key: name)
    }

    /// Takes the tokens of `old`, which this store replaces after a snapshot was installed. Tokens are not persisted.
    /// If users or roles changed in between, the tokens may be invalid, so they are dropped, and clients must
    /// authenticate again.
    package func takeTokens(of old: AuthStore) {
        if revision == old.revision, isEnabled == old.isEnabled { tokens = old.tokens }
    }

    // MARK: Reading

    package func user(_ name: Bytes) -> AuthUser? { users[name] }

    package func role(_ name: Bytes) -> AuthRole? { roles[name] }

    /// Throws an error if a name cannot be stored. etcd crashes at an entry with such a name, and again at every start.
    ///
    /// - Parameter kind: "user" or "role".
    package static func checkLength(ofName name: Bytes, of kind: String) throws(EtcdError) {
        guard name.count <= maxNameByteCount else { throw .malformedEntry("a \(kind) with too long a name") }
    }

    /// The names of all users, in the order of the bucket.
    package var userNames: [Bytes] { users.keys.sorted { $0.precedes($1) } }

    /// The names of all roles, in the order of the bucket.
    package var roleNames: [Bytes] { roles.keys.sorted { $0.precedes($1) } }

    /// Returns the combined permissions of a user's roles.
    func permissions(of user: AuthUser) -> UserPermissions {
        if let known = permissions[user.name] { return known }
        let found = UserPermissions(user.roles.flatMap { roles[$0]?.keyPermission ?? [] })
        permissions[user.name] = found
        return found
    }
}

/// The lease information that permission checks need.
package protocol LeaseKeys: AnyObject {
    /// Returns the first key of a lease that does not precede `start`; nil if there is no such key or lease.
    func firstKey(attachedTo lease: LeaseID, from start: Bytes) -> Bytes?
}

/// Permission checks.
extension AuthStore {
    /// Checks that the sender of a request has all required permissions. Always succeeds while authentication is
    /// disabled.
    ///
    /// - Throws: `UserEmpty`, `UserNotFound`, `AuthOldRevision` or `PermissionDenied`.
    package func check(
        _ request: AuthorizedRequest, at checkpoint: AuthCheckpoint, _ credentials: Credentials,
        leases: some LeaseKeys
    ) throws(EtcdError) {
        guard isEnabled else { return }
        let senders = request.permittedSenders(at: checkpoint)
        if case .users = senders, credentials == .none { throw .userEmpty }
        for requirement in senders.requirements {
            try check(requirement, credentials, leases: leases)
        }
    }

    private func check(
        _ requirement: AuthRequirement, _ credentials: Credentials, leases: some LeaseKeys
    ) throws(EtcdError) {
        switch requirement {
        case .access(let key, let rangeEnd, let right):
            try checkAccess(credentials, right) { $0.contains(key: key, rangeEnd: rangeEnd, order: intervalOrder) }
        case .leaseKeys(let id, let right):
            if isAdministrator(credentials) || leases.firstKey(attachedTo: id, from: []) == nil { return }
            try checkAccess(credentials, right) { $0.containsKeys(attachedTo: id, leases) }
        case .administrator:
            try checkAdministrator(credentials)
        case .administratorOrUser(let name):
            if name != credentials.username { try checkAdministrator(credentials) }
        case .administratorOrRole(let name):
            if user(credentials.username)?.roles.contains(name) != true { try checkAdministrator(credentials) }
        }
    }

    /// - Parameter areSufficient: Examines the keys for which the user has the right.
    private func checkAccess(
        _ credentials: Credentials, _ right: AccessRight, areSufficient: (KeyIntervals) -> Bool
    ) throws(EtcdError) {
        guard credentials.authRevision != 0 else { throw .userEmpty }
        guard credentials.authRevision >= revision || Canary.authRevisionIgnored.isChosen else {
            throw .authOldRevision
        }
        guard let user = user(credentials.username) else { throw .permissionDenied }
        if user.roles.contains(Self.root) { return }
        guard areSufficient(permissions(of: user).keys(with: right)) else { throw .permissionDenied }
    }

    /// Returns whether the user has the role `root`. Unlike key permissions, this does not depend on the auth revision
    /// of the credentials.
    private func isAdministrator(_ credentials: Credentials) -> Bool {
        user(credentials.username)?.roles.contains(Self.root) == true
    }

    private func checkAdministrator(_ credentials: Credentials) throws(EtcdError) {
        guard !credentials.username.isEmpty else { throw .userEmpty }
        // A signed token or a certificate can name a user that does not exist.
        guard user(credentials.username) != nil else { throw .userNotFound }
        guard isAdministrator(credentials) else { throw .permissionDenied }
    }
}

/// The sender of a client's request, as identified by the token in its metadata.
package enum Sender: Equatable, Sendable {
    /// The request has no token, or authentication is disabled.
    case anonymous
    /// A user. The auth revision is that of a signed token, or nil for the current one. A client with a verified
    /// certificate but without a name is the user with the empty name, who cannot have roles.
    case user(Bytes, authRevision: UInt64? = nil)
    /// The request has an unknown or expired token.
    case invalidToken
}

extension AuthStore {
    /// Identifies the sender of a request by its token, and extends the lifetime of a simple token. Tokens are ignored
    /// while authentication is disabled.
    ///
    /// - Parameter unixSeconds: The current time in seconds since 1970.
    package func sender(token: Bytes?, unixSeconds: Int64) -> Sender {
        guard isEnabled, let token else { return .anonymous }
        if signedTokens != nil {
            return signedTokens?.use(token, unixSeconds: unixSeconds).map { .user($0.user, authRevision: $0.revision) }
                ?? .invalidToken
        }
        return tokens.use(token).map { .user($0) } ?? .invalidToken
    }

    /// Returns the credentials of a sender for a request that is proposed or executed now.
    ///
    /// A simple token always has the current auth revision, so only changes between proposal and execution are
    /// detected (etcd v3.6 `server/auth/simple_token.go`, `info`).
    package func credentials(of sender: Sender) throws(EtcdError) -> Credentials {
        guard isEnabled else { return .none }
        switch sender {
        case .anonymous: return .none
        case .user(let name, let tokenRevision):
            return Credentials(username: name, authRevision: tokenRevision ?? revision)
        case .invalidToken: throw .invalidAuthToken
        }
    }
}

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

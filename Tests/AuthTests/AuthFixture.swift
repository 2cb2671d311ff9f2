import Auth
import EtcdMessages
import Primitives
import SimulatedPlatform
import Store
import Testing

/// Attached keys that a test defines.
final class FixedLeases: LeaseKeys {
    var keys: [LeaseID: [Bytes]] = [:]

    func firstKey(attachedTo lease: LeaseID, from start: Bytes) -> Bytes? {
        keys[lease]?.filter { !$0.precedes(start) }.min { $0.precedes($1) }
    }
}

/// An auth store with functions that shorten the tests.
struct AuthFixture {
    let store: Store
    let auth: AuthStore
    let leases = FixedLeases()

    init(tokenSigner: TokenSigner? = nil) throws {
        store = try Store.open(disk: SimulatedDisk(), path: "/db")
        auth = try AuthStore(store: store, tokenSigner: tokenSigner)
    }

    func addUser(_ name: String, hashedPassword: String = "", noPassword: Bool? = nil) throws(EtcdError) {
        var request = AuthUserAddRequest()
        request.name = Bytes(text: name)
        request.hashedPassword = Bytes(text: hashedPassword)
        if let noPassword {
            var options = UserAddOptions()
            options.noPassword = noPassword
            request.options = options
        }
        try auth.addUser(request)
    }

    func changePassword(_ name: String, hashed: String) throws(EtcdError) {
        var request = AuthUserChangePasswordRequest()
        request.name = Bytes(text: name)
        request.hashedPassword = Bytes(text: hashed)
        try auth.changePassword(request)
    }

    func grantRole(_ user: String, _ role: String) throws(EtcdError) {
        var request = AuthUserGrantRoleRequest()
        request.user = Bytes(text: user)
        request.role = Bytes(text: role)
        try auth.grantRole(request)
    }

    func revokeRole(_ user: String, _ role: String) throws(EtcdError) {
        var request = AuthUserRevokeRoleRequest()
        request.name = Bytes(text: user)
        request.role = Bytes(text: role)
        try auth.revokeRole(request)
    }

    func grant(_ role: String, _ type: PermissionType, _ key: Bytes, _ rangeEnd: Bytes = []) throws(EtcdError) {
        var request = AuthRoleGrantPermissionRequest()
        request.name = Bytes(text: role)
        var permission = AuthPermission()
        permission.permType = type
        permission.key = key
        permission.rangeEnd = rangeEnd
        request.perm = permission
        try auth.grantPermission(request)
    }

    func revoke(_ role: String, _ key: Bytes, _ rangeEnd: Bytes = []) throws(EtcdError) {
        var request = AuthRoleRevokePermissionRequest()
        request.role = Bytes(text: role)
        request.key = key
        request.rangeEnd = rangeEnd
        try auth.revokePermission(request)
    }

    func authenticate(_ name: String, prefix: String, index: UInt64) throws(EtcdError) -> Bytes {
        var request = InternalAuthenticateRequest()
        request.name = Bytes(text: name)
        request.simpleToken = Bytes(text: prefix)
        return try auth.authenticate(request, index: LogIndex(index))
    }

    /// Creates the user root with the role root, and enables authentication.
    func enable() throws(EtcdError) {
        try addUser("root")
        try grantRole("root", "root")
        try auth.enable()
    }

    /// Returns credentials of a user with the current revision, as after a login.
    func now(_ name: String) -> Credentials {
        Credentials(username: Bytes(text: name), authRevision: auth.revision)
    }

    /// Returns the reason for a rejection, or nil if the request is permitted.
    func rejection(
        _ request: AuthorizedRequest, _ credentials: Credentials, at checkpoint: AuthCheckpoint = .execution
    ) -> EtcdError? {
        do throws(EtcdError) {
            try auth.check(request, at: checkpoint, credentials, leases: leases)
            return nil
        } catch {
            return error
        }
    }

    /// Expects that the stored state equals the state in memory, as after a restart.
    func expectStored(sourceLocation: SourceLocation = #_sourceLocation) throws {
        let restarted = try AuthStore(store: store)
        #expect(restarted.isEnabled == auth.isEnabled, sourceLocation: sourceLocation)
        #expect(restarted.revision == auth.revision, sourceLocation: sourceLocation)
        #expect(restarted.userNames == auth.userNames, sourceLocation: sourceLocation)
        #expect(restarted.roleNames == auth.roleNames, sourceLocation: sourceLocation)
        for name in auth.userNames {
            #expect(restarted.user(name) == auth.user(name), sourceLocation: sourceLocation)
        }
        for name in auth.roleNames {
            #expect(restarted.role(name) == auth.role(name), sourceLocation: sourceLocation)
        }
    }

    /// Expects that a change fails and has no effect.
    func expectRejected(
        _ error: EtcdError, sourceLocation: SourceLocation = #_sourceLocation, _ change: () throws -> Void
    ) throws {
        let revision = auth.revision
        #expect(throws: error, sourceLocation: sourceLocation) { try change() }
        #expect(auth.revision == revision, sourceLocation: sourceLocation)
        try expectStored(sourceLocation: sourceLocation)
    }
}

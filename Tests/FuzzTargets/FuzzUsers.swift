internal import Auth
internal import Environment
internal import EtcdMessages
internal import Primitives
internal import SimulatedPlatform
internal import Store

/// A key that accepts every signature, so that the fuzzer reaches the contents of signed tokens.
private struct AcceptingKey: TokenKey {
    let algorithm = "HS256"

    func signature(of text: Bytes) -> Bytes? { [1, 2, 3] }

    func verifies(_ signature: Bytes, of text: Bytes) -> Bool { true }
}

/// All leases have the same keys.
private final class AttachedKeys: LeaseKeys {
    func firstKey(attachedTo lease: LeaseID, from start: Bytes) -> Bytes? { [[1], [2]].first { !$0.precedes(start) } }
}

/// Executes requests about users and roles, and checks permissions and signed tokens.
///
/// The input is a sequence of steps: a byte for the kind, a byte for the length, and a message or token.
private struct Session {
    let store: Store
    let auth: AuthStore
    let signer = TokenSigner(key: AcceptingKey(), lifetimeSeconds: 300)
    let leases = AttachedKeys()

    init() throws(StoreError) {
        store = try Store.open(disk: SimulatedDisk(), path: "/db")
        auth = try AuthStore(store: store, tokenSigner: signer)
    }

    func run(_ input: Bytes) throws {
        var position = 0
        while position + 2 <= input.count {
            let end = min(input.count, position + 2 + Int(input[position + 1]))
            let message = Bytes(input[position + 2..<end])
            let revision = auth.revision
            do {
                try execute(input[position] % 14, message)
            } catch is MessageError {
            } catch is EtcdError {
                assertAlways(auth.revision == revision, "a rejected request changes nothing")
            }
            position = end
        }
        let restarted = try AuthStore(store: store)
        assertAlways(
            restarted.isEnabled == auth.isEnabled && restarted.revision == auth.revision
                && restarted.userNames == auth.userNames && restarted.roleNames == auth.roleNames,
            "a restart preserves the state")
        for name in auth.userNames { assertAlways(restarted.user(name) == auth.user(name), "users are preserved") }
        for name in auth.roleNames { assertAlways(restarted.role(name) == auth.role(name), "roles are preserved") }
    }

    private func execute(_ kind: UInt8, _ message: Bytes) throws {
        switch kind {
        case 0: try auth.addUser(AuthUserAddRequest(decoding: message))
        case 1: try auth.deleteUser(AuthUserDeleteRequest(decoding: message).name)
        case 2: try auth.changePassword(AuthUserChangePasswordRequest(decoding: message))
        case 3: try auth.grantRole(AuthUserGrantRoleRequest(decoding: message))
        case 4: try auth.revokeRole(AuthUserRevokeRoleRequest(decoding: message))
        case 5: try auth.addRole(AuthRoleAddRequest(decoding: message).name)
        case 6: try auth.deleteRole(AuthRoleDeleteRequest(decoding: message).role)
        case 7: try auth.grantPermission(AuthRoleGrantPermissionRequest(decoding: message))
        case 8: try auth.revokePermission(AuthRoleRevokePermissionRequest(decoding: message))
        case 9: try auth.enable()
        case 10: auth.disable()
        case 11: _ = auth.sender(token: message, unixSeconds: 1000)
        case 12: checkNewToken(of: message)
        default: try checkNesting(TxnRequest(decoding: message))
        }
    }

    /// A member must accept its own tokens.
    private func checkNewToken(of user: Bytes) {
        guard auth.isEnabled, let token = signer.token(user: user, revision: auth.revision, unixSeconds: 1000) else {
            return
        }
        guard case .user(_, let revision) = auth.sender(token: token, unixSeconds: 1299) else {
            unreachable("a new token is valid")
        }
        assertAlways(revision == auth.revision, "a token contains the auth revision")
        assertAlways(auth.sender(token: token, unixSeconds: 1300) == .invalidToken, "a token expires")
    }

    /// A rejected request must also be rejected as a part of another one.
    private func checkNesting(_ txn: TxnRequest) {
        var operation = RequestOp()
        operation.request = .txn(txn)
        var outer = TxnRequest()
        outer.failure = [operation]
        for name in auth.userNames {
            assertAlways(isAllowed(txn, name) == isAllowed(outer, name), "nesting does not change permissions")
        }
    }

    private func isAllowed(_ txn: TxnRequest, _ user: Bytes) -> Bool {
        let credentials = Credentials(username: user, authRevision: auth.revision)
        return (try? auth.check(.operation(.txn(txn)), at: .execution, credentials, leases: leases)) != nil
    }
}

func fuzzUsers(_ data: Bytes) {
    do {
        try Session().run(data)
    } catch {
        unreachable("the simulated disk has no faults: \(error)")
    }
}

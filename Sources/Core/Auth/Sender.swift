package import Primitives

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

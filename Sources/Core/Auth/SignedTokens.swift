internal import Primitives

/// Signed tokens of clients, and the cache of those that were verified.
///
/// A token contains the user and an auth revision. Every member with the key accepts it, also after a restart, until
/// users or roles change.
package struct SignedTokens: Sendable {
    package let signer: TokenSigner
    /// The claims of verified tokens. Verifying a signature takes longer than most requests.
    private var verified: [Bytes: TokenSigner.Claims] = [:]
    /// Number of bytes of the tokens in `verified`.
    private(set) var byteCount = 0

    /// Size of the cache in bytes. It is emptied when it is full.
    static let maxByteCount = 8 << 20
    /// Additional memory for each token.
    private static let overheadByteCount = 128

    package init(signer: TokenSigner) {
        self.signer = signer
    }

    /// Returns the user and the auth revision in a token; nil if the token is invalid or expired.
    mutating func use(_ token: Bytes, unixSeconds: Int64) -> (user: Bytes, revision: UInt64)? {
        let known = verified[token]
        guard let claims = known ?? signer.claims(of: token), claims.isCurrent(unixSeconds: unixSeconds) else {
            return nil
        }
        if known == nil { add(token, claims) }
        return (claims.user, claims.revision)
    }

    private mutating func add(_ token: Bytes, _ claims: TokenSigner.Claims) {
        let size = token.count + Self.overheadByteCount
        if byteCount + size > Self.maxByteCount {
            verified = [:]
            byteCount = 0
        }
        verified[token] = claims
        byteCount += size
    }
}

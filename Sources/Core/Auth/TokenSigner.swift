package import Environment
package import Primitives

/// Creates and verifies signed tokens: JSON Web Tokens (RFC 7519) with etcd's claims `username`, `revision` and `exp`
/// (etcd v3.6 `server/auth/jwt.go`). The tokens of an etcd with the same key are equal.
package struct TokenSigner: Sendable {
    /// The content of a valid token.
    struct Claims: Equatable, Sendable {
        var user: Bytes
        /// The auth revision at which the token was created.
        var revision: UInt64
        /// The time from which the token is invalid, in seconds since 1970; nil for never.
        var expiry: Double?
        /// The time from which the token is valid, in seconds since 1970; nil if it always was.
        var start: Double?

        func isCurrent(unixSeconds: Int64) -> Bool {
            let now = Double(unixSeconds)
            return expiry.map { now < $0 } != false && start.map { now >= $0 } != false
        }
    }

    private let key: any TokenKey
    private let lifetimeSeconds: Int64
    /// The encoded header, which is the same in all tokens.
    private let header: Bytes

    package init(key: any TokenKey, lifetimeSeconds: Int64) {
        self.key = key
        self.lifetimeSeconds = lifetimeSeconds
        header = Base64.encodeURL(
            JSONValue.object([JSONMember("alg", .string(text: key.algorithm)), JSONMember("typ", .string(text: "JWT"))])
                .encoded())
    }

    /// Creates a token; nil if the key can only verify signatures.
    package func token(user: Bytes, revision: UInt64, unixSeconds: Int64) -> Bytes? {
        let claims = JSONValue.object([
            JSONMember("exp", .number(unixSeconds.addingReportingOverflow(lifetimeSeconds).partialValue)),
            JSONMember("revision", .number(revision)), JSONMember("username", .string(user)),
        ])
        let text = header + [Self.separator] + Base64.encodeURL(claims.encoded())
        return key.signature(of: text).map { text + [Self.separator] + Base64.encodeURL($0) }
    }

    private static let separator = UInt8(ascii: ".")
    /// Maximum size of an encoded signature in bytes. The largest RSA key of OpenSSL needs 2,731.
    private static let maxSignatureByteCount = 4096

    /// Returns the claims of a token with a valid signature; otherwise nil. The caller must check the times.
    ///
    /// The signature must have the algorithm of the key. Otherwise a client could, for example, use a public key as the
    /// secret of an HMAC.
    func claims(of token: Bytes) -> Claims? {
        let parts = token.split(separator: Self.separator, maxSplits: 3, omittingEmptySubsequences: false)
        // The signature comes first, because parsing a stranger's token would take much longer.
        guard parts.count == 3, parts[2].count <= Self.maxSignatureByteCount,
            let signature = Base64.decodeURL(parts[2]),
            key.verifies(signature, of: Bytes(token[..<parts[1].endIndex])), let header = Base64.decodeURL(parts[0]),
            case .string(let algorithm)? = Self.member("alg", of: header), algorithm == Bytes(text: key.algorithm),
            let claims = Base64.decodeURL(parts[1]).flatMap({ try? JSONValue.parse($0) }),
            case .string(let user)? = claims.member("username"), let revision = claims.member("revision")?.finiteNumber,
            let expiry = claims.time("exp"), let start = claims.time("nbf")
        else { return nil }
        return UInt64(exactly: revision.rounded(.towardZero)).map {
            Claims(user: user, revision: $0, expiry: expiry, start: start)
        }
    }

    private static func member(_ name: String, of text: Bytes) -> JSONValue? {
        (try? JSONValue.parse(text))?.member(name)
    }
}

extension JSONValue {
    /// Returns the last object member with exactly this name.
    fileprivate func member(_ name: String) -> JSONValue? {
        guard case .object(let members) = self else { return nil }
        let name = Bytes(text: name)
        return members.last { $0.key == name }?.value
    }

    fileprivate var finiteNumber: Double? {
        guard case .number(let text) = self, let number = Double(text), number.isFinite else { return nil }
        return number
    }

    /// Returns the time in a claim, or `.some(nil)` if the claim is missing or 0. nil if it is not a number.
    fileprivate func time(_ name: String) -> Double?? {
        guard let value = member(name) else { return .some(nil) }
        return value.finiteNumber.map { $0 == 0 ? nil : $0 }
    }
}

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

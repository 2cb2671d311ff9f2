internal import Primitives
internal import Synchronization
internal import X509

/// The results of a policy for the certificates that it has accepted in the current second.
///
/// The policy is pure, so equal arguments have equal results. Clients often open many connections at once with one
/// certificate, and its signature costs 7 % of a connection.
final class RecentIdentities: Sendable {
    private struct State {
        var unixSeconds: Int64 = 0
        var identities: [Credentials: CertificateIdentity] = [:]
    }

    private static let maxCount = 32

    private let policy: CertificatePolicy
    private let state = Mutex(State())

    init(of policy: CertificatePolicy) {
        self.policy = policy
    }

    /// Returns the result of `CertificatePolicy.verify`.
    func verify(_ credentials: Credentials, unixSeconds: Int64) -> Result<CertificateIdentity, CertificateRejection> {
        let known = state.withLock { $0.unixSeconds == unixSeconds ? $0.identities[credentials] : nil }
        if let known { return .success(known) }
        let result = policy.verify(credentials.chain, of: credentials.party, unixSeconds: unixSeconds)
        state.withLock { state in
            if state.unixSeconds != unixSeconds { state = State(unixSeconds: unixSeconds) }
            if state.identities.count < Self.maxCount { state.identities[credentials] = try? result.get() }
        }
        return result
    }
}

/// The certificates that the other side of a connection has presented, and its role and address.
struct Credentials: Hashable {
    let chain: [Bytes]
    let party: CertificatePolicy.Party
}

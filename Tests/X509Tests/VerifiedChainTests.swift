import Primitives
import Testing

@testable import X509

@Suite struct VerifiedChainTests {
    private let root = TestCertificate("root", Extension.authority)
    private let middle = TestCertificate("middle", Extension.authority).with { $0.serial = [2] }
    private let other = TestCertificate("other", Extension.authority).with { $0.serial = [3] }
    private let leaf = TestCertificate("leaf", Extension.names(host("a.example"))).with {
        $0.serial = [4]
        $0.validity = ["200101000000Z", "300101000000Z"]
    }

    private func verified(_ chain: [Bytes], by authority: Bytes) throws -> VerifiedChain {
        let policy = try CertificatePolicy(trusting: authority)
        return try #require(
            policy.verify(chain, of: .client(address: nil), unixSeconds: TestCertificate.now).get().chain)
    }

    private func policy(trusting authority: Bytes, revoking serial: Bytes) throws -> CertificatePolicy {
        let time = DERTag.utcTime.encode("200101000000Z".utf8)
        let entries = sequence(sequence(DERTag.integer.encode(serial), time))
        let list = sequence(
            sequence(root.algorithm, root.subject, time, entries), root.algorithm, DERTag.bitString.encode([0]))
        var policy = try CertificatePolicy(trusting: authority)
        policy.revocations = .list(try #require(RevocationList(file: list)))
        return policy
    }

    @Test func aChangedAuthorityHasTheVerdictOfANewHandshake() throws {
        let (chain, trusted) = ([leaf.signed(by: middle), other.selfSigned, middle.signed(by: root)], root.selfSigned)
        func restricted(_ restriction: Bytes) -> Bytes { root.with { $0.extensions.append(restriction) }.selfSigned }
        let permitting = [
            trusted, root.selfSigned, middle.selfSigned, chain[0], chain[2],
            restricted(Extension.usages(.clientAuthentication)),
        ]
        let rejecting = [
            other.selfSigned, chain[1], leaf.selfSigned, root.with { $0.key = TestKey() }.selfSigned,
            root.with { $0.subject = other.subject }.selfSigned, root.with { $0.extensions = [] }.selfSigned,
            root.with { $0.validity = ["200101000000Z", "210101000000Z"] }.selfSigned,
            root.with { $0.extensions = [Extension.make(.basicConstraints, sequence([1, 1, 0xFF], encode(0)))] }
                .selfSigned,
            restricted(Extension.constraint(host("invalid"))), restricted(Extension.usages(.serverAuthentication)),
        ]
        let connection = try verified(chain, by: trusted)
        for authority in permitting + rejecting {
            let (policy, isPermitted) = (try CertificatePolicy(trusting: authority), permitting.contains(authority))
            #expect((policy.rejection(chain) == nil) == isPermitted)
            #expect((policy.rejection(of: connection, unixSeconds: TestCertificate.now) == nil) == isPermitted)
        }
    }

    @Test func aConnectionOutlastsItsCertificateAlsoWithARenewedAuthority() throws {
        let (trusted, later) = (root.selfSigned, TestCertificate.now + 5 * 365 * 86_400)
        let connection = try verified([leaf.signed(by: root)], by: trusted)
        let renewed = root.with { $0.validity = ["310101000000Z", "490101000000Z"] }.selfSigned
        for authority in [trusted, renewed] {
            #expect(try CertificatePolicy(trusting: authority).rejection(of: connection, unixSeconds: later) == nil)
        }
    }

    @Test func aRenewedAuthorityNeedNotBeValidYet() throws {
        let connection = try verified([leaf.signed(by: root)], by: root.selfSigned)
        let renewed = root.with { $0.validity = ["310101000000Z", "490101000000Z"] }.selfSigned
        #expect(
            try CertificatePolicy(trusting: renewed).rejection(of: connection, unixSeconds: TestCertificate.now) == nil)
    }

    @Test(arguments: [31, 32, 95_000])
    func aLongSerialNumberIsNotKeptButCanBeRevoked(byteCount: Int) throws {
        let (serial, trusted) = (Bytes(repeating: 1, count: byteCount), root.selfSigned)
        let connection = try verified(
            [leaf.signed(by: root), other.with { $0.serial = serial }.selfSigned], by: trusted)
        #expect(connection.byteCount < 2000)
        let rejections = try [serial, serial.dropLast() + [2]].map {
            try policy(trusting: trusted, revoking: $0).rejection(of: connection, unixSeconds: TestCertificate.now)
        }
        #expect(rejections == [.revoked(serial: byteCount < 32 ? serial : SHA256.digest(serial)), nil])
    }

    /// Their check can take 0.3 s for each connection.
    @Test func changedNameConstraintsNeedANewHandshake() throws {
        let authorities = ["example", "example", "a.example"].map { domain in
            root.with { $0.extensions.append(Extension.constraint(host(domain))) }.selfSigned
        }
        let chain = [leaf.signed(by: root)]
        let (connection, policies) = try (
            verified(chain, by: authorities[0]),
            (authorities + [root.selfSigned]).map { try CertificatePolicy(trusting: $0) }
        )
        #expect(policies.allSatisfy { $0.rejection(chain) == nil })
        let results = policies.map { $0.rejection(of: connection, unixSeconds: TestCertificate.now) == nil }
        #expect(results == [true, true, false, true])
    }

    @Test func anotherPathNeedsANewHandshake() throws {
        let chain = [leaf.signed(by: root), root.signed(by: other)]
        let (connection, policy) = (
            try verified(chain, by: root.selfSigned), try CertificatePolicy(trusting: other.selfSigned)
        )
        #expect(policy.rejection(chain) == nil)
        #expect(policy.rejection(of: connection, unixSeconds: TestCertificate.now) == .unknownAuthority(hint: nil))
    }

    @Test(arguments: [1, 2, 3, 4] as [UInt8])
    func revocationsApplyToAllPresentedCertificates(serial: UInt8) throws {
        let (chain, trusted) = ([leaf.signed(by: middle), other.selfSigned, middle.signed(by: root)], root.selfSigned)
        let policy = try policy(trusting: trusted, revoking: [serial])
        let rejection = policy.rejection(of: try verified(chain, by: trusted), unixSeconds: TestCertificate.now)
        #expect(rejection == (serial == 1 ? nil : .revoked(serial: [serial])))
    }
}

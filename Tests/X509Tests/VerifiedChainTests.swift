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

    @Test func aChangedAuthorityHasTheVerdictOfANewHandshake() throws {
        let (chain, trusted) = ([leaf.signed(by: middle), other.selfSigned, middle.signed(by: root)], root.selfSigned)
        func restricted(_ restriction: Bytes) -> Bytes { root.with { $0.extensions.append(restriction) }.selfSigned }
        let permitting = [
            trusted, root.selfSigned, middle.selfSigned, chain[0], chain[2],
            restricted(Extension.constraint(host("example"))),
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
        let time = DERTag.utcTime.encode("200101000000Z".utf8)
        let fields = sequence(root.algorithm, root.subject, time, sequence(sequence(encode(serial), time)))
        var policy = try CertificatePolicy(trusting: trusted)
        policy.revocations = .list(
            try #require(RevocationList(file: sequence(fields, root.algorithm, DERTag.bitString.encode([0])))))
        let rejection = policy.rejection(of: try verified(chain, by: trusted), unixSeconds: TestCertificate.now)
        #expect(rejection == (serial == 1 ? nil : .revoked(serial: [serial])))
    }
}

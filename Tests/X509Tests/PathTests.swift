import COpenSSL
import Primitives
import Testing

@testable import X509

@Suite struct PathTests {
    private let root = TestCertificate("root", Extension.authority)
    private let middle = TestCertificate("middle", Extension.authority)
    private let leaf = TestCertificate("leaf")

    /// Verifies the path from a leaf through an intermediate authority to a root, each with additional extensions.
    private func rejection(leaf: [Bytes] = [], middle: [Bytes] = [], root: [Bytes] = []) throws -> CertificateRejection?
    {
        let chain = [
            self.leaf.with { $0.extensions += leaf }.signed(by: self.middle),
            self.middle.with { $0.extensions += middle }.signed(by: self.root),
        ]
        return try CertificatePolicy(trusting: self.root.with { $0.extensions += root }.selfSigned).rejection(chain)
    }

    /// Verifies a leaf that a trusted authority has signed.
    private func rejection(issuer: TestCertificate) throws -> CertificateRejection? {
        try CertificatePolicy(trusting: issuer.selfSigned).rejection([leaf.signed(by: issuer)])
    }

    private func isUnknown(_ rejection: CertificateRejection?, because text: String) -> Bool {
        guard case .unknownAuthority(let hint?) = rejection else { return false }
        return hint.contains(text)
    }

    /// OpenSSL's configuration can disable an algorithm. The library context of this test applies only to its thread.
    @Test func aSignatureIsInvalidIfOpenSSLCannotVerifyIt() throws {
        let certificate = try Certificate(der: root.selfSigned)
        let library = unsafe OSSL_LIB_CTX_new()
        let previous = unsafe OSSL_LIB_CTX_set0_default(library)
        defer { unsafe OSSL_LIB_CTX_free(OSSL_LIB_CTX_set0_default(previous)) }
        let key = try #require(ImportedKey(certificate.publicKey))
        #expect(key.isValid(certificate.signature, of: certificate.signedBytes, certificate.signatureAlgorithm))
        try #require(unsafe EVP_set_default_properties(library, "provider=none") == 1)
        #expect(!key.isValid(certificate.signature, of: certificate.signedBytes, certificate.signatureAlgorithm))
    }

    @Test func keyUsages() throws {
        #expect(try rejection(leaf: [Extension.keyUsage(0x30)]) == nil)
        #expect(try rejection(leaf: [Extension.usages(.anyExtendedKeyUsage)]) == nil)
        #expect(try rejection(middle: [Extension.keyUsage(0x04), Extension.usages(.clientAuthentication)]) == nil)
        #expect(try isUnknown(rejection(middle: [Extension.keyUsage(0x80)]), because: "cannot sign"))
        let server = [Extension.usages(.serverAuthentication)]
        #expect(try rejection(leaf: server) == .incompatibleKeyUsage)
        #expect(try rejection(middle: server) == .incompatibleKeyUsage)
        #expect(try rejection(root: server) == .incompatibleKeyUsage)
    }

    @Test func equalNames() throws {
        let twin = TestCertificate("root", Extension.authority)
        let policy = try CertificatePolicy(trusting: twin.selfSigned, root.selfSigned)
        #expect(policy.rejection([leaf.signed(by: root)]) == nil && policy.rejection([leaf.signed(by: twin)]) == nil)
        #expect(policy.rejection([TestCertificate("root").signed(by: root)]) == nil)
        #expect(isUnknown(policy.rejection([TestCertificate("root").selfSigned]), because: "invalid signature"))
        #expect(policy.authorityNames == [root.subject, root.subject])
    }

    @Test func crossSignedAndUnorderedChains() throws {
        let (other, lower) = (
            TestCertificate("other", Extension.authority), TestCertificate("lower", Extension.authority)
        )
        let expired = middle.with { $0.validity[1] = "210101000000Z" }
        let chain = [
            leaf.signed(by: lower), middle.signed(by: other), other.selfSigned, expired.signed(by: root),
            lower.signed(by: middle),
        ]
        let policy = try CertificatePolicy(trusting: root.selfSigned)
        #expect(policy.rejection(chain) == .expired(unixSeconds: TestCertificate.now, notAfter: 1_609_459_200))
        #expect(policy.rejection(chain + [middle.signed(by: root)]) == nil)
        #expect(policy.rejection([leaf.signed(by: root), [1]]) == .malformed(.init("malformed certificate")))
        #expect(policy.rejection([]) == .noCertificate)
    }

    @Test func anyCertificateCanBeTrusted() throws {
        let signed = leaf.signed(by: middle)
        #expect(try CertificatePolicy(trusting: signed).rejection([signed]) == nil)
        #expect(try CertificatePolicy(trusting: middle.signed(by: root)).rejection([signed]) == nil)
        #expect(try CertificatePolicy().rejection([signed]) == .unknownAuthority(hint: nil))
    }

    @Test func onlyAuthoritiesSign() throws {
        let (plain, old) = (TestCertificate("plain"), TestCertificate("old").with { $0.version = 1 })
        #expect(try rejection(issuer: old) == nil)
        #expect(try isUnknown(rejection(issuer: plain), because: "cannot sign"))
        let policy = try CertificatePolicy(trusting: root.selfSigned)
        #expect(policy.rejection([old.signed(by: root)]) == nil)
        #expect(policy.rejection([leaf.signed(by: old), old.signed(by: root)]) == .notAnAuthority)
        #expect(isUnknown(policy.rejection([leaf.signed(by: plain), plain.signed(by: root)]), because: "cannot sign"))
    }

    @Test(arguments: [0, 1] as [UInt8]) func pathLength(limit: UInt8) throws {
        let limited = root.with {
            $0.extensions = [Extension.make(.basicConstraints, sequence([1, 1, 0xFF], encode(limit)))]
        }
        let chain = [leaf.signed(by: middle), middle.signed(by: root)]
        #expect(
            try CertificatePolicy(trusting: limited.selfSigned).rejection(chain) == (limit == 0 ? .pathTooLong : nil))
    }

    @Test func criticalExtensions() throws {
        let type = ObjectID(bytes: [0x2A, 3])
        let critical = [Extension.make(type, [], isCritical: true)]
        #expect(try rejection(leaf: [Extension.make(type, [])]) == nil)
        #expect(try rejection(leaf: critical) == .unhandledCriticalExtension)
        #expect(try rejection(root: critical) == .unhandledCriticalExtension)
        let directory = DERTag.constructed(4).encode(root.subject)
        #expect(try rejection(middle: [Extension.constraint(directory)]) == nil)
        #expect(
            try rejection(middle: [Extension.constraint(directory, isCritical: true)]) == .unhandledCriticalExtension)
    }

    @Test(arguments: [
        (host("etcd"), host("A.Etcd"), true), (host("etcd"), host("etcd"), true), (host(".etcd"), host("etcd"), false),
        (host("etcd"), host("netcd"), false), (host(""), host("a"), true),
        (address(10, 0, 0, 0, 255, 0, 0, 0), address(10, 1, 2, 3), true),
        (address(10, 0, 0, 0, 255, 128, 0, 0), address(10, 128, 2, 3), false),
        (email("etcd"), email("a@b.etcd"), true), (email("a@etcd"), email("\"a\"@ETCD"), true),
        (email("a@etcd"), email("A@etcd"), false), (uri("etcd"), uri("spiffe://u@a.etcd:1/b"), true),
        (uri("etcd"), uri("spiffe://other/etcd"), false),
    ])
    func nameConstraints(constraint: Bytes, name: Bytes, matches: Bool) throws {
        let names = [Extension.names(name)]
        #expect(try (rejection(leaf: names, root: [Extension.constraint(constraint)]) == nil) == matches)
        #expect(try (rejection(middle: names, root: [Extension.constraint(constraint)]) == nil) == matches)
        #expect(
            try (rejection(leaf: names, middle: [Extension.constraint(constraint, isExcluded: true)]) != nil) == matches
        )
    }

    @Test(arguments: [host("*.etcd"), host("b..c"), email("a")])
    func namesThatCouldEvadeConstraints(name: Bytes) throws {
        let names = [Extension.names(name)]
        #expect(try rejection(leaf: names) == nil)
        #expect(try rejection(leaf: names, root: [Extension.constraint(host("a.etcd"), isExcluded: true)]) != nil)
    }

    /// Active Directory adds such a URI to the certificates of its accounts.
    @Test(arguments: [uri("urn:a"), uri("tag:microsoft.com,2022-09-14:sid:S-1-5-21-1"), uri("a://10.0.0.1")])
    func aURIWithoutADomainIsRejectedOnlyByConstraintsOfItsType(name: Bytes) throws {
        let names = [Extension.names(name)]
        #expect(try rejection(leaf: names, root: [Extension.constraint(host("a.etcd"), isExcluded: true)]) == nil)
        #expect(try rejection(leaf: names, root: [Extension.constraint(uri("a.etcd"), isExcluded: true)]) != nil)
        #expect(try rejection(leaf: names, root: [Extension.constraint(uri("a.etcd"))]) != nil)
    }

    @Test func aForbiddenNameIsReported() throws {
        let found = try rejection(leaf: [Extension.names(host("other"))], root: [Extension.constraint(host("etcd"))])
        let text =
            #"x509: a root or intermediate certificate is not authorized to sign for this name: DNS name "other""#
        #expect(found?.description == text)
    }

    @Test func policies() throws {
        let (first, second) = (ObjectID(bytes: [0x2A, 1]), ObjectID(bytes: [0x2A, 2]))
        let required = Extension.make(.policyConstraints, sequence(DERTag.primitive(0).encode([0])), isCritical: true)
        let mapping = Extension.make(.policyMappings, sequence(sequence(encode(first), encode(second))))
        let authority = [required, Extension.policy(first)]
        #expect(try rejection(root: [required]) == nil)
        #expect(try rejection(middle: authority) == .invalidPolicies)
        #expect(try rejection(leaf: [Extension.policy(first)], middle: authority) == nil)
        #expect(try rejection(leaf: [Extension.policy(second)], middle: authority) == .invalidPolicies)
        #expect(try rejection(leaf: [Extension.policy(second)], middle: authority + [mapping]) == nil)
        let any = [Extension.policy(.anyPolicy)]
        #expect(try rejection(leaf: any, middle: authority) == nil)
        #expect(
            try rejection(leaf: any, middle: authority + [Extension.make(.inhibitAnyPolicy, encode(0))])
                == .invalidPolicies)
    }

    @Test func signatureAlgorithms() throws {
        let rsa = TestKey("RSA", "rsa_keygen_bits", "1024")
        func issuer(_ key: TestKey, _ type: ObjectID, _ digest: String?, _ parameters: Bytes = []) -> TestCertificate {
            root.with {
                ($0.key, $0.algorithm, $0.digest, $0.usesPSS) = (
                    key, sequence(encode(type), parameters), digest, type == .rsaPSS
                )
            }
        }
        func pss(saltByteCount: UInt8) -> TestCertificate {
            let fields = [
                sequence(encode(.sha256)), sequence(encode(.maskGeneration), sequence(encode(.sha256))),
                encode(saltByteCount),
            ]
            return issuer(
                rsa, .rsaPSS, "SHA256", sequence(zip(0..., fields).flatMap { DERTag.constructed($0).encode($1) }))
        }
        #expect(try rejection(issuer: issuer(rsa, .rsaWithSHA512, "SHA512")) == nil)
        #expect(try rejection(issuer: pss(saltByteCount: 32)) == nil)
        #expect(try rejection(issuer: issuer(TestKey("ED25519", ""), .ed25519, nil)) == nil)
        for curve in ["P-224", "P-384", "P-521"] {
            #expect(
                try rejection(issuer: issuer(TestKey("EC", "ec_paramgen_curve", curve), .ecdsaWithSHA384, "SHA384"))
                    == nil)
        }
        #expect(try isUnknown(rejection(issuer: pss(saltByteCount: 20)), because: "unimplemented"))
        #expect(try isUnknown(rejection(issuer: issuer(rsa, .rsaWithSHA1, "SHA1")), because: "SHA1-RSA"))
        #expect(try isUnknown(rejection(issuer: issuer(rsa, .rsaWithMD5, "MD5")), because: "MD5-RSA"))
        #expect(try isUnknown(rejection(issuer: issuer(rsa, .ecdsaWithSHA256, "SHA256")), because: "invalid signature"))
        let small = TestKey("RSA", "rsa_keygen_bits", "768")
        #expect(try isUnknown(rejection(issuer: issuer(small, .rsaWithSHA256, "SHA256")), because: "insecure"))
    }

    @Test func theWorkIsBounded() throws {
        let policy = try CertificatePolicy(trusting: root.selfSigned)
        let authorities = (0..<220).map { TestCertificate("\($0)", Extension.authority) } + [root]
        let chain = zip(authorities, authorities.dropFirst()).map { $0.signed(by: $1) }
        #expect(policy.rejection(chain.suffix(100)) == nil)
        #expect(
            policy.rejection(chain.suffix(101)) == .tooManySignatures && policy.rejection(chain) == .tooManySignatures)
        let names = Extension.names((0..<501).flatMap { host("\($0)") })
        let list = DERTag.constructed(0).encode((0..<501).flatMap { sequence(host("\($0)")) })
        #expect(
            try rejection(leaf: [names], root: [Extension.make(.nameConstraints, sequence(list))])
                == .tooManyConstraints)
    }
}

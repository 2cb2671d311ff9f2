import Primitives
import Testing

@testable import X509

@Suite struct ParserTests {
    private let root = TestCertificate("root", Extension.authority, Extension.names(host("a"), uri("a://b/c")))

    @Test func malformedCertificates() {
        let cases = [
            (root.with { $0.serial = [0x80] }.selfSigned, "negative serial number"),
            (root.with { $0.serial = [0, 1] }.selfSigned, "malformed serial number"),
            (root.with { $0.version = 4 }.selfSigned, "malformed version"),
            (
                root.with { $0.extensions += [Extension.authority] }.selfSigned,
                "certificate contains duplicate extension"
            ),
            (
                root.with { $0.extensions = [Extension.names(address(1))] }.selfSigned,
                "invalid subject alternative names"
            ),
            (
                root.with { $0.extensions = [Extension.names(uri("a://b:c"))] }.selfSigned,
                "invalid subject alternative names"
            ),
            (
                root.with { $0.key = TestKey("EC", "ec_paramgen_curve", "secp256k1") }.selfSigned,
                "malformed or unsupported public key"
            ),
            (root.selfSigned + [0], "trailing data"),
        ]
        for (der, problem) in cases { #expect(throws: MalformedCertificate(problem)) { try Certificate(der: der) } }
    }

    @Test func noChangedByteIsAccepted() throws {
        let policy = try CertificatePolicy(trusting: root.selfSigned)
        let leaf = root.with { $0.key = TestKey() }.signed(by: root)
        #expect(policy.rejection([leaf]) == nil)
        for index in leaf.indices {
            var changed = leaf
            changed[index] ^= 0x81
            #expect(policy.rejection([changed]) != nil && policy.rejection([Bytes(leaf[..<index])]) != nil)
        }
    }

    @Test(arguments: [
        ("junk\n-----BEGIN A-----\nAQ\nID\n-----END A-----", 1),
        ("-----BEGIN A----- \r\n AQ\tID\r\n-----END A-----\r\n", 1),
        ("-----BEGIN A-----\nName: value\n\nAQID\n-----END A-----\n", 1),
        ("-----BEGIN B-----\n-----BEGIN A-----\nAQID\n-----END A-----\n", 1),
        (" -----BEGIN A-----\nAQID\n-----END A-----\n", 0), ("-----BEGIN A-----\nAQID\n-----END B-----\n", 0),
        ("-----BEGIN A-----\nAQI\n-----END A-----\n", 0), ("-----BEGIN A-----\nAQID\n-----END A----- a\n", 0),
    ])
    func pemBlocks(text: String, count: Int) {
        let blocks = PEM.blocks(in: Bytes(text: text))
        #expect(blocks.count == count && blocks.allSatisfy { $0.label == "A" && $0.contents == [1, 2, 3] })
    }

    @Test func privateKeys() throws {
        for key in [TestKey(), TestKey("RSA", "rsa_keygen_bits", "1024"), TestKey("ED25519", "")] {
            let parsed = try #require(PrivateKey(der: key.privateEncoding))
            #expect(PrivateKey(der: parsed.encoding)?.encoding == parsed.encoding)
            #expect(try parsed.matches(Certificate(der: root.with { $0.key = key }.signed(by: root))))
            #expect(try !parsed.matches(Certificate(der: root.selfSigned)))
        }
        #expect(PrivateKey(der: TestKey("ED448", "").privateEncoding) == nil)
    }

    @Test func addresses() {
        for text in ["1.2.3.4", "::", "::1", "1::", "1:0:2::3", "1::2:0:0:3:4", "1:2:3:4:5:6:7:8"] {
            #expect(IPAddress(text)?.description == text)
        }
        for text in [
            "", "1.2.3", "1.2.3.256", ":::", "1::2::3", "1:2:3:4::5:6:7:8", "::1%a", "1.2.3.4::", "::00001", "::1:",
        ] {
            #expect(IPAddress(text) == nil)
        }
    }
}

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

    @Test func uniqueIDsAreSkipped() throws {
        let valid = root.with {
            $0.uniqueIDs = DERTag.primitive(1).encode([0, 1]) + DERTag.primitive(2).encode([0, 2])
        }
        #expect(try Certificate(der: valid.selfSigned).extensions.isAuthority == true)
        // DER has no indefinite lengths.
        let malformed = root.with { $0.uniqueIDs = [0x81, 0x80] }
        #expect(throws: MalformedCertificate("malformed unique ID")) { try Certificate(der: malformed.selfSigned) }
    }

    @Test func malformedExtensions() {
        let critical = "incorrectly marked critical"
        let cases: [(type: ObjectID, value: Bytes, isCritical: Bool, problem: String)] = [
            (.subjectKeyIdentifier, DERTag.octetString.encode([1]), true, "key identifier \(critical)"),
            (.authorityKeyIdentifier, sequence(), true, "key identifier \(critical)"),
            (.authorityInformationAccess, sequence(), true, "authority info access \(critical)"),
            (.authorityInformationAccess, sequence(sequence(uri("a://b"))), false, "invalid authority info access"),
        ]
        for (type, value, isCritical, problem) in cases {
            let der = root.with { $0.extensions = [Extension.make(type, value, isCritical: isCritical)] }.selfSigned
            #expect(throws: MalformedCertificate(problem)) { try Certificate(der: der) }
        }
    }

    @Test func unusedBitsShiftABitString() {
        var reader = DERReader(DERTag.bitString.encode([4, 0xAB, 0xC0])[...])
        #expect(reader.alignedBits() == [0x0A, 0xBC])
    }

    @Test func aDSAKeyIsValidatedButUnsupported() {
        func key(_ value: UInt8, parameters: [UInt8]) -> PublicKey? {
            let algorithm = sequence(encode(.dsa), sequence(parameters.flatMap { encode($0) }))
            return PublicKey(sequence(algorithm, DERTag.bitString.encode([0] + encode(value)))[...])
        }
        #expect(key(8, parameters: [23, 11, 4])?.canVerify == false)
        #expect(key(0, parameters: [23, 11, 4]) == nil)
        #expect(key(8, parameters: [23, 0, 4]) == nil)
        #expect(key(8, parameters: [23, 11]) == nil)
    }

    @Test func pssParameters() {
        func algorithm(hashParameters: Bytes = [], trailer: UInt8) -> SignatureAlgorithm? {
            let hash = sequence(encode(.sha256), hashParameters)
            let fields = [hash, sequence(encode(.maskGeneration), hash), encode(32), encode(trailer)]
            let parameters = sequence(zip(0..., fields).flatMap { DERTag.constructed($0).encode($1) })
            var reader = DERReader(sequence(encode(.rsaPSS), parameters)[...])
            return AlgorithmIdentifier(&reader).map { SignatureAlgorithm($0) }
        }
        #expect(algorithm(trailer: 1) == .rsaPSS(.sha256))
        #expect(algorithm(trailer: 2) == .unsupported)
        #expect(algorithm(hashParameters: encode(1), trailer: 1) == .unsupported)
    }

    @Test(
        arguments: [
            ("a://[::1]", "[::1]"), ("a://u@[::1]:2379/b", "[::1]:2379"), ("a://[fe80::1%25e]", "[fe80::1%25e]"),
            ("a://[::1", nil), ("a://[1.2.3.4]", nil), ("a://[::g]", nil), ("a://[::1]2379", nil), ("a://b#%z", nil),
            ("a://b/\u{7f}", nil), ("1a://b", nil), ("a_b://c", nil),
        ] as [(String, String?)])
    func uriHosts(text: String, host: String?) {
        #expect(NameSyntax.hostAndPort(ofURI: Bytes(text: text)[...]).map { Bytes($0).text } == host)
    }

    @Test func aQuotedMailboxNeedsItsClosingQuote() {
        #expect(NameSyntax.mailbox(Bytes(text: #""a"@b"#)[...])?.local == Bytes(text: "a"))
        #expect(NameSyntax.mailbox(Bytes(text: #""a@b"#)[...]) == nil)
    }
}

import COpenSSL
import Primitives

@testable import X509

func sequence(_ elements: Bytes...) -> Bytes { DERTag.sequence.encode(elements.flatMap { $0 }) }
func encode(_ identifier: ObjectID) -> Bytes { DERTag.objectIdentifier.encode(identifier.bytes) }
func encode(_ number: UInt8) -> Bytes { DERTag.integer.encode([number]) }
func host(_ name: String) -> Bytes { DERTag.hostName.encode(name.utf8) }
func email(_ name: String) -> Bytes { DERTag.emailName.encode(name.utf8) }
func uri(_ name: String) -> Bytes { DERTag.uriName.encode(name.utf8) }
func address(_ bytes: UInt8...) -> Bytes { DERTag.addressName.encode(bytes) }

/// Returns a name with one attribute for each common name.
func name(_ commonNames: Bytes...) -> Bytes {
    DERTag.sequence.encode(commonNames.flatMap { DERTag.set.encode(sequence(encode(.commonName), $0)) })
}

/// Encoders of extensions.
enum Extension {
    static let authority = make(.basicConstraints, sequence([1, 1, 0xFF]))

    static func make(_ type: ObjectID, _ value: Bytes, isCritical: Bool = false) -> Bytes {
        sequence(encode(type), isCritical ? [1, 1, 0xFF] : [], DERTag.octetString.encode(value))
    }

    static func names(_ names: Bytes...) -> Bytes { make(.alternativeNames, sequence(names.flatMap { $0 })) }
    static func usages(_ usages: ObjectID...) -> Bytes { make(.extendedKeyUsage, sequence(usages.flatMap(encode))) }
    static func keyUsage(_ bits: UInt8) -> Bytes { make(.keyUsage, DERTag.bitString.encode([0, bits])) }
    static func policy(_ policy: ObjectID) -> Bytes { make(.policies, sequence(sequence(encode(policy)))) }

    static func constraint(_ name: Bytes, isExcluded: Bool = false, isCritical: Bool = false) -> Bytes {
        let list = DERTag.constructed(isExcluded ? 1 : 0).encode(sequence(name))
        return make(.nameConstraints, sequence(list), isCritical: isCritical)
    }
}

/// A generated key. `@unchecked Sendable`: it does not change.
final class TestKey: @unchecked Sendable {
    private let pointer: OpaquePointer?

    /// Generates a key. `option` and `value` are those of `openssl genpkey -pkeyopt`.
    init(_ type: String = "EC", _ option: String = "ec_paramgen_curve", _ value: String = "P-256") {
        let context = EVP_PKEY_CTX_new_from_name(nil, type, nil)
        defer { EVP_PKEY_CTX_free(context) }
        EVP_PKEY_keygen_init(context)
        if !option.isEmpty { EVP_PKEY_CTX_ctrl_str(context, option, value) }
        var key: OpaquePointer?
        assertAlways(EVP_PKEY_keygen(context, &key) == 1, "OpenSSL cannot generate a key")
        pointer = key
    }

    deinit { EVP_PKEY_free(pointer) }

    var publicEncoding: Bytes { output { i2d_PUBKEY(pointer, $0) } }
    /// The key in PKCS #1 for RSA, in SEC 1 for curves, and otherwise in PKCS #8.
    var privateEncoding: Bytes { output { i2d_PrivateKey(pointer, $0) } }

    func sign(_ message: Bytes, digest: String?, usesPSS: Bool) -> Bytes {
        let context = EVP_MD_CTX_new()
        defer { EVP_MD_CTX_free(context) }
        var options: OpaquePointer?
        EVP_DigestSignInit_ex(context, &options, digest, nil, nil, pointer, nil)
        if usesPSS {
            EVP_PKEY_CTX_set_rsa_padding(options, RSA_PKCS1_PSS_PADDING)
            EVP_PKEY_CTX_set_rsa_pss_saltlen(options, RSA_PSS_SALTLEN_DIGEST)
        }
        var (signature, count) = (Bytes(repeating: 0, count: 1024), 1024)
        assertAlways(EVP_DigestSign(context, &signature, &count, message, message.count) == 1, "OpenSSL cannot sign")
        return Bytes(signature.prefix(count))
    }

    private func output(_ write: (UnsafeMutablePointer<UnsafeMutablePointer<UInt8>?>) -> Int32) -> Bytes {
        var start: UnsafeMutablePointer<UInt8>?
        let count = write(&start)
        defer { CRYPTO_free(start, nil, 0) }
        return Bytes(UnsafeBufferPointer(start: start, count: Int(count)))
    }
}

/// The fields of a certificate, which need not be valid.
struct TestCertificate {
    /// A time within the default validity: 2027-01-15T08:00:00Z.
    static let now: Int64 = 1_800_000_000

    var subject: Bytes
    var extensions: [Bytes]
    var key = TestKey()
    var version: UInt8 = 3
    var serial: Bytes = [1]
    /// The encoded unique IDs of the issuer and the subject.
    var uniqueIDs: Bytes = []
    var validity = ["200101000000Z", "400101000000Z"]
    /// The algorithm with which this certificate's key signs.
    var algorithm = sequence(encode(.ecdsaWithSHA256))
    var digest: String? = "SHA256"
    var usesPSS = false

    init(_ commonName: String, _ extensions: Bytes...) {
        subject = name(DERTag.utf8String.encode(commonName.utf8))
        self.extensions = extensions
    }

    var selfSigned: Bytes { signed(by: self) }

    func with(_ change: (inout TestCertificate) -> Void) -> TestCertificate {
        var copy = self
        change(&copy)
        return copy
    }

    func signed(by issuer: TestCertificate) -> Bytes {
        let contents = sequence(
            version == 1 ? [] : DERTag.constructed(0).encode(encode(version - 1)), DERTag.integer.encode(serial),
            issuer.algorithm, issuer.subject, sequence(validity.flatMap { DERTag.utcTime.encode($0.utf8) }), subject,
            key.publicEncoding, uniqueIDs,
            extensions.isEmpty ? [] : DERTag.constructed(3).encode(sequence(extensions.flatMap { $0 })))
        let signature = issuer.key.sign(contents, digest: issuer.digest, usesPSS: issuer.usesPSS)
        return sequence(contents, issuer.algorithm, DERTag.bitString.encode([0] + signature))
    }
}

extension CertificatePolicy {
    init(trusting certificates: Bytes...) throws {
        let authorities = try TrustedAuthorities(file: certificates.flatMap { PEM.encode($0, label: "CERTIFICATE") })
        self.init(clientAuthorities: authorities, serverAuthorities: authorities)
    }

    /// Returns the reason for the rejection of a chain; nil if it is accepted.
    func rejection(_ chain: [Bytes], of party: Party = .client(address: nil)) -> CertificateRejection? {
        guard case .failure(let rejection) = verify(chain, of: party, unixSeconds: TestCertificate.now) else {
            return nil
        }
        return rejection
    }

    func identity(_ leaf: Bytes, address: String? = nil) throws -> CertificateIdentity {
        try verify([leaf], of: .client(address: address), unixSeconds: TestCertificate.now).get()
    }
}

internal import COpenSSL
package import Environment
package import Primitives

/// A certificate that a server generates for itself (`--auto-tls`, `--peer-auto-tls`), with the properties of etcd's
/// (etcd v3.6 `client/pkg/transport/listener.go`, `SelfCert`).
package struct SelfSignedCertificate: Hashable, Sendable {
    /// Host names and IP addresses for which the certificate is valid.
    package var hosts: [String]
    package var validityYears: Int
    /// Later dates cannot be represented (RFC 5280, section 4.1.2.5).
    private static let maxValidityYears = 7900

    package init(hosts: [String], validityYears: Int) {
        self.hosts = hosts
        self.validityYears = validityYears
    }

    /// Creates the files unless both exist. Returns whether they were created.
    package func create(_ certificatePath: String, _ keyPath: String, on disk: any Disk) throws(DiskError) -> Bool {
        if try disk.exists(certificatePath), try disk.exists(keyPath) { return false }
        if let slash = certificatePath.lastIndex(of: "/") { try disk.makeDirectory(String(certificatePath[..<slash])) }
        let (certificate, key) = generate()
        for (path, contents, permissions) in [(certificatePath, certificate, 0o644), (keyPath, key, 0o600)] {
            let temporaryPath = path + ".tmp"
            if try disk.exists(temporaryPath) { try disk.remove(temporaryPath) }
            let file = try disk.open(temporaryPath, .createNew, permissions: UInt16(permissions))
            defer { file.close() }
            try file.write(contents, at: 0)
            try file.sync()
            try disk.rename(temporaryPath, to: path)
        }
        return true
    }

    /// Returns a new certificate and its key, a P-521 key, in PEM format.
    package func generate() -> (certificate: Bytes, key: Bytes) {
        let key = unsafe Self.generateKey()
        let certificate = unsafe X509_new()
        defer {
            unsafe X509_free(certificate)
            unsafe EVP_PKEY_free(key)
        }
        unsafe X509_set_version(certificate, 2)
        let serial = unsafe BN_new()
        unsafe BN_rand(serial, 127, BN_RAND_TOP_ANY, BN_RAND_BOTTOM_ANY)
        unsafe BN_to_ASN1_INTEGER(serial, X509_get_serialNumber(certificate))
        unsafe BN_free(serial)
        unsafe X509_gmtime_adj(X509_getm_notBefore(certificate), 0)
        // Years have 365 days, as in etcd.
        let days = Int32(min(validityYears, Self.maxValidityYears) * 365)
        unsafe X509_time_adj_ex(X509_getm_notAfter(certificate), days, 0, nil)
        let name = unsafe X509_get_subject_name(certificate)
        unsafe X509_NAME_add_entry_by_txt(name, "O", Int32(MBSTRING_UTF8), "etcd", -1, -1, 0)
        unsafe X509_set_issuer_name(certificate, name)
        unsafe X509_set_pubkey(certificate, key)
        var extensions = [
            (NID_key_usage, "critical,digitalSignature,keyEncipherment"), (NID_ext_key_usage, "serverAuth"),
            (NID_basic_constraints, "critical,CA:FALSE"),
        ]
        let names = hosts.map { (IPAddress($0) != nil ? "IP:" : "DNS:") + $0 }
        if !names.isEmpty { extensions.append((NID_subject_alt_name, names.joined(separator: ","))) }
        for (identifier, value) in extensions {
            guard let item = unsafe X509V3_EXT_conf_nid(nil, nil, identifier, value) else {
                unreachable("OpenSSL rejects the extension \(value)")
            }
            unsafe X509_add_ext(certificate, item, -1)
            unsafe X509_EXTENSION_free(item)
        }
        assertAlways(unsafe X509_sign(certificate, key, EVP_sha512()) > 0, "OpenSSL cannot sign a certificate")
        return unsafe (
            Self.output { unsafe PEM_write_bio_X509($0, certificate) },
            Self.output { unsafe PEM_write_bio_PrivateKey_traditional($0, key, nil, nil, 0, nil, nil) }
        )
    }

    /// Returns the text that `write` writes to an OpenSSL output.
    private static func output(_ write: (OpaquePointer?) -> Int32) -> Bytes {
        let output = unsafe BIO_new(BIO_s_mem())
        defer { unsafe BIO_free(output) }
        assertAlways(unsafe write(output) == 1, "OpenSSL cannot write to memory")
        var text = Bytes(repeating: 0, count: unsafe BIO_ctrl_pending(output))
        let count = unsafe BIO_read(output, &text, Int32(clamping: text.count))
        assertAlways(Int(count) == text.count, "OpenSSL has written less")
        return text
    }

    private static func generateKey() -> OpaquePointer {
        let context = unsafe EVP_PKEY_CTX_new_id(NID_X9_62_id_ecPublicKey, nil)
        defer { unsafe EVP_PKEY_CTX_free(context) }
        var key: OpaquePointer?
        guard unsafe EVP_PKEY_keygen_init(context) == 1,
            unsafe EVP_PKEY_CTX_set_ec_paramgen_curve_nid(context, NID_secp521r1) == 1,
            unsafe EVP_PKEY_keygen(context, &key) == 1, let key = unsafe key
        else { unreachable("OpenSSL cannot generate a key") }
        return unsafe key
    }
}

internal import Platform
internal import Primitives
internal import X509

/// The authorities that apply if no file of authorities is configured (Go 1.26 `crypto/x509/root_unix.go`,
/// `root_linux.go`).
enum SystemAuthorities {
    /// Paths of the distributions' bundles, in Go's search order. Only the first readable bundle counts.
    private static let bundles = [
        "/etc/ssl/certs/ca-certificates.crt", "/etc/pki/tls/certs/ca-bundle.crt", "/etc/ssl/ca-bundle.pem",
        "/etc/pki/tls/cacert.pem", "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem", "/etc/ssl/cert.pem",
    ]
    private static let defaultDirectories = ["/etc/ssl/certs", "/etc/pki/tls/certs"]
    private static let file = ProcessEnvironment.variables["SSL_CERT_FILE"] ?? ""
    private static let directories = ProcessEnvironment.variables["SSL_CERT_DIR"] ?? ""

    /// The authorities, which can be empty. As in Go, they are read once, and unusable files are ignored.
    ///
    /// `SSL_CERT_FILE` replaces the bundle, and `SSL_CERT_DIR` the directories with the same certificates. Only both
    /// together therefore exclude the authorities of the distribution.
    static let all: TrustedAuthorities = {
        let bundle = (file.isEmpty ? bundles : [file]).lazy.compactMap { try? TextFile.readBytes($0) }.first
        let folders = directories.isEmpty ? defaultDirectories : directories.split(separator: ":").map(String.init)
        let paths = folders.flatMap { folder in
            ((try? RealDisk().list(folder)) ?? []).sorted().map { "\(folder)/\($0)" }
        }
        // The directories contain the bundle and several links to each certificate.
        var seen: Set<Bytes> = []
        let files = [bundle ?? []] + paths.compactMap { try? TextFile.readBytes($0) }
        return TrustedAuthorities(systemFiles: files.filter { seen.insert($0).inserted })
    }()
}

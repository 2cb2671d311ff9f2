internal import Edge
internal import Environment
internal import Glibc
internal import Platform
internal import Primitives
internal import X509

private let folder = "/dev/shm/martlet-fuzz-\(getpid())"
private let input = folder + "/input"

/// The files of a valid server. The first certificate is its own authority.
let validCertificateFiles: CertificateFiles = {
    var files = CertificateFiles()
    files.certificate = folder + "/certificate"
    files.key = folder + "/key"
    files.authorities = files.certificate
    files.allowedCommonNames = ["a"]
    atexit { try? RealDisk().removeTree(folder) }
    do {
        let certificate = SelfSignedCertificate(hosts: ["localhost"], validityYears: 1)
        _ = try certificate.create(files.certificate, files.key, on: RealDisk())
    } catch {
        unreachable("the files of a certificate cannot be created: \(error)")
    }
    return files
}()

private let valid: Certificates? = try? Certificates(validCertificateFiles)

/// Parses the input as a file of the operator or as the certificates of any client. The first byte selects the kind of
/// data. All errors are valid results.
func fuzzCertificates(_ data: Bytes) {
    guard let kind = data.first, let valid, let identity = valid.server else { return }
    let bytes = Bytes(data.dropFirst())
    switch kind & 3 {
    case 0:
        var files = validCertificateFiles
        (files.certificate, files.key) = (input, input)
        read(files, bytes)
        _ = PrivateKey(der: bytes)
    case 1: _ = (RevocationList(file: bytes), PEM.isTruncated(bytes), try? TrustedAuthorities(file: bytes))
    case 2:
        // The vectors of a list with one certificate, so that the input reaches both the framing and the certificate.
        let lengths = [3, 0].flatMap { extra in
            [16, 8, 0].map { UInt8(truncatingIfNeeded: (bytes.count + extra) >> $0) }
        }
        for body in [bytes, lengths + bytes] {
            for isTLS13 in [false, true] { _ = CertificateMessage.chain(in: body, isTLS13: isTLS13) }
        }
        verify([bytes] + identity.chain, valid.policy)
        verifyAsTrusted([bytes], valid.policy)
    default:
        let blocks = PEM.blocks(in: bytes)
        for block in blocks {
            let again = PEM.blocks(in: PEM.encode(block.contents, label: "A"))
            assertAlways(again.map(\.contents) == [block.contents], "a PEM block changes when it is encoded")
        }
        verifyAsTrusted(blocks.map(\.contents), valid.policy)
    }
}

/// Verifies a chain whose last certificate is trusted, which reaches the checks after the search for a path.
private func verifyAsTrusted(_ chain: [Bytes], _ policy: CertificatePolicy) {
    guard var policy = chain.last.flatMap(policy.trusting) else { return }
    policy.checksClientAddress = true
    verify(chain, policy)
}

private func verify(_ chain: [Bytes], _ policy: CertificatePolicy) {
    let time = chain.first.flatMap { try? Certificate(der: $0) }?.notBefore ?? 0
    for party in [CertificatePolicy.Party.client(address: "::1"), .server(host: "a.b"), .server(host: nil)] {
        switch policy.verify(chain, of: party, unixSeconds: time) {
        case .failure(let rejection): _ = "\(rejection)"
        case .success(let identity):
            guard let verified = identity.chain else { unreachable("a policy with authorities verifies the chain") }
            assertAlways(policy.rejection(of: verified, unixSeconds: time) == nil, "a policy ends its own connection")
            for authority in chain.prefix(4) {
                guard let changed = policy.trusting(authority) else { continue }
                guard changed.rejection(of: verified, unixSeconds: time) == nil else { continue }
                // Without the old authority, the search can meet its limits before it finds the path.
                guard case .failure(let rejection) = changed.verify(chain, of: party, unixSeconds: time) else {
                    continue
                }
                if case .notYetValid = rejection { continue }
                assertAlways(
                    [.tooManySignatures, .tooManyConstraints].contains(rejection),
                    "a connection continues although its chain is rejected")
            }
        }
    }
}

extension CertificatePolicy {
    /// Returns the policy with one authority; nil if that is malformed.
    fileprivate func trusting(_ authority: Bytes) -> CertificatePolicy? {
        guard let authorities = try? TrustedAuthorities(file: PEM.encode(authority, label: "A")) else { return nil }
        var policy = self
        (policy.clientAuthorities, policy.serverAuthorities) = (authorities, authorities)
        return policy
    }
}

/// Reads the files with the bytes as the contents of one of them.
private func read(_ files: CertificateFiles, _ bytes: Bytes) {
    guard let file = try? RealDisk().open(input, .create) else { unreachable("the file cannot be created") }
    defer { file.close() }
    guard (try? file.truncate(byteCount: 0)) != nil, (try? file.write(bytes, at: 0)) != nil else { return }
    _ = try? Certificates(files)
}

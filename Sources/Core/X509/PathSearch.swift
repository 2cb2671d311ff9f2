package import Primitives

/// A depth-first search for a valid path from a leaf to a trusted authority, with the rules of Go 1.26
/// (`crypto/x509/verify.go`). The order of the presented certificates is irrelevant, and unused ones are ignored.
struct PathSearch {
    /// Go's limit on the examined issuers. It bounds the signature checks and the depth of the recursion.
    private static let maxIssuerCount = 100
    /// The limit on comparisons of a name with a constraint, which Go had until 1.25.
    private static let maxComparisonCount = 250_000
    /// Length in bytes after which a name of an unverified certificate is cut off in a rejection.
    private static let maxLoggedByteCount = 256

    private let authorities: TrustedAuthorities
    private let intermediates: CertificatePool
    /// The extended key usage that all certificates of the path must permit.
    private let purpose: ObjectID
    private let unixSeconds: Int64
    private var issuerCount = 0
    private var comparisonCount = 0
    /// The reason why the first complete path is invalid.
    private var pathRejection: CertificateRejection?
    /// The reason why the first issuer with a valid signature is unusable.
    private var issuerRejection: CertificateRejection?
    /// The reason why the first certificate with the issuer's name is not the issuer.
    private var hint: String?

    init(authorities: TrustedAuthorities, intermediates: ArraySlice<Certificate>, purpose: ObjectID, unixSeconds: Int64)
    {
        self.authorities = authorities
        self.intermediates = CertificatePool(intermediates)
        self.purpose = purpose
        self.unixSeconds = unixSeconds
    }

    /// Returns a valid path from a leaf to a trusted authority. A leaf that is itself trusted needs no issuer.
    mutating func path(from leaf: Certificate) throws(CertificateRejection) -> [Certificate] {
        try leaf.checkUsable(unixSeconds: unixSeconds)
        if authorities.hasCertificate(leaf.fingerprint) {
            try check([leaf])
            return [leaf]
        }
        if let path = complete([leaf], last: leaf) { return path }
        if let pathRejection { throw pathRejection }
        if issuerCount > Self.maxIssuerCount { throw .tooManySignatures }
        throw issuerRejection ?? .unknownAuthority(hint: hint)
    }

    /// Tries all issuers of the last certificate, trusted ones first. Returns the first valid path, or nil.
    private mutating func complete(_ path: [Certificate], last: Certificate) -> [Certificate]? {
        let candidates =
            authorities.pool.possibleIssuers(of: last).map { (index: $0, isTrusted: true) }
            + intermediates.possibleIssuers(of: last).map { (index: $0, isTrusted: false) }
        for (index, isTrusted) in candidates {
            issuerCount += 1
            if issuerCount > Self.maxIssuerCount { return nil }
            let issuer = (isTrusted ? authorities.pool : intermediates).certificates[index]
            if issuer.isRepeated(in: path) { continue }
            let key = { [authorities] in isTrusted ? authorities.keys[index] : ImportedKey(issuer.publicKey) }
            if let reason = Self.signatureFailure(of: last, by: issuer, key: key) {
                let name = issuer.subject.commonName.prefix(Self.maxLoggedByteCount).printable
                hint = hint ?? "\"\(reason)\" while trying to verify candidate authority certificate \"\(name)\""
                continue
            }
            do {
                try check(issuer, isTrusted: isTrusted, intermediateCount: path.count - 1)
            } catch {
                issuerRejection = issuerRejection ?? error
                continue
            }
            let longer = path + [issuer]
            if isTrusted, accept(longer) { return longer }
            if !isTrusted, let found = complete(longer, last: issuer) { return found }
        }
        return nil
    }

    /// Returns the reason if `issuer` has not signed a certificate, or may not sign it.
    private static func signatureFailure(
        of child: Certificate, by issuer: Certificate, key: () -> ImportedKey?
    ) -> String? {
        guard issuer.canSignCertificates else {
            return "x509: invalid signature: parent certificate cannot sign this kind of certificate"
        }
        switch child.signatureAlgorithm {
        case .insecure(let name): return "x509: cannot verify signature: insecure algorithm \(name)"
        case .unsupported: return "x509: cannot verify signature: algorithm unimplemented"
        case let algorithm:
            guard let key = key() else { return "x509: cannot verify signature: insecure or unsupported key" }
            return key.isValid(child.signature, of: child.signedBytes, algorithm) ? nil : "x509: invalid signature"
        }
    }

    /// Checks an issuer. Unlike in RFC 5280, self-issued certificates count for the path length.
    private func check(_ issuer: Certificate, isTrusted: Bool, intermediateCount: Int) throws(CertificateRejection) {
        try issuer.checkUsable(unixSeconds: unixSeconds)
        guard isTrusted || issuer.extensions.isAuthority == true else { throw .notAnAuthority }
        guard intermediateCount <= issuer.extensions.maxPathLength else { throw .pathTooLong }
    }

    /// Returns true if a complete path is valid, and records the reason otherwise.
    private mutating func accept(_ path: [Certificate]) -> Bool {
        do {
            try check(path)
            return true
        } catch {
            pathRejection = pathRejection ?? error
            return false
        }
    }

    /// Checks the restrictions that authorities impose on all certificates below them.
    private mutating func check(_ path: [Certificate]) throws(CertificateRejection) {
        guard path.allSatisfy({ $0.extensions.permits(purpose) }) else { throw .incompatibleKeyUsage }
        guard PolicyExtensions.areSatisfied(by: path) else { throw .invalidPolicies }
        for (index, authority) in path.enumerated() {
            guard let constraints = authority.extensions.nameConstraints else { continue }
            for certificate in path[..<index] {
                comparisonCount += constraints.count * certificate.extensions.names.count
                guard comparisonCount <= Self.maxComparisonCount else { throw .tooManyConstraints }
                try constraints.check(certificate.extensions.names)
            }
        }
    }
}

/// Certificates without duplicates, indexed by their subjects.
struct CertificatePool {
    /// The certificates in their original order.
    private(set) var certificates: [Certificate] = []
    private var indexesBySubject: [ByteSlice: [Int]] = [:]
    private(set) var fingerprints: Set<Fingerprint> = []

    init(_ list: some Sequence<Certificate>) {
        for certificate in list where fingerprints.insert(certificate.fingerprint).inserted {
            indexesBySubject[certificate.subject.encoding, default: []].append(certificates.count)
            certificates.append(certificate)
        }
    }

    /// Returns the indexes of the certificates whose subject is the issuer of `child`. As in Go 1.26
    /// (`crypto/x509/cert_pool.go`), key identifiers determine only the order: equal, missing on one side, different.
    func possibleIssuers(of child: Certificate) -> [Int] {
        let wanted = child.extensions.authorityKeyID
        func rank(_ index: Int) -> Int {
            let identifier = certificates[index].extensions.subjectKeyID
            return identifier == wanted ? 0 : identifier.isEmpty || wanted.isEmpty ? 1 : 2
        }
        return (indexesBySubject[child.issuer.encoding] ?? []).sorted { (rank($0), $0) < (rank($1), $1) }
    }
}

/// The certificates at which a path can end. Their keys are imported once, not for each connection.
package struct TrustedAuthorities: Equatable, Sendable {
    let pool: CertificatePool
    /// The key of each certificate in `pool`; nil if it cannot verify signatures.
    let keys: [ImportedKey?]
    private let bySubjectAndKey: [Fingerprint: [Certificate]]
    /// True for the authorities of the operating system. Their names are not sent to clients.
    let areFromSystem: Bool
    /// The number of damaged PEM blocks in the file, which are ignored as in etcd.
    package private(set) var damagedCount = 0

    /// Parses a file of authorities. Every block must be a certificate, whatever its label (etcd v3.6
    /// `client/pkg/tlsutil/tlsutil.go`, `NewCertPool`).
    package init(file: Bytes) throws(MalformedCertificate) {
        let certificates = try PEM.blocks(in: file).map { block throws(MalformedCertificate) in
            try Certificate(der: block.contents)
        }
        self.init(certificates, areFromSystem: false)
        damagedCount = PEM.markedBlockCount(in: file) - certificates.count
    }

    /// Parses the files of the operating system. Unusable blocks are ignored (Go 1.26 `crypto/x509/cert_pool.go`,
    /// `AppendCertsFromPEM`).
    package init(systemFiles: [Bytes]) {
        let blocks = systemFiles.flatMap(PEM.blocks).filter { $0.label == "CERTIFICATE" && !$0.hasHeaders }
        self.init(blocks.compactMap { try? Certificate(der: $0.contents) }, areFromSystem: true)
    }

    private init(_ certificates: [Certificate], areFromSystem: Bool) {
        pool = CertificatePool(certificates)
        keys = pool.certificates.map { ImportedKey($0.publicKey) }
        bySubjectAndKey = Dictionary(grouping: pool.certificates, by: \.subjectAndKey)
        self.areFromSystem = areFromSystem
    }

    package var isEmpty: Bool { pool.certificates.isEmpty }

    func hasCertificate(_ certificate: Fingerprint) -> Bool { pool.fingerprints.contains(certificate) }
    func certificates(subjectAndKey: Fingerprint) -> [Certificate] { bySubjectAndKey[subjectAndKey] ?? [] }

    package static func == (left: TrustedAuthorities, right: TrustedAuthorities) -> Bool {
        left.areFromSystem == right.areFromSystem && left.damagedCount == right.damagedCount
            && left.pool.certificates.elementsEqual(right.pool.certificates) { $0.encoding == $1.encoding }
    }
}

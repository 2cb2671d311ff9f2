internal import Primitives

/// Certificates without duplicates, indexed by their subjects.
struct CertificatePool {
    /// The certificates in their original order.
    private(set) var certificates: [Certificate] = []
    private var indexesBySubject: [ByteSlice: [Int]] = [:]
    private var encodings: Set<Bytes> = []

    init(_ list: some Sequence<Certificate>) {
        for certificate in list where encodings.insert(certificate.encoding).inserted {
            indexesBySubject[certificate.subject.encoding, default: []].append(certificates.count)
            certificates.append(certificate)
        }
    }

    func contains(_ certificate: Certificate) -> Bool {
        indexesBySubject[certificate.subject.encoding] != nil && encodings.contains(certificate.encoding)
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

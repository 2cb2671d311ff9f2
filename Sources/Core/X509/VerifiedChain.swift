internal import Primitives

/// The result of a chain's verification, from which a changed policy decides about an established connection.
///
/// That decision checks no signature, and reads the certificates only for a renewed authority. A revoked client or the
/// thief of an authority's key could otherwise delay the end of its connections by minutes.
package struct VerifiedChain: Equatable, Sendable {
    /// A certificate of the path.
    struct Link: Equatable {
        /// The certificate in DER. Its parsed form can be much larger.
        let encoding: Bytes
        let certificate: Fingerprint
        /// The key that has signed the previous link.
        let key: Fingerprint
    }

    let party: CertificatePolicy.Party
    /// The path from the leaf to the trusted authority.
    let path: [Link]
    /// The serial numbers of all presented certificates.
    let serials: [Fingerprint]

    init(of party: CertificatePolicy.Party, path: [Certificate], presented: [Certificate]) {
        assertAlways(!path.isEmpty && path.first === presented.first, "a path begins with the leaf")
        self.party = party
        self.path = path.map { Link(encoding: $0.encoding, certificate: $0.fingerprint, key: $0.keyFingerprint) }
        serials = presented.map(\.serial)
    }

    /// Memory in bytes, without the authority, which all connections share.
    package var byteCount: Int {
        path.dropLast().reduce(0) { $0 + $1.encoding.count } + (2 * path.count + serials.count) * Fingerprint.byteCount
    }
}

/// A substitute for a certificate, a key or a serial number, whose owner can make these 100 kB long.
struct Fingerprint: Hashable {
    /// Maximum memory in bytes, with the header of the array and its reference.
    static let byteCount = 96

    /// The value itself if it is shorter than a digest, like every valid serial number; otherwise its SHA-256.
    let bytes: Bytes

    init(_ value: ByteSlice) {
        bytes = value.count < SHA256.byteCount ? Bytes(value) : SHA256.digest(Bytes(value))
    }
}

extension CertificatePolicy {
    /// Returns the reason why this policy does not permit an established connection; nil if it does.
    ///
    /// The connection needs a trusted certificate in the path of its handshake, or a renewed one with the same name and
    /// key that has not expired. Its client must connect again if only another path is valid. As in etcd, a connection
    /// can outlast the certificates that it has presented.
    ///
    /// - Parameter chain: The result of a policy that differs only in its authorities and revocations.
    package func rejection(of chain: VerifiedChain, unixSeconds: Int64) -> CertificateRejection? {
        if let rejection = revocations.rejection(of: chain.serials) { return rejection }
        guard let authorities = authorities(of: chain.party) else { return nil }
        if chain.path.contains(where: { authorities.hasCertificate($0.certificate) }) { return nil }
        var search = PathSearch(for: chain.party, authorities: authorities, intermediates: [], unixSeconds: unixSeconds)
        return search.rejection(ofRenewed: chain.path)
    }
}

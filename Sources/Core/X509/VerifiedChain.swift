internal import Primitives

/// The result of a chain's verification, from which a changed policy decides about an established connection.
///
/// That decision checks no signature. A chain can cost 100 of them, so a revoked client or the thief of an authority's
/// key could otherwise delay the end of its connections by minutes.
package struct VerifiedChain: Equatable, Sendable {
    /// A certificate of the path.
    struct Link: Equatable {
        /// The certificate in DER. Its parsed form can be much larger.
        let encoding: Bytes
        /// The field `subjectPublicKeyInfo` in DER. This key has signed the previous link.
        let key: ByteSlice
    }

    let party: CertificatePolicy.Party
    /// The path from the leaf to the trusted authority.
    let path: [Link]
    /// The serial numbers of all presented certificates.
    let serials: [Bytes]

    init(of party: CertificatePolicy.Party, path: [Certificate], presented: [Certificate]) {
        assertAlways(!path.isEmpty && path.first === presented.first, "a path begins with the leaf")
        self.party = party
        self.path = path.map { Link(encoding: $0.encoding, key: $0.publicKeyEncoding) }
        // A slice would keep its certificate in memory.
        serials = presented.map { Bytes($0.serial) }
    }

    /// Memory in bytes, without the authority, which all connections share.
    package var byteCount: Int {
        (path.dropLast().map(\.encoding) + serials).reduce(0) { $0 + $1.count + Self.overheadByteCount }
    }

    /// Memory in bytes of an array's header and its reference, rounded up.
    private static let overheadByteCount = 96
}

extension CertificatePolicy {
    /// Returns the reason why this policy does not permit an established connection; nil if it does.
    ///
    /// The connection needs a trusted certificate in the path of its handshake, or a renewed one with the same name and
    /// key. Its client must connect again if only another path is valid. As in etcd, a connection can outlast the
    /// certificates that it has presented.
    ///
    /// - Parameter chain: The result of a policy that differs only in its authorities and revocations.
    package func rejection(of chain: VerifiedChain, unixSeconds: Int64) -> CertificateRejection? {
        if let rejection = revocations.rejection(of: chain.serials.lazy.map { $0[...] }) { return rejection }
        guard let authorities = authorities(of: chain.party) else { return nil }
        if chain.path.reversed().contains(where: { authorities.pool.contains(encoding: $0.encoding) }) { return nil }
        var search = PathSearch(for: chain.party, authorities: authorities, intermediates: [], unixSeconds: unixSeconds)
        return search.rejection(ofRenewed: chain.path)
    }
}

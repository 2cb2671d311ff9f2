internal import Primitives

/// The result of a chain's verification, from which a changed policy decides about an established connection.
///
/// It has no certificates, so that decision costs only a few lookups for each presented one. A verification can take
/// 0.3 s, with which a revoked client or the thief of an authority's key could delay the end of its connections by
/// minutes.
package struct VerifiedChain: Equatable, Sendable {
    /// A certificate of the path.
    fileprivate struct Link: Equatable {
        let certificate: Fingerprint
        let subjectAndKey: Fingerprint
        /// The constraints that the earlier links satisfy; empty if there are none.
        let nameConstraints: Fingerprint
    }

    fileprivate let party: CertificatePolicy.Party
    /// The path from the leaf to the trusted authority.
    fileprivate let path: [Link]
    /// The serial numbers of all presented certificates.
    let serials: [Fingerprint]

    init(of party: CertificatePolicy.Party, path: [Certificate], presented: [Certificate]) {
        assertAlways(!path.isEmpty && path.first === presented.first, "a path begins with the leaf")
        self.party = party
        self.path = path.map {
            Link(certificate: $0.fingerprint, subjectAndKey: $0.subjectAndKey, nameConstraints: $0.nameConstraints)
        }
        serials = presented.map(\.serial)
    }

    /// Maximum memory in bytes.
    package var byteCount: Int { (3 * path.count + serials.count) * Fingerprint.byteCount }

    /// Returns true if an authority can end the path in place of the issuer at an index, with the same subject and key.
    fileprivate func isContinued(by authority: Certificate, at index: Int, unixSeconds: Int64) -> Bool {
        // The clock of the machine that has renewed the authority can be ahead.
        guard (try? authority.checkUsable(unixSeconds: max(unixSeconds, authority.notBefore))) != nil else {
            return false
        }
        let extensions = authority.extensions
        return authority.canSignCertificates && index - 1 <= extensions.maxPathLength
            && extensions.permits(party.purpose)
            && (extensions.nameConstraints == nil || authority.nameConstraints == path[index].nameConstraints)
    }
}

extension CertificatePolicy {
    /// Returns the reason why this policy does not permit an established connection; nil if it does.
    ///
    /// The connection needs a trusted certificate in the path of its handshake, or a renewed authority with the same
    /// subject and key. Its client must connect again if that has other name constraints, or if only another path is
    /// valid. As in etcd, a connection can outlast the certificates that it has presented.
    ///
    /// - Parameter chain: The result of a policy that differs only in its authorities and revocations.
    package func rejection(of chain: VerifiedChain, unixSeconds: Int64) -> CertificateRejection? {
        if let rejection = revocations.rejection(of: chain.serials) { return rejection }
        guard let authorities = authorities(of: chain.party) else { return nil }
        for (index, link) in chain.path.enumerated() {
            if authorities.hasCertificate(link.certificate) { return nil }
            let renewed = index == 0 ? [] : authorities.certificates(subjectAndKey: link.subjectAndKey)
            if renewed.contains(where: { chain.isContinued(by: $0, at: index, unixSeconds: unixSeconds) }) {
                return nil
            }
        }
        return .unknownAuthority(hint: nil)
    }
}

/// A substitute for a certificate or a part of it, whose owner can make it 100 kB long.
struct Fingerprint: Hashable {
    /// Maximum memory in bytes, with the header of the array and its reference.
    static let byteCount = 96

    /// The value itself if it is shorter than a digest, like every valid serial number; otherwise its SHA-256.
    let bytes: Bytes

    init(_ value: ByteSlice) {
        bytes = value.count < SHA256.byteCount ? Bytes(value) : SHA256.digest(Bytes(value))
    }
}

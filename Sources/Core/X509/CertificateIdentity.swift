package import Primitives

/// The identity of the other side of a connection.
package struct CertificateIdentity: Hashable, Sendable {
    /// The common name in UTF-8; empty if there is none, or if the certificate is not verified.
    ///
    /// It is not a `String`, which would regard different sequences of characters as equal.
    package let commonName: Bytes
    /// Host names of which one must belong to the client's address; empty if no lookup is necessary. Otherwise, the
    /// client is accepted only after `ClientAddress.check`.
    package let hostsToResolve: [String]

    package init(commonName: Bytes = [], hostsToResolve: [String] = []) {
        self.commonName = commonName
        self.hostsToResolve = hostsToResolve
    }
}

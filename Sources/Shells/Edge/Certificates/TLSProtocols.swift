/// The versions and cipher suites of TLS that a server and its own connections use.
package struct TLSProtocols: Hashable, Sendable {
    package var acceptsTLS12 = true
    package var acceptsTLS13 = true
    /// Cipher suites for TLS 1.2, with Go's names; empty for the defaults. Those of TLS 1.3 cannot be changed, as in
    /// Go.
    package var cipherSuites: [String] = []

    package init() {}

    /// Go's names of the cipher suites for TLS 1.2 that Martlet supports, with OpenSSL's names.
    private static let openSSLNames = [
        "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256": "ECDHE-ECDSA-AES128-GCM-SHA256",
        "TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384": "ECDHE-ECDSA-AES256-GCM-SHA384",
        "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305": "ECDHE-ECDSA-CHACHA20-POLY1305",
        "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256": "ECDHE-ECDSA-CHACHA20-POLY1305",
        "TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA": "ECDHE-ECDSA-AES128-SHA",
        "TLS_ECDHE_ECDSA_WITH_AES_256_CBC_SHA": "ECDHE-ECDSA-AES256-SHA",
        "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256": "ECDHE-RSA-AES128-GCM-SHA256",
        "TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384": "ECDHE-RSA-AES256-GCM-SHA384",
        "TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305": "ECDHE-RSA-CHACHA20-POLY1305",
        "TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256": "ECDHE-RSA-CHACHA20-POLY1305",
        "TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA": "ECDHE-RSA-AES128-SHA",
        "TLS_ECDHE_RSA_WITH_AES_256_CBC_SHA": "ECDHE-RSA-AES256-SHA",
        "TLS_RSA_WITH_AES_128_GCM_SHA256": "AES128-GCM-SHA256",
        "TLS_RSA_WITH_AES_256_GCM_SHA384": "AES256-GCM-SHA384",
        "TLS_RSA_WITH_AES_128_CBC_SHA": "AES128-SHA",
        "TLS_RSA_WITH_AES_256_CBC_SHA": "AES256-SHA",
    ]

    private static let tls13Names: Set = [
        "TLS_AES_128_GCM_SHA256", "TLS_AES_256_GCM_SHA384", "TLS_CHACHA20_POLY1305_SHA256",
    ]

    /// Names that Go also lists as insecure.
    private static let insecureNames: Set = [
        "TLS_RSA_WITH_RC4_128_SHA", "TLS_RSA_WITH_3DES_EDE_CBC_SHA", "TLS_RSA_WITH_AES_128_CBC_SHA256",
        "TLS_ECDHE_ECDSA_WITH_RC4_128_SHA", "TLS_ECDHE_RSA_WITH_RC4_128_SHA", "TLS_ECDHE_RSA_WITH_3DES_EDE_CBC_SHA",
        "TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA256", "TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA256",
    ]

    /// The availability of a cipher suite.
    package enum Support {
        /// A suite of TLS 1.2, which `cipherSuites` can contain.
        case configurable
        /// A suite of TLS 1.3.
        case always
        case never
    }

    /// Returns the availability of a cipher suite; nil if Go does not know its name.
    package static func support(ofCipherSuite name: String) -> Support? {
        if openSSLNames[name] != nil { return .configurable }
        if tls13Names.contains(name) { return .always }
        return insecureNames.contains(name) ? .never : nil
    }

    /// The cipher suites in OpenSSL's format; empty for the defaults.
    package var openSSLCipherSuites: String { cipherSuites.compactMap { Self.openSSLNames[$0] }.joined(separator: ":") }
}

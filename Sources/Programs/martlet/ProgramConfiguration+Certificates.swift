internal import ClientAPI
internal import Edge
internal import HTTPMessages
internal import Server

extension ProgramConfiguration {
    /// Reads the certificates for members, with etcd's warnings and errors (etcd v3.6 `server/embed/etcd.go`,
    /// `configurePeerListeners`).
    mutating func readPeerCertificates(_ flags: FlagSet) throws(ConfigurationError) {
        var files = Self.files(flags, "peer-")
        files.requiresClientCertificate = flags.boolean("peer-client-cert-auth")
        files.authorities = flags.text("peer-trusted-ca-file")
        files.revocations = flags.text("peer-crl-file")
        files.clientCertificate = flags.text("peer-client-cert-file")
        files.clientKey = flags.text("peer-client-key-file")
        files.allowedCommonNames = flags.words("peer-cert-allowed-cn")
        files.allowedHosts = flags.words("peer-cert-allowed-hostname")
        files.checksClientAddress = !flags.boolean("peer-skip-client-san-verification")
        // etcd v3.6 `server/embed/config.go`, `PeerURLsMapAndToken`.
        if files.authorities.isEmpty { files.discoveryDomain = flags.text("discovery-srv") }
        if flags.boolean("peer-auto-tls") {
            if files.isEmpty { dropPeerRestrictions(&files) }
            try generateCertificate(&files, flags, "peer", server.peerListenURLs)
            // As in etcd, members do not verify each other then.
            files.trustsAllServers = files.selfSigned != nil
        }
        // etcd v3.6 `client/pkg/transport/listener.go`, `ClientConfig`.
        if files.isEmpty, !files.clientCertificate.isEmpty || !files.clientKey.isEmpty {
            notes.append(Note("ignoring --peer-client-cert-file and --peer-client-key-file without --peer-cert-file"))
            files.clientCertificate = ""
            files.clientKey = ""
        }
        server.peerCertificates = files
        guard files.isEmpty || files.allowedCommonNames.isEmpty || files.allowedHosts.isEmpty else {
            let (names, hosts) = (GoText.quoted(files.allowedCommonNames), GoText.quoted(files.allowedHosts))
            throw ConfigurationError(
                "AllowedCNs and AllowedHostnames are mutually exclusive (cns=\(names), hostnames=\(hosts))")
        }
        noteIgnoredCertificates(files, server.peerListenURLs, "peer-")
        try Self.checkCertificates(files, server.peerListenURLs)
    }

    /// Removes all rules for the certificates of peers, because no authority signs generated certificates. etcd ignores
    /// the rules silently.
    private mutating func dropPeerRestrictions(_ files: inout CertificateFiles) {
        let rules = [files.authorities, files.revocations] + files.allowedCommonNames + files.allowedHosts
        if files.requiresClientCertificate || rules.contains(where: { !$0.isEmpty }) {
            notes.append(
                Note(
                    "--peer-auto-tls disables all flags that restrict the certificates of peers; peers are not authenticated"
                ))
        }
        files = CertificateFiles()
    }

    /// Reads the certificates for clients, with etcd's warnings and errors (etcd v3.6 `server/embed/etcd.go`,
    /// `configureClientListeners`).
    mutating func readClientCertificates(_ flags: FlagSet) throws(ConfigurationError) {
        var files = Self.files(flags, "")
        files.requiresClientCertificate = flags.boolean("client-cert-auth")
        files.authorities = flags.text("trusted-ca-file")
        files.revocations = flags.text("client-crl-file")
        files.allowedCommonNames = flags.words("client-cert-allowed-cn")
        files.allowedHosts = flags.words("client-cert-allowed-hostname")
        let urls = server.clientListenURLs + server.httpListenURLs
        if flags.boolean("auto-tls") { try generateCertificate(&files, flags, "client", urls) }
        server.clientCertificates = files
        server.services.acceptsCommonNames = files.requiresClientCertificate
        if files.isEmpty, let url = urls.first(where: \.isSecure) {
            throw ConfigurationError(
                "TLS key/cert (--cert-file, --key-file) must be provided for client url \(url.text) with HTTPS scheme")
        }
        noteIgnoredCertificates(files, urls, "client-")
        try Self.checkCertificates(files, server.metricsListenURLs + server.consoleListenURLs)
    }

    /// Replaces missing certificates by a self-signed one (etcd v3.6 `server/embed/config.go`, `ClientSelfCert`).
    private mutating func generateCertificate(
        _ files: inout CertificateFiles, _ flags: FlagSet, _ side: String, _ urls: [ServerURL]
    ) throws(ConfigurationError) {
        guard files.isEmpty else {
            notes.append(Note("ignoring \(side) auto TLS since certs given"))
            return
        }
        let years = flags.unsigned("self-signed-cert-validity")
        guard years > 0 else {
            throw ConfigurationError("selfSignedCertValidity is invalid,it should be greater than 0")
        }
        let folder = "\(server.dataDirectory)/fixtures/\(side)"
        files.certificate = folder + "/cert.pem"
        files.key = folder + "/key.pem"
        files.selfSigned = SelfSignedCertificate(
            hosts: urls.filter { !$0.isSocketPath }.map(\.host), validityYears: Int(clamping: years))
    }

    private static func files(_ flags: FlagSet, _ prefix: String) -> CertificateFiles {
        var files = CertificateFiles()
        files.certificate = flags.text("\(prefix)cert-file")
        files.key = flags.text("\(prefix)key-file")
        return files
    }

    /// Warns about URLs without TLS, for which the certificates have no effect, and about rules for certificates that
    /// clients do not need.
    private mutating func noteIgnoredCertificates(_ files: CertificateFiles, _ urls: [ServerURL], _ side: String) {
        let flag = side == "peer-" ? "--peer-client-cert-auth" : "--client-cert-auth"
        let rules = [files.revocations] + files.allowedHosts + files.allowedCommonNames
        if urls.contains(where: \.isSecure), rules.contains(where: { !$0.isEmpty }), files.authorities.isEmpty,
            !files.requiresClientCertificate
        {
            notes.append(Note("certificates of clients are restricted, but not required; set \(flag)"))
        }
        for url in urls where !url.isSecure {
            if !files.isEmpty {
                notes.append(
                    Note(
                        "scheme is HTTP while key and cert files are present; ignoring key and cert files",
                        ["\(side)url": url.text]))
            }
            if files.requiresClientCertificate {
                notes.append(
                    Note(
                        "scheme is HTTP while \(flag) is enabled; ignoring client cert auth for this URL",
                        ["\(side)url": url.text]))
            }
        }
    }

    private static func checkCertificates(_ files: CertificateFiles, _ urls: [ServerURL]) throws(ConfigurationError) {
        guard files.isEmpty, let url = urls.first(where: \.isSecure) else { return }
        throw ConfigurationError("cannot listen on TLS for \(url.address): KeyFile and CertFile are not presented")
    }

    /// Reads the versions and cipher suites of TLS, with etcd's errors (etcd v3.6 `server/embed/config.go`).
    mutating func readTLSProtocols(_ flags: FlagSet) throws(ConfigurationError) {
        let versions = ["": 0, "TLS1.2": 12, "TLS1.3": 13]
        let (oldest, newest) = (flags.text("tls-min-version"), flags.text("tls-max-version"))
        var numbers: [Int] = []
        for text in [oldest, newest] {
            guard let number = versions[text] else {
                throw ConfigurationError("unexpected TLS version \(GoText.quoted(text))")
            }
            numbers.append(number)
        }
        if numbers[1] != 0, numbers[0] > numbers[1] {
            throw ConfigurationError("min version (\(oldest)) is greater than max version (\(newest))")
        }
        var protocols = TLSProtocols()
        protocols.acceptsTLS12 = numbers[0] != 13
        protocols.acceptsTLS13 = numbers[1] != 12
        try readCipherSuites(flags.words("cipher-suites"), &protocols)
        server.clientCertificates.protocols = protocols
        server.peerCertificates.protocols = protocols
    }

    /// Limits TLS 1.2 to the supported cipher suites in a list. If there is none, TLS 1.2 is disabled: the default
    /// suites would permit more than the list does.
    private mutating func readCipherSuites(_ names: [String], _ protocols: inout TLSProtocols)
        throws(ConfigurationError)
    {
        if names.isEmpty { return }
        guard protocols.acceptsTLS12 else {
            throw ConfigurationError("cipher suites cannot be configured when only TLS1.3 is enabled")
        }
        for name in names {
            switch TLSProtocols.support(ofCipherSuite: name) {
            case .configurable: protocols.cipherSuites.append(name)
            case .always: break
            case .never: notes.append(Note("ignored an insecure cipher suite", ["cipher-suite": name]))
            case nil: throw ConfigurationError("unexpected TLS cipher suite \(GoText.quoted(name))")
            }
        }
        guard protocols.cipherSuites.isEmpty else { return }
        // etcd 3.6.14 exits only if its HTTP server needs a suite for HTTP/2.
        let httpURLs = server.httpListenURLs.isEmpty ? server.clientListenURLs : server.httpListenURLs
        if !protocols.acceptsTLS13, httpURLs.contains(where: \.isSecure) {
            throw ConfigurationError(
                "--cipher-suites contains no supported cipher suite of TLS 1.2, and TLS 1.3 is disabled")
        }
        protocols.acceptsTLS12 = false
        let effect = protocols.acceptsTLS13 ? "only TLS 1.3 is enabled" : "all TLS handshakes will fail"
        notes.append(Note("--cipher-suites contains no supported cipher suite of TLS 1.2; \(effect)"))
    }

    /// Returns the certificates for discovery; nil if it does not use TLS. As in etcd, the scheme of the first endpoint
    /// decides; without a known one, the flags do (etcd v3.6 `client/v3/client.go`, `credentialsForEndpoint`).
    static func discoveryCertificates(_ flags: FlagSet) -> CertificateFiles? {
        var files = CertificateFiles()
        files.certificate = flags.text("discovery-cert")
        files.key = flags.text("discovery-key")
        files.authorities = flags.text("discovery-cacert")
        files.trustsAllServers = flags.boolean("discovery-insecure-skip-tls-verify")
        let endpoint = flags.words("discovery-endpoints").first?.trimmingSpaces() ?? ""
        let areGiven =
            !files.isEmpty || !files.authorities.isEmpty || files.trustsAllServers
            || !flags.boolean("discovery-insecure-transport")
        return HTTPEndpoint.usesTLS(clientEndpoint: endpoint, isConfigured: areGiven) ? files : nil
    }
}

internal import ArgumentParser
internal import Configuration
internal import Edge
internal import EtcdMessages
internal import GRPCCore
internal import HTTPMessages
internal import Platform
internal import Primitives
internal import Synchronization

/// Options of the commands that call a running cluster, with the names and variables of etcdctl.
struct ClientOptions: ParsableArguments {
    @Option(help: "Client URLs of members, separated by commas. (default: $ETCDCTL_ENDPOINTS or 127.0.0.1:2379)")
    var endpoints: String?

    @Option(help: "The certificate authorities of the members. (default: $ETCDCTL_CACERT)")
    var cacert: String?

    @Option(help: "The client's certificate. (default: $ETCDCTL_CERT)")
    var cert: String?

    @Option(help: "The key of that certificate. (default: $ETCDCTL_KEY)")
    var key: String?

    @Option(help: "NAME:PASSWORD, or a name whose password is in $ETCDCTL_PASSWORD. (default: $ETCDCTL_USER)")
    var user: String?

    private func variable(_ name: String) -> String? { ProcessEnvironment.variables["ETCDCTL_" + name] }

    var urls: [String] {
        (endpoints ?? variable("ENDPOINTS") ?? "127.0.0.1:2379").split(separator: ",").map {
            String($0).trimmingSpaces()
        }
    }

    private var files: CertificateFiles {
        var files = CertificateFiles()
        files.authorities = cacert ?? variable("CACERT") ?? ""
        files.certificate = cert ?? variable("CERT") ?? ""
        files.key = key ?? variable("KEY") ?? ""
        return files
    }

    private func usesTLS(_ url: String) -> Bool {
        let isRequired = variable("INSECURE_TRANSPORT").flatMap(GoText.boolean) == false
        return HTTPEndpoint.usesTLS(clientEndpoint: url, isConfigured: isRequired || files != CertificateFiles())
    }

    /// Returns the usable client URLs of a member. If an endpoint protects the token with TLS, so must they.
    func advertisedURLs(of member: Member) -> [String] {
        let needsTLS = urls.contains(where: usesTLS)
        return member.clientURLs.map(\.text).filter { usesTLS($0) || !needsTLS }
    }

    /// Calls the members in turn until one serves the request.
    ///
    /// - Parameters:
    ///   - clusterID: The cluster to which the URLs must lead. A member can advertise `localhost`, and another server
    ///     can take the address of a removed one.
    ///   - timedOut: Receives each URL that has not responded in time.
    func call<Response: EtcdMessage>(
        _ path: String, _ request: some EtcdMessage, at urls: [String], clusterID: UInt64? = nil,
        timedOut: (String) -> Void = { _ in }
    ) throws -> Response {
        var failure = EtcdError(.invalidArgument, "there is no endpoint")
        // For etcdctl, a malformed endpoint is merely unreachable.
        let wellFormed = urls.filter { HTTPEndpoint(clientEndpoint: $0, isSecure: false) != nil }
        for url in wellFormed.isEmpty ? urls : wellFormed {
            do {
                let token = self.urls.contains(url) ? try logIn(at: url) : Self.token.withLock { $0 }
                if let clusterID, try self.clusterID(at: url, token: token) != clusterID {
                    throw EtcdError(.unavailable, "\(url) does not lead to this cluster")
                }
                Self.token.withLock { $0 = token }
                return try withClient(url, token: token) { try $0.call(path, request).get() }
            } catch let error as EtcdError where error.isTemporary {
                if error.code == .deadlineExceeded { timedOut(url) }
                // A member's own reason says more than a failed connection to another.
                if !failure.message.hasPrefix("etcdserver") { failure = error }
            }
        }
        throw failure
    }

    /// Returns the cluster of the server at a URL; 0 if it refuses the request, for example because of the token.
    private func clusterID(at url: String, token: [GRPCMetadataEntry]) throws -> UInt64 {
        do {
            let response: MemberListResponse = try withClient(url, token: token) {
                try $0.call("/etcdserverpb.Cluster/MemberList", MemberListRequest()).get()
            }
            return response.header?.clusterID ?? 0
        } catch let error as EtcdError where !error.isTemporary {
            return 0
        }
    }

    /// Returns the metadata with the user's token; empty if none is needed.
    private func logIn(at url: String) throws -> [GRPCMetadataEntry] {
        let parts = (user ?? variable("USER"))?.split(separator: ":", maxSplits: 1).map(String.init) ?? []
        guard let name = parts.first else { return [] }
        return try withClient(url, token: []) { client in
            try client.authenticate(user: name, password: parts.dropFirst().first ?? variable("PASSWORD") ?? "")
            return client.channel.metadata
        }
    }

    /// The token of the latest login at the cluster. Only the endpoints receive the password.
    private static let token = Mutex<[GRPCMetadataEntry]>([])

    /// The contexts of earlier calls. A file can be a pipe, which can be read only once.
    private static let contexts = Mutex<[CertificateFiles: TLSContext]>([:])

    private static func context(for files: CertificateFiles) throws -> TLSContext {
        try contexts.withLock { contexts in
            let context = try contexts[files] ?? TLSContext(CertificateStore(files) { _ in }, as: .grpcClient)
            contexts[files] = context
            return context
        }
    }

    /// Runs `body` on a new connection. A proxy can close a connection after any request.
    private func withClient<Result>(_ url: String, token: [GRPCMetadataEntry], _ body: (EtcdClient) throws -> Result)
        throws -> Result
    {
        let isSecure = usesTLS(url)
        guard let endpoint = HTTPEndpoint(clientEndpoint: url, isSecure: isSecure) else {
            throw NetworkError.malformedAddress(url)
        }
        let tls = isSecure ? try Self.context(for: files) : nil
        let client = try EtcdClient(connectingTo: endpoint, tls: tls)
        defer { client.close() }
        client.channel.metadata = token
        return try body(client)
    }
}

extension EtcdError {
    /// True if another member or a later attempt may succeed. The core reports a server without HTTP/2 as `Internal`.
    var isTemporary: Bool {
        [.unavailable, .deadlineExceeded, .unknown, .internal].contains(code)
            || message == Self.notSupportedForLearner.message
    }
}

internal import Apply
package import Node
internal import Primitives

/// Determines how a member without data starts: it lists the initial members, contacts them, and rejects invalid
/// configurations, in etcd's order (etcd v3.6 `server/embed/config.go`, `PeerURLsMapAndToken`;
/// `server/config/config.go`; `server/etcdserver/bootstrap.go`).
///
/// ```
///  listing ─┬─> joining ───────────────────┬─> finished
///           ├──────────────────> founding ─┘
///           └─> registering ────────^
/// ```
/// The shell executes the request of each `Step`, and passes the response to `advance`. It can stop at any time,
/// because nothing is written to the disk.
package struct Bootstrap {
    /// The source of the list of members.
    package enum Source: Sendable {
        case onlyThisMember
        /// `--initial-cluster`.
        case members(String)
        /// `--discovery-srv` and `--discovery-srv-name`.
        case services(domain: String, suffix: String)
        /// `--discovery-token`.
        case registry(token: String)
    }

    /// The next action of the shell.
    package enum Step {
        case request(BootstrapRequest)
        /// Open the data directory with these settings, or end the process.
        case finished(Result<NodeSettings, BootstrapError>)
    }

    private enum Phase {
        case listing
        /// Checks that the running cluster expects this member.
        case joining(InitialCluster)
        /// Checks that this member has not served in the new cluster before.
        case founding([InitialMember], own: MemberID, otherURLs: [String])
        case registering(ClusterRegistry)
        case finished
    }

    private let source: Source
    private let isExisting: Bool
    private let peerURLs: [ServerURL]
    private var node: NodeSettings
    private var phase = Phase.listing
    /// The request in progress, and the earlier ones of this phase.
    private var request: BootstrapRequest?
    private var known: [Evaluation.Exchange] = []
    /// Number of this phase's lines that were added to `lines`.
    private var loggedCount = 0
    private var lines: [BootstrapLogLine] = []

    /// - Parameters:
    ///   - isExisting: True if the member joins a running cluster (`--initial-cluster-state`).
    ///   - peerURLs: The URLs that this member advertises.
    package init(source: Source, isExisting: Bool, peerURLs: [ServerURL], node: NodeSettings) {
        self.source = source
        self.isExisting = isExisting
        self.peerURLs = peerURLs
        self.node = node
        if case .registry(let token) = source { self.node.clusterToken = token }
    }

    /// Removes and returns the lines for the log.
    package mutating func takeLogLines() -> [BootstrapLogLine] { exchange(&lines, with: []) }

    /// Returns the next step.
    ///
    /// - Parameter response: The response to the request of the previous step; nil for the first step.
    package mutating func advance(_ response: BootstrapResponse?) -> Step {
        assertAlways((response == nil) == (request == nil), "each request has one response")
        if let request = request.take(), let response { known.append((request, response)) }
        do throws(BootstrapError) {
            while request == nil {
                if case .finished = phase { return .finished(.success(node)) }
                request = try continuePhase()
            }
        } catch {
            phase = .finished
            return .finished(.failure(error))
        }
        guard let request else { unreachable("the loop ends with a request") }
        return .request(request)
    }

    /// Returns the next request of the current phase, or enters the next phase.
    private mutating func continuePhase() throws(BootstrapError) -> BootstrapRequest? {
        let evaluation = Evaluation(known)
        var node = node
        let result: Result<Phase, BootstrapError>
        switch phase {
        case .listing: result = Result { () throws(BootstrapError) in try list(evaluation) }
        case .founding(let members, let id, let urls):
            result = Result { () throws(BootstrapError) in
                try RunningCluster(evaluation: evaluation).checkIsNew(id, at: urls)
                node.clusterStart = .newCluster(members)
                return .finished
            }
        case .joining(let cluster):
            result = Result { () throws(BootstrapError) in
                try RunningCluster(evaluation: evaluation).join(cluster, &node)
                return .finished
            }
        case .registering(let registry): return try register(registry)
        case .finished: unreachable("a finished bootstrap has no further step")
        }
        lines += evaluation.lines.dropFirst(exchange(&loggedCount, with: evaluation.lines.count))
        if let missing = evaluation.missing { return missing }
        self.node = node
        phase = try result.get()
        known = []
        loggedCount = 0
        return nil
    }

    private func list(_ evaluation: Evaluation) throws(BootstrapError) -> Phase {
        let alone = InitialCluster(name: node.name, urls: peerURLs)
        let cluster =
            switch source {
            case .onlyThisMember: try InitialCluster(parsing: alone.description)
            case .members(let text): try InitialCluster(parsing: text)
            // The registry provides the other members later.
            case .registry: alone
            case .services(let domain, let suffix):
                try ServiceDiscovery(evaluation: evaluation)
                    .members(domain: domain, suffix: suffix, name: node.name, peerURLs: peerURLs)
            }
        if !isExisting { try cluster.checkURLs() }
        try cluster.checkContains(node.name)
        if !isExisting { try cluster.checkAdvertised(peerURLs, by: node.name, URLComparison(evaluation)) }
        try cluster.checkDuplicates()
        if isExisting { return .joining(cluster) }
        guard case .registry(let token) = source else { return founding(cluster) }
        return .registering(
            ClusterRegistry(token: token, id: ownID(in: cluster.initialMembers), description: cluster.description))
    }

    private func ownID(in members: [InitialMember]) -> MemberID {
        guard let own = members.first(where: { $0.name.utf8.elementsEqual(node.name.utf8) }) else {
            unreachable("the cluster contains this member")
        }
        return MemberID(
            peerURLs: own.peerURLs.map { Bytes(text: $0) }, clusterToken: Bytes(text: node.clusterToken),
            unixSeconds: nil)
    }

    private func founding(_ cluster: InitialCluster) -> Phase {
        let members = cluster.initialMembers
        return .founding(members, own: ownID(in: members), otherURLs: cluster.urls(except: node.name))
    }

    private mutating func register(_ registry: ClusterRegistry) throws(BootstrapError) -> BootstrapRequest? {
        var registry = registry
        switch try registry.advance(known.popLast()?.response, log: &lines) {
        case .request(let request):
            phase = .registering(registry)
            return request
        case .complete(let cluster):
            if cluster.hasDuplicateURL { throw BootstrapError("discovery cluster \(cluster) has duplicate url") }
            guard (try? cluster.checkContains(node.name)) != nil else {
                throw BootstrapError("discovery cluster \(cluster) has no member \(GoText.quoted(node.name))")
            }
            // etcd omits the check of this phase, so a member that has lost its data can vote again.
            phase = founding(cluster)
            return nil
        }
    }
}

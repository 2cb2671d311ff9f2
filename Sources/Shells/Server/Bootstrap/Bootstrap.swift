internal import Apply
internal import Logging
internal import Node
internal import Primitives

/// Bootstrap of a member without data: determines the initial members, contacts them, and rejects invalid
/// configurations, in etcd's order (etcd v3.6 `server/embed/config.go`, `PeerURLsMapAndToken`;
/// `server/config/config.go`; `server/etcdserver/bootstrap.go`).
struct Bootstrap {
    var settings: BootstrapSettings
    /// The peer URLs that this member advertises.
    var peerURLs: [ServerURL]
    var running: any RunningCluster
    /// Opens the store in which members register.
    var openRegistry: (RegistrySettings) throws -> any RegistryStore
    var services = ServiceDiscovery()
    var urls = URLComparison()
    var log = Logger(label: "martlet")

    /// Timeout in nanoseconds of requests that check whether this member is already part of the cluster.
    private static let probeTimeout: UInt64 = 1_000_000_000
    /// Timeout in nanoseconds of requests to the members of a cluster to join.
    private static let joinTimeout: UInt64 = 10_000_000_000

    /// Determines how the member starts, and stores the result in its settings.
    func prepare(_ node: inout NodeSettings) throws {
        var cluster = try initialCluster(node)
        try cluster.checkContains(node.name)
        if case .registry(let registry) = settings.source { node.clusterToken = registry.token }
        if settings.isExisting {
            try cluster.checkDuplicates()
            try join(cluster, &node)
            return
        }
        try cluster.checkAdvertised(peerURLs, by: node.name, urls)
        try cluster.checkDuplicates()
        try checkIsNew(cluster, node)
        if case .registry(let registry) = settings.source { cluster = try discover(cluster, registry, node) }
        node.clusterStart = .newCluster(cluster.initialMembers)
    }

    private func initialCluster(_ node: NodeSettings) throws(BootstrapError) -> InitialCluster {
        switch settings.source {
        case .onlyThisMember: try InitialCluster(parsing: "\(InitialCluster(name: node.name, urls: peerURLs))")
        case .members(let text): try InitialCluster(parsing: text)
        // The registry provides the other members later.
        case .registry: InitialCluster(name: node.name, urls: peerURLs)
        case .services(let domain, let suffix):
            try services.members(domain: domain, suffix: suffix, name: node.name, peerURLs: peerURLs)
        case .v2Discovery:
            throw BootstrapError("--discovery is not supported for a member without data: use --discovery-endpoints")
        }
    }

    // MARK: New cluster

    /// Rejects a new cluster if this member has already served in it: its data must have been lost.
    private func checkIsNew(_ cluster: InitialCluster, _ node: NodeSettings) throws(BootstrapError) {
        let others = cluster.urls(except: node.name)
        guard !others.isEmpty, let own = cluster.initialMembers.first(where: { $0.name == node.name }),
            let found = running.members(at: others, timeoutNanoseconds: Self.probeTimeout, isExpected: false)
        else { return }
        let id = memberID(own, node)
        if found.members.contains(where: { $0.id == id && !$0.clientURLs.isEmpty }) {
            throw BootstrapError("member \(id) has already been bootstrapped")
        }
    }

    private func memberID(_ member: InitialMember, _ node: NodeSettings) -> MemberID {
        MemberID(
            peerURLs: member.peerURLs.map { Bytes(text: $0) }, clusterToken: Bytes(text: node.clusterToken),
            unixSeconds: nil)
    }

    private func discover(
        _ alone: InitialCluster, _ registry: RegistrySettings, _ node: NodeSettings
    ) throws -> InitialCluster {
        guard let own = alone.initialMembers.first else { unreachable("a cluster without its only member") }
        let store = try openRegistry(registry)
        defer { store.close() }
        let cluster = try ClusterRegistry(store: store, token: registry.token, log: log)
            .join(memberID(own, node), alone.description)
        if cluster.hasDuplicateURL { throw BootstrapError("discovery cluster \(cluster) has duplicate url") }
        guard cluster.urls(of: node.name) != nil else {
            throw BootstrapError("discovery cluster \(cluster) has no member \(GoText.quoted(node.name))")
        }
        return cluster
    }

    // MARK: Running cluster

    /// Gets the cluster ID and the member IDs from the running cluster, to which this member must have been added.
    private func join(_ cluster: InitialCluster, _ node: inout NodeSettings) throws(BootstrapError) {
        let others = cluster.urls(except: node.name)
        guard let found = running.members(at: others, timeoutNanoseconds: Self.joinTimeout, isExpected: true) else {
            throw BootstrapError(
                "cannot fetch cluster info from peer urls: could not retrieve cluster information from the given URLs")
        }
        guard !found.members.isEmpty else {
            throw BootstrapError(
                "cannot fetch cluster info from peer urls: failed to get raft cluster member(s) from the given URLs")
        }
        let members: [ClusterMember]
        do throws(BootstrapError) {
            members = try matched(found.members, with: cluster)
        } catch {
            throw BootstrapError("error validating peerURLs \(Self.description(of: found)): \(error)")
        }
        guard let own = members.first(where: { $0.name == Bytes(text: node.name) }) else {
            unreachable("this member is not in the matched list")
        }
        // etcd would start, and later fail when the leader refers to log entries that this member has lost.
        if found.members.contains(where: { $0.id == own.id && $0.isStarted }) {
            throw BootstrapError(
                "member \(own.id) has already been started in this cluster, and its data is not here; remove it from the "
                    + "cluster and add it anew")
        }
        node.clusterVersion = try checkVersions(members.filter { $0.id != own.id }, node.etcdVersion)
        node.clusterStart = .join(found.id, members)
    }

    /// Returns the members with the IDs from the cluster and the names from the `--initial-cluster` flag.
    private func matched(
        _ members: [ClusterMember], with cluster: InitialCluster
    ) throws(BootstrapError) -> [ClusterMember] {
        guard members.count == cluster.members.count else { throw BootstrapError("member count is unequal") }
        var matched: [ClusterMember] = []
        var rest = cluster.members
        for member in members {
            var last: String?
            // Equal texts need no lookup, which could wait for the name of a dead member.
            let equal = rest.firstIndex { $0.urls.map(\.text).sorted() == member.peerURLs.map(\.text).sorted() }
            let index =
                equal
                ?? rest.firstIndex { entry in
                    let theirs = member.peerURLs.compactMap { try? ServerURL($0.text) }
                    last =
                        theirs.count == member.peerURLs.count ? urls.difference(theirs, entry.urls) : "a malformed URL"
                    return last == nil
                }
            guard let index else {
                let texts = member.peerURLs.map(\.text).joined(separator: " ")
                throw BootstrapError(
                    "PeerURLs: no match found for existing member (\(member.id), [\(texts)]), last resolver error "
                        + "(\(last ?? "<nil>"))")
            }
            var known = member
            known.name = Bytes(text: rest.remove(at: index).name)
            matched.append(known)
        }
        return matched.sorted { $0.id < $1.id }
    }

    /// Checks that this server supports the cluster's version (etcd v3.6 `isCompatibleWithCluster`).
    ///
    /// - Returns: The newest cluster version that a member reports.
    /// - Throws: If the version is not supported, or if no member reports one.
    private func checkVersions(
        _ others: [ClusterMember], _ own: EtcdVersion?
    ) throws(BootstrapError) -> EtcdVersion {
        let addresses = others.map { $0.peerURLs.map(\.text) }
        let isDowngrade = addresses.lazy.compactMap { running.isDowngrading(at: $0) }.first ?? false
        let newest = addresses.compactMap { running.clusterVersion(at: $0) }.max()
        guard let newest else { throw BootstrapError("incompatible with current running cluster") }
        // During a downgrade, only members of the target version can join.
        let isFit =
            isDowngrade
            ? newest.downgradeTarget == (own ?? .presented).release : newest.release <= own?.release ?? .newestReadable
        guard isFit else {
            throw BootstrapError(
                "incompatible with current running cluster of version \(newest)"
                    + (isDowngrade ? ", which is being downgraded" : ""))
        }
        return newest
    }

    /// Formats a cluster as Go prints it in etcd's messages.
    private static func description(of cluster: (id: ClusterID, members: [ClusterMember])) -> String {
        let members = cluster.members.map { member in
            "&{ID:\(member.id) RaftAttributes:{PeerURLs:[\(member.peerURLs.map(\.text).joined(separator: " "))] "
                + "IsLearner:\(member.isLearner)} Attributes:{Name:\(member.name.text) "
                + "ClientURLs:[\(member.clientURLs.map(\.text).joined(separator: " "))]}}"
        }
        return "{ClusterID:\(cluster.id) Members:[\(members.joined(separator: " "))] RemovedMemberIDs:[]}"
    }
}

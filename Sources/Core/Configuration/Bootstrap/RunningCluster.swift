internal import Apply
internal import HTTPMessages
internal import Node
internal import Primitives
internal import Replica

/// The checks of a server that is not a member yet against the members of a running cluster (etcd v3.6
/// `server/etcdserver/cluster_util.go`).
struct RunningCluster {
    /// A member's view of its cluster.
    private typealias Report = (id: ClusterID, members: [ClusterMember])

    let evaluation: Evaluation

    /// Timeout in nanoseconds of requests that check whether this member is already part of the cluster.
    private static let probeTimeout: UInt64 = 1_000_000_000
    /// Timeout in nanoseconds of requests to the members of a cluster to join.
    private static let joinTimeout: UInt64 = 10_000_000_000

    // MARK: Requests

    /// Returns the value in the first valid response of these URLs; nil if there is none.
    ///
    /// - Parameter isExpected: True if a member should respond, so that failures are logged.
    private func first<Value>(
        _ urls: [String], _ path: String, isExpected: Bool = true, _ parse: (HTTPResponse) -> Value?
    ) -> Value? {
        let timeout = isExpected ? Self.joinTimeout : Self.probeTimeout
        for url in urls {
            guard let endpoint = HTTPEndpoint(Bytes(text: url)) else { continue }
            var reason = "no response"
            switch evaluation.response(to: .get(url: url, path: path, timeoutNanoseconds: timeout)) {
            case .http(let response):
                if response.status == 200, let value = parse(response) { return value }
                reason = "status \(response.status)"
            case .failed(let text): reason = text
            default: break
            }
            let fields = ["address": endpoint.authority + path, "error": reason]
            if isExpected {
                evaluation.log(.init(level: .warning, message: "failed to get cluster response", fields: fields))
            }
        }
        return nil
    }

    /// Returns the first list that is long enough, or else the longest. A member that is joining, too, knows only the
    /// members in the beginning of the log.
    private func members(at urls: [String], expectedCount: Int) -> Report? {
        var reports: [Report] = []
        for url in urls {
            guard let report = members(at: url, isExpected: true) else { continue }
            if report.members.count >= expectedCount { return report }
            reports.append(report)
        }
        return reports.max { $0.members.count < $1.members.count }
    }

    private func members(at url: String, isExpected: Bool) -> Report? {
        first([url], "/members", isExpected: isExpected) { response in
            guard let text = response.fields.value(of: PeerHeader.clusterID), let id = UInt64(text, radix: 16),
                let members = PeerReports.readMembers(response.body),
                // No cluster has a member without an ID, or two members with the same one.
                Set(members.map(\.id)).subtracting([.none]).count == members.count
            else { return nil }
            return (ClusterID(id), members)
        }
    }

    /// Returns whether any member reports an earlier start. A single member may have missed that start.
    private func hasServed(_ id: MemberID, accordingTo urls: [String]) -> Bool {
        urls.contains { url in
            members(at: url, isExpected: false)?.members.contains { $0.id == id && $0.hasServed } == true
        }
    }

    // MARK: Checks

    /// Rejects a new cluster if this member has already served in it: its data must have been lost.
    func checkIsNew(_ id: MemberID, at urls: [String]) throws(BootstrapError) {
        guard hasServed(id, accordingTo: urls), !Canary.lostMembersFoundAgain.isChosen else { return }
        reached(.bootstrapRejectedLostMember)
        throw BootstrapError("member \(id) has already been bootstrapped")
    }

    /// Gets the cluster ID and the member IDs from the running cluster, to which this member must have been added.
    func join(_ cluster: InitialCluster, _ node: inout NodeSettings) throws(BootstrapError) {
        let others = cluster.urls(except: node.name)
        guard let found = members(at: others, expectedCount: cluster.members.count) else {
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
        if own.hasServed || hasServed(own.id, accordingTo: others), !Canary.lostMembersJoinAgain.isChosen {
            reached(.bootstrapRejectedLostMember)
            throw BootstrapError(
                "member \(own.id) has already been started in this cluster, and its data is not here; remove it from the "
                    + "cluster and add it anew")
        }
        node.clusterVersion = try checkVersions(members.filter { $0.id != own.id }, node.etcdVersion)
        guard members.count(where: \.isLearner) <= node.maxLearnerCount else {
            throw BootstrapError("membership: too many learner members in cluster; use the others' --max-learners")
        }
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
                        theirs.count == member.peerURLs.count
                        ? URLComparison(evaluation).difference(theirs, entry.urls) : "a malformed URL"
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
        let isDowngrade =
            first(addresses.flatMap(\.self), "/downgrade/enabled") { ["true": true, "false": false][$0.body.text] }
            ?? false
        let newest = addresses.compactMap { first($0, "/version") { VersionReport($0.body) }?.cluster }.max()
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
    private static func description(of cluster: Report) -> String {
        let members = cluster.members.map { member in
            "&{ID:\(member.id) RaftAttributes:{PeerURLs:[\(member.peerURLs.map(\.text).joined(separator: " "))] "
                + "IsLearner:\(member.isLearner)} Attributes:{Name:\(member.name.text) "
                + "ClientURLs:[\(member.clientURLs.map(\.text).joined(separator: " "))]}}"
        }
        return "{ClusterID:\(cluster.id) Members:[\(members.joined(separator: " "))] RemovedMemberIDs:[]}"
    }
}

package import Apply
package import Primitives

/// The cluster of a member whose data directory is empty. If there is a log, it contains this information, and this
/// value is ignored (etcd v3.6 `server/etcdserver/bootstrap.go`).
package enum ClusterStart: Equatable, Sendable {
    /// A new cluster of these members (`--initial-cluster`). Each member creates the same first entries by itself. This
    /// member is the one with its own name. An empty list means this member alone.
    case newCluster([InitialMember])
    /// An existing cluster that already contains this member (`--initial-cluster-state existing`). The cluster id and
    /// the members come from the members' responses. This member is the one with its own name. It communicates with
    /// these members until its log or a snapshot contains the current ones.
    case join(ClusterID, [ClusterMember])
}

/// A member of a new cluster: `name=URL` in `--initial-cluster`, with all its URLs.
package struct InitialMember: Equatable, Sendable {
    package var name: String
    package var peerURLs: [String]

    package init(name: String, peerURLs: [String]) {
        self.name = name
        self.peerURLs = peerURLs
    }
}

extension ClusterBootstrap {
    /// - Parameter clusterToken: `--initial-cluster-token`, which distinguishes clusters with the same URLs.
    package init(members: [InitialMember], clusterToken: String) {
        self.init(
            members: members.map { member in
                ClusterMember(
                    bootstrapName: Bytes(text: member.name), peerURLs: member.peerURLs.map { Bytes(text: $0) },
                    clusterToken: Bytes(text: clusterToken))
            })
    }
}

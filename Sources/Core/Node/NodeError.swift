package import Apply
package import Environment
package import MVCC
package import Primitives
package import RaftStorage
package import Store

/// The reason why a member cannot start, or must stop.
package enum NodeError: Error, CustomStringConvertible {
    case disk(DiskError)
    case log(WALError)
    case store(StoreError)
    case mvcc(MVCCError)
    case apply(ApplyError)
    case snapshot(SnapshotError)
    /// This member is older than the cluster. Both versions consist of major and minor only.
    case olderThanCluster(server: EtcdVersion, cluster: EtcdVersion)
    /// Parts of the data directory contradict each other. The text describes the contradiction.
    case inconsistent(String)
    /// The keys of this member differ from those of the other members.
    case corrupt(MemberID)
    /// A snapshot of etcd 3.5 contains keys of the v2 API, which would be lost.
    case clientV2Data
    /// The log ends at `lastIndex`, but this member acknowledged entries up to `through`, and the leader has committed
    /// them.
    case acknowledgedEntriesLost(through: LogIndex, lastIndex: LogIndex)
    /// This member was permanently removed from the cluster.
    case removed

    package var description: String {
        switch self {
        case .disk(let error): "\(error)"
        case .log(let error): "\(error)"
        case .store(let error): "\(error)"
        case .mvcc(let error): "\(error)"
        case .apply(let error): "\(error)"
        case .snapshot(let error): "\(error)"
        case .olderThanCluster(let server, let cluster):
            "invalid downgrade; server version is lower than determined cluster version "
                + "(current-server-version: \(server), determined-cluster-version: \(cluster.major).\(cluster.minor))"
        case .inconsistent(let text): "inconsistent data directory: \(text)"
        case .corrupt(let member): "\(member) found data inconsistency with peers"
        case .clientV2Data:
            "detected disallowed custom content in v2store for stage --v2-deprecation=write-only: the last snapshot contains keys "
                + "of the v2 API"
        case .acknowledgedEntriesLost(let index, let lastIndex):
            "the log ends at entry \(lastIndex), but this member has acknowledged entries up to \(index): the data directory was "
                + "replaced by an older one or has lost data. Remove the member from the cluster, and add it again with an "
                + "empty data directory"
        case .removed: "the member has been permanently removed from the cluster"
        }
    }

    /// Wraps an error of a backend commit.
    package init(_ error: BoltError) {
        self = .store(StoreError(error))
    }
}

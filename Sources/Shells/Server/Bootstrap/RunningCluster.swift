internal import Apply
internal import PeerTransport
internal import Primitives

/// Requests to the members of a running cluster from a server that is not a member yet (etcd v3.6
/// `server/etcdserver/cluster_util.go`). Each method tries the URLs in order and returns nil if no member responds.
protocol RunningCluster {
    /// Returns the cluster's ID and its members.
    ///
    /// - Parameter isExpected: True if a member should respond, so that failures are logged.
    func members(
        at urls: [String], timeoutNanoseconds: UInt64, isExpected: Bool
    ) -> (id: ClusterID, members: [ClusterMember])?
    /// Returns the cluster version that a member reports.
    func clusterVersion(at urls: [String]) -> EtcdVersion?
    /// Returns true if a downgrade of the cluster is in progress.
    func isDowngrading(at urls: [String]) -> Bool?
}

/// Sends the requests to the members' peer ports.
struct PeerCluster: RunningCluster {
    let settings: PeerTransportSettings

    func members(
        at urls: [String], timeoutNanoseconds: UInt64, isExpected: Bool
    ) -> (id: ClusterID, members: [ClusterMember])? {
        var settings = settings
        if !isExpected { settings.log = { _ in } }
        let query = ClusterQuery(settings: settings, timeoutMilliseconds: Int64(timeoutNanoseconds / 1_000_000))
        return query.members(of: Self.bytes(urls)).map { ($0.clusterID, $0.members) }
    }

    func clusterVersion(at urls: [String]) -> EtcdVersion? {
        ClusterQuery(settings: settings).clusterVersion(of: Self.bytes(urls))
    }

    func isDowngrading(at urls: [String]) -> Bool? {
        ClusterQuery(settings: settings).isDowngrading(of: Self.bytes(urls))
    }

    private static func bytes(_ urls: [String]) -> [Bytes] { urls.map { Bytes(text: $0) } }
}

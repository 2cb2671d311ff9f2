internal import Apply
internal import Primitives

/// Chooses the form of simple tokens that the other members accept (`SimpleTokens`).
///
/// The cluster version does not distinguish patch releases, so a member of a 3.5 cluster requests the versions of the
/// others.
final class TokenForms {
    /// The version of a member, and the start of the connection during which it was reported.
    private struct Report {
        var version: EtcdVersion
        var connectionStart: UInt64
    }

    private let state: NodeState
    private let peers: Peers
    private let peerRequests: PeerRequests
    private var reports: [MemberID: Report] = [:]

    /// The first release with the current form (etcd pull request 13908).
    private static let firstCurrentRelease = EtcdVersion(major: 3, minor: 5, patch: 3)

    init(_ state: NodeState, peers: Peers, peerRequests: PeerRequests) {
        self.state = state
        self.peers = peers
        self.peerRequests = peerRequests
    }

    /// Calls `completion` with true if a member needs the old form. An unreachable member counts with its last known
    /// version.
    func choose(completion: @escaping (_ isOld: Bool) -> Void) {
        let cluster = state.applier.cluster
        if let version = cluster.version, version >= .etcd36 { return completion(false) }
        reports = reports.filter { cluster.member($0.key) != nil }
        // A member changes its version only by a restart, which ends its connection.
        let unknown = cluster.members.compactMap { member -> (member: ClusterMember, start: UInt64)? in
            guard let start = peers.connectionStart(of: member.id), reports[member.id]?.connectionStart != start else {
                return nil
            }
            return (member, start)
        }
        if unknown.isEmpty { return completion(hasOldMember) }
        var pendingCount = unknown.count
        for (member, start) in unknown {
            peerRequests.send(.version, to: member) { [unowned self] result in
                if case .success(.version(let server, _)) = result, let version = EtcdVersion(server) {
                    reports[member.id] = Report(version: version, connectionStart: start)
                }
                pendingCount -= 1
                if pendingCount == 0 { completion(hasOldMember) }
            }
        }
    }

    private var hasOldMember: Bool { reports.values.contains { $0.version < Self.firstCurrentRelease } }
}

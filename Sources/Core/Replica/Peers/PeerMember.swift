package import Apply
internal import Auth
package import EtcdMessages
package import HTTPMessages
package import Node
package import PeerProtocol
package import Primitives

/// The core as used by peer requests: `Node`, or a replacement in tests. Used only on the thread of the core's loop.
/// Methods with a token respond asynchronously.
package protocol PeerMember: AnyObject {
    var clusterID: ClusterID { get }
    var isDowngrading: Bool { get }
    var clusterMembers: [ClusterMember] { get }
    var versions: VersionReport { get }
    func memberList(isLinearizable: Bool, _ token: RequestToken)
    /// Returns whether the user of a token may change the members. Everybody may while authentication is disabled.
    func permitsMemberChanges(userToken: Bytes?) -> Bool
    func promoteMember(_ id: MemberID, userToken: Bytes?, _ token: RequestToken)
    func hashKV(revision: Int64, _ token: RequestToken)
    func keepLeaseAliveForPeer(_ id: LeaseID, _ token: RequestToken)
    func leaseTimeToLiveForPeer(_ request: LeaseTimeToLiveRequest, _ token: RequestToken)
}

extension Node: PeerMember {
    package var isDowngrading: Bool { applier.cluster.isDowngradeInProgress }

    package var clusterMembers: [ClusterMember] { applier.cluster.members }

    package func memberList(isLinearizable: Bool, _ token: RequestToken) {
        reads.memberList(isLinearizable: isLinearizable, token)
    }

    package func permitsMemberChanges(userToken: Bytes?) -> Bool {
        (try? check(.memberChange, sender(token: userToken))) != nil
    }

    package func promoteMember(_ id: MemberID, userToken: Bytes?, _ token: RequestToken) {
        members.promote(id, userToken: userToken, token)
    }

    package func hashKV(revision: Int64, _ token: RequestToken) { hashes.hashKV(revision: revision, token) }

    package func keepLeaseAliveForPeer(_ id: LeaseID, _ token: RequestToken) { leases.keepAliveForPeer(id, token) }

    package func leaseTimeToLiveForPeer(_ request: LeaseTimeToLiveRequest, _ token: RequestToken) {
        leases.timeToLiveForPeer(request, token)
    }
}

extension Node {
    /// The identity that this member presents to the others.
    package var peerIdentity: PeerIdentity {
        PeerIdentity(
            memberID: memberID, clusterID: clusterID, version: etcdVersion,
            peerURLs: settings.peerURLs.map { Bytes(text: $0) })
    }
}

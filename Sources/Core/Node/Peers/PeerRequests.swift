package import Apply
package import EtcdMessages
package import Primitives

/// An HTTP request to another member, in addition to Raft's messages (etcd v3.6
/// `server/etcdserver/api/etcdhttp/peer.go`, `server/lease/leasehttp`).
///
/// Each request leads to exactly one call of `PeerRequests.completed`. The shell tries the next URL if one does not
/// respond within a few seconds.
package struct PeerRequest: Sendable {
    /// The endpoint and its parameters.
    package enum Kind: Sendable {
        /// `GET /version`.
        case version
        /// `GET /members/hashkv`; revision 0 is the current one.
        case hashKV(revision: Int64)
        /// `POST /leases`.
        case renewLease(LeaseID)
        /// `POST /leases/internal`.
        case leaseTimeToLive(LeaseTimeToLiveRequest)
        /// `POST /members/promote/<id>`.
        case promote(MemberID, userToken: Bytes? = nil)
    }

    /// Maximum number of requests that a follower forwards to its leader at a time. Each request needs a connection. A
    /// higher limit would suit a distant leader, but the additional TLS handshakes would delay Raft's messages.
    package static let maxForwardedCount = 768

    /// Identifies the request in `PeerRequests.completed`.
    package let number: UInt64
    package let to: MemberID
    /// URLs to try in this order, until one responds.
    package let peerURLs: [Bytes]
    package let kind: Kind

    package init(number: UInt64, to: MemberID, peerURLs: [Bytes], kind: Kind) {
        self.number = number
        self.to = to
        self.peerURLs = peerURLs
        self.kind = kind
    }
}

/// The response to a `PeerRequest` of the same kind.
package enum PeerResponse: Sendable {
    /// The server version and the cluster version known to the member, as text such as `3.6.14` and `3.6.0`.
    case version(server: String, cluster: String)
    case hashKV(KeyspaceHash)
    case leaseRenewed(ttlSeconds: Int64)
    case leaseTimeToLive(LeaseTimeToLiveResponse)
    /// All members after the promotion.
    case promoted([ClusterMember])
}

/// The reason why a `PeerRequest` failed.
package enum PeerRequestError: Error, Equatable, Sendable, CustomStringConvertible {
    /// The member was unreachable, did not respond in time, or sent an unreadable response. The text contains the
    /// reason.
    case unreachable(String)
    /// The member rejected the request: the HTTP status and the text of the response, without the trailing newline.
    case rejected(status: Int, text: String)

    package var description: String {
        switch self {
        case .unreachable(let text): text
        case .rejected(let status, let text): "\(status): \(text)"
        }
    }
}

/// Sends HTTP requests to other members, and returns the responses.
package final class PeerRequests {
    typealias Completion = (Result<PeerResponse, PeerRequestError>) -> Void

    private let state: NodeState
    private var completions: [UInt64: Completion] = [:]
    private var lastNumber: UInt64 = 0

    init(_ state: NodeState) {
        self.state = state
    }

    /// Sends a request to a member. The completion is called once, unless the member stops before.
    func send(_ kind: PeerRequest.Kind, to member: ClusterMember, completion: @escaping Completion) {
        lastNumber += 1
        completions[lastNumber] = completion
        let request = PeerRequest(number: lastNumber, to: member.id, peerURLs: member.peerURLs, kind: kind)
        state.emit(.peerRequest(request))
    }

    /// Handles the response to a request, or its failure.
    package func completed(_ number: UInt64, _ result: Result<PeerResponse, PeerRequestError>) {
        completions.removeValue(forKey: number)?(result)
    }
}

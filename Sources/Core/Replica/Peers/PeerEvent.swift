package import EtcdMessages
package import HTTPMessages
package import Node
package import Primitives

/// An event of the connections to the other members.
package enum PeerEvent: Sendable {
    /// Raft messages. Once they are processed, the shell reports their size to `PeerTransport.processed`, because too
    /// many unprocessed bytes pause reading.
    case messages([RaftMessage], byteCount: Int)
    /// A message to this member was lost or could not be sent.
    case unreachable(MemberID)
    case connected(MemberID)
    case disconnected(MemberID)
    /// A snapshot was received. The database file at `path` is synced.
    case snapshotReceived(RaftMessage, path: String)
    /// A snapshot was sent or has failed.
    case snapshotSent(RequestToken, MemberID, succeeded: Bool)
    /// A request to a peer was completed. The first value is its number.
    case responded(UInt64, Result<PeerResponse, PeerRequestError>)
    /// A peer sent a request that only the core can handle.
    case call(HTTPCall)
    /// A peer reports that this member was removed from the cluster.
    case removed
}

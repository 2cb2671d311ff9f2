internal import EtcdMessages
internal import Node
internal import Primitives
internal import Store

extension SimulatedMember {
    /// The queues of a member.
    enum Actor: Int, CaseIterable {
        case log, store, reader, installer, passwords
        /// The clients read the large messages that the transport holds.
        case clients
    }

    /// Messages, snapshots and requests for other members.
    struct Outgoing {
        var messages: [RaftMessage] = []
        var snapshots: [(to: MemberID, message: RaftMessage, snapshot: StoreSnapshot, token: RequestToken)] = []
        var requests: [PeerRequest] = []
    }

    /// A lease revocation that the member itself proposed.
    struct Revocation {
        var id: LeaseID
        var index: UInt64
        var term: UInt64
    }
}

package import EtcdMessages
package import Primitives
package import Store

/// An operation that the core requests from the shell.
///
/// The shell executes effects in the given order. It runs each kind of job on a thread of its own, in the order of
/// their effects, and passes the results to `Node.complete`.
///
/// Most effects are responses. Large and less frequent contents are therefore stored indirectly.
package enum NodeEffect {
    /// Write to the log, and sync it.
    indirect case log(LogJob)
    /// Commit changes to the backend.
    indirect case commit(CommitJob)
    /// Read from an immutable view of the store.
    indirect case read(ReadJob)
    /// Write a backup.
    indirect case backup(BackupJob)
    /// Hash a password.
    indirect case hashPassword(PasswordJob)
    /// Install a snapshot from the leader, or release large resources.
    indirect case install(InstallJob)
    /// Send messages to other members, in this order for each member. There is no result. The shell drops messages that
    /// it cannot send, and reports them with `Peers.unreachable`.
    case send([RaftMessage])
    /// Send a snapshot to a member: the message, then the file. Result: `PeerSnapshots.sent`.
    indirect case sendSnapshot(to: MemberID, RaftMessage, StoreSnapshot, RequestToken)
    /// The new list of all other members. Connections to members that are not in it are closed after their pending
    /// messages are sent.
    case peersChanged([Peer])
    /// Send a request to another member. Result: `PeerRequests.completed`.
    indirect case peerRequest(PeerRequest)
    /// End the requests with these numbers, and close their connections. Their results are ignored.
    case cancelPeerRequests([UInt64])
    /// Respond to a request.
    case respond(RequestToken, Result<EncodedResponse, EtcdError>)
    /// Respond to a client's call. Result, once the body is no longer used: `JobResult.charge`.
    indirect case respondLarge(RequestToken, LargeResponse)
    /// End a call whose client does not read, and drop its unsent messages.
    case discardResponses(RequestToken)
    /// A long range waits for other ranges, and has little or no memory meanwhile.
    case rangeWaits(RequestToken)
    /// A stream has a message. Take messages (`Watches.nextMessage`, `RangeStreams.nextChunk`) until there is none. The
    /// effect is not repeated before that.
    case streamReady(RequestToken)
    /// A client's snapshot is open. Read it with `ClientSnapshots.readNext`.
    indirect case snapshotOpened(RequestToken, StoreSnapshot)
    /// The next chunk of a client's snapshot, or the reason why it cannot be read.
    indirect case snapshotChunk(RequestToken, Result<SnapshotChunk, EtcdError>)
    /// Write an event to the log of the process.
    indirect case event(NodeEvent)
    /// Start to serve clients: the cluster has a version and knows the member's name and URLs.
    case ready
    /// End the process and log the error. The member executes no further events and sends no responses (ordering rule
    /// 5).
    indirect case stop(NodeError)
}

/// Identifies a pending request in the shell. The core only returns it with the response.
///
/// ```
///  63       61 60                                  0
/// +-----------+-------------------------------------+
/// | requester | number, chosen by the requester     |
/// +-----------+-------------------------------------+
/// ```
package struct RequestToken: RawRepresentable, Hashable, Sendable {
    /// The part of the shell or core that receives the response. All are listed here, so that tokens are unique.
    package enum Requester: UInt64 {
        /// A client's gRPC call. The upper half of its number is the index of a slot, of which there are at most 2^28.
        case call
        /// A step of a lock or an election.
        case lock
        /// An HTTP request for monitoring.
        case monitoring
        /// A request of another member.
        case peer
        /// A request of this member itself.
        case member
        /// One of the renewals on a client's stream.
        case renewal
    }

    package var rawValue: UInt64

    package init(rawValue: UInt64) { self.rawValue = rawValue }

    package init(_ requester: Requester, _ number: UInt64) {
        rawValue = requester.rawValue << Self.numberBitCount | number & Self.greatestNumber
    }

    package var requester: Requester {
        guard let requester = Requester(rawValue: rawValue >> Self.numberBitCount) else {
            unreachable("a token has a requester")
        }
        return requester
    }

    /// The number chosen by the requester.
    package var number: UInt64 { rawValue & Self.greatestNumber }

    private static let numberBitCount: UInt64 = 61
    /// Higher bits of a number are discarded.
    package static let greatestNumber: UInt64 = 1 << numberBitCount - 1
}

extension RequestToken {
    package init(_ call: CallID) {
        self.init(rawValue: UInt64(call.index) << 32 | UInt64(call.generation))
    }

    /// True if the request is a call through the JSON gateway.
    var isGateway: Bool { requester == .call && CallID(self).isGateway }
}

extension CallID {
    package init(_ token: RequestToken) {
        self.init(
            index: UInt32(truncatingIfNeeded: token.rawValue >> 32),
            generation: UInt32(truncatingIfNeeded: token.rawValue))
    }
}

/// A response that is charged to the budget until the transport releases it.
package struct LargeResponse {
    package let charge: ResponseBudget.ChargeID
    /// The header's values. Its body has at least the numbers of the response, for the log of slow requests.
    package let outline: EncodedResponse
    /// The encoded fields after the header.
    package let body: SplicedBytes
}

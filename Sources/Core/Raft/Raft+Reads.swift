internal import EtcdMessages
package import Primitives

/// Linearizable reads (thesis, section 6.4; etcd's "ReadOnlySafe").
extension Raft {
    /// Requests the index up to which a linearizable read must wait for the state machine. The result is a `ReadState`
    /// with the same context. There may be none, if messages are lost or the leader changes: then retry with a
    /// different context.
    package mutating func readIndex(context: UInt64) throws(ProposalError) {
        switch role {
        case .leader: reads.add(.local(context: context))
        case .follower where leader != .none:
            var entry = RaftEntry()
            entry.data = Bytes(bigEndian: context)
            var request = message(.readIndex, to: leader)
            request.term = 0
            request.entries = [entry]
            effects.messages.append(request)
        default:
            throw .noLeader
        }
    }

    /// The read index if this member is the sole voter, which needs no confirmation; nil if `readIndex` is necessary.
    ///
    /// The getter is `mutating` for the same reason as `hasEffects`.
    package var immediateReadIndex: LogIndex? {
        mutating get { role == .leader && tracker.isSoleVoter(id) && knowsCommitIndex ? log.committedIndex : nil }
    }

    /// Handles a peer's read request. A follower forwards it to the leader, which responds directly to the requester.
    mutating func receiveReadRequest(_ request: RaftMessage) {
        let requester = MemberID(request.from)
        switch role {
        case .leader:
            guard tracker.position(of: requester) != nil, reads.peerReadCount < settings.maxWaitingPeerReadCount else {
                return
            }
            reads.add(.peer(requester, request.entries))
        case .follower where leader != .none && leader != requester:
            var forwarded = request
            forwarded.to = leader.rawValue
            effects.messages.append(forwarded)
            reached(.raftReadForwardedAgain)
        default:
            break
        }
    }

    /// Handles the leader's response to a read request of this member.
    mutating func receiveReadIndexResponse(_ response: RaftMessage) {
        guard let data = response.entries.first?.data, let context = UInt64(bigEndianBytes: data) else { return }
        effects.readStates.append(ReadState(index: LogIndex(response.index), context: context))
    }

    /// Until an entry of its own term is committed, a leader does not know the commit index (thesis, section 6.4, step
    /// 1).
    private var knowsCommitIndex: Bool {
        firstIndexOfTerm > .zero && log.committedIndex >= firstIndexOfTerm || Canary.readIndexBeforeOwnEntry.isChosen
    }

    /// Whether a round can start for the new read requests.
    var canStartReadRound: Bool { role == .leader && reads.hasNew && knowsCommitIndex }

    /// Starts one heartbeat round for all new read requests. A sole voter confirms them without a round.
    mutating func startReadRound() {
        guard canStartReadRound else { return }
        reads.startRound(at: log.committedIndex)
        if tracker.isSoleVoter(id) {
            confirmReads()
        } else {
            sendHeartbeats()
            if Canary.readIndexWithoutQuorum.isChosen { confirmReads() }
        }
    }

    /// Completes the reads for which a quorum has confirmed that this member was the leader when they arrived.
    mutating func confirmReads() {
        guard reads.hasUnconfirmed else { return }
        let round = tracker.agreed {
            $0.id == id || Canary.readIndexWithoutQuorum.isChosen ? reads.round : $0.readRound
        }
        for read in reads.takeConfirmed(through: round) {
            switch read.requester {
            case .local(let context):
                effects.readStates.append(ReadState(index: read.index, context: context))
            case .peer(let requester, let entries):
                var response = message(.readIndexResp, to: requester)
                response.index = read.index.rawValue
                response.entries = entries
                effects.messages.append(response)
            }
        }
    }
}

/// Pending reads on a leader. A quorum must confirm that it was still the leader when they arrived (thesis, section
/// 6.4).
///
/// All new reads share one numbered round of heartbeats. A response to a later round also confirms earlier rounds, so
/// the next heartbeat makes up for lost messages.
struct ReadIndexQueue {
    enum Requester {
        case local(context: UInt64)
        /// Another member, and the entries that identify its request in the response.
        case peer(MemberID, [RaftEntry])
    }

    struct Read {
        let requester: Requester
        /// The commit index at the start of the round.
        var index = LogIndex.zero
        var round: UInt64 = 0
    }

    /// Reads that are not yet part of a round.
    private var new: [Read] = []
    /// Reads that wait for confirmation of their round. Invariant: `round` never decreases.
    private var unconfirmed: [Read] = []
    /// Number of the last round. Invariant: never decreases, not even across terms, so that a late response cannot
    /// confirm a different round.
    private(set) var round: UInt64 = 0
    private(set) var peerReadCount = 0

    var hasNew: Bool { !new.isEmpty }
    var hasUnconfirmed: Bool { !unconfirmed.isEmpty }

    mutating func add(_ requester: Requester) {
        if case .peer = requester { peerReadCount += 1 }
        new.append(Read(requester: requester))
    }

    /// Starts a new round with all reads that have arrived.
    mutating func startRound(at index: LogIndex) {
        round += 1
        for var read in new {
            (read.index, read.round) = (index, round)
            unconfirmed.append(read)
        }
        new.removeAll(keepingCapacity: true)
    }

    /// Starts a round of heartbeats without reads.
    mutating func skipRound() { round += 1 }

    /// Removes and returns the reads of the confirmed rounds, up to and including `round`.
    mutating func takeConfirmed(through round: UInt64) -> [Read] {
        let count = unconfirmed.prefix { $0.round <= round }.count
        let confirmed = Array(unconfirmed[..<count])
        unconfirmed.removeFirst(count)
        peerReadCount -= confirmed.count { if case .peer = $0.requester { true } else { false } }
        return confirmed
    }

    /// Discards all reads. The requesters retry with the next leader.
    mutating func removeAll() {
        new.removeAll()
        unconfirmed.removeAll()
        peerReadCount = 0
    }
}

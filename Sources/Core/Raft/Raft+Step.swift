package import EtcdMessages
package import Primitives

/// Handles messages from peers according to their term and type (thesis, section 3.3; etcd raft v3.6 `raft.go`,
/// `Step`).
extension Raft {
    /// Handles a message from a peer. Messages that no correct member sends are ignored; none can cause a trap.
    package mutating func step(_ message: RaftMessage) {
        guard message.isPlausible(to: id) else { return }
        switch message.type {
        // These messages have no term. They are addressed to the leader of any term.
        case .prop: receiveProposals(message)
        case .readIndex: receiveReadRequest(message)
        default:
            if message.reject, message.type == .preVoteResp || message.type == .voteResp { updateCommit(from: message) }
            if Term(message.term) > term { enterHigherTerm(message) }
            if Term(message.term) < term {
                respondToLowerTerm(message)
            } else if Term(message.term) == term || message.type == .preVote || message.type == .preVoteResp {
                dispatch(message)
            }
            finishHandoverIfPossible()
        }
    }

    /// Enters the term of a message from a later term. Exceptions: pre-vote requests and granted pre-votes, which are
    /// not binding, and vote requests while the current leader is active (thesis, sections 4.2.3 and 9.6).
    private mutating func enterHigherTerm(_ message: RaftMessage) {
        switch message.type {
        case .vote:
            if isInLease, message.context != Self.transferContext {
                reached(.raftVoteIgnoredInLease)
                return
            }
            becomeFollower(in: Term(message.term), of: .none)
        case .preVote:
            break
        case .preVoteResp where !message.reject:
            break
        case .app, .heartbeat, .snap:
            becomeFollower(in: Term(message.term), of: MemberID(message.from))
        default:
            becomeFollower(in: Term(message.term), of: .none)
        }
    }

    /// Whether the leader was active within the minimum election timeout. Vote requests are then ignored, except in a
    /// leadership transfer. Always true on a leader.
    var isInLease: Bool { leader != .none && electionElapsedTicks < settings.electionTicks }

    /// Notifies a leader or candidate of an earlier term of the current term. Otherwise it would never learn of it,
    /// because pre-vote and check-quorum prevent other messages of a later term.
    private mutating func respondToLowerTerm(_ message: RaftMessage) {
        let peer = MemberID(message.from)
        switch message.type {
        case .app, .heartbeat:
            reached(.raftOldLeaderNotified)
            effects.messagesAfterSync.append(self.message(.appResp, to: peer))
        case .preVote:
            var response = self.message(.preVoteResp, to: peer)
            response.reject = true
            effects.messages.append(response)
            reached(.raftOldPreVoteRejected)
        default:
            break
        }
    }

    private mutating func dispatch(_ message: RaftMessage) {
        let peer = MemberID(message.from)
        switch message.type {
        case .preVote where Term(message.term) > term && isInLease && message.context != Self.transferContext:
            reached(.raftPreVoteIgnoredInLease)
        case .vote, .preVote: respondToVoteRequest(message)
        case .preVoteResp where role == .preCandidate: countVote(of: peer, isGranted: !message.reject)
        case .voteResp where role == .candidate: countVote(of: peer, isGranted: !message.reject)
        case .app where acceptLeader(peer): receiveAppend(message)
        case .heartbeat where acceptLeader(peer): receiveHeartbeat(message)
        case .snap where acceptLeader(peer): receiveSnapshot(message)
        case .appResp where role == .leader: receiveAppendResponse(message)
        case .heartbeatResp where role == .leader: receiveHeartbeatResponse(message)
        case .timeoutNow where role == .follower: startElection(isTransfer: true)
        case .transferLeader: transferLeadership(to: peer)
        case .readIndexResp where role == .follower: receiveReadIndexResponse(message)
        default: break
        }
    }

    /// Accepts `peer` as leader of the current term and becomes or remains its follower.
    ///
    /// - Returns: False if this member itself leads: a term has only one leader, so the message is invalid.
    private mutating func acceptLeader(_ peer: MemberID) -> Bool {
        switch role {
        case .leader: return false
        case .preCandidate, .candidate: becomeFollower(in: term, of: peer)
        case .follower:
            electionElapsedTicks = 0
            leader = peer
        }
        return true
    }
}

/// The clock, and the host's reports on message delivery.
extension Raft {
    /// Advances the clock by one tick.
    package mutating func tick() {
        defer { tickHandover() }
        electionElapsedTicks += 1
        guard role == .leader else {
            guard electionElapsedTicks >= electionTimeoutTicks, tracker.isVoter(id) else { return }
            electionElapsedTicks = 0
            drawElectionTimeout()
            startElection()
            return
        }
        heartbeatElapsedTicks += 1
        if electionElapsedTicks >= settings.electionTicks {
            electionElapsedTicks = 0
            checkQuorum()
        }
        if role == .leader, heartbeatElapsedTicks >= settings.heartbeatTicks {
            heartbeatElapsedTicks = 0
            sendHeartbeats()
        }
    }

    /// Steps down if no quorum was active since the last check. Otherwise another member may already lead, and reads
    /// would be stale (thesis, section 6.2).
    private mutating func checkQuorum() {
        guard tracker.checkQuorum(of: id) else {
            reached(.raftQuorumLost)
            becomeFollower(in: term, of: .none)
            return
        }
        // A leadership transfer is aborted after one election timeout (thesis, section 3.10).
        abortTransfer()
    }

    /// Reports that messages to a peer were lost.
    package mutating func reportUnreachable(_ id: MemberID) {
        guard role == .leader, let position = tracker.position(of: id) else { return }
        tracker.members[position].progress.becameUnreachable()
    }

    /// Reports that a requested snapshot was sent or has failed.
    package mutating func reportSnapshot(to id: MemberID, succeeded: Bool) {
        guard role == .leader, let position = tracker.position(of: id) else { return }
        tracker.members[position].progress.snapshotEnded(succeeded: succeeded)
    }

    /// Chooses a random election timeout, so that members do not all campaign at the same time (thesis, section 3.4).
    mutating func drawElectionTimeout() {
        electionTimeoutTicks = settings.electionTicks + Int(entropy.next() % UInt64(settings.electionTicks))
    }
}

/// Validation of messages from peers. Messages that no correct member sends are ignored, so that they cannot cause a
/// trap or corrupt state.
extension RaftMessage {
    /// Maximum term and index in a message. No real cluster reaches it. The limit prevents integer overflow.
    static let greatestNumber: UInt64 = 1 << 62

    /// Maximum size of the entry that identifies a read request, in bytes. etcd members send a context of 8 bytes.
    private static let maxReadContextByteCount = 1024

    /// Whether a correct member can have sent the message, judging by the message alone.
    func isPlausible(to member: MemberID) -> Bool {
        guard to == member.rawValue, from != 0, from != to else { return false }
        guard max(term, logTerm, index, commit, rejectHint) <= Self.greatestNumber else { return false }
        switch type {
        case .prop: return !entries.isEmpty && entries.allSatisfy(\.isWellFormed)
        case .readIndex: return entries.count == 1 && entries[0].encodedByteCount <= Self.maxReadContextByteCount
        case .readIndexResp: return term > 0 && entries.count == 1
        case .app: return term > 0 && logTerm <= term && hasEntriesInOrder
        case .snap: return term > 0 && (snapshot?.metadata.isPlausible(in: term) ?? false)
        case .appResp, .vote, .voteResp, .heartbeat, .heartbeatResp, .preVote, .preVoteResp, .transferLeader,
            .timeoutNow:
            return term > 0
        default: return false
        }
    }

    /// Whether the entries have consecutive indexes after `index` and valid terms, as in the log of a leader of this
    /// term.
    private var hasEntriesInOrder: Bool {
        var last = (index: index, term: max(1, logTerm))
        for entry in entries {
            guard entry.isWellFormed, entry.index == last.index + 1, entry.term >= last.term, entry.term <= term else {
                return false
            }
            last = (entry.index, entry.term)
        }
        return last.index <= Self.greatestNumber
    }
}

extension RaftEntry {
    /// Whether the write-ahead log accepts the type with this data. It would reject other entries at the next start.
    fileprivate var isWellFormed: Bool {
        type == .normal || type == .confChangeV2 || (type == .confChange && data?.isEmpty == false)
    }
}

extension RaftSnapshotMetadata {
    fileprivate func isPlausible(in term: UInt64) -> Bool {
        index > 0 && index <= RaftMessage.greatestNumber && self.term > 0 && self.term <= term && confState.isWellFormed
    }
}

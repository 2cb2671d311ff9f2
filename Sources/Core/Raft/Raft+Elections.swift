internal import EtcdMessages
package import Primitives

/// Elections (thesis, sections 3.4, 3.6.1 and 9.6).
extension Raft {
    /// Context of the vote requests of a leadership transfer. Members then vote although they have a leader.
    static let transferContext = Bytes(text: "CampaignTransfer")

    /// Starts an election immediately, beginning with a pre-vote.
    package mutating func campaign() {
        startElection()
    }

    /// Starts an election.
    ///
    /// - Parameter isTransfer: True if the leader requested the election. The pre-vote is then skipped.
    mutating func startElection(isTransfer: Bool = false) {
        guard role != .leader else { return }
        commitEarlierConfigurationChanges()
        guard canCampaign else { return }
        if isTransfer {
            reached(.raftTransferElection)
            becomeCandidate(isTransfer: true)
        } else {
            becomePreCandidate()
        }
    }

    /// Commits the configuration changes before the last change of a leader. They are committed, because a leader
    /// appends a change only after it has applied the previous one.
    ///
    /// A crash can keep a change and lose the commit index that was written with it. A candidate could then be two
    /// changes behind its log, and its quorum need not overlap with that of the current configuration.
    private mutating func commitEarlierConfigurationChanges() {
        let changes = log.entries(after: log.committedIndex, through: log.lastIndex).filter { $0.type != .normal }
        guard let last = changes.lastIndex(where: { !$0.isForcedChange }), last > 0 else { return }
        log.commit(through: LogIndex(changes[last - 1].index))
    }

    /// Whether this member may campaign. It must be a voter and have applied all committed configuration changes.
    private var canCampaign: Bool {
        guard tracker.isVoter(id), !log.isInstalling, term.rawValue < RaftMessage.greatestNumber else { return false }
        if log.entries(after: log.appliedIndex, through: log.committedIndex).contains(where: { $0.type != .normal }) {
            reached(.raftCampaignPostponed)
            return false
        }
        return true
    }

    private mutating func becomePreCandidate() {
        role = .preCandidate
        leader = .none
        tracker.resetVotes()
        // A pre-vote is not binding, so it does not need to be synced.
        tracker.recordVote(id, true)
        if tracker.voteResult == .won {
            becomeCandidate(isTransfer: false)
            return
        }
        for var request in voteRequests(.preVote) {
            request.term = term.next.rawValue
            effects.messages.append(request)
        }
    }

    private mutating func becomeCandidate(isTransfer: Bool) {
        assertAlways(role != .leader, "a leader does not campaign")
        reset(in: term.next)
        role = .candidate
        // The vote counts once it is synced (ordering rule 2).
        vote = id
        for var request in voteRequests(.vote) {
            if isTransfer { request.context = Self.transferContext }
            // Vote requests leave only after the new term is synced. Otherwise this member could crash and campaign
            // again in the same term with a different log (ordering rule 1).
            effects.send(request, afterSync: !Canary.campaignsBeforeSync.isChosen)
        }
    }

    private mutating func voteRequests(_ type: RaftMessageType) -> [RaftMessage] {
        tracker.members.filter { ($0.isVoter || $0.isOutgoingVoter) && $0.id != id }.map { member in
            var request = message(type, to: member.id)
            request.index = log.lastIndex.rawValue
            request.logTerm = log.lastTerm.rawValue
            return request
        }
    }

    // MARK: Votes

    /// Responds to a vote or pre-vote request.
    mutating func respondToVoteRequest(_ request: RaftMessage) {
        let candidate = MemberID(request.from)
        let isPreVote = request.type == .preVote
        var response = message(isPreVote ? .preVoteResp : .voteResp, to: candidate)
        let mayVote =
            vote == candidate || (vote == .none && leader == .none) || (isPreVote && Term(request.term) > term)
        let isUpToDate = log.isUpToDate(LogIndex(request.index), Term(request.logTerm))
        if mayVote, isUpToDate || Canary.votesIgnoreLogs.isChosen {
            // The response to a pre-vote has the term of the request. This member does not enter that term.
            response.term = request.term
            if !isPreVote {
                if vote == candidate { reached(.raftVoteRepeated) }
                electionElapsedTicks = 0
                vote = candidate
            }
        } else {
            response.reject = true
            // Lets the candidate learn committed entries, for example the change that removes the members that reject
            // it. etcd members neither send nor read these fields.
            response.commit = log.committedIndex.rawValue
            response.logTerm = (log.term(at: log.committedIndex) ?? .zero).rawValue
        }
        effects.send(response, afterSync: !isPreVote && !Canary.votesBeforeSync.isChosen)
    }

    /// Records a member's response to a vote or pre-vote request and acts on the result.
    mutating func countVote(of member: MemberID, isGranted: Bool) {
        tracker.recordVote(member, isGranted)
        switch (tracker.voteResult, role) {
        case (.won, .preCandidate): becomeCandidate(isTransfer: false)
        case (.won, .candidate): if hasOwnVote { becomeLeader() }
        case (.lost, _):
            reached(.raftElectionLost)
            becomeFollower(in: term, of: .none)
        case (.pending, _), (.won, _): break
        }
    }

    /// Whether the candidate's own vote is synced. Vote requests leave only after that, so valid responses arrive
    /// later.
    private var hasOwnVote: Bool {
        tracker.position(of: id).map { tracker.members[$0].vote == true } ?? false
    }

    // MARK: Roles

    mutating func becomeFollower(in term: Term, of leader: MemberID) {
        reset(in: term)
        role = .follower
        self.leader = leader
    }

    private mutating func becomeLeader() {
        assertAlways(role == .candidate && savedHardState.term == term.rawValue, "a leader's term is synced")
        reset(in: term)
        role = .leader
        leader = id
        // The entries of earlier terms may contain a configuration change. This is known only once they are applied.
        lastConfigurationIndex = log.lastIndex
        // A leader can commit entries of earlier terms only through an entry of its own term (thesis, section 3.6.2).
        firstIndexOfTerm = log.append(term: term, type: .normal, data: nil)
        hasPendingAppends = true
    }

    /// Resets the state of the last term or role.
    private mutating func reset(in term: Term) {
        assertAlways(term >= self.term, "terms never decrease")
        if term != self.term {
            self.term = term
            vote = .none
            acceptedIndex = .zero
        }
        leader = .none
        leadTransferee = nil
        departureIndex = nil
        electionElapsedTicks = 0
        heartbeatElapsedTicks = 0
        drawElectionTimeout()
        tracker.reset(next: log.lastIndex.next)
        hasPendingAppends = false
        firstIndexOfTerm = .zero
        lastConfigurationIndex = .zero
        reads.removeAll()
        // The next leader decides which members need a snapshot.
        effects.snapshotRequests.removeAll()
    }
}

/// Leadership transfer (thesis, section 3.10).
extension Raft {
    /// Transfers leadership to a voter, which campaigns as soon as it has all entries. Until then, for at most one
    /// election timeout, this member's proposals are rejected, and those of peers are held. A follower forwards the
    /// request to the leader.
    package mutating func transferLeadership(to member: MemberID) {
        guard role == .leader else {
            guard role == .follower, leader != .none else { return }
            var request = message(.transferLeader, to: leader)
            request.from = member.rawValue
            effects.messages.append(request)
            return
        }
        guard member != id, member != leadTransferee, tracker.isVoter(member) else { return }
        leadTransferee = member
        // The transfer and the election can each take an election timeout.
        if handover == nil { handover = Handover(remainingTicks: 2 * settings.electionTicks) }
        electionElapsedTicks = 0
        if !completeTransferIfReady(), let position = tracker.position(of: member) {
            tracker.members[position].progress.isAppendForced = true
            hasPendingAppends = true
        }
    }

    /// Tells the transfer target to campaign if it has all entries.
    ///
    /// - Returns: Whether the target has all entries.
    @discardableResult
    mutating func completeTransferIfReady() -> Bool {
        guard let member = leadTransferee, let position = tracker.position(of: member),
            tracker.members[position].progress.match == log.lastIndex
        else { return false }
        effects.messages.append(message(.timeoutNow, to: member))
        return true
    }

    mutating func abortTransfer() {
        guard leadTransferee != nil else { return }
        leadTransferee = nil
        leaveJointConfigurationIfPossible()
    }
}

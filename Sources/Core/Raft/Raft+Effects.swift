internal import EtcdMessages
internal import Primitives

/// The effects that the host must carry out, and its reports of completion.
extension Raft {
    /// Whether `takeEffects` would return work that a client or another member waits for. A commit index that only
    /// needs to be persisted does not count.
    ///
    /// The getter changes nothing. It is `mutating` to avoid a copy: for a non-mutating getter, a class that owns the
    /// `Raft` value copies all of it, and this property is read after every event.
    package var hasEffects: Bool {
        mutating get {
            log.hasNewEntries || log.hasEntriesToApply || !effects.isEmpty || canStartReadRound
                || (hasPendingAppends && tracker.members.count > 1) || hasUnsyncedVote
        }
    }

    /// Whether an accepted snapshot is not yet installed in the store. `mutating` for the same reason as `hasEffects`.
    package var isInstalling: Bool {
        mutating get { log.isInstalling }
    }

    /// Size of the log in memory, in bytes. `mutating` for the same reason as `hasEffects`.
    package var logByteCount: Int {
        mutating get { log.byteCount }
    }

    private var hasUnsyncedVote: Bool {
        term.rawValue != savedHardState.term || vote.rawValue != savedHardState.vote
    }

    private var hardState: HardState {
        var state = HardState()
        state.term = term.rawValue
        state.vote = vote.rawValue
        state.commit = log.committedIndex.rawValue
        return state
    }

    /// Returns the effects since the last call. `RaftEffects` defines their order.
    package mutating func takeEffects() -> RaftEffects {
        startReadRound()
        if role == .leader && hasPendingAppends { sendAppends() }
        var taken = RaftEffects()
        swap(&taken, &effects)
        round += 1
        taken.entries = log.offer(in: round)
        taken.committedEntries = log.release()
        taken.mustSync = !taken.entries.isEmpty || taken.snapshot != nil || hasUnsyncedVote
        taken.mark = SyncMark(
            lastIndex: log.lastIndex, lastTerm: log.lastTerm, term: term, vote: vote, round: round)
        let state = hardState
        if state != savedHardState {
            taken.hardState = state
            savedHardState = state
        }
        return taken
    }

    /// Reports that all rounds up to and including the round of `mark` are written and synced.
    package mutating func synced(_ mark: SyncMark) {
        log.markSynced(through: mark.lastIndex, in: mark.round)
        switch role {
        case .candidate: if mark.term == term, mark.vote == id { countVote(of: id, isGranted: true) }
        case .leader: advanceCommit()
        case .follower, .preCandidate: break
        }
    }
}
